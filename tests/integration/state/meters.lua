--- meters.lua - the second node of storm.lua. It starts the supervisor of all meters each time the node starts.

local children = {}
for i = 1, tonumber(os.getenv "STORM_METERS") do
  children[i] = { id = "m-" .. i, behavior = "storm_meter", node_selector = "round_robin" }
end
require("dozor").supervisor.start { name = "storm", children = children, restart_intensity = { max_restarts = 1e6, within_ms = 1000 } }
