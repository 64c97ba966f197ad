-- neighbours.lua: measures the calls to a supervisor's child while four of its siblings compute.
local dozor = require "dozor"
local bench = require "bench"

local M = {}

local COMPUTATIONS, COMPUTATION_MS, INTERVAL_S = 4, 5000, 0.01

--- A call is due every INTERVAL_S. Returns the seconds from the time at which each was due until its reply.
local function probe(echoer, began, seconds)
  local delays = {}
  for i = 1, math.ceil(seconds / INTERVAL_S) do
    local due = began + (i - 1) * INTERVAL_S
    while bench.now() < due do dozor.sleep(math.max(1, math.ceil((due - bench.now()) * 1000))) end
    assert(dozor.call(echoer, i, "infinity") == i, "the reply is wrong")
    delays[i] = bench.now() - due
  end
  return delays
end

---@param place "inline"|"compute" where the computations run
function M.measure(place, scale)
  local seconds = bench.scaled(scale)(COMPUTATION_MS) / 1000
  local children = { { id = "echoer", name = "echoer", behavior = "echoer" } }
  for i = 1, COMPUTATIONS do children[i + 1] = { id = "cruncher" .. i, name = "cruncher" .. i, behavior = "cruncher" } end
  dozor.supervisor.start { children = children }

  local began = bench.now()
  for i = 1, COMPUTATIONS do dozor.cast("cruncher" .. i, { place = place, seconds = seconds, to = dozor.self() }) end
  local delays = probe("echoer", began, seconds)
  for _ = 1, COMPUTATIONS do assert(dozor.receive() >= seconds, "a computation has ended early") end

  bench.result("p50_ms", bench.percentile(delays, 0.5) * 1000)
  bench.result("worst_ms", bench.percentile(delays, 1) * 1000)
  dozor.shutdown(0)
end

return M
