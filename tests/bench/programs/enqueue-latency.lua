-- enqueue-latency: the time from dozor.enqueue in a durable handler to the start of the receiver's handler on another node, in an
-- idle cluster. It includes the sender's commit. With a third argument, this program is the receivers' node.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local scale, _, name = ...
local N = bench.scaled(tonumber(scale))(200)

database.join(name or "senders")
dozor.supervisor.start_shared { name = name or "senders", child_template = { behavior = "courier" }, idle_timeout_ms = 60000 }
if name then
  require("peers").end_with_input()
  dozor.receive "infinity"
end

database.start_node "receivers"
bench.wait_until(function() return dozor.supervisor.is_running "receivers" end, "the other node")
dozor.call(dozor.address("receivers", "awake"), {})
database.copy("receivers/awake", "receivers", N)

local function send(id, expected_count)
  dozor.sleep(10) -- lets the threads of both nodes fall asleep
  dozor.call(dozor.address("senders", "ann"), { to = dozor.address("receivers", id), reports_to = dozor.self() })
  local report = dozor.receive(10000)
  assert(report.node ~= dozor.node() and report.count == expected_count)
  return report.ms
end

local samples = { awake = {}, asleep = {} }
for i = 1, N do
  samples.awake[i] = send("awake", i + 1)
  samples.asleep[i] = send(tostring(i), 2)
end
for kind, list in pairs(samples) do
  bench.result(kind .. "_p50_ms", bench.percentile(list, 0.5))
  bench.result(kind .. "_p99_ms", bench.percentile(list, 0.99))
end
dozor.shutdown(0)
