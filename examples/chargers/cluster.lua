--- cluster.lua - the demo on this machine: three nodes, and one more for the fakes. Run: dozor up cluster.lua
--- DOZOR_PORT_BASE is the first of eight ports (default 8081): three for HTTP, one for the payment API, and
--- four for the cluster.

local base = tonumber(os.getenv "DOZOR_PORT_BASE" or "") or 8081

local nodes = {}
for n, name in ipairs { "node-1", "node-2", "node-3", "fakes" } do
  local id = ("%s@127.0.0.1:%d"):format(name, base + n + 3)
  local args = { tostring(base + n - 1), tostring(base + 3) }
  nodes[n] = { id = id, script = "demo.lua", args = args, restart = name ~= "fakes" }
end

return { host = { log_level = "error" }, nodes = nodes }
