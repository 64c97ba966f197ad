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
  local receiver = dozor.queue("accounts", order.to)
  if order.confirm_to then
    receiver:pay_and_confirm { cents = order.cents, confirm_to = order.confirm_to }
  else
    receiver:pay(order.cents)
  end
  return self.balance
end

--- Like any message of a durable turn, the confirmation is sent only after the commit.
function Account:pay_and_confirm(credit)
  self.balance = self.balance + credit.cents
  dozor.send(credit.confirm_to, "credited")
end

return dozor.entity(Account)
