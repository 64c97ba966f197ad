local dozor = require "dozor"

local Account = { balance = 0 }

function Account:get() return self.balance end

function Account:pay(cents)
  self.balance = self.balance + cents
  return self.balance
end

function Account:transfer(order)
  if order.cents > self.balance then return dozor.reject "insufficient_funds" end
  self.balance = self.balance - order.cents
  dozor.queue("accounts", order.to):pay(order.cents)
  return self.balance
end

return dozor.entity(Account)
