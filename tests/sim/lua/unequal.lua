--- swarm.lua on three nodes with capacities, which only its feature "weights" notices.
--- Run it with --swarm --time-ms 20000 --calm-ms 40000.

local nodes = {}
for i, capacity in ipairs { 20, 12, 6 } do
  nodes[i] = { id = ("n%d@127.0.0.1:%d"):format(i, 4000 + i), script = "swarm.lua", attributes = { capacity = capacity } }
end

return { nodes = nodes }
