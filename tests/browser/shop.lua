--- shop.lua - the first node of dashboard.lua's cluster.

local dozor = require "dozor"

while #dozor.cluster.nodes() < 2 do dozor.sleep(10) end
dozor.supervisor.start { name = "shop", restart_intensity = { max_restarts = 9 }, children = {
  { id = "till", behavior = "counter" },
  { id = "clerk", name = "clerk", behavior = "clerk" },
  { id = "slow", name = "slow", behavior = "clerk", backoff = { initial_ms = 1e6, max_ms = 1e6 } },
} }
dozor.cast("clerk", 7)
local meters = {}
for i = 1, 10000 do meters[i] = { id = "c-" .. i, behavior = "counter" } end
dozor.supervisor.start { name = "meters", node_selector = function(nodes) return nodes[#nodes].id end, children = meters }
dozor.spawn("plug", {}, { name = "plug", node = dozor.cluster.nodes()[2].id })
print "the shop is open"
