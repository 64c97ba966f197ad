--- driver.lua - runs a workflow's turns. It gives each event to the state machine (machine.lua, steps.lua),
--- performs the actions, and resumes `run` (replay.lua) until the workflow must wait. The end of one step and
--- the beginning of the next are therefore one turn, and one save.
---
--- `run` is resumed in a short-lived helper process, so that no bug in it can end the turn: the result of the
--- step before it is committed together with the report of the bug. The replay is kept for as long as the
--- workflow's process lives. One alarm ends waits and pauses, and continues the workflow after a crash.

local core = require "dozor.core"
local alarm_failures = require "dozor.durable.alarm_failures"
local alarms = require "dozor.durable.alarms"
local attempts = require "dozor.workflow.attempt"
local backoff = require "dozor.runtime.backoff"
local definitions = require "dozor.workflow.definition"
local errors = require "dozor.runtime.errors"
local history = require "dozor.durable.history"
local inbox = require "dozor.durable.inbox"
local journals = require "dozor.workflow.journal"
local log = require "dozor.log"
local machine = require "dozor.workflow.machine"
local metrics = require "dozor.runtime.metrics"
local activations = require "dozor.durable.activation"
local ongoing = require "dozor.planned.ongoing"
local paths = require "dozor.runtime.path"
local places = require "dozor.workflow.places"
local process = require "dozor.process"
local rehearsal = require "dozor.workflow.rehearsal"
local replays = require "dozor.workflow.replay"
local core_request = require "dozor.runtime.request"
local retention = require "dozor.workflow.retention"
local steps = require "dozor.workflow.steps"
local timings = require "dozor.runtime.timings"
local util = require "dozor.runtime.util"
local values = require "dozor.workflow.values"

local M = {}

M.ALARM = "workflow"

local INTERNAL = definitions.INTERNAL
local RESUME_MS = 5000
local MOVE_MS = 1000 -- a workflow that has not been moved after this long carries on
local TURN_STEPS, TURN_BYTES = 100, 2 * 1024 * 1024 -- a longer series of steps that need no wait is split
local RERUN_BYTES = 8 * 1024 * 1024 -- of the rows that `retry` copies to a new run, in one turn
local LISTED_STEPS = 20
local INTERRUPTED = "the process or its node has stopped during the attempt"

--- The part of a workflow that is not saved. It is the metatable of the state.
---@class dozor.workflow.Runtime
---@field attempts table<integer, dozor.workflow.Attempt> by the index of their task
---@field journal? dozor.workflow.Journal
---@field replay? dozor.workflow.Replay
---@field shadow? dozor.workflow.Replay see rehearsal.lua
---@field command? dozor.workflow.Command what the replay is waiting for; nil if it can be resumed
---@field ticket? dozor.workflow.Ticket
---@field helper? dozor.Pid
---@field packed_state? string the user's fields, as they were last copied to the saved state
---@field callers dozor.workflow.Caller[]
---@field mover? dozor.From waits for the running attempts
---@field moving_until number on the clock of `core.now`
---@field has_postponed? true a signal has not fitted

---@class dozor.workflow.Caller waits in `await` or `result`
---@field from dozor.From
---@field operation "await"|"result"
---@field field? string
---@field after? string a revision

---@class dozor.workflow.Turn: dozor.workflow.Decision
---@field definition dozor.workflow.Definition
---@field state table
---@field runtime dozor.workflow.Runtime
---@field activation dozor.durable.Activation
---@field rows dozor.workflow.Row[] those that the turn has appended
---@field bytes integer of its rows and messages

---@return table
function M.new_state() return setmetatable({}, { attempts = {}, callers = {}, moving_until = 0 }) end

local function supervisor_of(turn) return turn.activation.key:match "^(.*)/" end

local function take_place(turn)
  local runtime, limit = turn.runtime, turn.definition.max_steps_per_worker
  if not limit then return true end
  runtime.ticket = runtime.ticket or places.new_ticket(supervisor_of(turn))
  return places.take(runtime.ticket, limit)
end

--- Begins a turn, and changes nothing yet.
---@param definition dozor.workflow.Definition
---@param state table
---@return dozor.workflow.Turn
function M.begin(definition, state)
  local now, runtime = core.wall_ms(), getmetatable(state)
  local workflow = state.workflow or machine.new(now)
  return {
    definition = definition,
    state = state,
    runtime = runtime,
    activation = activations.find_current(),
    workflow = workflow,
    run = workflow.dozor_run,
    journal = runtime.journal,
    now = now,
    has_expired = retention.has_expired(definition, workflow, now),
    delay_ms = backoff.delay_ms,
    take_place = take_place,
    is_node_starting = ongoing.is_starting,
    actions = {},
    rows = {},
    bytes = 0,
  }
end

--- Returns the state without the work in progress.
---@param state table
---@return table
function M.view_of(state)
  local view = util.merge({}, state)
  view.workflow = util.merge({}, state.workflow)
  view.workflow.dozor_run = nil
  return view
end

--- Returns the error of a workflow that has not ended as `done`, as its parent or a caller gets it.
---@param err any the argument of `flow.fail`
---@return { code: string, message: string }
local function failure_of(err)
  local ok, refusal = pcall(errors.as_refusal, err)
  if ok then return refusal end
  return util.merge(values.error_of(err), { cause = err })
end

-- ------------------------------------------------------------------------------------------------ actions --

local function describe(err) return err.code == "error" and err.message or errors.text(err) end

local counters

local function count(turn, name, outcome)
  counters = counters
    or {
      workflows = metrics.define("counter", "dozor_workflow_runs_total", {
        help = "Workflows that have ended.",
        labels = { "supervisor", "outcome" },
      }),
      steps = metrics.define("counter", "dozor_workflow_steps_total", {
        help = "Steps of workflows that have ended.",
        labels = { "supervisor", "outcome" },
      }),
    }

  counters[name]:inc(1, { supervisor = supervisor_of(turn), outcome = outcome })
end

local perform = {}

function perform.append(turn, row)
  values.normalize_zeros(row)
  row.trace_id = core.trace_id()
  local seq, bytes = history.append(turn.activation, row)

  turn.run.first_seq = turn.run.first_seq or seq
  turn.run.bytes = turn.run.bytes + bytes
  turn.bytes = turn.bytes + bytes

  table.insert(turn.rows, row)
  if turn.journal then turn.journal:add(row) end
  if row.type == "step" then turn.runtime.command = nil end
end

function perform.attempt(turn, task, command, key)
  local runtime, has_parent = turn.runtime, turn.workflow.parent ~= nil

  -- A caller with `after` only watches.
  local function has_waiter()
    for _, caller in ipairs(runtime.callers) do
      if not caller.after then return true end
    end
    return has_parent
  end

  runtime.attempts[task.index] = attempts.start(command, task, key, has_waiter)
end

function perform.kill_attempts(turn)
  for _, index in ipairs(util.sorted_keys(turn.runtime.attempts)) do
    attempts.kill(turn.runtime.attempts[index])
  end
  turn.runtime.attempts = {}
end

function perform.enqueue(turn, address, message)
  process.enqueue(address, message)
  turn.bytes = turn.bytes + #core.pack(message)
end

function perform.start_child(turn, supervisor, id, input)
  perform.enqueue(turn, process.address(supervisor, id), { [INTERNAL] = "start", input = input })
end

function perform.cancel_child(turn, supervisor, id)
  perform.enqueue(turn, process.address(supervisor, id), { [INTERNAL] = "cancel" })
end

function perform.tell_parent(turn, outcome)
  local message = { [INTERNAL] = "outcome", status = outcome.status, result = outcome.result }
  if outcome.status ~= "done" then message.error = values.child_error(failure_of(outcome.error)) end
  perform.enqueue(turn, "<@" .. turn.workflow.parent .. ">", message)
end

function perform.expect_signals(turn)
  if turn.runtime.has_postponed then inbox.resume_postponed(turn.activation) end
  turn.runtime.has_postponed = nil
end

function perform.warn(_, text, step, err) log.warn(text, { step = step, cause = err and describe(err) }) end

function perform.warn_of_signals(turn, text)
  local names = {}
  if turn.journal then
    for _, signal in ipairs(turn.journal.waiting or {}) do
      names[signal.name] = true
    end
  end

  local listed = table.concat(util.first(util.sorted_keys(names), 10), ", ")
  log.warn(text, { count = turn.run.signals, signals = listed })
end

function perform.count_step(turn, row) count(turn, "steps", row.status) end

function perform.count_workflow(turn, status) count(turn, "workflows", status) end

perform.close_run = retention.close_run
perform.reopen_run = retention.reopen_run

--- Performs the actions that the state machine has listed so far.
---@param turn dozor.workflow.Turn
local function perform_actions(turn)
  local actions = turn.actions
  if not actions[1] then return end

  turn.actions = {}
  turn.state.workflow = turn.workflow
  for _, action in ipairs(actions) do
    perform[action[1]](turn, unpack(action, 2, action.n))
  end
end

-- ------------------------------------------------------------------------------------------------ callers --

local function is_awaited(state, field)
  if not field then return state.workflow.status ~= "running" end
  return state[field] or machine.HAS_ENDED[state.workflow.status]
end

--- `run` changes the state only between two steps, so these saved counts identify what a caller can see.
---@param workflow dozor.workflow.Saved
---@return string
local function revision_of(workflow)
  local run, failures = workflow.dozor_run, workflow.failures or 0
  local next_task = run.step and run.step.next or 0
  return table.concat({ workflow.began_at, run.number, run.rows, next_task, failures, workflow.status }, "-")
end

--- Replies to `await` or `result`, if the workflow has reached that point. Returns false otherwise.
---@param state table
---@param caller dozor.workflow.Caller
---@return boolean
function M.try_reply(state, caller)
  local workflow, from = state.workflow, caller.from
  if caller.after then
    local revision = revision_of(workflow)
    if revision == caller.after and not machine.HAS_ENDED[workflow.status] then return false end

    local view = M.view_of(state)
    view.workflow.revision = revision
    process.reply(from, view)
  elseif caller.operation == "await" then
    if not is_awaited(state, caller.field) then return false end
    process.reply(from, M.view_of(state))
  elseif workflow.status == "done" then
    process.reply(from, workflow.result)
  elseif machine.HAS_ENDED[workflow.status] then
    process.reply_error(from, failure_of(workflow.error))
  else
    return false
  end
  return true
end

local function reply_to_callers(turn)
  if not turn.runtime.callers[1] then return end

  local waiting = {}
  for _, caller in ipairs(turn.runtime.callers) do
    if not M.try_reply(turn.state, caller) then table.insert(waiting, caller) end
  end
  turn.runtime.callers = waiting
end

-- ------------------------------------------------------------------------------------------------ replays --

local function drop_replay(turn)
  local runtime = turn.runtime
  runtime.replay = nil
  runtime.shadow = nil
  runtime.command = nil
end

local function set_journal(turn, journal)
  drop_replay(turn)
  turn.journal = journal
  turn.runtime.journal = journal
end

--- Returns the rows of the run, or nil if the history lacks some. Waits for the store.
---@param turn dozor.workflow.Turn
---@return dozor.workflow.Row[]?
function M.read_rows(turn)
  local unsaved = util.last(turn.rows, turn.run.rows)
  return core_request.without_flush(journals.read_rows, turn.activation.key, turn.run, unsaved)
end

--- Makes sure that the turn has the journal. Returns false if the history is incomplete.
---@param turn dozor.workflow.Turn
---@return boolean
function M.load_journal(turn)
  if turn.journal then return true end
  local rows = M.read_rows(turn)
  if rows then set_journal(turn, journals.of(rows)) end
  return rows ~= nil
end

local function begin_replay(turn)
  local runtime = turn.runtime
  local workflow = { id = paths.last(turn.activation.key), open_step = turn.run.step }
  runtime.replay = replays.new(turn.definition, turn.journal, workflow)
  runtime.shadow = rehearsal.is_enabled() and replays.new(turn.definition, turn.journal, workflow) or nil
end

local function resume_in_helper(runtime)
  local replay, shadow, command = runtime.replay, runtime.shadow, nil
  runtime.helper = process.spawn(function()
    local call = process.receive()
    command = shadow and rehearsal.resume_both(replay, shadow) or replay:resume()
    if command == replays.UNFINISHED then process.sleep(0) end -- the worker's other processes go first
    process.reply(call.from, true)
  end)

  local ok, err = pcall(process.call, runtime.helper, "resume", RESUME_MS)
  if not ok then process.kill(runtime.helper) end
  runtime.helper = nil
  if ok or command then return command end

  local reason = err.reason or err
  if err.code == "timeout" then reason = "run has waited for 5 s outside a step" end
  if type(err.reason) == "string" then
    reason = ("run has ended its process with the reason '%s'"):format(reason)
  end
  return { kind = "bug", value = values.error_of(reason) }
end

--- Replaces the user's fields of the saved state. Returns an error if they cannot be saved.
---@param turn dozor.workflow.Turn
---@param fields table
---@return table? err
function M.set_state(turn, fields)
  local state, runtime = turn.state, turn.runtime
  local bytes, packed = values.measure(fields, "state", values.LIMITS.state)
  if not bytes then return packed end
  if packed == runtime.packed_state then return nil end
  if rawget(fields, "workflow") ~= nil then
    return { code = "bad_argument", message = "run has set state.workflow, which belongs to dozor" }
  end

  runtime.packed_state = packed
  for field in pairs(state) do
    if field ~= "workflow" then state[field] = nil end
  end
  util.merge(state, core.unpack(packed, true))
end

--- Returns the command that `run` is waiting for, which may be a bug.
---@return dozor.workflow.Command
local function next_command(turn)
  local runtime = turn.runtime
  if runtime.replay and runtime.replay.definition ~= turn.definition then drop_replay(turn) end
  if runtime.command then return runtime.command end

  if not M.load_journal(turn) then
    local text =
      "the history lacks rows of this workflow, so it cannot be replayed; restore them, or abort it"
    return { kind = "bug", value = { code = "history_mismatch", message = text } }
  end

  if not runtime.replay then begin_replay(turn) end
  local command
  repeat
    command = core_request.without_flush(resume_in_helper, runtime)
  until command ~= replays.UNFINISHED
  turn.now = core.wall_ms()

  local err = command.kind ~= "bug" and M.set_state(turn, runtime.replay.state)
  runtime.command = err and { kind = "bug", value = err } or command
  return runtime.command
end

local function report_bug(turn, err)
  local traceback = err.traceback
  err.traceback = nil
  drop_replay(turn)
  machine.note_bug(turn, err, turn.definition.backoff)

  local text = ("the workflow %s cannot continue: %s"):format(turn.activation.key, describe(err))
  core.count_crash(err, text)
  local fields = { cause = describe(err), failures = turn.run.bug.failures }
  fields.traceback = turn.run.bug.failures == 1 and traceback or nil
  log.error("a workflow cannot continue, and will be tried again", fields)
end

--- Makes the run the root of a new trace.
---@param turn dozor.workflow.Turn
function M.begin_trace(turn)
  timings.begin_trace(paths.root_label(turn.activation.key) .. " run")
  turn.run.trace = core.trace()
end

local function continue_as_new(turn, input)
  local waiting = turn.journal.waiting
  machine.end_for_next_run(turn)
  perform_actions(turn)

  set_journal(turn, journals.new())
  M.begin_trace(turn) -- otherwise the trace of a loop would never end
  machine.begin_next_run(turn, input, turn.definition.version, waiting)
  reply_to_callers(turn) -- the next run's state may lack an awaited field
  M.set_state(turn, replays.initial_state(turn.definition, input))
end

local function unknown_step(journal, name)
  local names = util.sorted_keys(journal.by_name)
  local known = names[1] and table.concat(util.first(names, LISTED_STEPS), ", ") or "none"
  local text = "the run has no step '%s'; it has %s%s"
  return {
    code = "invalid_input",
    message = text:format(name, known, #names > LISTED_STEPS and ", ..." or ""),
  }
end

--- Returns the error for a retry that needs the option `signals` but lacks it. A retry repeats some steps of
--- the failed run. If those steps took any signals, the option must say whether the new run gets these
--- signals again. The option has no default, because the right choice depends on the signal. For example, the
--- new run must receive a payment signal again, but an approval may have been meant only for the failed run's
--- results.
local function undecided_signals(name, taken)
  local others = taken[2] and (" and %d more"):format(#taken - 1) or ""
  local text = "a retry from the step '%s' would discard the signal '%s'%s, which the failed run has taken; "
    .. 'choose signals = "again" or "drop" (--signals)'
  return { code = "invalid_input", message = text:format(name, taken[1].name, others) }
end

local function stored_size(rows)
  local bytes = 0
  for _, row in ipairs(rows) do
    bytes = bytes + core.stored_size(core.pack(row))
  end
  return bytes
end

--- Begins a new run from the step that a `retry` names. The new run keeps the outcomes of the failed run's
--- earlier steps. Returns an error if the retry is refused.
---@param turn dozor.workflow.Turn
---@param old dozor.workflow.Journal the failed run's journal, which this function changes
---@param request dozor.workflow.Request
---@return table? err
function M.rerun(turn, old, request)
  local name = assert(request.name)
  local rows = old:rows_before(name)
  if not rows then return unknown_step(old, name) end

  local taken = request.signals ~= "drop" and old:signals_from(name) or {}
  if taken[1] and not request.signals then return undecided_signals(name, taken) end

  if stored_size(rows) + stored_size(taken) > RERUN_BYTES then
    local text = "a retry from the step '%s' would keep more than 8 MiB of results and signals; "
      .. "an earlier step keeps fewer results, but repeats all later steps and children"
    return { code = "too_large", message = text:format(name) }
  end

  -- Put the signals in `taken` back among the waiting signals, in their original order of arrival, so that
  -- the repeated steps can take them again.
  util.append(old.waiting, taken)
  table.sort(old.waiting, function(a, b) return a.number < b.number end)

  set_journal(turn, journals.new())
  machine.begin_rerun(turn, old, rows, request)
end

local function finish(turn, command)
  if command.is_uncaught and command.status == "failed" and turn.run.steps > 1 then
    perform.warn(turn, "an error has ended a workflow halfway", turn.workflow.step, command.value)
  end
  machine.finish(turn, command.status, command.value)
end

--- Follows one command of `run`. Returns true if `run` can be resumed at once.
local function follow(turn, command)
  local err
  if command.kind == "bug" then
    err = command.value
  elseif command.kind == "end" then
    finish(turn, command)
  elseif command.kind == "continue" then
    continue_as_new(turn, command.value)
  else
    err = steps.advance(turn, command)
  end

  if err then
    report_bug(turn, err)
    return false
  end

  turn.run.bug = nil
  perform_actions(turn)
  return turn.runtime.command == nil
end

local function advance(turn)
  if turn.run.bug and turn.run.bug.wake_at > turn.now then return end

  for _ = 1, TURN_STEPS do
    if turn.bytes > TURN_BYTES then break end
    if not machine.is_active(turn.workflow) or not follow(turn, next_command(turn)) then return end
  end

  turn.has_more = machine.is_active(turn.workflow) or nil
end

-- ----------------------------------------------------------------------------------------------- attempts --

--- Records the attempts that have ended, and those that an earlier process has lost. Large results may need
--- several turns.
local function collect_attempts(turn)
  local step, running = turn.run.step, turn.runtime.attempts
  if not step or step.supervisor then return end

  -- The loop runs over a copy, because a task that ends is removed from the list.
  for _, task in ipairs(util.first(step.tasks, #step.tasks)) do
    local attempt = running[task.index]
    if attempt and attempt.outcome and turn.bytes > TURN_BYTES then
      turn.has_more = true
    elseif attempt and attempt.outcome then
      running[task.index] = nil
      steps.end_attempt(turn, task, attempt.command, attempt.outcome)
      perform_actions(turn)
    elseif task.state == "running" and not (attempt and core.alive_local(attempt.pid)) then
      running[task.index] = nil
      steps.lose_attempt(turn, task, { code = "interrupted", message = INTERRUPTED })
    end
  end
end

--- Notes the exit of a linked process. Returns true if it is an attempt whose end has not been recorded.
---@param state table
---@param exit { pid: dozor.Pid, reason: any }
---@return boolean
function M.note_exit(state, exit)
  for _, attempt in pairs(getmetatable(state).attempts) do
    if attempt.pid == exit.pid then
      attempts.note_exit(attempt, exit.reason)
      return true
    end
  end
  return false
end

local function is_moving(runtime)
  return core.now() < runtime.moving_until or runtime.mover ~= nil and process.is_waiting(runtime.mover)
end

local function release_mover(runtime)
  if not runtime.mover or next(runtime.attempts) then return end
  process.reply(runtime.mover, true)
  runtime.mover = nil
  runtime.moving_until = core.now() + MOVE_MS
end

--- Saves with each running attempt whether a handover is in progress, because `terminate` cannot save. The
--- mark is removed again if the move is cancelled.
local function mark_handover(turn)
  local step = turn.run.step
  if not (step and steps.NEEDS_PLACE[step.kind]) then return end

  local is_handed_over = is_moving(turn.runtime)
  for _, task in ipairs(step.tasks) do
    local attempt = turn.runtime.attempts[task.index]
    if attempt then task.is_handed_over = is_handed_over and attempt.command.max_attempts ~= 1 or nil end
  end
end

--- Whether `before_move` must run again before the stop, because an attempt has outlived its handover, or has
--- begun after it.
---@param state table
---@return boolean
function M.needs_last_turn(state)
  local runtime = getmetatable(state)
  return next(runtime.attempts) ~= nil and not is_moving(runtime)
end

--- Handles `before_move`. A move waits for the running attempts, so that they need not be repeated. A call
--- has its request id, so the next process simply makes it again.
---@param turn dozor.workflow.Turn
---@param from dozor.From
function M.before_move(turn, from)
  local runtime, step = turn.runtime, turn.run.step
  runtime.mover = from

  local attempt = step and step.kind == "call" and runtime.attempts[1]
  if step and attempt and not attempt.outcome then
    perform.kill_attempts(turn)
    steps.abandon_call(turn, step.tasks[1])
  end

  if attempt or next(runtime.attempts) then return M.finish(turn) end
  release_mover(runtime)
end

-- ---------------------------------------------------------------------------------------- ending the turn --

--- Sets the alarm. If the workflow is failing, the alarm says so, which makes `dozor status` report it.
---@param activation dozor.durable.Activation
---@param workflow dozor.workflow.Saved
function M.set_alarm(activation, workflow)
  local at, old = workflow.dozor_run.wake_at, alarms.find(activation, M.ALARM)
  if not at then return old and alarms.cancel(activation, M.ALARM) end
  if old and old.at == at and old.tries == workflow.failures then return end

  local when = { at = at }
  if workflow.failures then
    local cause = describe(workflow.error)
    if not workflow.dozor_run.bug then cause = ("the step '%s': %s"):format(workflow.step, cause) end
    when = alarm_failures.retry(at, workflow.failures, cause)
  end

  alarms.set(activation, M.ALARM, alarms.new(when))
end

--- Lets an unfinished workflow continue as far as it can, and returns when it needs its next turn.
local function continue(turn)
  local run, runtime = turn.run, turn.runtime
  collect_attempts(turn)
  perform_actions(turn)

  mark_handover(turn)
  local is_held = is_moving(runtime) and machine.is_active(turn.workflow)
  release_mover(runtime)
  run.is_moving = is_held or nil
  if not is_held then advance(turn) end
  if not machine.is_unfinished(turn.workflow) then return math.huge end

  turn.has_more = turn.has_more or run.is_moving
  local wake_at = machine.settle(turn)
  turn.workflow.error = values.copy(turn.workflow.error) -- a table must not be saved twice
  return is_held and turn.now + MOVE_MS or wake_at
end

local function settle_places(turn)
  local running = 0
  for _, attempt in pairs(turn.runtime.attempts) do
    if steps.NEEDS_PLACE[attempt.command.kind] then running = running + 1 end
  end
  places.settle(turn.runtime.ticket, running, turn.awaits_place and not turn.awaits_start)
end

--- Ends a turn that may have changed the workflow.
---@param turn dozor.workflow.Turn
function M.finish(turn)
  perform_actions(turn)

  local own_trace = core.trace()
  core.set_trace(turn.run.trace) -- the steps stay in one trace, whichever message has let them continue
  local wake_at = machine.is_unfinished(turn.workflow) and continue(turn) or math.huge
  machine.check(turn)

  if turn.runtime.ticket then settle_places(turn) end
  if machine.HAS_ENDED[turn.workflow.status] then
    set_journal(turn, nil)
    release_mover(turn.runtime)
  end
  reply_to_callers(turn)

  wake_at = math.min(wake_at, retention.settle(turn))
  turn.run.wake_at = wake_at < math.huge and math.ceil(wake_at) or nil
  M.set_alarm(turn.activation, turn.workflow)

  if own_trace then core.set_trace(own_trace) end
end

--- Ends the processes of a workflow that is exiting.
---@param state table
function M.terminate(state)
  local runtime = getmetatable(state)
  perform.kill_attempts { runtime = runtime }
  if runtime.helper then process.kill(runtime.helper) end
end

return M
