--- An entity in tests/pressure_test.lua, whose turn casts many messages.
local dozor = require "dozor"

local Mailer = { turns = 0 }

function Mailer:mail(order)
  self.turns = self.turns + 1
  for n = 1, order.count do dozor.cast(order.to, n) end
end

return dozor.entity(Mailer)
