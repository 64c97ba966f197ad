--- swarm.lua without flushes. Run it with --faults power --time-ms 20000 --calm-ms 40000.
--- It must fail, which shows that the swarm notices a change that a power cut has lost.

local nodes = {}
for i = 1, 3 do
  nodes[i] = { id = ("n%d@127.0.0.1:%d"):format(i, 4000 + i), script = "swarm.lua" }
end

return { host = { store_flush = false }, nodes = nodes }
