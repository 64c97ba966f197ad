--- order.lua - one order, from holding its seats to sending its receipt.

local dozor = require "dozor"
local services = require "services"

local HOLD_MS = 10 * 60 * 1000

---@class (exact) Order
---@field name string
---@field customer string
---@field event string
---@field seats integer
---@field email string
---@field created_at integer
---@field status "new"|"held"|"charging"|"paid"|"declined"|"expired"|"cancelled"|"sold_out"
---@field cents? integer
---@field paid_at? integer
---@field receipt? "sent"|"failed"
---@field workflow? dozor.WorkflowStatus

---@class orders: dozor.Workflow
---@field start fun(self: orders, order: Order)

--- Waits for a card and charges it. Returns the order's final status.
---@param flow dozor.Flow
---@param order Order
local function collect_payment(flow, order)
  local payment = flow.wait("payment", HOLD_MS)
  if not payment then return "expired" end
  if payment == "cancel" then return "cancelled" end
  order.status = "charging"
  -- The attempts never end, because only the payment API knows whether a failed one has taken the money.
  local function charge(key) return services.charge(payment.card, order.cents, key) end
  order.paid_at = flow.step("charge", charge)
  return order.paid_at and "paid" or "declined"
end

---@param flow dozor.Flow
---@param order Order
local function run(flow, order)
  ---@type customers
  local customer = flow.call("check", dozor.address("customers", order.customer), { new_order = flow.id })
  if customer.status == "erased" then flow.fail { code = "erased" } end
  local event = dozor.address("events", order.event)
  order.cents = flow.call("hold", event, { hold = order.seats }) or nil
  order.status = order.cents and "held" or "sold_out"
  if order.status == "sold_out" then return end

  order.status = collect_payment(flow, order)
  if order.status ~= "paid" then return flow.enqueue("release", event, { release = order.seats }) end
  flow.enqueue("confirm", event, { confirm = order.seats })

  -- The order stays paid even if the mail API is down for all attempts, which take about eight hours.
  local text = ("You have paid %.2f EUR for %d x %s."):format(order.cents / 100, order.seats, order.event)
  local function send(key) services.mail(order.email, text, key) end
  local is_sent, err = pcall(flow.step, "receipt", send, { max_attempts = 20 })
  if not is_sent and err.code ~= "step_failed" then error(err) end
  order.receipt = is_sent and "sent" or "failed"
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
    status = { enum = { "new" } },
  },
  indexes = { { "customer", "created_at" }, { "status", "created_at" } },
}
