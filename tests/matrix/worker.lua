--- worker.lua - the behaviour of the matrix's children. Each callback appends a *mark* to one file, which
--- gives the order of events on all nodes. cluster.lua installs copies with other values in the next line.
local CODE, RELEASE = "plain", "1"

local dozor = require "dozor"

local POLL_MS, INIT_MS, TERMINATE_MS = 400, 10, 30

local M = { durable = ({ durable = { "count" }, saving = { "saved" }, checkpointed = { "count" } })[CODE] }

local function mark(state, what, value)
  local file = assert(io.open("marks", "a"))
  file:write(("%s\t%s\t%s\t%s\t%s\n"):format(state.path, what, dozor.node(), dozor.self(), value or ""))
  file:close()
end

function M.init(path)
  assert(path ~= "last/x" or RELEASE ~= "bad", "bad release")
  local state = { path = path, count = 0, saved = 0 }
  mark(state, "init", RELEASE)
  if CODE ~= "sibling" then dozor.sleep(INIT_MS) end -- the returned messages find the child starting
  return state
end

if CODE == "saving" then
  function M.restored(state) state.count = state.saved end
end

function M.handle_call(msg, state, from)
  if msg == "poll" then
    mark(state, "poll")
    dozor.send_after(POLL_MS, dozor.self(), { poll = from })
    return dozor.NOREPLY
  end
  mark(state, "call", msg)
  state.count = state.count + 1
  return state.count
end

function M.handle_cast(serial, state) mark(state, "cast", serial) end

function M.handle_info(msg, state)
  if msg == "census" then
    mark(state, "alive", state.count)
  elseif msg == "finish_in_handover" then
    state.is_finishing = true
  elseif msg == "finish" then
    mark(state, "finish")
    dozor.exit "normal"
  else
    dozor.reply(msg.poll, true)
  end
end

function M.before_move(state)
  mark(state, "before_move")
  state.saved = state.count
  if not state.is_finishing then return end
  dozor.send_after(10, dozor.self(), "finish")
  return dozor.NOREPLY
end

if CODE == "checkpointed" then
  M.checkpoint_ms = 3600000 -- longer than any test
  M.before_move = nil
end

function M.terminate(reason, state)
  mark(state, "terminate", type(reason) == "table" and reason.code or reason)
  if CODE ~= "sibling" then dozor.sleep(TERMINATE_MS) end -- the client aims messages at this gap
end

return M
