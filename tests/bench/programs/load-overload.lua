-- load-overload: for 20 s, one durable child gets ten times as many calls as it can handle. The calls arrive whether or not
-- earlier ones have been answered.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local scale = tonumber((...))
local LOAD_MS, TIMEOUT_MS, FAST_MS = 20000 * scale, 1000 * math.max(scale, 0.2), 50

dozor.supervisor.start_shared { name = "counters", child_template = { behavior = "slow_counter" } }
local child = dozor.address("counters", "busy")
dozor.call(child, "add")
local count = bench.scaled(scale)(300)
local capacity_per_ms = count / 1000 / bench.timed(function() database.for_each(count, function() dozor.call(child, "add") end) end)

local outcomes = { answered = 0, overloaded = 0, timeout = 0 }
local sent, ended = 0, 0
local function call()
  local ok, err = pcall(dozor.call, child, "add", TIMEOUT_MS)
  local outcome = ok and "answered" or err.code
  outcomes[outcome] = (outcomes[outcome] or 0) + 1
  ended = ended + 1
end

local began = dozor.now()
local function load_until(ms, figure)
  while dozor.now() - began < ms do
    while sent < (dozor.now() - began) * 10 * capacity_per_ms do
      sent = sent + 1
      dozor.spawn(call)
    end
    dozor.sleep(1)
  end
  bench.result(figure, bench.status_kb "VmRSS" / 1024)
end
load_until(LOAD_MS / 4, "early_mib")
load_until(LOAD_MS, "late_mib")
local stopped_at = dozor.now()
bench.result("answered_percent", outcomes.answered / (capacity_per_ms * (stopped_at - began)) * 100)

bench.wait_until(function()
  local answered = outcomes.answered
  sent = sent + 1
  return bench.timed(call) * 1000 < FAST_MS and outcomes.answered > answered
end, "a fast call")
bench.result("recovery_ms", dozor.now() - stopped_at)

bench.wait_until(function() return ended == sent end, "the last calls")
assert(outcomes.answered + outcomes.overloaded + outcomes.timeout == sent, "a call has failed for another reason")
local unanswered = dozor.call(child, "add") - 2 - count - outcomes.answered
assert(unanswered >= 0 and unanswered <= outcomes.timeout, "the count does not match the replies")
dozor.shutdown(0)
