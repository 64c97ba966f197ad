--- chat.lua - a room's chat. Each line is saved before its reply.

local M = { durable = { "lines" } }

function M.init() return { lines = {} } end

function M.handle_call(line, chat)
  table.insert(chat.lines, line)
  return #chat.lines
end

return M
