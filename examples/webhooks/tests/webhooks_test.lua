--- webhooks_test.lua - run: dozor test examples/webhooks

local dozor = require "dozor"
local test = require "dozor.test"

local HOUR_MS = 3600 * 1000

local function api(request, json, headers) return test.request("api", request, { json = json, headers = headers }) end

local function post(text, key)
  return api("POST /customers/ann/events", { text = text }, { ["idempotency-key"] = key })
end

local function receipts(after) return api("GET /customers/ann/receipts" .. (after and "?after=" .. after or "")).json end

--- Starts the service with the customer "ann". Returns the receiver's state, which a test can read and change.
local function start()
  local world = { status = 204, requests = {}, received = {} }
  test.expect_crash "refused"
  test.http(function(request)
    table.insert(world.requests, { url = request.url, key = request.headers["idempotency-key"] })
    dozor.sleep(world.delay_ms or 0)
    if world.status == 204 then table.insert(world.received, request.json.text) end
    return { status = world.status }
  end)
  package.loaded.main = nil -- each test starts its own supervisors
  require "main"
  test.equal(api("PUT /customers/ann", { url = "https://ann.example/hook" }).json.accepted, 0)
  return world
end

test("events are delivered in order after an outage, and their receipts are listed in pages", function()
  local world, texts = start(), {}
  world.status = 503
  for n = 1, 120 do
    texts[n] = "event " .. n
    test.equal(post(texts[n]).json, { id = n })
  end
  test.equal(receipts().receipts, {})
  world.status = 204
  dozor.sleep(HOUR_MS)
  test.equal(world.received, texts)
  local rest = receipts(receipts().next)
  test.equal({ #rest.receipts, rest.receipts[1].state.event, rest.next }, { 20, 101 })
  test.equal(api("GET /customers/ben/receipts").json.receipts, {})
end)

test("a repeated request with the same key adds no event", function()
  local world = start()
  test.equal(post("paid", "order 7").body, post("paid", "order 7").body)
  test.equal(post("cancelled", "order 7").status, 422)
  dozor.sleep(HOUR_MS)
  test.equal(world.received, { "paid" })
end)

test("the pauses double while the receiver fails, and the idempotency key stays the same", function()
  local world = start()
  world.status = 503
  post "paid"
  dozor.sleep(900000)
  test.equal(#world.requests, 10) -- after 0, 1, 3, 7, ... 511 s, or up to half as much again
  world.status = 204
  dozor.sleep(900000)
  test.equal(world.received, { "paid" })
  local receipt = receipts().receipts[1]
  test.equal({ receipt.state.attempts, world.requests[1].key, world.requests[11].key }, { 11, receipt.id, receipt.id })
end)

test("a slow receiver gets an event once, and does not delay the API", function()
  local world = start()
  world.delay_ms = 9000
  local began = dozor.now()
  post "paid"
  dozor.sleep(100)
  post "shipped"
  assert(dozor.now() - began < 1000)
  dozor.sleep(HOUR_MS)
  test.equal(world.received, { "paid", "shipped" })
end)

test("a pending event goes to the customer's new URL", function()
  local world = start()
  world.status = 404
  post "paid"
  test.eventually(function() return #world.requests == 1 end)
  api("PUT /customers/ann", { url = "https://ann.example/new" })
  test.eventually(function() return #world.requests == 2 end)
  test.equal(world.requests[2].url, "https://ann.example/new")
end)

test("a delivery continues by itself when its node is lost", function()
  local box = test.start_node()
  local world = start()
  dozor.supervisor.ensure_child("senders", "ann")
  dozor.supervisor.restart_child("senders", "ann", box)
  world.delay_ms = 5000
  post "paid"
  test.eventually(function() return #world.requests == 1 end)
  test.crash_node(box)
  test.eventually(function() return dozor.count "receipts" == 1 end)
  test.equal(world.requests, { world.requests[1], world.requests[1] })
end)

test("bad requests are refused", function()
  start()
  test.equal(api("POST /customers/ben/events", { text = "paid" }).status, 404)
  test.equal(api("POST /customers/ann/events").status, 400)
  test.equal(api("GET /customers/a%20b").status, 400)
  test.equal(api("PUT /customers/ann", { url = "http://ann.example/" }).status, 400)
  test.equal(api("PUT /customers/ann", { url = 7 }).status, 400)
  test.equal(api("GET /customers/ann/receipts?after=nonsense").status, 400)
  test.equal(post("paid", "").status, 400)
end)

test("the feed shows each receipt", function()
  start()
  test.equal(api("GET /customers/ann/feed").headers["content-type"], "text/event-stream")
  post "paid"
  assert(dozor.receive(5000):find '^data: .*"event":1')
end)

test("a receipt is deleted after 3 days", function()
  start()
  post "paid"
  dozor.sleep(71 * HOUR_MS)
  test.equal(dozor.count "receipts", 1)
  dozor.sleep(2 * HOUR_MS)
  test.equal(dozor.count "receipts", 0)
end)
