--- route_test.lua - what a worker keeps in order to reach a child, and for how long.

local core = require "dozor.core"
local dozor = require "dozor"
local test = require "dozor.test"

dozor.behaviors.register("collector", {
  durable = true,
  init = function() return { seen = {} } end,
  handle_call = function(_, state) return state.seen end,
  handle_cast = function(message, state)
    if message.sleep then dozor.sleep(message.sleep) end
    if message.exit then dozor.exit(message.exit) end
    state.seen[#state.seen + 1] = message.n
  end,
})

local function start_shared() dozor.supervisor.start_shared { name = "collectors", child_template = { behavior = "collector" }, idle_timeout_ms = 3600000 } end

local function address(id) return dozor.address("collectors", tostring(id)) end

local function count_routes() return dozor.call(core.router(), { check = true }) end

test("a worker keeps no route for a call", function()
  start_shared()
  for id = 1, 20 do dozor.call(address(id), {}) end
  test.equal(count_routes(), 0)
  test.equal(core.find_route(address(20)), dozor.whereis(address(20)))
end)

test("the route of a cast is forgotten once it is unused, and later casts keep their order", function()
  start_shared()
  for n = 1, 3 do
    dozor.cast(address "a", { n = n })
    test.equal(count_routes(), 1)
    dozor.sleep(5000)
    test.equal(count_routes(), 0)
  end
  test.equal(dozor.call(address "a", {}), { 1, 2, 3 })
end)

test("a route is kept while its casts wait in the mailbox, so they are resent after an exit", function()
  start_shared()
  dozor.cast(address "a", { sleep = 12000, exit = "broken" })
  dozor.cast(address "a", { n = 1 })
  dozor.sleep(13000)
  dozor.cast(address "a", { n = 2 })
  test.equal(dozor.call(address "a", {}), { 1, 2 })
end)

test("a wakeup that comes back wakes its child, although the worker has no route", function()
  start_shared()
  dozor.call(address "a", {})
  dozor.cast(dozor.whereis(address "a"), { sleep = 10, exit = "broken" })
  local first = dozor.whereis(address "a")
  dozor.enqueue(address "a", { n = 1 })
  test.equal(count_routes(), 0)
  test.eventually(function() return core.find_route(address "a") ~= first and core.find_route(address "a") end)
  test.equal(dozor.call(address "a", {}), { 1 })
end)
