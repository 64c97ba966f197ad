local M = { durable = { "balance" } }

function M.init() return { balance = 0 } end

function M.handle_call(msg, account)
  if msg ~= "get" then account.balance = account.balance + msg.pay end
  return account.balance
end

return M
