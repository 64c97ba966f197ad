--- Servers start and stop under the simulator, on the same port on every node. Run it with --nodes 2 --faults stop.

local dozor = require "dozor"

dozor.supervisor.start {
  children = {
    { id = "http", name = "http", behavior = "http_server", args = { { port = 8080, behavior = "clerk" } } },
    { id = "tcp", name = "tcp", behavior = "tcp_server", args = { { host = "::1", port = 7000, behavior = "clerk" } } },
  },
}

dozor.sim.check("the servers are running", function()
  assert(dozor.behaviors.get("http_server").port "http" == 8080)
  assert(dozor.call("tcp", "stats").address == "[::1]:7000")
end)
