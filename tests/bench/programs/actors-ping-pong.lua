-- actors-ping-pong: Savina's "ping pong". Two behaviours exchange casts, and each ping names its sender.
local dozor = require "dozor"
local bench = require "bench"
local N = bench.scaled(tonumber((...)) or 1)(2000000)
local main = dozor.self()

local ponger = dozor.spawn {
  init = function() end,
  handle_cast = function(ping) dozor.cast(ping.from, { type = "pong", n = ping.n }) end,
}

local pinger = dozor.spawn {
  init = function() return { sum = 0 } end,
  handle_cast = function(pong, state)
    state.sum = state.sum + pong.n
    if pong.n == N then
      dozor.send(main, state.sum)
    else
      dozor.cast(ponger, { type = "ping", from = dozor.self(), n = pong.n + 1 })
    end
  end,
}

local seconds = bench.timed(function()
  dozor.cast(ponger, { type = "ping", from = pinger, n = 1 })
  assert(dozor.receive() == N * (N + 1) / 2, "the sum of the pongs is wrong")
end)
bench.result("round_trips_per_s", N / seconds)
dozor.shutdown(0)
