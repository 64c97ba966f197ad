-- actors-trapezoid: Savina's "trapezoidal approximation". 100 behaviours on all workers each integrate a part of an interval.
local dozor = require "dozor"
local bench = require "bench"
local PARTS, STEPS = 100, bench.scaled(tonumber((...)) or 1)(200000)
local LEFT, RIGHT, AREA = 1, 5, 0.271080752 -- the area is from Simpson's rule

local width, area = (RIGHT - LEFT) / PARTS, 0
local seconds = bench.timed(function()
  for i = 0, PARTS - 1 do
    local part = { from = dozor.self(), left = LEFT + i * width, width = width, steps = STEPS }
    dozor.cast(dozor.spawn("integrator", {}, { spread = true }), part)
  end
  for _ = 1, PARTS do area = area + dozor.receive() end
end)
assert(math.abs(area - AREA) < 1e-6, "the area is wrong")
bench.result("trapezoids_per_s", PARTS * STEPS / seconds)
dozor.shutdown(0)
