--- board.lua - prints lines for the processes of all nodes. Call it with a line of text. The line is printed before the call
--- returns, so the output follows the order of events across nodes.

local M = {}

function M.init() end

function M.handle_call(line)
  print(line)
  return true
end

return M
