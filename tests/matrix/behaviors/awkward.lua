--- awkward.lua - a child for corners.lua, whose first argument says how it behaves when it is stopped.
local dozor = require "dozor"

local M = {}

function M.init(habit, observer)
  assert(not dozor.whereis "bad_code", "bad code")
  if habit == "calls_and_fails" then
    dozor.call("x", "note")
    error "failed after a call"
  end
  return { habit = habit, observer = observer }
end

function M.handle_call(msg, state, from)
  if msg == "note" then dozor.send(state.observer, "call") end
  if msg ~= "relay" then return dozor.self() end
  dozor.cast("disk", { from = from })
  return dozor.NOREPLY
end

function M.handle_cast(msg, state)
  if msg.from then return dozor.reply(msg.from, "flushed") end
  dozor.sleep(msg == "hang" and "infinity" or 10)
  dozor.send(state.observer, "cast")
end

function M.terminate(_, state)
  if state.habit == "flushes" then dozor.send(state.observer, dozor.call("db", "relay")) end
  for _ = 1, state.habit == "sends_work" and 200 or 0 do
    dozor.cast("x", "work")
  end
  if type(state.habit) ~= "number" then return end
  dozor.sleep(state.habit)
  dozor.send(state.observer, "terminated")
end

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
