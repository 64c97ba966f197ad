-- The ledger adds up all orders. Each reload raises RELEASE.
local dozor = require "dozor"

local RELEASE = 0

local Ledger = { orders = 0, cents = 0 }

function Ledger:credit(cents)
  self.orders = self.orders + 1
  self.cents = self.cents + cents
end

function Ledger:read() return { orders = self.orders, cents = self.cents, release = RELEASE } end

return dozor.entity(Ledger)
