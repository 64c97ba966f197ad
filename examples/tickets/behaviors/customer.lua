--- customer.lua - erases one customer's orders. A new order reports here once it has been saved, so either
--- the erasure finds that order, or the order finds that its customer has been erased.

local dozor = require "dozor"

---@class (exact) customers
---@field id string
---@field status "active"|"erased"
local Customer = { status = "active" }

--- Cancels the orders that have no payment yet. An order is deleted at its end, so no seat or cent is lost.
---@param customer string
---@param after? string the cursor of the previous page
local function erase_orders(customer, after)
  local where = { { "customer", "=", customer } }
  local rows, cursor = dozor.query("orders", { where = where, after = after })
  for _, row in ipairs(rows) do
    local order = dozor.queue("orders", row.id)
    if row.state.status == "new" or row.state.status == "held" then order:cancel() end
    order:forget()
  end
  if cursor then erase_orders(customer, cursor) end
end

function Customer:erase()
  if self.status == "active" then erase_orders(self.id) end
  self.status = "erased"
  return self
end

---@param order_id string
function Customer:new_order(order_id)
  if self.status == "erased" then dozor.queue("orders", order_id):forget() end
  return self
end

return dozor.entity(Customer, { accepts = { new_order = { type = "string", format = "entity-id" } } })
