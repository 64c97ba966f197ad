--- event.lua - one event, with its seats. A seat is free, held by an order, or sold.
--- An event runs one operation at a time, so no seat can be held twice.

local dozor = require "dozor"

---@class (exact) EventDetails
---@field title string
---@field price integer of one seat, in cents
---@field seats integer

---@class (exact) events
---@field id string
---@field title string
---@field price integer
---@field seats integer
---@field free integer
---@field sold integer
---@field revision integer
local Event = { title = "", price = 0, seats = 0, free = 0, sold = 0, revision = 0 }

--- Sends the event to the open pages, once the change is saved. A page ignores an older revision.
---@param event events
local function publish(event)
  event.revision = event.revision + 1
  dozor.groups.send("seats", event:get())
end

function Event:get()
  return {
    id = self.id,
    title = self.title,
    price = self.price,
    seats = self.seats,
    free = self.free,
    sold = self.sold,
    revision = self.revision,
  }
end

--- An event that exists already stays as it is.
---@param details EventDetails
function Event:create(details)
  if self.seats > 0 then return self:get() end
  self.title = details.title
  self.price = details.price
  self.seats = details.seats
  self.free = details.seats
  publish(self)
  return self:get()
end

---@param seats integer
---@return integer|false cents the price of the seats, or false if too few are free
function Event:hold(seats)
  if seats > self.free then return false end
  self.free = self.free - seats
  publish(self)
  return seats * self.price
end

---@param seats integer
function Event:confirm(seats)
  self.sold = self.sold + seats
  publish(self)
end

---@param seats integer
function Event:release(seats)
  self.free = self.free + seats
  publish(self)
end

local POSITIVE = { type = "integer", minimum = 1 }
local DETAILS = dozor.object { title = { type = "string" }, price = POSITIVE, seats = POSITIVE }

return dozor.entity(Event, {
  created_by = { "create" },
  accepts = { create = DETAILS, hold = POSITIVE, confirm = POSITIVE, release = POSITIVE },
})
