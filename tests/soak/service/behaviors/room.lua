-- A room ticks, counts its visits, and saves only checkpoints. Each reload raises RELEASE, and so restarts it.
local dozor = require "dozor"

local RELEASE = 0

local M = { durable = { "visits", "ticks" }, checkpoint_ms = 2000 }

function M.init()
  dozor.send_interval(100, "tick")
  return { visits = 0, ticks = 0, release = RELEASE }
end

function M.handle_info(_, room) room.ticks = room.ticks + 1 end

function M.handle_call(message, room)
  if message == "visit" then room.visits = room.visits + 1 end
  return room.visits
end

return M
