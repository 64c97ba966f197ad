-- room: a game of about 2 KB, in which every player moves ten times a second. A call adds points, and returns the room's total.
local dozor = require "dozor"

local TICK_MS, CHECKPOINT_MS, PLAYERS = 100, 5000, 40

local M = { durable = { "game" }, checkpoint_ms = CHECKPOINT_MS }

function M.init()
  local game = { tick = 0, points = 0, players = {} }
  for i = 1, PLAYERS do
    game.players[i] = { name = "player-" .. 100 + i, x = math.random(1000, 9999), y = math.random(1000, 9999), score = 0 }
  end
  dozor.send_after(TICK_MS, dozor.self(), "tick")

  return { game = game, started_at = dozor.now() }
end

function M.handle_info(_, room)
  local game = room.game
  game.tick = game.tick + 1
  for _, player in ipairs(game.players) do
    player.x = player.x + math.random(-9, 9)
    player.y = player.y + math.random(-9, 9)
  end

  -- Late ticks are made up for, so a stall does not reduce the load.
  local due_at = room.started_at + (game.tick + 1) * TICK_MS
  dozor.send_after(math.max(0, math.ceil(due_at - dozor.now())), dozor.self(), "tick")
end

function M.handle_call(points, room)
  local game = room.game
  local player = game.players[math.random(PLAYERS)]
  player.score = player.score + points
  game.points = game.points + points
  return game.points
end

return M
