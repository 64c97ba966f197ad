-- durable-latency: sequential calls to one durable process. Each call changes the state, so each reply waits for a commit.
local dozor = require "dozor"
local bench = require "bench"
local N = bench.scaled(tonumber((...)) or 1)(2000)
local meter = require "durable"(1)[1]
local call, now = dozor.call, bench.now
-- The warm-up is long, because SQLite's log grows during its first 1,000 commits, which makes their flushes slower.
for _ = 1, N do call(meter, 1) end
local took = {}
for i = 1, N do
  local t0 = now()
  call(meter, 1)
  took[i] = now() - t0
end
table.sort(took)
bench.result("p50_us", took[math.ceil(N / 2)] * 1e6)
bench.result("p99_us", took[math.ceil(N * 0.99)] * 1e6)
dozor.shutdown(0)
