--- A durable child for queue_test.lua. A call is a list of actions, and so is a durable message. The child logs each message that it
--- has committed, and reports each attempt to the process "observer".

local dozor = require "dozor"

local M = { durable = { "log", "note" } }

local actions = {}

function actions.send(_, supervisor, id, message) dozor.enqueue(dozor.address(supervisor, id), message) end
function actions.note(state, value) state.note = value end
function actions.raise() error "a planned crash" end
function actions.exit() dozor.exit "normal" end
function actions.sleep(_, ms) dozor.sleep(ms) end
function actions.forget() dozor.forget() end
function actions.forget_child(_, id) dozor.supervisor.forget_child("boxes", id) end
function actions.alarm(_, ms) dozor.set_alarm("alarm", ms) end

function actions.send_large(_, count, bytes)
  for i = 1, count do dozor.enqueue(dozor.address("boxes", "b"), { name = i, padding = ("x"):rep(bytes) }) end
end

local function run(state, list)
  for _, action in ipairs(list) do actions[action[1]](state, unpack(action, 2)) end
end

function M.init(id)
  local observer = dozor.global.whereis "observer"
  if id == "broken" and dozor.call(observer, "is broken") then error "a planned crash in init" end
  if id == "eager" then dozor.enqueue(dozor.address("boxes", "b"), {}) end
  return { log = {} }
end

function M.handle_call(list, state)
  run(state, list)
  return { log = state.log, note = state.note, node = dozor.node() }
end

--- The observer's reply lists further actions for this attempt.
function M.handle_cast(message, state, delivery)
  if message.asks then run(state, dozor.call(dozor.global.whereis "observer", { message.name, delivery }, "infinity")) end
  table.insert(state.log, message.name)
  run(state, message)
end

function M.handle_info(_, state) run(state, { { "send", "boxes", "b", { name = "from an alarm" } } }) end

return M
