-- supervisor-fairness: how long a supervisor of 100,000 children delays another supervisor. A prober calls the other supervisor
-- repeatedly, and records its longest wait while the large supervisor starts, lists its children, restarts them all and stops.
local dozor = require "dozor"
local bench = require "bench"
local N = bench.scaled(tonumber((...)) or 1)(100000)
local child = { init = function() end }
local children = {}
for i = 1, N do children[i] = { id = "c" .. i, behavior = child } end
local other = dozor.supervisor.start { children = { { id = "w", behavior = child } } }

-- The prober has its own worker, so that it waits only for the system thread.
local prober = dozor.spawn("prober", { other }, { own_worker = true })
local function longest(what, fn)
  dozor.call(prober, "longest", "infinity")
  fn()
  bench.result(what, dozor.call(prober, "longest", "infinity"))
end

local sup
longest("start_ms", function()
  sup = dozor.supervisor.start { strategy = "one_for_all", restart_intensity = { max_restarts = 10, within_ms = 1000 }, children = children }
end)
local first
longest("children_ms", function() first = dozor.supervisor.children(sup)[1].pid end)
longest("restart_ms", function()
  dozor.kill(first)
  repeat dozor.sleep(5) until dozor.supervisor.child(sup, "c1").pid ~= first and dozor.supervisor.count_children(sup).active == N
end)
longest("stop_ms", function() dozor.supervisor.stop(sup) end)
dozor.stop(prober)
dozor.shutdown(0)
