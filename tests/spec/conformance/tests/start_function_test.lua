--- start_function_test.lua - the processes that a child's start function spawns, on any node, end with the child.

local dozor, test, H = require "dozor", require "dozor.test", require "harness"
local supervisor, equal = dozor.supervisor, test.equal

local HELPERS_END = "-helper1 -helper2 -helper3"
local ALL_START = "+helper1 +helper2 +helper3 +child"

--- The helpers end concurrently, so the journal has their stops in any order.
local function with_sorted_stops(journal)
  local stops = {}
  for stop in journal:gmatch "%-helper%d" do stops[#stops + 1] = stop end
  table.sort(stops)
  return (journal:gsub("%-helper%d", function() return table.remove(stops, 1) end))
end

for _, reason in ipairs { "crashed", "kill" } do
  H.both(("the helpers end before their child restarts (%s)"):format(reason), function(start)
    start("spawning_tree", { H.three_nodes() })
    equal(H.journal(), ALL_START)
    equal(with_sorted_stops(H.exit("child", reason)), HELPERS_END .. " " .. ALL_START)
  end)
end

H.both("the helpers have ended when their supervisor's stop returns", function(start)
  start("spawning_tree", { H.three_nodes() })
  equal(H.journal(), ALL_START)
  supervisor.stop "sup"
  equal(with_sorted_stops(H.journal()), "-child " .. HELPERS_END)
end)

local TERMINATE_MS = 20000

for _, timeout_ms in ipairs { 1000, 10000, 60000 } do
  local reason = timeout_ms < TERMINATE_MS and "killed" or "shutdown"
  for _, ending in ipairs { "stops", "crashes" } do
    test(("a helper has the %d ms of its child for terminate, when that child %s"):format(timeout_ms, ending), function()
      local helper
      local function start()
        helper = dozor.spawn { init = function() return {} end, terminate = function() dozor.sleep(TERMINATE_MS) end }
        return dozor.spawn { init = function() return {} end, handle_cast = function() dozor.exit "crashed" end }
      end
      local child = { id = "child", start = start, restart = "temporary", shutdown_timeout_ms = timeout_ms }
      supervisor.start { name = "sup", children = { child } }

      local monitor, began = dozor.monitor(helper), dozor.now()
      if ending == "stops" then supervisor.stop "sup" else dozor.cast(H.pid "child", "crash") end
      equal(dozor.receive(2 * TERMINATE_MS, { ref = monitor }).reason, reason)
      equal(math.floor((dozor.now() - began) / 1000 + 0.5), math.min(timeout_ms, TERMINATE_MS) / 1000)
    end)
  end
end
