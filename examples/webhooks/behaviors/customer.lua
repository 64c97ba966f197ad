--- customer.lua - one customer: has the URL of its endpoint, and numbers its events.

local dozor = require "dozor"

---@class (exact) customers
---@field id string
---@field url string
---@field accepted integer
local Customer = { url = "", accepted = 0 }

function Customer:status() return { url = self.url, accepted = self.accepted } end

---@param url string
function Customer:set_url(url)
  self.url = url
  return self:status()
end

---@param body string
function Customer:accept(body)
  self.accepted = self.accepted + 1
  dozor.queue("senders", self.id):deliver { id = self.accepted, body = body }
  return { id = self.accepted } -- sent once the event is saved
end

return dozor.entity(Customer, { created_by = { "set_url" } })
