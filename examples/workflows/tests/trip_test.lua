--- trip_test.lua - tests of behaviors/trip.lua, on the simulated clock.

local dozor, fake, test = require "dozor", require "fake", require "dozor.test"

dozor.supervisor.start_shared { name = "trips", child_template = { behavior = "trip" } }
local trip = dozor.ref("trips", "rome", { timeout_ms = 60000 })

test("a refused car undoes the trip", function()
  local effects = fake.start(function(path) return path ~= "/book/car" and {} end)
  trip:start()
  test.raises("step_failed", trip.result, trip)
  test.equal(effects, { "/book/flight", "/book/hotel", "/undo/car", "/undo/hotel", "/undo/flight" })
end)

test("a cancellation undoes a booking whose response was lost", function()
  local effects = fake.start()
  trip:start()
  trip:await()   -- the first step waits for its retry
  trip:cancel()
  test.raises("cancelled", trip.result, trip)
  test.equal(effects, { "/book/flight", "/undo/flight" })
end)
