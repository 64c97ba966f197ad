--- busy_shop.lua - a node of picture.lua's cluster: the demo of examples/tickets, with customers who keep ordering, and with refunds
--- that a bank refuses. Its arguments are those of demo.lua.

local dozor = require "dozor"

local shop = dozor.uv.fs_realpath(arg[0]:match "^(.*)/[^/]*$" .. "/../../examples/tickets")
package.path = shop .. "/?.lua;" .. package.path
require "demo"

dozor.behaviors.register("refund", dozor.workflow { run = function(flow, refund)
  flow.ref("events", refund.event):get()
  flow.step("pay_back", function()
    if refund.bank == "closed" then error { code = "service_failed", message = "the bank responded with status 503" } end
  end, { max_attempts = 3, backoff = { first_ms = 100 } })
end })
dozor.supervisor.start_shared { name = "refunds", child_template = { behavior = "refund" } }
if arg[2] ~= "seed" then return end

local function order(n)
  local url = ("http://127.0.0.1:%s/me/orders/o%d"):format(arg[1], n)
  local headers = { authorization = "Bearer " .. require("token").issue() }
  dozor.http.request { method = "PUT", url = url, headers = headers, json = { event = "festival", seats = n % 4 + 1, email = "ann@example.org" } }
  if n % 5 > 0 then dozor.http.request { method = "PUT", url = url .. "/payment", headers = headers, json = { card = "4242" } } end
end

dozor.ref("events", "festival"):create { title = "Summer festival", seats = 1e6, price = 6500 }
for n = 1, math.huge do
  dozor.spawn(function() pcall(order, n) end)
  if n <= 150 then dozor.queue("refunds", "r" .. n):start { event = "festival", cents = 6500, bank = n % 6 == 0 and "open" or "closed" } end
  dozor.sleep(100)
end
