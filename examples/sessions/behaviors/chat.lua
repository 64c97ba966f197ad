--- chat.lua - a chat that saves nothing. The guide adds it to the running sessions with a reload.

local M = {}

function M.init() return { lines = {} } end

function M.handle_call(msg, state)
  table.insert(state.lines, msg.say)
  return table.concat(state.lines, ", ")
end

return M
