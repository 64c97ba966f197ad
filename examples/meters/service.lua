--- service.lua - the meters as a service that runs until you stop it. Every box serves HTTP, and a box that is
--- killed comes back. Run: dozor up examples/meters/service.lua

local nodes = {}
for n, box in ipairs(require "boxes") do
  nodes[n] = { id = box.id, script = "box.lua", args = { tostring(box.http_port) }, restart = true }
end

return { host = { log_level = "warn" }, nodes = nodes }
