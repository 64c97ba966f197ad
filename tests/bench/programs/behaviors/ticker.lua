-- ticker: wakes every millisecond. A call returns its longest delay, and the most CPU time that its worker
-- has used between two ticks. Other programs on a busy machine lengthen the first, but hardly the second.
local dozor = require "dozor"
local ffi = require "ffi"

ffi.cdef "typedef struct { long s, ns; } bench_time; int clock_gettime(int, bench_time *);"
local CLOCK_THREAD_CPUTIME_ID = 3
local time = ffi.new "bench_time"

local function worker_cpu_ms()
  ffi.C.clock_gettime(CLOCK_THREAD_CPUTIME_ID, time)
  return tonumber(time.s) * 1e3 + tonumber(time.ns) / 1e6
end

local function wait(state)
  state.at = dozor.now()
  state.cpu_at = worker_cpu_ms()
  dozor.send_after(1, dozor.self(), "tick")
  return state
end

local function record(state)
  state.delay_ms = math.max(state.delay_ms, dozor.now() - state.at - 1)
  state.cpu_ms = math.max(state.cpu_ms, worker_cpu_ms() - state.cpu_at)
  return state
end

return {
  init = function() return wait { delay_ms = 0, cpu_ms = 0 } end,
  handle_info = function(_, state) wait(record(state)) end,
  handle_call = function(_, state) return record(state) end,
}
