local dozor = require "dozor"

local Account = { balance = 0 }

function Account:get() return self.balance end

function Account:pay(cents)
  self.balance = self.balance + cents
  return self.balance
end

return dozor.entity(Account)
