-- actors-fib: Savina's "Fibonacci". Computes fib(26) with a process for each call.
local dozor = require "dozor"
local bench = require "bench"
local LEAVES = bench.scaled(tonumber((...)) or 1)(121393)

-- N is the first number whose tree of calls has that many leaves. Each leaf adds 1 to the result.
local N, before, expected = 2, 1, 1
while expected < LEAVES do N, before, expected = N + 1, expected, before + expected end

local function finish(state, value)
  dozor.send(state.parent, value)
  dozor.exit()
end

local fib = {}

function fib.init(parent) return { parent = parent, sum = 0, missing = 2 } end

function fib.handle_cast(n, state)
  if n <= 2 then finish(state, 1) end
  dozor.cast(dozor.spawn(fib, { dozor.self() }), n - 1)
  dozor.cast(dozor.spawn(fib, { dozor.self() }), n - 2)
end

function fib.handle_info(value, state)
  state.sum, state.missing = state.sum + value, state.missing - 1
  if state.missing == 0 then finish(state, state.sum) end
end

local seconds = bench.timed(function()
  dozor.cast(dozor.spawn(fib, { dozor.self() }), N)
  assert(dozor.receive() == expected, "the Fibonacci number is wrong")
end)
bench.result("processes_per_s", (2 * expected - 1) / seconds)
dozor.shutdown(0)
