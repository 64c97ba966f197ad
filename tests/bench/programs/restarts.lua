-- restarts.lua: the loop of restart-rate and restart-latency, which kills a child and waits until its replacement reports that it
-- runs. As in the Erlang version, the supervisor is replaced after 50 restarts, because OTP scans its list of recent restarts at
-- each restart.
local dozor = require "dozor"
local now = require("bench").now

local EACH = 50

---Returns the seconds that each of about n restarts took.
return function(n)
  local main, samples = dozor.self(), {}
  local child = { init = function() dozor.send(main, dozor.self()) end }
  for _ = 1, math.ceil(n / EACH) do
    local sup = dozor.supervisor.start {
      restart_intensity = { max_restarts = EACH, within_ms = 1000 },
      children = { { id = "w", behavior = child } },
    }
    local pid = dozor.receive("infinity")
    for _ = 1, EACH do
      local t0 = now()
      dozor.kill(pid)
      pid = dozor.receive("infinity")
      samples[#samples + 1] = now() - t0
    end
    dozor.supervisor.stop(sup)
  end
  return samples
end
