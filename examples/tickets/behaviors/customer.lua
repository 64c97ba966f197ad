--- customer.lua - starts and erases one customer's orders. Because one process does both, an erasure cannot
--- miss a new order, and a late or repeated request cannot bring an erased order back.

local dozor = require "dozor"

local CANCEL = { signal = "payment", value = "cancel" }

local M = { durable = true }

function M.init() return { status = "active" } end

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

--- Takes { order = address, start = } or "erase".
function M.handle_call(msg, customer, from)
  if msg == "erase" then
    if customer.status == "active" then erase_orders() end
    customer.status = "erased"
    return customer
  end
  if customer.status == "erased" then return dozor.reply_error(from, { code = "erased" }) end
  return dozor.call(msg.order, { start = msg.start }, { retry = true })
end

return M
