-- An order moves money from the account with the same id to the ledger.
local dozor = require "dozor"
local pricing = require "pricing"

return dozor.workflow {
  run = function(flow, order)
    local cents = flow.step("price", function() return pricing.price(order.cents) end)
    flow.ref("accounts", flow.id):add(-cents)
    flow.sleep("pack", 50)
    flow.enqueue("credit", dozor.address("ledgers", "main"), { credit = cents })
    return cents
  end,
}
