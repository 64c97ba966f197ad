-- actors-chameneos: Savina's "chameneos". A mall pairs up 100 creatures, and both of a pair take on the complement of their colours.
local dozor = require "dozor"
local bench = require "bench"
local CREATURES, MEETINGS = 100, bench.scaled(tonumber((...)) or 1)(500000)
local main = dozor.self()

--- The colours are 0, 1 and 2. Two different colours give the third.
local function complement(a, b) return a == b and a or 3 - a - b end

local mall = dozor.spawn {
  init = function() return { left = MEETINGS } end,
  handle_cast = function(visit, state)
    if state.left == 0 then
      dozor.cast(visit.from, { type = "closed" })
    elseif state.waiting then
      dozor.cast(state.waiting, visit)
      state.waiting, state.left = nil, state.left - 1
    else
      state.waiting = visit.from
    end
  end,
}

local function visit_mall(state) dozor.cast(mall, { type = "meet", from = dozor.self(), colour = state.colour }) end

local creature = {}

function creature.init(colour)
  local state = { colour = colour, meetings = 0 }
  visit_mall(state)
  return state
end

function creature.handle_cast(msg, state)
  if msg.type == "closed" then
    dozor.send(main, state.meetings)
    dozor.exit()
  elseif msg.type == "meet" then
    state.colour = complement(state.colour, msg.colour)
    dozor.cast(msg.from, { type = "change", colour = state.colour })
  else
    state.colour = msg.colour
  end
  state.meetings = state.meetings + 1
  visit_mall(state)
end

local meetings = 0
local seconds = bench.timed(function()
  for i = 1, CREATURES do dozor.spawn(creature, { i % 3 }) end
  for _ = 1, CREATURES do meetings = meetings + dozor.receive() end
end)
assert(meetings == 2 * MEETINGS, "the creatures' meetings do not add up")
bench.result("meetings_per_s", MEETINGS / seconds)
dozor.shutdown(0)
