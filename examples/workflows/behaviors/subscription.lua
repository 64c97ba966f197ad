--- subscription.lua - charges a customer in every period, until it is cancelled or a charge is refused.

local api = require "api"
local dozor = require "dozor"

local POSITIVE = { type = "integer", minimum = 1 }

return dozor.workflow {
  input = dozor.object { cents = POSITIVE, period_ms = POSITIVE, due_at = { type = "number" } },
  signals = { set_price = POSITIVE },
  run = function(flow, plan)
    local now = flow.step("now", function() return dozor.wall_ms() end)
    local cents = flow.wait("set_price", plan.due_at - now)
    if cents then
      plan.cents = cents
    else
      local function charge(key) api.post("/charge", key, { customer = flow.id, cents = plan.cents }) end
      flow.step("charge", charge, { cancellable = false })
      plan.due_at = plan.due_at + plan.period_ms
    end
    flow.continue_as_new { cents = plan.cents, period_ms = plan.period_ms, due_at = plan.due_at }
  end,
}
