--- Counts the visitors of a room. A call adds a number to the count, and returns the new count.

local M = { durable = { "count" } }

function M.init() return { count = 0 } end

function M.handle_call(more, room)
  room.count = room.count + more
  return room.count
end

return M
