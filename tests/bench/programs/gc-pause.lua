-- gc-pause: the longest pause of a worker with 1,000,000 idle processes under steady allocation, and the same with 10,000 waiting
-- coroutines. The pauses while the string table grows (the script keeps 500,000 new strings) and shrinks (after the pids are
-- collected) are measured separately, because LuaJIT resizes that table in one step. Pauses are measured in CPU time, so that other
-- programs on a busy machine do not count as collector pauses.
local dozor = require "dozor"
local bench = require "bench"
local scaled = bench.scaled(tonumber((...)) or 1)
local PROCESSES, WAITING, TURNS, STRINGS = scaled(1000000), scaled(10000), scaled(1000000), scaled(500000)
local clock, me = os.clock, dozor.self()

--- Runs `work` once in each of `turns` turns, and returns the longest turn in microseconds.
local function worst_pause(turns, work)
  local worst = 0
  local last = clock()
  for i = 1, turns do
    work(i)
    dozor.send(me, i)
    dozor.receive()
    local now = clock()
    if now - last > worst then worst = now - last end
    last = clock()
  end
  return worst * 1e6
end

--- Each collection halves an oversized string table. Sleeping between collections avoids one overlong turn on a busy machine.
local function settle()
  for _ = 1, 5 do
    collectgarbage()
    dozor.sleep(1)
  end
end

local function garbage()
  local list = {}
  for i = 1, 20 do list[i] = { i } end
  return list
end

local idle = { init = function(i) return { n = i } end }
for i = 1, PROCESSES do dozor.spawn(idle, { i }) end
bench.result("worst_pause_shrinking_us", worst_pause(TURNS / 4, garbage))
settle()
bench.result("worst_pause_us", worst_pause(TURNS, garbage))

local kept = {}
bench.result("worst_pause_strings_us", worst_pause(STRINGS, function(i) kept[i] = "text " .. i end))

kept = nil
settle()
for _ = 1, WAITING do dozor.spawn(function() dozor.sleep("infinity") end) end
bench.result("worst_pause_waiting_us", worst_pause(TURNS / 4, garbage))
dozor.shutdown(0)
