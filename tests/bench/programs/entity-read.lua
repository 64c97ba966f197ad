-- entity-read: calls that change nothing, to a durable child with four fields, and to one that also has a list of 100 KB as JSON.
-- The caller is on the same worker: a hand-over between threads would hide the cost of the small read.
local dozor = require "dozor"
local bench = require "bench"
local scaled = bench.scaled(tonumber((...)))
dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "order" } }
dozor.supervisor.start_shared { name = "readers", child_template = { behavior = "reader" } }
local reader = dozor.supervisor.ensure_child("readers", "one")

local function measure(id, lines, count)
  local order = dozor.address("orders", id)
  dozor.call(order, { created = 7, lines = lines })
  assert(dozor.info(dozor.whereis(order)).worker == dozor.info(reader).worker, "run this with --workers 1")
  bench.result(id .. "_us", dozor.call(reader, { order = order, count = count }, 60000) / count * 1e6)
end

local lines = {}
for i = 1, 2000 do lines[i] = { article = ("article-%04d"):format(i), count = 1, cents = 1000 + i } end
assert(math.abs(#dozor.json.encode(lines) - 100000) < 1000)
measure("small", nil, scaled(200000))
measure("large", lines, scaled(3000))
dozor.shutdown(0)
