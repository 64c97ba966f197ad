-- durable-throughput: 1,000 durable processes with messages waiting; each turn changes the state, and a process's turns share
-- commits.
local dozor = require "dozor"
local bench = require "bench"
local EACH = bench.scaled(tonumber((...)) or 1)(30)
local meters = require "durable"(1000)
local call, cast = dozor.call, dozor.cast
local function change(times)
  for _ = 1, times do
    for i = 1, #meters do cast(meters[i], 1) end
  end
  for i = 1, #meters do call(meters[i], 0, 600000) end -- adding 0 does not change the state
end
change(1)
bench.result("changes_per_s", #meters * EACH / bench.timed(function() change(EACH) end))
assert(call(meters[1], 0) == EACH + 1)
dozor.shutdown(0)
