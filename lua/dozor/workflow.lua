--- workflow.lua - `dozor.workflow`: turns a function into a durable behaviour.
--- _meta/dozor.lua and docs/workflows.md describe it.
---
--- The child owns the saved state, and `run` executes in a linked helper (workflow/flow.lua). Whenever the
--- workflow stands still, the helper exits, so the child can sleep. One alarm drives everything: it starts
--- a replay, ends a wait, and resumes the workflow after the loss of its node. A bug in `run` is raised by
--- the alarm's turn, so dozor retries it with backoff and reports it, like any failing alarm.

local alarm_failures = require "dozor.failover.child.alarm_failures"
local behaviors = require "dozor.runtime.behaviors"
local check = require "dozor.check"
local crypto = require "dozor.crypto"
local flow = require "dozor.workflow.flow"
local log = require "dozor.log"
local process = require "dozor.process"
local schema = require "dozor.runtime.schema"
local util = require "dozor.runtime.util"

local REQUEST, now = flow.REQUEST, process.wall_ms

local ALARM = "workflow"
local WATCH_MS = 3000 -- how soon a running workflow resumes after a crash
local REPLAY_MS = 5000
local MOVE_MS, MOVE_CHECK_MS = 1000, 100 -- a workflow that has not been moved after MOVE_MS carries on
local FIRST_PAUSE_MS, LONGEST_PAUSE_MS = 1000, 3600000
local MAX_SIGNALS = 100
local EARLY_SIGNAL_MS = 24 * 3600 * 1000
local MAX_BYTES = 900 * 1024 -- a start, a signal or a result must leave room in the record
local UNCHECKED_BYTES = 64 * 1024 -- measuring the state is slow, so it is skipped while the results are small

---@class dozor.workflow.Step
---@field name string
---@field kind "step"|"call"|"enqueue"|"sleep"|"wait"
---@field status "running"|"waiting"|"done"|"failed"
---@field hash? string
---@field attempts integer
---@field max_attempts? integer
---@field began_at number Unix ms, like the other times
---@field ended_at? number
---@field wake_at? number the end of a sleep or a wait, or the earliest time of the next attempt
---@field deadline? number when the running attempt times out
---@field result? any
---@field error? table the last error

---@class dozor.workflow.History
---@field input table
---@field key string the random part of every step's key
---@field version number
---@field steps dozor.workflow.Step[]
---@field result_bytes? integer about the size of all results
---@field signals { name: string, value: any, at: number }[] those that no `flow.wait` has taken yet
---@field forgets_at_end? true "forget" has arrived

--- The history is saved as `state.workflow.dozor_history`, which `dozor.query` leaves out.
---
--- A state's metatable holds what is not saved: the `helper`, the callers of "await" in
--- `awaiting`, the `mover` that waits for the running step, `moving_until`, and the record's size in `bytes`,
--- which is measured at most once for each step.
local unsaved = getmetatable

local function last_step(workflow) return workflow.dozor_history.steps[#workflow.dozor_history.steps] end

local function refusal(code, text, ...) return { code = code, message = text:format(...) } end

--- Returns an error unless the record has room for a value that is saved this many times.
---@return table?
local function check_room(state, value, name, copies)
  local is_plain, bytes = pcall(flow.size_of, value, name)
  if not is_plain then
    return bytes --[[@as table]]
  end
  local runtime = unsaved(state)
  runtime.bytes = runtime.bytes or flow.size_of(state, name, -32)
  if runtime.bytes + copies * bytes > MAX_BYTES then
    return refusal("too_large", "%s does not fit into the workflow's record, whose limit is 1 MiB", name)
  end
  runtime.bytes = runtime.bytes + copies * bytes
end

--- Returns the state without its history.
local function view_of(state)
  local view, workflow = {}, state.workflow
  for field, value in pairs(state) do
    view[field] = value
  end
  view.workflow = { status = workflow.status, step = workflow.step, result = workflow.result }
  view.workflow.error = workflow.error
  view.workflow.failures = workflow.failures
  return view
end

--- Replaces the user's fields with those of another table.
local function assign(state, fields)
  if fields.workflow ~= nil then
    error("run has set the field 'workflow' of the state, which is reserved", 0)
  end
  unsaved(state).bytes = nil
  for field in pairs(state) do
    if field ~= "workflow" then state[field] = nil end
  end
  for field, value in pairs(fields) do
    state[field] = value
  end
end

local function reply_to_awaiting(state)
  for _, from in ipairs(unsaved(state).awaiting) do
    process.reply(from, view_of(state))
  end
  unsaved(state).awaiting = {}
end

local function stop_helper(state)
  local helper = unsaved(state).helper
  unsaved(state).helper = nil
  if helper then process.unlink(helper) end
  return helper
end

--- Sets the alarm of a step that has failed so often, which makes `dozor status` report the workflow.
local function set_retry_alarm(step, at, failures)
  local cause = ("the step '%s': %s"):format(step.name, step.error.message or step.error.code)
  process.set_alarm(ALARM, alarm_failures.retry(at, failures, cause))
end

--- Lets the helper exit, and sets the alarm to `wake_at`. Returns the reply to the helper's request.
---@param step? dozor.workflow.Step the step that is waiting
local function suspend(state, status, wake_at, step)
  local runtime = unsaved(state)
  state.workflow.status = status
  stop_helper(state)
  if step and step.error then
    state.workflow.error = flow.copy(step.error)
    state.workflow.failures = step.attempts
    set_retry_alarm(step, wake_at, step.attempts)
  elseif wake_at then
    process.set_alarm(ALARM, { at = wake_at })
  else
    process.cancel_alarm(ALARM)
  end
  reply_to_awaiting(state)
  if runtime.mover then
    process.reply(runtime.mover, true)
    runtime.moving_until = process.now() + MOVE_MS
    runtime.mover = nil
  end
  return { [REQUEST] = "reply" }
end

local function watch(step)
  local at = math.min(now() + WATCH_MS, step.deadline or math.huge)
  if step.status == "running" and step.error then return set_retry_alarm(step, at, step.attempts - 1) end
  process.set_alarm(ALARM, { at = at })
end

local function is_moving(state)
  local mover = unsaved(state).mover
  return mover ~= nil and process.is_waiting(mover)
end

--- Returns the reply that lets the helper continue with this step.
local function proceed(state, step)
  if step.status ~= "running" then
    state.workflow.error = nil
    state.workflow.failures = nil
  end
  if is_moving(state) and step.status ~= "running" then return suspend(state, "running", now()) end
  state.workflow.status = "running"
  watch(step)
  return { [REQUEST] = "reply", step = step }
end

-- -------------------------------------------------------------------------------------------------- steps --

local function complete(step, status, result)
  step.status = status
  step.result = result
  step.ended_at = now()
  step.wake_at = nil
  step.deadline = nil
end

local function retry_at(step)
  return now() + math.min(FIRST_PAUSE_MS * 2 ^ (step.attempts - 1), LONGEST_PAUSE_MS)
end

--- Records that an attempt has failed. The step then waits for its retry, or has failed for good.
local function fail_attempt(step, err, is_final)
  step.status = "waiting"
  step.deadline = nil
  step.error = err
  if not is_final and step.attempts < (step.max_attempts or math.huge) then
    return log.warn(
      "a workflow's step has failed, and will be tried again",
      { step = step.name, cause = err.message }
    )
  end
  complete(step, "failed")
  if is_final then return end
  local text = "the step '%s' has failed, after %d of %d attempts: %s"
  text = text:format(step.name, step.attempts, step.max_attempts, err.message)
  step.error = { code = "step_failed", message = text, step = step.name, cause = err }
end

--- Removes and returns the first signal for a wait, unless it has come after the wait's timeout.
local function take_signal(signals, step)
  for i, signal in ipairs(signals) do
    if signal.name == step.name and signal.at <= (step.wake_at or math.huge) then
      return table.remove(signals, i)
    end
  end
end

--- For each kind of step, a function that advances an unfinished step.
local advance = {}

function advance.enqueue(step, request)
  process.enqueue(request.address, request.msg)
  complete(step, "done")
end

function advance.sleep(step)
  if now() >= step.wake_at then complete(step, "done") end
end

function advance.wait(step, _, history)
  local signal = take_signal(history.signals, step)
  if signal then return complete(step, "done", signal.value) end
  if step.wake_at then advance.sleep(step) end
end

--- The time of the next attempt is saved before this one runs, in case it kills the host.
function advance.step(step, request)
  step.max_attempts = request.max_attempts
  if step.status == "running" then
    fail_attempt(
      step,
      { code = "interrupted", message = "the process or its node has stopped during the step" }
    )
  end
  if step.status == "failed" or now() < (step.wake_at or 0) then return end
  step.status = "running"
  step.attempts = step.attempts + 1
  step.wake_at = retry_at(step)
  step.deadline = request.timeout_ms and now() + request.timeout_ms
end

advance.call = advance.step

--- The helper's requests. Each function returns the reply.
local requests = {}

function requests.begin(state, request)
  if is_moving(state) then return suspend(state, "running", now()) end
  local history = state.workflow.dozor_history
  local step = history.steps[request.index]
  if not step then
    step = { name = request.name, kind = request.kind, hash = request.hash, status = "waiting", attempts = 0 }
    step.began_at = now()
    if request.timeout_ms and request.kind ~= "step" then step.wake_at = now() + request.timeout_ms end
    history.steps[request.index] = step
  end
  assign(state, request.state)
  state.workflow.step = step.name
  advance[step.kind](step, request, history)
  if step.status == "waiting" then return suspend(state, "waiting", step.wake_at, step) end
  return proceed(state, step)
end

local function check_result(state, result)
  local history = state.workflow.dozor_history
  local bytes = (history.result_bytes or 0) + flow.size_of(result, "result", -32)
  local err = bytes > UNCHECKED_BYTES and check_room(state, result, "the step's result", 1)
  if not err then history.result_bytes = bytes end
  return err
end

function requests.finish(state, request)
  local step = last_step(state.workflow)
  local err = request.error or check_result(state, request.result)
  if err then
    step.wake_at = retry_at(step)
    fail_attempt(step, err, request.is_final)
  else
    complete(step, "done", request.result)
  end
  if step.status == "waiting" then return suspend(state, "waiting", step.wake_at, step) end
  return proceed(state, step)
end

requests["end"] = function(state, request, keep_ms)
  local workflow = state.workflow
  assign(state, request.state)
  if request.status == "done" then
    state.workflow = { result = request.value }
  else
    workflow.error = request.value
    workflow.failures = nil
    if request.is_uncaught and workflow.dozor_history.steps[2] then -- the earlier steps have not been undone
      log.warn("an error has ended a workflow halfway", { step = workflow.step, cause = request.value })
    end
  end
  local reply = suspend(state, request.status, keep_ms and now() + keep_ms)
  if workflow.dozor_history.forgets_at_end then process.forget() end
  return reply
end

function requests.bug(_, request) error(request.error, 0) end

-- ----------------------------------------------------------------------------------------------- messages --

local NOT_STARTED = refusal("not_started", "the workflow has not been started")

local function has_started(state) return state.workflow ~= nil and state.workflow.status ~= nil end

local function has_ended(state)
  local status = state.workflow.status
  return status == "done" or status == "failed"
end

local function start(state, input, version)
  if has_started(state) then return nil end
  if type(input) ~= "table" or input.workflow ~= nil then
    return refusal("bad_argument", "start must be a table without the field 'workflow'")
  end
  local err = check_room(state, input, "start", 2)
  if err then return err end
  local signals = state.workflow and state.workflow.dozor_history.signals or {}
  local key = crypto.hex_encode(crypto.random_bytes(16))
  assign(state, flow.copy(input))
  state.workflow = { status = "running" }
  state.workflow.dozor_history =
    { input = input, key = key, version = version, steps = {}, signals = signals }
  process.set_alarm(ALARM, 0)
end

---@param enqueued_at? number an enqueued signal counts from this time, however late it is handled
local function signal(state, name, value, is_call, enqueued_at)
  if type(name) ~= "string" then return refusal("bad_argument", "signal must be the name of a flow.wait") end
  if is_call and not has_started(state) then return NOT_STARTED end
  if state.workflow and has_ended(state) then
    return refusal("already_finished", "the signal '%s' has come after the end of the workflow", name)
  end
  local workflow = state.workflow or { dozor_history = { signals = {} } }
  local step = workflow.status == "waiting" and last_step(workflow)
  local is_awaited = step and step.kind == "wait" and step.name == name
  -- An enqueued signal cannot be sent again, and a running workflow may be about to take it.
  local is_exempt = is_awaited or not is_call and workflow.status == "running"
  if #workflow.dozor_history.signals >= MAX_SIGNALS and not is_exempt then
    return refusal("too_many_signals", "100 signals are already waiting, so '%s' was not accepted", name)
  end
  local entry = { name = name, value = value == nil or value, at = enqueued_at or now() }
  local err = check_room(state, entry, "value", 1)
  if err then return err end
  state.workflow = workflow
  table.insert(workflow.dozor_history.signals, entry)
  if not has_started(state) then process.set_alarm(ALARM, EARLY_SIGNAL_MS) end
  if not is_awaited then return nil end
  workflow.status = "running"
  process.set_alarm(ALARM, 0)
end

--- Ends the pause before a retry, or gives the step that has ended the workflow another attempt.
local function retry(state)
  if not has_started(state) then return NOT_STARTED end
  local workflow = state.workflow
  local step = workflow.status ~= "done" and last_step(workflow)
  if workflow.status == "failed" and step and step.status == "failed" then
    step.status = "waiting"
    step.ended_at = nil
    if step.error.code ~= "outcome_unknown" then step.began_at = now() end -- the request id may be used anew
  elseif has_ended(state) then
    return refusal("already_finished", "the workflow has ended, and its last step has not failed")
  elseif unsaved(state).helper then
    return nil
  end
  if step and step.status == "waiting" and step.error then step.wake_at = nil end
  workflow.status = "running"
  process.set_alarm(ALARM, 0)
end

--- Deletes the workflow, but lets it reach its end first.
local function forget(state, is_call)
  if is_call and not has_started(state) then return NOT_STARTED end
  if not has_started(state) or has_ended(state) then return process.forget() end
  state.workflow.dozor_history.forgets_at_end = true
end

--- Handles `start`, `signal`, "retry" and "forget". Returns an error if the message is refused.
local function handle(state, message, version, is_call, enqueued_at)
  if message == "retry" then return retry(state) end
  if message == "forget" then return forget(state, is_call) end
  if type(message) == "table" and message.start ~= nil then return start(state, message.start, version) end
  if type(message) == "table" and message.signal ~= nil then
    return signal(state, message.signal, message.value, is_call, enqueued_at)
  end
  local text = 'a workflow takes { start = }, { signal =, value = }, "get", "await", "retry" and "forget"'
  return refusal("bad_argument", text)
end

--- A workflow that is running without a helper, and whose alarm is not imminent, is waiting to retry a bug.
local function stands_still(state)
  local runtime = unsaved(state)
  if state.workflow.status ~= "running" or is_moving(state) or process.now() < runtime.moving_until then
    return true
  end
  return not runtime.helper and (process.get_alarm(ALARM) or { at = 0 }).at > now() + WATCH_MS
end

local function await(state, from)
  if stands_still(state) then return view_of(state) end
  local awaiting = { from }
  for _, other in ipairs(unsaved(state).awaiting) do
    if process.is_waiting(other) then awaiting[#awaiting + 1] = other end
  end
  unsaved(state).awaiting = awaiting
  return process.NOREPLY
end

-- -------------------------------------------------------------------------------------------------- alarm --

local function replay(state, helper_body, keep_ms)
  local args = { process.self(), process.child_id(), state.workflow.dozor_history }
  local helper = process.spawn(helper_body, args, { link = true })
  unsaved(state).helper = helper
  local ok, request = pcall(process.call, helper, "first request", REPLAY_MS)
  if not ok and request.code == "timeout" then error("run has waited for 5 s outside a step", 0) end
  if not ok then error(request, 0) end
  process.send(helper, requests[request[REQUEST]](state, request, keep_ms))
end

local function on_alarm(state, helper_body, keep_ms)
  if not has_started(state) then
    log.warn "a workflow was not started within a day, so its signals were dropped"
    return process.forget()
  end
  if has_ended(state) then return keep_ms and process.forget() end
  if process.now() < unsaved(state).moving_until then return process.set_alarm(ALARM, MOVE_CHECK_MS) end
  if not unsaved(state).helper then return replay(state, helper_body, keep_ms) end
  local step = last_step(state.workflow)
  if step.ended_at and now() > step.ended_at + REPLAY_MS then
    process.kill(stop_helper(state)) -- `run` is waiting outside a step, which the replay reports
    return replay(state, helper_body, keep_ms)
  end
  if now() < (step.deadline or math.huge) then return watch(step) end
  process.kill(stop_helper(state))
  step.wake_at = retry_at(step)
  fail_attempt(step, refusal("timeout", "the step has not finished within its timeout_ms"))
  if step.status == "waiting" then return suspend(state, "waiting", step.wake_at, step) end
  process.set_alarm(ALARM, 0)
end

-- ---------------------------------------------------------------------------------------------- behaviour --

---@param definition dozor.WorkflowDefinition
---@return dozor.Behavior
return function(definition)
  if type(definition) ~= "table" then
    check.fail("definition", "a table with the function run", definition)
  end
  check.options("definition", definition, { "run", "indexes", "version", "keep_ms", "input" })
  check.func("definition.run", definition.run)
  local keep_ms, version = definition.keep_ms, definition.version or 1
  if keep_ms ~= nil and not (type(keep_ms) == "number" and keep_ms >= 0 and keep_ms < 2 ^ 48) then
    check.fail("definition.keep_ms", "milliseconds (a number >= 0)", keep_ms)
  end
  local helper_body = flow.helper(definition.run)
  local M = { durable = true, version = version, indexes = definition.indexes }
  M[behaviors.IDLE_TIMEOUT] = behaviors.DEFAULT_IDLE_TIMEOUT_MS
  M.operations = { start = { accepts = definition.input }, get = {}, await = {}, retry = {}, forget = {} }
  local check_input = definition.input ~= nil
    and schema.checker(definition.input, "definition.input", "the input")
  local messages = util.merge({ signal = {} }, M.operations)
  messages.start = { error_of = check_input }
  M[behaviors.WORKFLOW] = { operations = messages, names = util.sorted_keys(messages) }

  local function input_error(message)
    if check_input and type(message) == "table" and message.start ~= nil then
      return check_input(message.start)
    end
  end

  function M.init()
    process.trap_exit(true)
    return setmetatable({}, { awaiting = {}, moving_until = 0 })
  end

  --- `terminate_child` removes the alarm. Otherwise the saved alarm takes precedence over this one.
  function M.restored(state)
    if not state.workflow then return end
    if not has_started(state) then return process.set_alarm(ALARM, EARLY_SIGNAL_MS) end
    if has_ended(state) then return keep_ms and process.set_alarm(ALARM, keep_ms) end
    local wake_at = state.workflow.status == "running" and now() or last_step(state.workflow).wake_at
    if wake_at then process.set_alarm(ALARM, { at = wake_at }) end
  end

  function M.handle_call(message, state, from)
    if type(message) == "table" and message[REQUEST] then
      if message.helper ~= unsaved(state).helper then return {} end -- its step has timed out
      return requests[message[REQUEST]](state, message, keep_ms)
    end
    local err
    if message ~= "get" and message ~= "await" then
      err = input_error(message) or handle(state, message, version, true)
    elseif not has_started(state) then
      err = NOT_STARTED
    end
    if err then return process.reply_error(from, err) end
    if message == "await" then return await(state, from) end
    -- A reply is saved with its request id, and would keep a copy of the state after "forget".
    return message ~= "get" or view_of(state)
  end

  function M.handle_cast(message, state, delivery)
    local err = input_error(message)
      or handle(state, message, version, false, delivery and delivery.enqueued_at)
    if err then process.reject(err) end
  end

  function M.handle_info(message, state)
    if type(message) ~= "table" then return end
    if message.type == "alarm" and message.name == ALARM then on_alarm(state, helper_body, keep_ms) end
    if message.type == "exit" and message.pid == unsaved(state).helper then
      stop_helper(state)
      process.set_alarm(ALARM, 0)
    end
  end

  --- A move waits for the running step, so that the step need not be repeated.
  function M.before_move(state, from)
    local runtime = unsaved(state)
    reply_to_awaiting(state)
    if runtime.helper then
      runtime.mover = from
      return process.NOREPLY
    end
    runtime.moving_until = process.now() + MOVE_MS
    return true
  end

  function M.terminate(_, state)
    if unsaved(state).helper then process.kill(unsaved(state).helper) end
  end

  return M
end
