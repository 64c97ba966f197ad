--- item.lua - an entity that saves any value, with indexes on text and on fractions.
local dozor = require "dozor"

local Item = { name = dozor.none, price = dozor.none, value = dozor.none }

function Item:set(fields)
  self.name, self.price, self.value = fields.name, fields.price, fields.value
end

function Item:get() return self end

return dozor.entity(Item, { history = {}, indexes = { { "name" }, { "price" }, { "name", "price" } } })
