--- Transfers by durable message and by workflow. No call here fails on purpose, so the script also suits `--upgrade` from a copy of itself.
--- The simulator checks the messages by itself, and this script checks the total.

local dozor = require "dozor"

local ACCOUNTS, BALANCE = 6, 1000

local function account(number) return dozor.address("accounts", tostring(number)) end

dozor.behaviors.register("account", {
  durable = { "balance" },
  init = function() return { balance = BALANCE } end,
  handle_call = function(message, state)
    state.balance = state.balance - message.cents
    if message.to then dozor.enqueue(message.to, message.cents) end
    return true
  end,
  handle_cast = function(cents, state) state.balance = state.balance + cents end,
})

dozor.behaviors.register("transfer", dozor.workflow {
  keep_ms = 2000,
  run = function(flow, transfer)
    flow.call("debit", transfer.from, { cents = transfer.cents })
    flow.step("clear", function() dozor.sleep(math.random(300)) end)
    flow.enqueue("credit", transfer.to, transfer.cents)
  end,
})

dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, idle_timeout_ms = 300 }
dozor.supervisor.start_shared { name = "transfers", child_template = { behavior = "transfer" }, idle_timeout_ms = 300 }

dozor.sim.check("the total is unchanged", function()
  if dozor.count "transfers" > 0 then return false, "a transfer has not finished, or has not been forgotten" end
  local missing = 0
  for _, row in ipairs(dozor.query "accounts") do missing = missing + BALANCE - row.state.balance end
  return missing == 0, missing .. " cents are missing"
end)

dozor.spawn(function()
  while dozor.sim.phase() == "storm" do
    local from, to, cents = account(math.random(ACCOUNTS)), account(math.random(ACCOUNTS)), math.random(9)
    if math.random(4) > 1 then
      pcall(dozor.call, from, { to = to, cents = cents }, { id = dozor.unique_id() })
    else
      pcall(dozor.enqueue, dozor.address("transfers", dozor.unique_id()), { start = { from = from, to = to, cents = cents } })
    end
    dozor.sleep(math.random(600))
  end
end)
