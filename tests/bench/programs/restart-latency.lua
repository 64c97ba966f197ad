-- restart-latency: from the kill of a child until its replacement runs.
local dozor = require "dozor"
local bench = require "bench"
local samples = require "restarts"(bench.scaled(tonumber((...)) or 1)(10000))
table.sort(samples)
bench.result("p50_us", samples[math.ceil(#samples / 2)] * 1e6)
bench.result("p99_us", samples[math.ceil(#samples * 0.99)] * 1e6)
dozor.shutdown(0)
