--- world.lua - a room's game. It changes 20 times a second, so it is saved only every 5 s, and before a
--- planned restart or move. A crash loses up to 5 s, even points that were answered.

local dozor = require "dozor"
local M = { durable = { "tick", "score" }, checkpoint_ms = 5000 }
local TICK_MS = 50

function M.init(id, goal)
  dozor.send_interval(TICK_MS, "tick") -- a timer ends with its process
  return { id = id, goal = goal, tick = 0, score = 0 }
end

function M.handle_info(msg, world)
  if msg ~= "tick" then return end
  world.tick = world.tick + 1
  dozor.log.info("tick", { tick = world.tick }) -- stands for the game's logic
end

function M.handle_call(points, world)
  if world.score >= world.goal then return dozor.reject { code = "game_over" } end
  world.score = world.score + points
  if world.score >= world.goal then
    -- This also saves the world.
    dozor.enqueue(dozor.address("game", "lobby"), { id = world.id, score = world.score })
  end
  return world.score
end

return M
