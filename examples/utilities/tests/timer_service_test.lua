--- timer_service_test.lua - run: dozor test examples/utilities

local dozor = require "dozor"
local test = require "dozor.test"
local timers = dozor.behaviors.get "timer_service"

test("a timer fires once", function()
  local pid = dozor.spawn "timer_service"
  timers.after(pid, 5, "once")
  test.equal(dozor.receive(100), "once")
  test.equal(dozor.receive(100), nil)
end)

test("a repeating timer fires until it is cancelled", function()
  local pid = dozor.spawn "timer_service"
  local id = timers.every(pid, 5, "tick")
  test.equal(timers.list(pid)[1].id, id)
  test.equal(dozor.receive(100), "tick")
  test.equal(dozor.receive(100), "tick")
  test.equal({ timers.cancel(pid, id), timers.cancel(pid, id) }, { true, false })
  test.equal(dozor.receive(100), nil)
end)

test("the timers of a receiver that has ended are dropped", function()
  local pid = dozor.spawn "timer_service"
  local other = dozor.spawn(function() dozor.sleep(60000) end)
  timers.every(pid, 1000, "tick", other)
  test.equal(#timers.list(pid), 1)
  dozor.kill(other)
  test.eventually(function() return #timers.list(pid) == 0 end, 100)
end)
