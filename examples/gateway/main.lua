-- main.lua [PORT] - runs the gateway's two C behaviours. README.md shows how to build them.
local dozor = require "dozor"

dozor.supervisor.start_shared { name = "sensors", child_template = { behavior = "sensor" }, idle_timeout_ms = 60000 }
dozor.supervisor.start {
  name = "gateway",
  restart_intensity = { per_child = true }, -- never gives up, even if a client's input crashes the server
  children = { { id = "server", behavior = "gateway_server", args = { tonumber(arg[1] or 7000) } } },
}
print("listening on port " .. dozor.call(dozor.address("gateway", "server"), "port"))
io.stdout:flush()
