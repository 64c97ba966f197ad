--- demo.lua - one node of the demo: demo.lua PORT PAYMENTS_PORT. The node on the payment API's port runs the
--- fakes, and the others run the service. cluster.lua starts them.

local dozor = require "dozor"

local port, payments_port = tonumber(arg[1], 10), tonumber(arg[2], 10)

-- Anyone can forge keys with this secret. main.lua has no default.
dozor.uv.os_setenv("CHARGERS_SECRET", os.getenv "CHARGERS_SECRET" or "this secret is only for the demo")
dozor.uv.os_setenv("PAYMENTS_URL", "http://127.0.0.1:" .. payments_port)

if port ~= payments_port then
  require "main"
  print(("Serving port %d. To crash this node: kill -9 %d"):format(port, dozor.uv.os_getpid()))
  return
end

local World = require "fakes"

local ports = { port - 3, port - 2, port - 1 }
local world, office = World.on_ports(ports, payments_port), World.office_on_ports(ports)
local LIMITS = { depot = 100000, hotel = 44000 }
for name, limit in pairs(LIMITS) do
  world:add_site(office, name, limit, 10)
end
print(("OFFICE='Authorization: %s'"):format(require("keys").bearer "office"))

while true do
  dozor.sleep(5000)
  local captures = 0
  for _ in pairs(world:load_all "capture") do
    captures = captures + 1
  end
  local function power(name)
    return ("%s %3.0f of %d kW"):format(name, world:measure(name) / 1000, LIMITS[name] / 1000)
  end
  print(
    ("%s, %s, %d sessions paid, %d reconnects"):format(
      power "depot",
      power "hotel",
      captures,
      world.reconnects
    )
  )
  assert(world:check_power())
end
