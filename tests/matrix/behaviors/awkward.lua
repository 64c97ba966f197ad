--- awkward.lua - a child for corners.lua, whose `before_move` does what its first argument says.
local dozor = require "dozor"

local M = {}

function M.init(habit, observer) return { habit = habit, observer = observer } end

function M.handle_call() return dozor.self() end

function M.handle_cast() dozor.sleep "infinity" end

function M.before_move(state)
  dozor.send(state.observer, "before_move")
  if state.habit == "crashes" then error "faulty before_move" end
  if state.habit == "never_replies" then return dozor.NOREPLY end
  if state.habit == "finishes" then dozor.exit "normal" end
  if state.habit == "adds_sibling" then
    dozor.supervisor.start_child("top", { id = "added", behavior = "awkward", args = { "none", state.observer } })
  end
end

return M
