--- event_bus_test.lua - run: dozor test examples/utilities

local dozor = require "dozor"
local test = require "dozor.test"
local bus = dozor.behaviors.get "event_bus"

test("the bus delivers by topic, and removes subscribers that have ended", function()
  local pid = dozor.spawn "event_bus"
  bus.subscribe(pid, "orders.*")
  bus.subscribe(pid, "orders.new")
  local other = dozor.spawn(function() dozor.sleep(60000) end)
  bus.subscribe(pid, "*", other)
  test.equal(dozor.call(pid, { op = "publish", topic = "orders.new", data = 7 }), 2)
  test.equal(dozor.receive(100), { type = "bus", topic = "orders.new", data = 7 })
  test.equal(dozor.receive(100), nil)
  test.equal(dozor.call(pid, { op = "publish", topic = "else" }), 1)
  dozor.kill(other)
  test.eventually(function() return dozor.call(pid, { op = "publish", topic = "else" }) == 0 end, 100)
  test.equal(bus.unsubscribe(pid), true)
  test.equal(bus.topics(pid), {})
end)

test("a subscriber is counted until it unsubscribes", function()
  local pid = dozor.spawn "event_bus"
  bus.subscribe(pid, "orders.*")
  test.equal(bus.topics(pid), { ["orders.*"] = 1 })
  bus.publish(pid, "orders.new", 12)
  test.equal(dozor.receive(100), { type = "bus", topic = "orders.new", data = 12 })
  test.equal({ bus.unsubscribe(pid), bus.unsubscribe(pid) }, { true, false })
end)

test("a reply that is too large fails only its call", function()
  local pid = dozor.spawn "event_bus"
  for i = 1, 2 do
    bus.subscribe(pid, tostring(i):rep(9e6))
  end
  test.raises("bad_message", bus.topics, pid)
  test.equal(dozor.alive(pid), true)
end)
