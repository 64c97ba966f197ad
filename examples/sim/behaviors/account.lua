--- An account. "balance" returns the balance. { add = n } returns whether n was added, because the balance may not go below 0.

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
