--- The wall clocks of swarm.lua and workflows.lua. The seed, or the environment variable CLOCKS, chooses one of these kinds:
---
---     skewed   as the simulator sets them. The store has no clock of its own
---     exact    all show the true time, so that a client can aim at a deadline
---     wrong    a host may start with a clock that is far off. The store reports the true time, as PostgreSQL does

local core = require "dozor.core"
local clock = require "dozor.store.clock"
local dozor = require "dozor"
local simulated = require "dozor.store.simulated"

local KINDS = { "skewed", "exact", "wrong" }
local ERRORS_MS = { skewed = 6000, exact = 0, wrong = 1500 }
local OFFSETS_MS = { 0, -900, 900, -20000, 20000, -900000, 900000 }

local kind = os.getenv "CLOCKS" or KINDS[core.digest { dozor.sim.seed(), "clocks" } % #KINDS + 1]

local M = {
  ERROR_MS = assert(ERRORS_MS[kind], "CLOCKS must be skewed, exact or wrong"), -- how far dozor.wall_ms may be from the true time
  true_ms = core.sim_true_wall_ms,
}

--- Sleeps until the true time, although this node's timers may be fast or slow.
function M.sleep_until(at)
  while M.true_ms() < at do dozor.sleep(math.ceil(0.9 * (at - M.true_ms()))) end
end

--- The database reads its clock at some moment between the request and the reply.
local function report_true_time()
  local lease = simulated.lease
  function simulated.lease(operation)
    local sent_at = core.sim_true_wall_ms()
    local results = lease(operation)
    if operation[1] == "renew" and results[1] then
      results[1].wall_ms = sent_at + math.random(0, core.sim_true_wall_ms() - sent_at)
    end
    return results
  end
end

--- Sets this host's clock. Call it before the store opens. The first renewal of the lease corrects the clock, as on a node
--- that starts while its database is down.
function M.set()
  if kind == "skewed" then return end
  local offset_ms = kind == "wrong" and OFFSETS_MS[math.random(#OFFSETS_MS)] or 0
  dozor.sim.note(("the wall clock is off by %d ms"):format(offset_ms))
  core.sim_skew_wall_clock(offset_ms)
  dozor.every_worker(report_true_time) -- the lease may be renewed on any worker
end

--- Corrects this host's clock now, as store/client.lua does if it reaches PostgreSQL before the script runs.
function M.read_from_store()
  if kind ~= "skewed" then clock.follow(M.true_ms(), core.boot_ms()) end
end

return M
