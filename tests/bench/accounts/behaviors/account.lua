local M = { durable = { "balance" } }

function M.init(id) return { id = id, balance = 0 } end

function M.handle_call(msg, account)
  if msg.pay then account.balance = account.balance + msg.pay end
  return account.balance
end

return M
