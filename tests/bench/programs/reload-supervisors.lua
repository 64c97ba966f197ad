-- reload-supervisors: `dozor reload` gives new code to eight shared supervisors, each with four idle children on each of three nodes.
local dozor = require "dozor"
local bench = require "bench"
local reloads = require "reloads"

local SUPERVISORS, NODES, CHILDREN_PER_NODE = bench.scaled(tonumber((...)) or 1)(8), 3, 4

local SPEC = '{ name = "kind%d", node_selector = "local_first", child_template = { behavior = "item" } }'
local ITEM = "return { init = function() return {} end, handle_call = function() return %d end }"
local START = [[
while #dozor.cluster.nodes() < %d do dozor.sleep(10) end
for i = 1, %d do
  for j = 1, %d do dozor.supervisor.ensure_child("kind" .. i, dozor.node():match "^%%w+" .. "-" .. j, {}) end
end]]
local SUM_VERSIONS = 'local sum = 0 for i = 1, %d do for _, child in ipairs(dozor.supervisor.children("kind" .. i)) do '
  .. "sum = sum + dozor.call(child.pid, 0) end end return sum"

local function project(version)
  local specs = {}
  for i = 1, SUPERVISORS do specs[i] = SPEC:format(i) end
  return ("shared_supervisors = { %s }"):format(table.concat(specs, ", ")), { item = ITEM:format(version) }
end

local ms, _, sum = reloads.measure(START:format(NODES, SUPERVISORS, CHILDREN_PER_NODE), project, SUM_VERSIONS:format(SUPERVISORS), NODES)
assert(tonumber(sum) == 2 * SUPERVISORS * NODES * CHILDREN_PER_NODE, "not all children run version 2; the sum of their versions is " .. sum)
bench.result("reload_ms", ms)
dozor.shutdown(0)
