--- Counts its calls, each of which says how long it takes. It saves the count only in `before_move`.
local dozor = require "dozor"

local M = { durable = { "saved" } }

function M.init() return { count = 0 } end

function M.before_move(state) state.saved = state.count end

function M.restored(state) state.count = state.saved or 0 end

function M.handle_call(ms, state)
  dozor.sleep(ms)
  state.count = state.count + 1
  return state.count
end

return M
