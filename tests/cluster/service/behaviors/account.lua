-- An account. A read also reports the pid, from which clients see where it runs and whether it has restarted.
local dozor = require "dozor"

local M = { durable = { "balance" } }

function M.init() return { balance = 0 } end

function M.handle_call(message, account)
  if message == "read" then return { balance = account.balance, pid = dozor.self(), node = dozor.node() } end
  account.balance = account.balance + message.pay
  return { balance = account.balance }
end

return M
