--- sim.lua - the meters in the simulator: connections break, and boxes freeze and crash. When all faults have
--- healed, each meter must run on exactly one box. Run: dozor sim --runs 20 examples/meters/sim.lua

local nodes = {}
for n = 1, 3 do nodes[n] = { id = ("box-%d@127.0.0.1:%d"):format(n, 4400 + n), script = "sim_box.lua" } end

return { nodes = nodes }
