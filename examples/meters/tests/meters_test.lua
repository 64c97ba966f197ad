--- meters_test.lua - run: dozor test examples/meters

local dozor = require "dozor"
local test = require "dozor.test"
local add_up = dozor.behaviors.get("totals").add_up

test("a meter adds up what its device says", function()
  local meter = dozor.spawn("meter", { "c-1" })
  dozor.cast(meter, { telegram = "kwh=0.25" })
  dozor.cast(meter, { telegram = "kwh=0.5" })
  test.equal(dozor.call(meter, "read"), 0.75)
end)

test("a telegram that nobody can read costs one meter its process, and no other", function()
  dozor.supervisor.start("meters", { 100 })
  dozor.cast(dozor.supervisor.child("meters", "c-17").pid, { telegram = "#!?" })
  test.eventually(function() return dozor.supervisor.child("meters", "c-17").restart_count == 1 end)
  test.equal(dozor.supervisor.stats("meters").total_restarts, 1)
  test.equal(add_up().meters, 100)
end)

test("the meters of a lost box are read by the others", function()
  local box = test.start_node()
  test.start_node()
  dozor.supervisor.start("meters", { 300 })
  test.equal(add_up().boxes, { ["node-1"] = 100, ["node-2"] = 100, ["node-3"] = 100 })
  test.crash_node(box)
  test.eventually(function() return add_up().meters == 300 end)
  test.equal(add_up().boxes["node-2"], nil)
end)

test("a meter counts nothing while its consumer is off", function()
  local meter = dozor.spawn("meter", { "c-1" })
  dozor.call(meter, "off")
  dozor.sleep(5000)
  test.equal(dozor.call(meter, "on"), 0)
  dozor.sleep(5000)
  test.equal(dozor.call(meter, "read") > 0, true)
end)

test("a meter counts for an hour", function()
  local meter = dozor.spawn("meter", { "c-1" })
  dozor.sleep(3600 * 1000)
  local kwh = dozor.call(meter, "read")
  test.equal(kwh > 3.4 and kwh < 3.8, true) -- 3,600 readings of 1 watt hour on average
end)
