--- tender_test.lua - tests of behaviors/tender.lua, on the simulated clock.

local dozor, fake, test = require "dozor", require "fake", require "dozor.test"

dozor.supervisor.start_shared { name = "tenders", child_template = { behavior = "tender" } }

test("the suppliers are asked at once, and one may refuse", function()
  local quotes = { north = { cents = 900 }, south = false, west = { cents = 700 } }
  fake.start(function(_, json)
    dozor.sleep(2000)
    return quotes[json.supplier]
  end)
  local tender = dozor.ref("tenders", "paper")
  tender:start { suppliers = { "north", "south", "west" } }
  dozor.sleep(4000)
  test.equal(tender:get().workflow.result, { supplier = "west", cents = 700 })
end)
