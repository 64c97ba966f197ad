--- subscription_test.lua - tests of behaviors/subscription.lua, on the simulated clock.

local dozor, fake, test = require "dozor", require "fake", require "dozor.test"

dozor.supervisor.start_shared { name = "subscriptions", child_template = { behavior = "subscription" } }

test("a subscription is charged on time, until it is cancelled", function()
  local HOUR_MS, began_at, charges = 3600000, dozor.wall_ms(), {}
  fake.start(function(_, json)
    table.insert(charges, ("%d at %d s"):format(json.cents, (dozor.wall_ms() - began_at) / 1000))
  end)
  local subscription = dozor.ref("subscriptions", "ann")
  subscription:start { cents = 500, period_ms = HOUR_MS, due_at = began_at + HOUR_MS }
  dozor.sleep(2.5 * HOUR_MS)
  subscription:set_price(600)
  dozor.sleep(began_at + 3 * HOUR_MS + 500 - dozor.wall_ms())
  subscription:cancel()   -- the third charge waits for its retry
  dozor.sleep(2 * HOUR_MS)
  test.equal(charges, { "500 at 3600 s", "500 at 7200 s", "600 at 10800 s" })
  test.equal(subscription:get().workflow.status, "cancelled")
end)
