--- Counts its calls, each of which says how long it takes. It saves the count only before a move.
--- With the argument "defers", `before_move` saves and replies 10 ms later.
local dozor = require "dozor"

local M = { durable = { "saved" } }

function M.init(option) return { count = 0, defers = option == "defers" } end

function M.before_move(state, from)
  if state.defers then
    dozor.send_after(10, dozor.self(), from)
    return dozor.NOREPLY
  end
  state.saved = state.count
end

function M.handle_info(from, state)
  state.saved = state.count
  dozor.reply(from, true)
end

function M.restored(state) state.count = state.saved or 0 end

function M.handle_call(ms, state)
  if ms == "never" then return dozor.NOREPLY end
  dozor.sleep(ms)
  state.count = state.count + 1
  return state.count
end

return M
