--- ledger.lua - an entity.

local Ledger = { total = 0 }

function Ledger:add(amount)
  self.total = self.total + amount
  return self.total
end

return require("dozor").entity(Ledger)
