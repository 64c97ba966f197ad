-- supervisor-files: stopping 1,000 children that each keep a file open, beside 30 MB of small tables. Children that stop together
-- share a garbage collection. Listed children stop one at a time, and only the last waits.
local dozor = require "dozor"
local bench = require "bench"
local scaled = bench.scaled(tonumber((...)) or 1)
local child = { init = function() return { assert(io.open "/dev/null") } end }
local function stop_ms(sup) return 1000 * bench.timed(function() dozor.supervisor.stop(sup) end) end

local heap = {}
while collectgarbage "count" < 30 * 1024 do heap[#heap + 1] = { #heap } end

local sup = dozor.supervisor.start { strategy = "simple_one_for_one", child_template = { behavior = child } }
for _ = 1, scaled(1000) do dozor.supervisor.start_child(sup, {}) end
bench.result("stop_ms", stop_ms(sup))

local children = {}
for i = 1, scaled(1000) do children[i] = { id = "c" .. i, behavior = child } end
bench.result("listed_ms", stop_ms(dozor.supervisor.start { children = children }))
assert(heap[1]) -- keeps the heap alive
dozor.shutdown(0)
