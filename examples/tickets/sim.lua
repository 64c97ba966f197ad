--- sim.lua - the shop in the simulator: customers buy, leave and erase their data, while nodes crash and
--- freeze, links break, and the store and the two APIs fail. Afterwards, seats and money must balance.
--- Run: dozor sim --nodes 3 --runs 20 --calm-ms 700000 sim.lua. In those 700 s, every hold expires.

local dozor = require "dozor"
local fakes = require "fakes"
local test = require "dozor.test"
local sim = dozor.sim

dozor.uv.os_setenv("TICKETS_SECRET", ("t"):rep(32))
local token = require "token"

local EVENTS = {
  club = { title = "Club", seats = 10, price = 700 }, -- sells out
  hall = { title = "Hall", seats = 1000, price = 1100 },
}

test.http(fakes.simulate)
fakes.start()
require "main"

local function states(supervisor)
  local rows, cursor = dozor.query(supervisor, { limit = 1000 })
  assert(not cursor, "more than one page")
  local by_id = {}
  for _, row in ipairs(rows) do
    by_id[row.id] = row.state
  end
  return by_id
end

--- Returns the cents that were charged for each order. A card is named EVENT/ORDER.
local function charges()
  local by_order, by_event = {}, { club = 0, hall = 0 }
  for _, charge in pairs(states "fake_charges") do
    if charge.paid_at then
      local event, order = charge.card:match "^(.*)/(.*)"
      assert(not by_order[order], order .. " was charged twice")
      by_order[order] = charge.cents
      by_event[event] = by_event[event] + charge.cents
    end
  end
  return by_order, by_event
end

sim.check("every seat is free or sold, and the sold seats are worth what was charged", function()
  local _, charged = charges()
  for id, event in pairs(states "events") do
    local is_balanced = event.free >= 0 and event.free + event.sold == event.seats
    if not is_balanced or event.sold * event.price ~= charged[id] then
      return false, ("%s: %d free, %d sold, %d cents charged"):format(id, event.free, event.sold, charged[id])
    end
  end
  return next((charges())) ~= nil, "nothing was sold"
end)

sim.check("every order has ended, and was charged if and only if it is paid", function()
  local charged, customers = charges(), states "customers"
  for id, order in pairs(states "orders") do
    if order.workflow.status ~= "done" then return false, id .. " has not ended" end
    if charged[id] ~= (order.status == "paid" and order.cents or nil) then return false, id .. " is wrong" end
    local customer = customers[order.customer] or {}
    if customer.status == "erased" then return false, id .. " has survived an erasure" end
  end
  return true
end)

sim.check("every payment that a customer has seen was charged", function()
  local charged = charges()
  for id, cents in pairs(sim.remembered()) do
    if charged[id] ~= cents then return false, id .. " was not charged" end
  end
  return true
end)

local function api(user, request, json)
  local headers = { authorization = "Bearer " .. token.issue(user) }
  return test.request("api", request, { headers = headers, json = json }).json or {}
end

local function visit()
  local user = dozor.crypto.hex_encode(dozor.crypto.random_bytes(8))
  local event = math.random(3) == 1 and "club" or "hall"
  local id = user .. ".first"
  api("admin", "PUT /admin/events/" .. event, EVENTS[event])
  if math.random(4) == 1 then -- the erasure races with the order and its payment
    dozor.spawn(function()
      dozor.sleep(math.random(0, 300))
      pcall(api, user, "DELETE /me")
    end)
  end
  api(user, "PUT /me/orders/first", { event = event, seats = math.random(3), email = "ann@example.org" })
  if math.random(8) == 1 then return end
  local card = math.random(8) == 1 and "declined" or event .. "/" .. id
  for _ = 1, math.random(2) do
    local order = api(user, "PUT /me/orders/first/payment", { card = card })
    if order.status == "paid" then sim.remember(id, order.cents) end
  end
end

dozor.spawn(function()
  repeat
    dozor.spawn(function() pcall(visit) end) -- a fault can end a visit at any point
    dozor.sleep(400)
  until sim.phase() ~= "storm"
end)
