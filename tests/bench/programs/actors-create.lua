-- actors-create: Savina's "fork join (actor creation)". Each process handles one message, reports back and exits.
local dozor = require "dozor"
local bench = require "bench"
local N = bench.scaled(tonumber((...)) or 1)(300000)
local main = dozor.self()

local doubler = {
  init = function() end,
  handle_cast = function(n)
    dozor.send(main, 2 * n)
    dozor.exit()
  end,
}

local sum = 0
local seconds = bench.timed(function()
  for i = 1, N do dozor.cast(dozor.spawn(doubler), i) end
  for _ = 1, N do sum = sum + dozor.receive() end
end)
assert(sum == N * (N + 1), "the sum of the replies is wrong")
bench.result("processes_per_s", N / seconds)
dozor.shutdown(0)
