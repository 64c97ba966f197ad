--- webhooks_test.lua - run: dozor test examples/webhooks

local dozor = require "dozor"
local test = require "dozor.test"

local HOUR_MS = 3600 * 1000

--- Calls the API as http_server does. Streams are cast to the calling process.
local function api(method, path, json, headers)
  local body = json and dozor.json.encode(json) or ""
  local request =
    { method = method, path = path, query = {}, headers = headers or {}, body = body, json = json }
  return dozor.call(dozor.spawn("api", { { pid = dozor.self() } }), request, 20000)
end

local function post(text, key)
  return api("POST", "/customers/ann/events", { text = text }, { ["idempotency-key"] = key })
end

local function pending() return api("GET", "/customers/ann").body.pending end

--- Starts the service with the customer "ann". Returns the state of the stubs, which a test can read and change.
local function start()
  local world = { status = 204, requests = {}, received = {}, audited = {} }
  test.http(function(request)
    table.insert(world.requests, dozor.now())
    dozor.sleep(world.delay_ms or 0)
    if world.status == 204 then table.insert(world.received, request.json.text) end
    return { status = world.status }
  end)
  test.stub("postgres", {
    query = function(_, _, customer, event)
      if world.is_database_down then error { code = "connect_failed" } end
      table.insert(world.audited, customer .. "/" .. event)
    end,
  })
  dozor.supervisor.ensure "customers"
  test.equal(api("PUT", "/customers/ann", { url = "https://ann.example/hook" }).status, 200)
  return world
end

test("events are delivered in order and audited", function()
  local world = start()
  test.equal(post("paid").body, { id = 1 })
  test.equal(post("shipped").status, 202)
  test.eventually(function() return pending() == 0 end)
  test.equal(world.received, { "paid", "shipped" })
  test.equal(world.audited, { "ann/1", "ann/2" })
end)

test("a repeated request with the same key adds no event", function()
  local world = start()
  test.equal(post("paid", "order 7").body, post("paid", "order 7").body)
  test.equal(post("cancelled", "order 7").status, 422)
  dozor.sleep(HOUR_MS)
  test.equal(world.received, { "paid" })
end)

test("the pauses double while the receiver fails, also while the customer sleeps", function()
  local world = start()
  world.status = 503
  post "paid"
  dozor.sleep(600000)
  test.equal(#world.requests, 10) -- after 0, 1, 3, 7, ... 511 s
  world.status = 204
  dozor.sleep(600000)
  test.equal(world.received, { "paid" })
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

test("an event stays pending until its audit row is written", function()
  local world = start()
  world.is_database_down = true
  post "paid"
  dozor.sleep(5000)
  test.equal(pending(), 1)
  world.is_database_down = false
  test.eventually(function() return pending() == 0 end)
  test.equal(world.audited, { "ann/1" })
end)

test("a delivery continues by itself when its node is lost", function()
  local box = test.start_node()
  local world = start()
  dozor.supervisor.restart_child("customers", "ann", box)
  world.delay_ms = 5000
  post "paid"
  test.eventually(function() return #world.requests == 1 end)
  test.crash_node(box)
  test.eventually(function() return world.audited[1] end)
  test.equal(#world.requests, 2)
end)

test("a full outbox refuses an event, and accepts its retry later", function()
  local world = start()
  world.status = 503
  for n = 1, 200 do
    test.equal(post("event " .. n).status, 202)
  end
  test.equal(post("last", "order 7").status, 429)
  world.status = 204
  test.eventually(function() return #world.received == 200 end)
  test.equal(post("last", "order 7").body, { id = 201 })
end)

test("bad requests are refused", function()
  start()
  test.equal(api("POST", "/customers/ben/events", {}).status, 404)
  test.equal(api("POST", "/customers/ann/events").status, 400)
  test.equal(api("GET", "/customers/a b").status, 400)
  test.equal(api("PUT", "/customers/ann", { url = "http://ann.example/" }).status, 400)
  test.equal(post(("x"):rep(5000)).status, 413)
  test.equal(post("paid", "").status, 400)
end)

test("the feed shows each attempt", function()
  local world = start()
  test.equal(api("GET", "/customers/ann/feed").stream, true)
  world.status = 503
  post "paid"
  assert(dozor.receive(5000):find '^event: failed\n.*"error":"refused"')
  world.status = 204
  test.equal(dozor.receive(5000), 'event: delivered\ndata: {"id":1}\n\n')
end)

test("old audit rows are deleted once a day, also if the job restarts", function()
  local runs = 0
  test.stub("postgres", { query = function() runs = runs + 1 end })
  dozor.supervisor.ensure "jobs"
  dozor.sleep(23 * HOUR_MS)
  dozor.kill(dozor.whereis(dozor.address("jobs", "retention")))
  test.equal(runs, 0)
  dozor.sleep(2 * HOUR_MS)
  test.equal(runs, 1)
  dozor.sleep(24 * HOUR_MS)
  test.equal(runs, 2)
end)
