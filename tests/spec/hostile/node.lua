--- node.lua - the service that hostile_spec.lua attacks. It prints the ports of its HTTP and TCP servers.

local dozor = require "dozor"

dozor.supervisor.start_shared { name = "boxes", child_template = { behavior = "box" } }
dozor.supervisor.start_shared { name = "claims", child_template = { behavior = "claim" } }

local function port_of(server, options)
  options.port = 0
  options.behavior = "front"
  return dozor.call(dozor.spawn(server, { options }), "stats").address:match ":(%d+)$"
end

print(("ports %s %s"):format(port_of("http_server", {}), port_of("tcp_server", { framing = "json" })))
