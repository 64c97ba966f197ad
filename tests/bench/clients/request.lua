--- request.lua URL CROWD ROUNDS - CROWD processes of one worker send ROUNDS requests each, while a neighbour on
--- that worker wakes every millisecond. The neighbour's delay includes the first requests, which load the client and open
--- the connections. The CPU time of all threads is measured in a second pass, as in fetch.js.
local dozor = require "dozor"
local ffi = require "ffi"

local url, crowd, rounds = ...

ffi.cdef "typedef struct { long s, ns; } bench_time; int clock_gettime(int, bench_time *);"
local CLOCK_THREAD_CPUTIME_ID, time = 3, ffi.new "bench_time"
local function worker_cpu_ms()
  ffi.C.clock_gettime(CLOCK_THREAD_CPUTIME_ID, time)
  return tonumber(time.s) * 1e3 + tonumber(time.ns) / 1e6
end

local delay_ms, delay_cpu_ms = 0, 0
dozor.spawn(function()
  while true do
    local began, began_cpu = dozor.now(), worker_cpu_ms()
    dozor.sleep(1)
    delay_ms = math.max(delay_ms, dozor.now() - began - 1)
    delay_cpu_ms = math.max(delay_cpu_ms, worker_cpu_ms() - began_cpu)
  end
end)

local function pass()
  local main = dozor.self()
  for _ = 1, crowd do
    dozor.spawn(function()
      for _ = 1, rounds do
        assert(dozor.http.request(url).json.unit == "kwh")
      end
      dozor.send(main, "done")
    end, {}, { link = true })
  end
  for _ = 1, crowd do
    dozor.receive()
  end
end

pass()
local began = os.clock()
pass()
local cpu_us = (os.clock() - began) * 1e6 / (crowd * rounds)
print(("RESULT cpu_us %f\nRESULT delay_ms %f\nRESULT delay_cpu_ms %f"):format(cpu_us, delay_ms, delay_cpu_ms))
dozor.shutdown(0)
