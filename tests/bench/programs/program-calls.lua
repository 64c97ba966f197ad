-- program-calls: one Python worker answers small calls of JSON-RPC, first from 1 caller and then from 16.
local dozor = require "dozor"
local bench = require "bench"
local program = dozor.behaviors.get "program"

local N = bench.scaled(tonumber((...)) or 1)(96000)
local worker = dozor.spawn("program", { { command = { "python3", "worker.py" }, protocol = "jsonrpc" } })

--- Returns the calls a second.
local function measure(callers, total)
  local each, main = math.ceil(total / callers), dozor.self()
  local function make_calls()
    for i = 1, each do assert(program.call(worker, "add", { i, 1 }) == i + 1) end
    dozor.send(main, "done")
  end

  return callers * each / bench.timed(function()
    for _ = 1, callers do dozor.spawn(make_calls, {}, { link = true }) end
    for _ = 1, callers do dozor.receive() end
  end)
end

measure(1, N / 10)
bench.result("one_per_s", measure(1, N))
bench.result("many_per_s", measure(16, N))
dozor.shutdown(0)
