--- pool_test.lua - the time that a stopping pool gives its members, in simulated time. spec/pool_spec.lua has the rest.

local dozor = require "dozor"
local test = require "dozor.test"

local started, has_second_ended

dozor.behaviors.register("sticky", {
  init = function()
    started = started + 1
    return { number = started }
  end,
  handle_call = function() end,
  terminate = function(_, state)
    if state.number == 1 then dozor.sleep "infinity" end
    has_second_ended = true
  end,
})

--- Stops a pool of two members, the first of which is stuck in `terminate`. Returns how long that has taken.
local function stop_with_stuck_member(shutdown_timeout_ms)
  started, has_second_ended = 0, false
  local options = { behavior = "sticky", size = 2 }
  local child = { id = "pool", behavior = "pool", args = { options }, shutdown_timeout_ms = shutdown_timeout_ms }
  local supervisor = dozor.supervisor.start { children = { child } }
  dozor.monitor(dozor.supervisor.child(supervisor, "pool").pid)

  local began = dozor.now()
  dozor.stop(supervisor)
  test.equal({ dozor.receive(0).reason, has_second_ended }, { "shutdown", true })
  return dozor.now() - began
end

test("a stuck member leaves time for the other members, and the pool is not killed", function()
  test.equal(math.floor(stop_with_stuck_member(20000) / 1000 + 0.5), 15)
end)

test("a pool without a limit gives a stuck member the default time", function()
  test.equal(math.floor(stop_with_stuck_member "infinity" / 1000 + 0.5), 5)
end)
