-- load-nodes: every commit takes 50 ms. First one node and then eight nodes wake sleeping children, with one caller on each node.
-- With a third argument, this program is one of the other nodes.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local scale, _, name = ...
local NODES, EACH, MEASURE_MS = 8, 200, 5000 * tonumber(scale)

database.join(name or "main")
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, node_selector = "local_first" }
if name then
  require("peers").end_with_input()
  print(dozor.node())
  io.stdout:flush()
  dozor.receive "infinity"
end

database.add_sleepers("accounts", (NODES + 1) * EACH)
local used = 0

local function wakes_per_s(nodes)
  local jobs, total = {}, 0
  for i, node in ipairs(nodes) do
    bench.wait_until(function() return (dozor.cluster.node(node) or {}).status == "up" end, "a node to join")
    jobs[i] = dozor.spawn("waker", {}, { node = node })
  end
  database.for_each(#jobs, function(i)
    used = used + EACH
    local per_s = dozor.call(jobs[tonumber(i)], { after = used - EACH, most = EACH, ms = MEASURE_MS }, 60000)
    total = total + per_s
  end)
  return total
end

local nodes, others = { dozor.node() }, {}
local one = wakes_per_s(nodes)
assert(one < 21, "the commits were not delayed")
for i = 2, NODES do others[i] = database.start_node("node" .. i) end
for i = 2, NODES do nodes[i] = others[i].read() end
bench.result("one_per_s", one)
bench.result("speedup", wakes_per_s(nodes) / one)
os.exit(0) -- a shutdown would first move this node's children
