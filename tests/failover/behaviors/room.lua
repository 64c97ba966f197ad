--- A durable child that counts, and says where it runs.
local dozor = require "dozor"

local M = { durable = { "n", "rang_on" } }

function M.init(id) return { id = id, n = 0 } end

function M.handle_call(message, room)
  if message.sleep then dozor.sleep(message.sleep) end
  if message.alarm then dozor.set_alarm("ring", message.alarm) end
  room.n = room.n + (message.add or 0)
  return { n = room.n, node = dozor.node(), rang_on = room.rang_on, token = dozor.fencing_token() }
end

function M.handle_cast(message, room) room.n = room.n * 10 + message end

function M.handle_info(_, room) room.rang_on = dozor.node() end

return M
