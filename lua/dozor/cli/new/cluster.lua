--- cluster.lua - @NAME@ on three nodes, all on this machine. Run: dozor up cluster.lua

local FIRST_NODE_PORT, FIRST_HTTP_PORT = 14401, 8080

local nodes = {}
for i, name in ipairs { "a", "b", "c" } do
  nodes[i] = {
    id = ("%s@127.0.0.1:%d"):format(name, FIRST_NODE_PORT + i - 1),
    script = "main.lua",
    args = { tostring(FIRST_HTTP_PORT + i - 1) },
    restart = true, -- restart a node if it dies
  }
end

return { nodes = nodes }
