--- native.lua - runs a C behaviour as a durable process or as a unit. It presents the C callbacks
--- (core/api/activation.c) as a Lua behaviour, which activation.lua then wraps. The saved state is the value
--- that the `save` callback builds, as with `durable = true`.

local core = require "dozor.core"
local activations = require "dozor.durable.activation"
local process = require "dozor.process"
local redaction = require "dozor.runtime.redaction"
local request_ids = require "dozor.durable.request_ids"

local M = {}

local C = core.constants()
local run_native = core.run_native

local ACTIONS = {
  cancel_alarm = activations.cancel_alarm,
  enqueue = activations.enqueue,
  forget = activations.forget,
  reply = process.reply,
  reply_error = process.reply_error,
  set_alarm = activations.set_alarm,
}

--- Performs the actions that a successful callback has requested.
local function perform(actions)
  for _, action in ipairs(actions) do
    ACTIONS[action[1]](action[2], action[3])
  end
end

local function finish_step(result, value, actions)
  if not result then error({ code = "error", message = value }, 0) end
  if actions then perform(actions) end
  return result, value
end

--- Runs a C callback. Returns its result and the value that it built; raises if it has failed.
local function run(step, value, token, extra) return finish_step(run_native(step, value, token, extra)) end

local function behavior_of(name, native, is_unit)
  local token = activations.fencing_token
  local behavior = { version = native.version, durable = native.durable or nil, history = native.history }
  behavior.backoff = native.backoff
  redaction.publish_names(native.history and native.history.redact)

  --- Returns the new state, or nil if the state has not changed.
  local function save()
    if native.durable then return (select(2, run(C.NATIVE_SAVE))) end
  end

  --- Only a unit gets its fencing token in `init`. Any other process has not claimed its record yet, and
  --- would have to wait for the claim.
  function behavior.init(...)
    run(C.NATIVE_INIT, { ... }, is_unit and token() or nil, name)
    return save()
  end

  local function handle_call(message, _, from)
    local result, reply = run(C.NATIVE_CALL, message, token(), from)
    local state = save()

    if result == C.NATIVE_UNHANDLED then
      if state == nil then return end
      process.reply_error(from, request_ids.UNHANDLED_CALL)
    end
    if result == C.NATIVE_NO_REPLY or result == C.NATIVE_UNHANDLED then reply = core.NOREPLY end
    return reply, state
  end

  local function one_way(step)
    return function(message, _, delivery)
      local result = run(step, message, token(), delivery)
      if delivery and result == C.NATIVE_UNHANDLED then -- a successful turn would delete the message
        local text = ("'%s' has returned DZ_UNHANDLED for a durable message"):format(name)
        error({ code = "error", message = text }, 0)
      end

      return save()
    end
  end

  local function upgrade(saved, version) return (select(2, run(C.NATIVE_UPGRADE, saved, nil, version))) end

  local function terminate(reason) run(C.NATIVE_TERMINATE, reason) end

  if native[C.NATIVE_CALL] then behavior.handle_call = handle_call end
  if native[C.NATIVE_CAST] then behavior.handle_cast = one_way(C.NATIVE_CAST) end
  if native[C.NATIVE_INFO] then behavior.handle_info = one_way(C.NATIVE_INFO) end
  if native[C.NATIVE_TERMINATE] then behavior.terminate = terminate end
  if native[C.NATIVE_UPGRADE] then behavior.upgrade = upgrade end
  function behavior.restored(state) run(C.NATIVE_RESTORE, state, token()) end
  return behavior
end

local function is_waiting() return run_native(C.NATIVE_IS_WAITING) == 1 end

local function has_timer() return run_native(C.NATIVE_HAS_TIMER) == 1 end

--- Lets the core begin an exit that the C callback has requested, and passes the callback's results through.
--- This runs after the turn's commit, and before the core sends the reply.
local function end_turn(...)
  run_native(C.NATIVE_END_TURN)
  return ...
end

--- Returns the callbacks that the core runs for a durable C behaviour, or for any C behaviour as a unit.
---@param name string
---@param is_unit boolean
---@return table
function M.wrap(name, is_unit)
  local behavior = behavior_of(name, core.describe_native(name), is_unit)
  local callbacks = activations.wrap(name, behavior, is_unit, { is_busy = is_waiting, has_timer = has_timer })

  local wrapped = {}
  for key, callback in pairs(callbacks) do
    if type(callback) == "function" then wrapped[key] = function(...) return end_turn(callback(...)) end end
  end

  function wrapped.init(...)
    local state = end_turn(callbacks.init(...))
    core.check_exiting()
    return state
  end

  wrapped.terminate = callbacks.terminate
  return wrapped
end

return M
