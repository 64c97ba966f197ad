--- expense.lua - an approval: an expense is paid only if a manager approves it within three days.

local api = require "api"
local dozor = require "dozor"

local DEADLINE_MS = 3 * 24 * 3600 * 1000
local DECISION = dozor.object { by = { type = "string" } }

return dozor.workflow {
  input = dozor.object { cents = { type = "integer", minimum = 1 } },
  state = { decided_by = dozor.none },
  signals = { approve = DECISION, reject = DECISION },
  run = function(flow, expense)
    flow.step("ask", function(key) api.post("/ask", key, { expense = flow.id }) end)
    local decision, signal = flow.wait({ "approve", "reject" }, DEADLINE_MS)
    if not decision then return "expired" end
    expense.decided_by = decision.by
    if signal == "reject" then return "rejected" end
    local function pay(key) api.post("/pay", key, { cents = expense.cents }) end
    flow.step("pay", pay, { cancellable = false })
    return "paid"
  end,
}
