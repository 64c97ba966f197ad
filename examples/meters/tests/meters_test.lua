--- meters_test.lua - run: dozor test examples/meters

local dozor = require "dozor"
local test = require "dozor.test"
local add_up = dozor.behaviors.get("totals").add_up

local function meter(id) return dozor.address("meters", id) end

test("a meter adds up the readings of its device", function()
  local pid = dozor.spawn("meter", { "c-1" })
  dozor.cast(pid, { telegram = "kwh=0.25" })
  dozor.cast(pid, { telegram = "kwh=0.5" })
  test.equal(dozor.call(pid, "read").kwh, 0.75)
end)

test("a bad telegram restarts one meter, which keeps its payments", function()
  dozor.supervisor.start_shared("meters", { 100 })
  dozor.call(meter "c-17", { pay = 100 })
  test.expect_crash "attempt to perform arithmetic"
  dozor.cast(meter "c-17", { telegram = "#!?" })
  test.equal(dozor.call(meter "c-17", "read").paid, 100)
  test.equal(dozor.supervisor.stats("meters").total_restarts, 1)
end)

test("a payment that is sent twice counts once", function()
  dozor.supervisor.start_shared("meters", { 1 })
  for _ = 1, 2 do test.equal(dozor.call(meter "c-1", { pay = 100 }, { id = "receipt 7" }), 100) end
end)

test("an amount that is too large is refused", function()
  dozor.supervisor.start_shared("meters", { 1 })
  local function pay(cents) return test.request("totals", "POST /meters/c-1/pay/" .. cents, { args = { 1 } }) end
  test.equal(pay(("9"):rep(400)).status, 404)
  test.equal(pay(100).json, { paid = 100 })
end)

test("the meters of a lost box run on the others", function()
  local box = test.start_node()
  test.start_node()
  dozor.supervisor.start_shared("meters", { 60 })
  test.eventually(function() return add_up(60).boxes["node-2"] end, 20000)
  for i = 1, 60 do dozor.call(meter("c-" .. i), { pay = 1 }) end
  test.crash_node(box)
  test.eventually(function() return not dozor.supervisor.stats("meters").children_by_node[box] end)
  test.equal(add_up(60).paid, 60)
end)

test("a meter counts for an hour", function()
  local pid = dozor.spawn("meter", { "c-1" })
  dozor.sleep(3600 * 1000)
  local kwh = dozor.call(pid, "read").kwh
  test.equal(kwh > 3.4 and kwh < 3.8, true) -- 3,600 readings of 1 watt hour on average
end)
