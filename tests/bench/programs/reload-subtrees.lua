-- reload-subtrees: `dozor reload` gives new code to 1,000 idle subtrees of one process each, under a node's own template and under
-- a shared one.
local dozor = require "dozor"
local bench = require "bench"
local reloads = require "reloads"

local N = bench.scaled(tonumber((...)) or 1)(1000)

local SPEC = [[{ name = "rooms", strategy = "simple_one_for_one",
  child_template = { supervisor = { children = { { id = "world", behavior = "world" } } } } }]]
local WORLD = "return { init = function() return {} end, handle_call = function() return %d end }"
local START = 'for i = 1, %d do dozor.supervisor.ensure_child("rooms", "r" .. i, {}) end'
local SUM_VERSIONS = 'local sum = 0 for i = 1, %d do sum = sum + dozor.call(dozor.address("rooms", "r" .. i, "world"), 0) end return sum'

local function reload_ms(list)
  local function project(version) return ("%s = { %s }"):format(list, SPEC), { world = WORLD:format(version) } end
  local ms, _, sum = reloads.measure(START:format(N), project, SUM_VERSIONS:format(N))
  assert(tonumber(sum) == 2 * N, "not all subtrees run version 2; the sum of their versions is " .. sum)
  return ms
end

bench.result("own_ms", reload_ms "supervisors")
bench.result("shared_ms", reload_ms "shared_supervisors")
dozor.shutdown(0)
