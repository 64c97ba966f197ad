--- expense_test.lua - tests of behaviors/expense.lua, on the simulated clock.

local dozor, fake, test = require "dozor", require "fake", require "dozor.test"

dozor.supervisor.start_shared { name = "expenses", child_template = { behavior = "expense" } }

test("the first decision within three days counts", function()
  local effects = fake.start()
  local taxi, wine = dozor.ref("expenses", "taxi"), dozor.ref("expenses", "wine")
  local book = dozor.ref("expenses", "book")
  for _, expense in ipairs { taxi, wine, book } do expense:start { cents = 2500 } end
  wine:reject { by = "ann" }
  wine:approve { by = "bob" }
  dozor.sleep(71 * 3600 * 1000)
  taxi:approve { by = "ann" }
  dozor.sleep(2 * 3600 * 1000)
  test.equal({ taxi:result(), wine:result(), book:result() }, { "paid", "rejected", "expired" })
  test.equal(effects, { "/ask", "/ask", "/ask", "/pay" })
end)
