-- actors-philosophers: Savina's "dining philosophers". Each of 20 asks an arbiter for its two forks, and asks again if it is denied.
local dozor = require "dozor"
local bench = require "bench"
local SEATS, MEALS = 20, bench.scaled(tonumber((...)) or 1)(30000)
local main = dozor.self()

local arbiter = dozor.spawn({
  init = function() return { users = {}, meals = 0 } end,
  handle_call = function(_, state) return state.meals end,
  handle_cast = function(msg, state)
    local users, left, right = state.users, msg.seat, msg.seat % SEATS + 1
    if msg.type == "done" then
      assert(users[left] == msg.seat and users[right] == msg.seat, "a philosopher has eaten without its forks")
      users[left], users[right], state.meals = nil, nil, state.meals + 1
    elseif users[left] or users[right] then
      dozor.cast(msg.from, "denied")
    else
      users[left], users[right] = msg.seat, msg.seat
      dozor.cast(msg.from, "eat")
    end
  end,
}, {}, { link = true })

local function ask(state) dozor.cast(arbiter, { type = "hungry", from = dozor.self(), seat = state.seat }) end

local philosopher = {}

function philosopher.init(seat)
  local state = { seat = seat, meals = 0 }
  ask(state)
  return state
end

function philosopher.handle_cast(answer, state)
  if answer == "eat" then
    state.meals = state.meals + 1
    dozor.cast(arbiter, { type = "done", seat = state.seat })
  end
  if state.meals < MEALS then return ask(state) end
  dozor.send(main, "full")
  dozor.exit()
end

local seconds = bench.timed(function()
  for seat = 1, SEATS do dozor.spawn(philosopher, { seat }) end
  for _ = 1, SEATS do dozor.receive() end
end)
assert(dozor.call(arbiter, "meals") == SEATS * MEALS, "the number of meals is wrong")
bench.result("meals_per_s", SEATS * MEALS / seconds)
dozor.shutdown(0)
