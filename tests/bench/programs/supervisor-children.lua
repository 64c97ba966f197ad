-- supervisor-children: 100,000 children under one simple_one_for_one supervisor: start one by one, restart one (the median of
-- 21), stop all.
local dozor = require "dozor"
local bench = require "bench"
local N = bench.scaled(tonumber((...)) or 1)(100000)
local watcher
local child = { init = function() if watcher then dozor.send(watcher, dozor.self()) end end }
local sup = dozor.supervisor.start {
  strategy = "simple_one_for_one",
  restart_intensity = { max_restarts = 50, within_ms = 1000 },
  child_template = { behavior = child },
}
local pid
bench.result("start_ms", 1000 * bench.timed(function()
  for _ = 1, N do pid = dozor.supervisor.start_child(sup, {}) end
end))
watcher = dozor.self()
local samples = {}
for i = 1, 21 do
  samples[i] = bench.timed(function()
    dozor.kill(pid)
    pid = dozor.receive("infinity")
  end)
end
table.sort(samples)
bench.result("restart_us", samples[11] * 1e6)
bench.result("stop_ms", 1000 * bench.timed(function() dozor.supervisor.stop(sup) end))
dozor.shutdown(0)
