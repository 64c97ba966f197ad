--- cashier.lua - an entity for repeats_test.lua.

local dozor = require "dozor"

local Cashier = { payments = 0 }

--- Changes a wallet, tells the observer, and then waits, so that a test can interrupt it.
function Cashier:pay(observer)
  local balance = dozor.ref("wallets", "a"):deposit(5)
  dozor.send(observer, "paid")
  dozor.sleep(1000)
  self.payments = self.payments + 1
  return balance
end

return dozor.entity(Cashier)
