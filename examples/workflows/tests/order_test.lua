--- order_test.lua - tests of behaviors/order.lua, on the simulated clock.

local dozor, fake, test = require "dozor", require "fake", require "dozor.test"

dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "order" } }

local function cancel_after(ms, is_packed)
  local effects, order = fake.start(), dozor.ref("orders", tostring(ms))
  order:start()
  dozor.sleep(ms)
  if is_packed then order:packed() end
  order:cancel()
  dozor.sleep(120000)
  return { order:get().workflow.status, unpack(effects) }
end

test("a cancelled order is never charged without being shipped or refunded", function()
  test.equal(cancel_after(30000), { "cancelled" })
  test.equal(cancel_after(60500), { "cancelled", "/charge", "/refund" })   -- the charge waits for its retry
  test.equal(cancel_after(90000), { "cancelled", "/charge", "/refund" })
  test.equal(cancel_after(95000, true), { "done", "/charge", "/ship" })
end)
