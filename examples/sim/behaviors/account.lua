--- An account. "balance" replies with its money. { add = n } replies whether it was done: the balance never goes below 0.

local M = { durable = { "balance" } }

function M.init(balance)
  return { balance = balance }
end

function M.handle_call(msg, account)
  if msg == "balance" then return account.balance end
  if account.balance + msg.add < 0 then return false end
  account.balance = account.balance + msg.add
  return true
end

return M
