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
