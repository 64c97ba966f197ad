--- The entity of compiled_spec.lua. Its operations take new branches, and raise, after they have become hot.

local dozor = require "dozor"

local Till = { total = 0, express = 0, by_sku = {}, recent = {} }

function Till:sell(order)
  if order.count == 0 then return dozor.reject "empty_order" end
  local bill = {}
  bill.total = order.cents * order.count
  bill.total = bill.total + order.fee
  if order.express then self.express = self.express + 1 end
  self.total = self.total + bill.total
  self.by_sku[order.sku] = (self.by_sku[order.sku] or 0) + order.count
  table.insert(self.recent, order.sku:sub(order.from, order.to))
  if #self.recent > 5 then table.remove(self.recent, 1) end
  return { total = bill.total, recent = table.concat(self.recent, ",") }
end

return dozor.entity(Till, { history = {} })
