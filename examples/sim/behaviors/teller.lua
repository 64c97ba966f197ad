--- Moves small amounts from one account to the others. A transfer is saved in one turn and carried out in the next. If that turn
--- fails or its node is lost, the alarm fires again, so no retry loop is needed.
--- A careful teller gives its calls request ids. A careless teller does not, which is the bug: a call that got no reply may have
--- been handled, and its retry is then handled a second time.

local dozor = require "dozor"

local M = { durable = { "number", "transfer" } }

function M.init(account, accounts, kind)
  dozor.set_alarm("work", 0)
  return { account = account, accounts = accounts, careful = kind == "careful", number = 0 }
end

local function add(teller, account, amount)
  local id = teller.careful and ("%s %d %d"):format(teller.account, teller.number, amount) or nil
  return dozor.call(dozor.address("accounts", account), { add = amount }, { id = id, retry = true })
end

function M.handle_info(_, teller)
  local transfer = teller.transfer
  if transfer then
    if add(teller, teller.account, -transfer.amount) then add(teller, transfer.to, transfer.amount) end
    teller.transfer = nil
  elseif (dozor.sim.phase() or "storm") == "storm" then -- outside the simulator there is no phase
    teller.number = teller.number + 1
    teller.transfer = { amount = math.random(10), to = teller.accounts[math.random(#teller.accounts)] }
  else
    return
  end
  dozor.set_alarm("work", math.random(400))
end

return M
