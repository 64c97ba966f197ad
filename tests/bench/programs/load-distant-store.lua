-- load-distant-store: the store is behind a proxy that delays each direction by 20 ms. One caller writes to an account, first
-- alone and then while 32 callers wake sleeping children.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local WAKERS, EACH, MEASURE_MS = 32, 200, 5000 * tonumber((...))

dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, idle_timeout_ms = 60000 }
database.add_sleepers("accounts", WAKERS * EACH)
local account, balance = dozor.address("accounts", "original"), 7

local function median_write_ms()
  local samples, ends_at = {}, dozor.now() + MEASURE_MS
  repeat
    balance = balance + 1
    samples[#samples + 1] = 1000 * bench.timed(function() assert(dozor.call(account, { pay = 1 }) == balance) end)
  until dozor.now() >= ends_at
  return bench.percentile(samples, 0.5)
end

local alone_ms = median_write_ms()
assert(alone_ms > 35, "the proxy has not delayed the write")
bench.result("alone_ms", alone_ms)
database.for_each(WAKERS + 1, function(id)
  if tonumber(id) > WAKERS then return bench.result("slowdown", median_write_ms() / alone_ms) end
  dozor.call(dozor.spawn("waker", {}), { after = (id - 1) * EACH, most = EACH, ms = MEASURE_MS }, 60000)
end)
dozor.shutdown(0)
