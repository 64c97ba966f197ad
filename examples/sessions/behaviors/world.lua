--- world.lua - the player's position, which is saved every 5 s, and at a reload or a move.

local dozor = require "dozor"
local rules = require "lib.rules"
local M = { durable = { "x" }, checkpoint_ms = 5000 }

function M.init(id)
  dozor.send_interval(1000, "tick") -- timers end with their process, so start them here
  return { id = id, map = dozor.address("sessions", id, "map"), x = 0, idle_s = 0 }
end

function M.handle_call(msg, state)
  state.x, state.idle_s = state.x + msg.steps, 0
  local found = dozor.call(state.map, state.x)
  if found == "a coin" then dozor.enqueue(dozor.address("scores", state.id), rules.points_per_coin) end
  return ("at %d: %s"):format(state.x, found)
end

function M.handle_info(msg, state)
  if msg ~= "tick" then return end
  state.idle_s = state.idle_s + 1
  if state.idle_s >= rules.max_idle_s then
    dozor.cast(dozor.address("game", "lobby"), { close = state.id })
  end
end

return M
