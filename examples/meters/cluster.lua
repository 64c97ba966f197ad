--- cluster.lua - the demo: three boxes run ten thousand meters, and a shop sends them payments while each box is
--- unplugged in turn. Run: dozor up examples/meters/cluster.lua

local boxes = require "boxes"

local nodes = { { id = boxes.shop, script = "main.lua" } }
for n, box in ipairs(boxes) do nodes[n + 1] = { id = box.id, script = "box.lua", restart = true } end

return { host = { log_level = "off" }, nodes = nodes }
