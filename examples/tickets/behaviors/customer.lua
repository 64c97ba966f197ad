--- customer.lua - erases one customer's orders. A new order reports here once it has been saved, so either
--- the erasure finds that order, or the order finds that its customer has been erased.

local dozor = require "dozor"

local CANCEL = { signal = "payment", value = "cancel" }

---@class customers
local Customer = { status = "active" }

--- Cancels the orders that have no payment yet. An order is deleted at its end, so no seat or cent is lost.
local function erase_orders(after)
  local where = { { "customer", "=", dozor.child_id() } }
  local rows, cursor = dozor.query("orders", { where = where, after = after })
  for _, row in ipairs(rows) do
    local order = dozor.address("orders", row.id)
    if row.state.workflow.status ~= "done" then dozor.enqueue(order, CANCEL) end
    dozor.enqueue(order, "forget")
  end
  if cursor then erase_orders(cursor) end
end

function Customer:erase()
  if self.status == "active" then erase_orders() end
  self.status = "erased"
  return self
end

---@param order_id string
function Customer:new_order(order_id)
  if self.status == "erased" then dozor.enqueue(dozor.address("orders", order_id), "forget") end
  return self
end

return dozor.entity(Customer)
