--- stage.lua - a stage of the pipeline. It adds up numbers, so a call with anything else crashes it.

local M = {}

function M.init() return { total = 0 } end

function M.handle_call(n, state)
  state.total = state.total + n
  return state.total
end

return M
