--- A child of swarm/weights.lua. It checks that its start has not taken its node above the capacity.

local core = require "dozor.core"
local dozor = require "dozor"
local verdict = require "verdict"

local remember, remembered = dozor.sim.remember, dozor.sim.remembered

local M = {}

--- `least_weight` is a lower bound, because `ensure_child` may change the weight of a running child. The sum of these
--- bounds is computed here, independently of the load that the node counts.
function M.init(least_weight)
  remember("weight " .. dozor.self(), least_weight)
  local notes, sum = remembered(), 0
  for _, pid in ipairs(dozor.processes()) do
    sum = sum + (notes["weight " .. pid] or 0)
  end

  local load, capacity = core.load()
  if sum > load then verdict.fail("a weight is not counted", "%d runs, but the load is %d", sum, load) end
  if load > (capacity or load) then verdict.fail("a start exceeds a capacity", "%d of %d", load, capacity) end
  return {}
end

--- A slow stop keeps moves and their reservations open while faults happen.
function M.terminate() dozor.sleep(math.random(100)) end

return M
