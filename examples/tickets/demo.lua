--- demo.lua - one node of the demo: the shop, the fake APIs and a few events. cluster.lua starts three.

local dozor = require "dozor"

-- Anyone can forge tokens with this secret. main.lua has no default.
dozor.uv.os_setenv("TICKETS_SECRET", os.getenv "TICKETS_SECRET" or "this secret is only for the demo")
local token = require "token"

---@type table<string, EventDetails>
local EVENTS = {
  hamlet = { title = "Hamlet", seats = 120, price = 3200 },
  jazz = { title = "Late-night jazz", seats = 12, price = 1850 },
  planets = { title = "Holst: The Planets", seats = 800, price = 4500 },
}

require("fakes").start()
require "main"
print(("Serving port %s. To crash this node: kill -9 %d"):format(arg[1], dozor.uv.os_getpid()))

if arg[2] == "seed" then
  for id, event in pairs(EVENTS) do
    dozor.ref("events", id):create(event)
  end
  print(("The shop is open at http://127.0.0.1:%s/"):format(arg[1]))
  print("ADMIN=" .. token.issue "admin")
end
