--- lobby.lua - creates the rooms. It gets each result in a durable message, and then deletes that room,
--- because a room that merely exited would leave its saved state behind.

local dozor = require "dozor"
local M = { durable = { "best" } }

function M.init() return { best = 0 } end

function M.handle_call(room)
  dozor.supervisor.ensure_child("rooms", room.id, { supervisor = "match", args = { room.id, room.goal } })
  return true
end

function M.handle_cast(result, lobby)
  lobby.best = math.max(lobby.best, result.score)
  dozor.supervisor.forget_child("rooms", result.id) -- stops the tree, and deletes all its records
end

return M
