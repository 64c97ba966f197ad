--- total.lua - a durable child of an ordinary supervisor, which adds up its calls.
local M = { durable = { "sum" } }

function M.init() return { sum = 0 } end

function M.handle_call(amount, state)
  state.sum = state.sum + amount
  return state.sum
end

return M
