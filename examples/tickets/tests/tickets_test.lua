--- tickets_test.lua - run: dozor test examples/tickets

local dozor = require "dozor"
local test = require "dozor.test"

dozor.uv.os_setenv("TICKETS_SECRET", ("t"):rep(32))
local token = require "token"

require "main" -- each test gets new supervisors and an empty store

local MINUTE_MS = 60 * 1000
local HOUR_MS = 60 * MINUTE_MS

--- Returns the response's decoded body and its status.
local function send(bearer, request, json)
  local headers = { authorization = bearer and "Bearer " .. bearer }
  local response = test.request("api", request, { headers = headers, json = json })
  return response.json, response.status
end

local function api(user, ...) return send(token.issue(user), ...) end
local function status_of(_, status) return status end

local function hold(user, name, seats)
  return api(user, "PUT /me/orders/" .. name, { event = "gala", seats = seats, email = user .. "@a.example" })
end

local function pay(user, name, card)
  return api(user, "PUT /me/orders/" .. name .. "/payment", { card = card or "valid" })
end

local function get(user, name) return api(user, "GET /me/orders/" .. name) end

--- Returns the free and the sold seats, once the durable messages have arrived.
local function seats()
  dozor.sleep(2000)
  local event = send(nil, "GET /events").items[1]
  return { free = event.free, sold = event.sold }
end

local function records()
  return { events = dozor.count "events", orders = dozor.count "orders", customers = dozor.count "customers" }
end

--- Starts the shop with 30 seats at 15 EUR. Returns the state of the two APIs, which a test can read and
--- change. An API that is failing still has its effect.
local function start()
  ---@type table<string, any>
  local world = { charges = {}, mails = {}, failing = {}, delay_ms = 0 }
  local replies = {}
  test.http(function(request)
    local service, key = request.url:match "/(%a+)$", request.headers["idempotency-key"]
    if not replies[key] then
      replies[key] = { paid_at = request.json.card ~= "declined" and os.time() or nil }
      if replies[key].paid_at then table.insert(world[service], request.json.cents or request.json.text) end
    end
    dozor.sleep(world.delay_ms)
    return { status = world.failing[service] and 500 or 200, json = replies[key] }
  end)
  api("admin", "PUT /admin/events/gala", { title = "Gala", seats = 30, price = 1500 })
  return world
end

test("an order holds its seats, charges the card and sends a receipt", function()
  local world = start()
  test.equal(hold("ann", "a", 2).status, "held")
  test.equal(seats(), { free = 28, sold = 0 })
  test.equal(pay("ann", "a").status, "paid")
  test.equal(seats(), { free = 28, sold = 2 })
  test.equal({ world.charges, world.mails }, { { 3000 }, { "You have paid 30.00 EUR for 2 x gala." } })
  test.equal(api("admin", "GET /admin/revenue").items, { { id = "gala", sold = 2, cents = 3000 } })
end)

test("repeated requests hold and charge once", function()
  local world = start()
  test.equal(hold("ann", "a", 2), (hold("ann", "a", 2)))
  test.equal(pay("ann", "a"), (pay("ann", "a")))
  test.equal(status_of(pay("ann", "a", "another card")), 422)
  api("admin", "PUT /admin/events/gala", { title = "Gala", seats = 30, price = 1500 })
  test.equal({ seats(), world.charges }, { { free = 28, sold = 2 }, { 3000 } })
end)

test("a declined card and an expired hold release their seats", function()
  local world = start()
  hold("ann", "a", 2)
  hold("ann", "b", 3)
  test.equal(pay("ann", "a", "declined").status, "declined")
  dozor.sleep(9 * MINUTE_MS)
  test.equal(seats().free, 27)
  dozor.sleep(MINUTE_MS)
  test.equal(get("ann", "b").status, "expired")
  test.equal(status_of(pay("ann", "b")), 409)
  test.equal({ seats(), world.charges }, { { free = 30, sold = 0 }, {} })
end)

test("the last seats go to only one of two customers", function()
  start()
  for n = 1, 3 do
    hold("ann", "a" .. n, 8)
  end
  local statuses = {}
  for _, user in ipairs { "bob", "eve" } do
    dozor.spawn(function()
      local status = hold(user, "a", 6).status
      statuses[status] = user
    end)
  end
  test.eventually(function() return statuses.held and statuses.sold_out end)
  test.equal(seats().free, 0)
end)

test("a charge whose responses fail for an hour keeps its seats, and takes the money once", function()
  local world = start()
  world.failing.charges = true
  hold("ann", "a", 1)
  test.equal(pay("ann", "a").status, "charging")
  dozor.sleep(HOUR_MS)
  test.equal(seats(), { free = 29, sold = 0 })
  world.failing.charges = false
  dozor.sleep(HOUR_MS)
  test.equal({ get("ann", "a").status, seats().sold, world.charges }, { "paid", 1, { 1500 } })
end)

test("an order stays paid if its receipt cannot be sent", function()
  local world = start()
  test.expect_crash "service_failed" -- the nightly report is retried too
  world.failing.mails = true
  hold("ann", "a", 1)
  pay("ann", "a")
  dozor.sleep(12 * HOUR_MS)
  local order = dozor.query("orders")[1].state
  test.equal({ order.status, order.receipt, order.workflow.status }, { "paid", "failed", "done" })
end)

test("a payment is completed when its node is lost during the charge", function()
  local box = test.start_node()
  local world = start()
  hold("ann", "a", 1)
  dozor.supervisor.restart_child("orders", "ann.a", box)
  world.delay_ms = 2000
  dozor.spawn(function() pay("ann", "a") end)
  test.eventually(function() return world.charges[1] end)
  test.crash_node(box)
  test.eventually(function() return get("ann", "a").status == "paid" end, MINUTE_MS)
  test.equal({ seats().sold, world.charges }, { 1, { 1500 } })
end)

test("a customer lists only their own orders, newest first, in pages and without the card", function()
  local world = start()
  for n = 1, 25 do
    hold("ann", "a" .. n, 1)
    dozor.sleep(1000)
  end
  hold("bob", "b", 1)
  world.failing.charges = true -- the order then still needs its card
  test.expect_crash "the step 'charge'"
  pay("ann", "a25", "card-4242")
  local first = api("ann", "GET /me/orders")
  local second = api("ann", "GET /me/orders?after=" .. first.next)
  test.equal({ #first.items, first.items[1].name }, { 20, "a25" })
  test.equal({ #second.items, second.items[5].name, second.next }, { 5, "a1" })
  assert(not dozor.json.encode(first):find "card%-4242")
  test.equal(status_of(get("bob", "a1")), 404)
  test.equal(dozor.json.encode(api("eve", "GET /me/orders")), '{"items":[]}')
end)

test("an order that has ended keeps its history, but not its card", function()
  start()
  hold("ann", "a", 1)
  pay("ann", "a", "card-4242")
  dozor.sleep(MINUTE_MS)
  local history = dozor.json.encode((dozor.history("orders", "ann.a")))
  test.equal({ history:match '"charge"', history:match "card%-4242" }, { '"charge"' })
end)

test("the administrator sees the orders that have been unpaid for a minute", function()
  start()
  hold("ann", "old", 1)
  hold("ann", "paid", 1)
  pay("ann", "paid")
  dozor.sleep(MINUTE_MS + 2000)
  hold("ann", "recent", 1)
  local unpaid = api("admin", "GET /admin/unpaid").items
  test.equal({ #unpaid, unpaid[1].name }, { 1, "old" })
  test.equal(status_of(api("ann", "GET /admin/unpaid")), 403)
end)

test("the nightly report counts an order on the day of its payment", function()
  local world = start()
  dozor.sleep((86400 - (os.time() + 60) % 86400) * 1000) -- until a minute before midnight
  hold("ann", "a", 1)
  local first_day = os.date "!%Y-%m-%d"
  dozor.sleep(2 * MINUTE_MS)
  pay("ann", "a")
  local second_day = os.date "!%Y-%m-%d"
  dozor.sleep(28 * HOUR_MS)
  local reports = { unpack(world.mails, #world.mails - 1) }
  test.equal(reports, { "Orders paid on " .. first_day .. ": 0", "Orders paid on " .. second_day .. ": 1" })
end)

test("an erasure cancels a hold, waits for a charge, and keeps the revenue", function()
  local world = start()
  hold("ann", "held", 1)
  hold("ann", "charging", 2)
  hold("bob", "other", 4)
  world.failing.charges = true
  pay("ann", "charging")
  test.equal(status_of(api("ann", "DELETE /me")), 202)
  dozor.sleep(10000)
  test.equal({ status_of(get("ann", "held")), get("ann", "charging").status }, { 404, "charging" })
  world.failing.charges = false
  dozor.sleep(MINUTE_MS)
  test.equal({ dozor.count "orders", get("bob", "other").status }, { 1, "held" })
  test.equal({ seats(), world.charges }, { { free = 24, sold = 2 }, { 3000 } })
end)

test("a cancellation releases a hold, but does not abandon a charge", function()
  local world = start()
  hold("ann", "held", 1)
  hold("ann", "charging", 2)
  world.failing.charges = true
  pay("ann", "charging")
  dozor.ref("orders", "ann.held"):cancel()
  dozor.ref("orders", "ann.charging"):cancel()
  dozor.sleep(10000)
  world.failing.charges = false
  dozor.sleep(MINUTE_MS)
  test.equal({ get("ann", "held").status, get("ann", "charging").status }, { "cancelled", "paid" })
  test.equal({ seats(), world.charges, #world.mails }, { { free = 28, sold = 2 }, { 3000 }, 1 })
end)

test("an erasure finds more orders than one page has, and can be repeated", function()
  start()
  for n = 1, 130 do
    hold("ann", "a" .. n, 1)
  end
  api("ann", "DELETE /me")
  api("ann", "DELETE /me")
  test.eventually(function() return dozor.count "orders" == 0 end)
  test.equal({ seats().free, dozor.count "orders" }, { 30, 0 })
end)

test("an order that is saved only after the erasure deletes itself, and holds no seat", function()
  start()
  api("ann", "DELETE /me")
  dozor.queue("orders", "ann.late"):start {
    name = "late",
    customer = "ann",
    event = "gala",
    seats = 2,
    email = "ann@a.example",
    created_at = os.time(),
  }
  test.equal({ seats().free, dozor.count "orders" }, { 30, 0 })
end)

test("no order survives an erasure, whether it comes just before, just after or again", function()
  start()
  local statuses = {}
  for n = 1, 20 do
    dozor.spawn(function()
      dozor.sleep(n)
      local status = status_of(hold("ann", "a" .. n, 1))
      statuses[status] = true
    end)
  end
  dozor.sleep(10)
  api("ann", "DELETE /me")
  dozor.sleep(10000)
  test.equal(statuses, { [200] = true, [410] = true })
  test.equal({ status_of(hold("ann", "a1", 1)), status_of(pay("ann", "a1")) }, { 410, 404 })
  test.equal({ dozor.count "orders", seats().free }, { 0, 30 })
end)

test("a bad request gets a 400 that names the field, and leaves no record", function()
  start()
  local function refusal(name, json)
    local body, status = api("ann", "PUT /me/orders/" .. name, json)
    return status .. " " .. (body.field or body.code)
  end
  test.equal(refusal("a", { event = "gala", seats = 9, email = "a@a.example" }), "400 seats")
  test.equal(refusal("a", { event = "gala", seats = 1, email = "nobody" }), "400 email")
  test.equal(refusal("a", { seats = 1, email = "a@a.example" }), "400 event")
  test.equal(refusal("a.b", { event = "gala", seats = 1, email = "a@a.example" }), "400 name")
  test.equal(refusal("a/payment", { card = 4242 }), "400 card")
  test.equal(refusal("a", { event = "other", seats = 1, email = "a@a.example" }), "404 not_found")
  test.equal(refusal("a/payment", { card = "valid" }), "404 not_started")
  test.equal(records(), { events = 1, orders = 0, customers = 0 })
  hold("ann", "a", 1)
  test.equal(pay("ann", "a").status, "paid") -- the early payment has not used up its request id
end)

test("a missing, forged or expired token gets a 401, and leaves no record", function()
  start()
  local order = { event = "gala", seats = 1, email = "a@a.example" }
  local guest = send(nil, "POST /guests").token
  test.equal(status_of(send(guest, "GET /me/orders")), 200)
  test.equal(status_of(send(nil, "PUT /me/orders/a", order)), 401)
  test.equal(status_of(send(guest:gsub("^%w+", "admin"), "PUT /me/orders/a", order)), 401)
  test.equal(status_of(send(guest:gsub("%.%d", ".9", 1), "DELETE /me")), 401)
  dozor.sleep(25 * HOUR_MS)
  test.equal(status_of(send(guest, "PUT /me/orders/a", order)), 401)
  test.equal(records(), { events = 1, orders = 0, customers = 0 })
end)

test("the stream shows each change of the free seats", function()
  start()
  send(nil, "GET /seats")
  hold("ann", "a", 2)
  assert(dozor.receive(1000):find '"free":28')
  pay("ann", "a", "declined")
  assert(dozor.receive(5000):find '"free":30')
end)
