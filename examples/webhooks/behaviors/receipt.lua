--- receipt.lua - the record of one delivered event. It can be queried for 3 days.

local dozor = require "dozor"

---@class (exact) Receipt
---@field customer string
---@field event integer
---@field attempts integer
---@field at integer

---@class (exact) receipts
---@field customer string
---@field event integer
---@field attempts integer
---@field at integer
local Receipt = { customer = "", event = 0, attempts = 0, at = 0 }

---@param receipt Receipt
function Receipt:record(receipt)
  self.customer = receipt.customer
  self.event = receipt.event
  self.attempts = receipt.attempts
  self.at = receipt.at
  dozor.set_alarm("expire", 3 * 24 * 3600 * 1000)
  dozor.groups.send("feed/" .. self.customer, self)
end

function Receipt:expire() dozor.forget() end

return dozor.entity(Receipt, { indexes = { { "customer", "event" } } })
