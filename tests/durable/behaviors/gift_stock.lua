--- An entity whose schema allows the field `gift` only on the nodes that have the new release.
local dozor = require "dozor"

local Stock, HOLD = { held = 0 }, dozor.object { count = { type = "integer" } }
if not dozor.node():find "^node%-2@" then HOLD.properties.gift = { type = "boolean" } end

function Stock:hold(order)
  if order.count == 0 then return dozor.reject "invalid_input" end
  self.held = self.held + order.count
  return self.held
end

return dozor.entity(Stock, { accepts = { hold = HOLD } })
