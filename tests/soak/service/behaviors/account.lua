-- An account. Each round uses a new one.
local dozor = require "dozor"
require "pricing" -- so that each reload loads this file again

local Account = { balance = 0 }

function Account:add(cents)
  self.balance = self.balance + cents
  return self.balance
end

function Account:crash()
  self.balance = -1 -- must not be saved
  error "a planned crash"
end

return dozor.entity(Account)
