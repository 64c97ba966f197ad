-- room: a game of about 2 KB, in which every player moves ten times a second. A call adds points, and returns the room's total.
local dozor = require "dozor"

local TICK_MS, CHECKPOINT_MS, PLAYERS = 100, 5000, 40
local HAS_CHECKPOINTS = pcall(require, "dozor.durable.checkpoints")

local M = { durable = { "game" }, checkpoint_ms = HAS_CHECKPOINTS and CHECKPOINT_MS or nil }

--- For --against. In a release without `checkpoint_ms`, the durable field is a copy of the game, which is renewed once per period.
local function save_copy(room)
  room.game = dozor.json.decode(dozor.json.encode(room.live))
end

function M.init()
  local game = { tick = 0, points = 0, players = {} }
  for i = 1, PLAYERS do
    game.players[i] = { name = "player-" .. 100 + i, x = math.random(1000, 9999), y = math.random(1000, 9999), score = 0 }
  end
  dozor.send_after(TICK_MS, dozor.self(), "tick")

  local room = { game = game, live = game, started_at = dozor.now() }
  if not HAS_CHECKPOINTS then save_copy(room) end
  return room
end

function M.handle_info(_, room)
  local game = room.live
  game.tick = game.tick + 1
  for _, player in ipairs(game.players) do
    player.x = player.x + math.random(-9, 9)
    player.y = player.y + math.random(-9, 9)
  end
  if not HAS_CHECKPOINTS and game.tick * TICK_MS % CHECKPOINT_MS == 0 then save_copy(room) end

  -- Late ticks are made up for, so a stall does not reduce the load.
  local due_at = room.started_at + (game.tick + 1) * TICK_MS
  dozor.send_after(math.max(0, math.ceil(due_at - dozor.now())), dozor.self(), "tick")
end

function M.handle_call(points, room)
  local game = room.live
  local player = game.players[math.random(PLAYERS)]
  player.score = player.score + points
  game.points = game.points + points
  return game.points
end

return M
