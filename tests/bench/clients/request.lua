--- request.lua URL CROWD ROUNDS - CROWD processes of one worker send ROUNDS requests each, while a neighbour on
--- that worker wakes every millisecond. The neighbour's delay includes the first requests, which load the client and open
--- the connections. The CPU time of all threads is measured in a second pass, as in fetch.js.
local dozor = require "dozor"

local url, crowd, rounds = ...

local neighbour = dozor.spawn "ticker"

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
local longest = dozor.call(neighbour, "longest")
print(("RESULT cpu_us %f\nRESULT delay_ms %f"):format(cpu_us, longest.delay_ms))
print(("RESULT delay_cpu_ms %f"):format(longest.cpu_ms))
dozor.shutdown(0)
