-- restart-rate: restarts, one after another.
local dozor = require "dozor"
local bench = require "bench"
local samples = require "restarts"(bench.scaled(tonumber((...)) or 1)(50000))
local seconds = 0
for _, sample in ipairs(samples) do seconds = seconds + sample end
bench.result("restarts_per_s", #samples / seconds)
dozor.shutdown(0)
