--- order.lua - one order, from holding its seats to sending its receipt.

local dozor = require "dozor"
local services = require "services"

local HOLD_MS = 10 * 60 * 1000

---@class (exact) OrderDetails
---@field name string
---@field customer string
---@field event string
---@field seats integer
---@field email string
---@field created_at integer

---@class (exact) Order: OrderDetails
---@field status "new"|"held"|"charging"|"paid"|"declined"|"expired"|"cancelled"|"sold_out"
---@field cents? integer
---@field paid_at? integer
---@field receipt? "sent"|"failed"
---@field workflow? dozor.WorkflowStatus

---@class (exact) Payment
---@field card string

---@class orders: dozor.Workflow
---@field start fun(self: orders, details: OrderDetails)
---@field payment fun(self: orders, payment: Payment)

--- Waits for a card and charges it. Returns the order's final status.
---@param flow dozor.Flow
---@param order Order
local function collect_payment(flow, order)
  ---@type boolean, Payment?
  local ok, payment = flow.try(flow.wait, "payment", HOLD_MS)
  if not ok then return "cancelled" end
  if not payment then return "expired" end
  order.status = "charging"
  -- Nothing ends the attempts, because only the payment API knows whether a failed one has taken the money.
  local function charge(key) return services.charge(payment.card, order.cents, key) end
  order.paid_at = flow.step("charge", charge, { cancellable = false })
  return order.paid_at and "paid" or "declined"
end

--- The order stays paid even if the mail API is down for all attempts, which take about ten hours.
---@param flow dozor.Flow
---@param order Order
local function send_receipt(flow, order)
  local text = ("You have paid %.2f EUR for %d x %s."):format(order.cents / 100, order.seats, order.event)
  local function send(key) services.mail(order.email, text, key) end
  local is_sent = flow.try(flow.step, "receipt", send, { max_attempts = 20, cancellable = false })
  order.receipt = is_sent and "sent" or "failed"
end

---@param flow dozor.Flow
---@param order Order
local function run(flow, order)
  local customer = flow.ref("customers", order.customer):new_order(flow.id)
  if customer.status == "erased" then flow.fail { code = "erased" } end
  order.cents = flow.ref("events", order.event):hold(order.seats) or nil
  order.status = order.cents and "held" or "sold_out"
  if order.status == "sold_out" then return end

  order.status = collect_payment(flow, order)
  local event = flow.queue("events", order.event)
  if order.status ~= "paid" then return event:release(order.seats) end
  event:confirm(order.seats)
  send_receipt(flow, order)
end

local TEXT = { type = "string" }
local ID = { type = "string", format = "entity-id" }
local INTEGER = { type = "integer" }

return dozor.workflow {
  run = run,
  input = dozor.object {
    name = TEXT,
    customer = ID,
    event = ID,
    seats = INTEGER,
    email = TEXT,
    created_at = INTEGER,
  },
  state = { status = "new", cents = dozor.none, paid_at = dozor.none, receipt = dozor.none },
  signals = { payment = dozor.object { card = TEXT } },
  history = { redact = { "card" } },
  indexes = { { "customer", "created_at" }, { "status", "created_at" } },
}
