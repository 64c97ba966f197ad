--- workflow.lua - `dozor.workflow`: makes an entity from a function. This file handles the entity's messages.
--- docs/keep-state/workflows.md describes it, and workflow/README.md its implementation.

local core = require "dozor.core"
local alarms = require "dozor.durable.alarms"
local behaviors = require "dozor.runtime.behaviors"
local crypto = require "dozor.crypto"
local definitions = require "dozor.workflow.definition"
local driver = require "dozor.workflow.driver"
local errors = require "dozor.runtime.errors"
local journals = require "dozor.workflow.journal"
local log = require "dozor.log"
local machine = require "dozor.workflow.machine"
local diagnostics = require "dozor.runtime.diagnostics"
local old_digests = require "dozor.store.old_digests"
local operations = require "dozor.durable.operations"
local activations = require "dozor.durable.activation"
local paths = require "dozor.runtime.path"
local places = require "dozor.workflow.places"
local process = require "dozor.process"
local record = require "dozor.durable.record"
local refusals = require "dozor.durable.refusals"
local replays = require "dozor.workflow.replay"
local request_ids = require "dozor.durable.request_ids"
local retention = require "dozor.workflow.retention"
local steps = require "dozor.workflow.steps"
local turns = require "dozor.durable.turn"
local util = require "dozor.runtime.util"
local values = require "dozor.workflow.values"

local refuse = activations.refuse

local INTERNAL = definitions.INTERNAL
local SMALL_SIGNAL_BYTES = 64 * 1024
local NOT_STARTED = { code = "not_started", message = "the workflow has not been started" }
local NOT_FAILED = { code = "invalid_input", message = "only a failed workflow can be retried from a step" }
local OTHER_INPUT = { code = "already_started", message = "the workflow has started with another input" }
local IS_ORDERED = util.set_of { "cancel", "resume", "retry" }
local READS = util.set_of { "get", "await", "result" }
local ALWAYS_FINISHES = util.set_of { "retry", "forget", "expire" } -- even if they have listed no action

--- No later attempt of a durable message could overcome these refusals, so they are only logged.
local IS_OBSOLETE = util.set_of { "already_finished", "already_started", "not_started", "not_cancellable" }

-- --------------------------------------------------------------------------------------------- operations --

--- Each function takes the turn, the request and the time at which it was sent, and returns its refusal.
---@type table<string, fun(turn: dozor.workflow.Turn, request: table, sent_at: number): table?>
local handle = { pause = machine.pause, resume = machine.resume, abort = machine.abort }

function handle.start(turn, request)
  local digest = core.digest(request.value)
  if turn.workflow.status then
    local is_same = digest == (turn.run.input_digest or digest)
      or old_digests.matches(turn.run.input_digest, request.value)
    return not is_same and OTHER_INPUT or nil
  end

  local err = driver.set_state(turn, replays.initial_state(turn.definition, request.value))
  if err then return err end

  turn.run.input_digest = digest
  turn.run.trace = core.trace()
  if not turn.run.trace then driver.begin_trace(turn) end

  local key = crypto.hex_encode(crypto.random_bytes(16))
  local origin = { key = key, version = turn.definition.version, parent = request.parent }
  machine.start(turn, request.value, origin)
end

--- A caller's large signal must fit beside the state, because `run` is likely to keep it there. An enqueued
--- one has already been accepted, and its wait would expire without it.
function handle.signal(turn, request, sent_at)
  local is_enqueued = turns.kind(turn.activation) == "delivery"
  local is_large = request.bytes > SMALL_SIGNAL_BYTES and not machine.HAS_ENDED[turn.workflow.status]
  local must_fit = is_large and not is_enqueued
  if must_fit and request.bytes + record.state_size(turn.activation) > values.LIMITS.state.bytes then
    local text = "the signal's value is %d bytes, and does not fit beside the state, whose limit is 720 KiB"
    return { code = "too_large", message = text:format(request.bytes) }
  end

  local err = machine.signal(turn, request, sent_at, is_enqueued)
  if err and is_enqueued then turn.runtime.has_postponed = true end
  return err
end

function handle.cancel(turn, _, sent_at) return machine.cancel(turn, sent_at) end

function handle.retry(turn, request)
  if not turn.workflow.status then return NOT_STARTED end
  if machine.is_unfinished(turn.workflow) then
    return request.name and NOT_FAILED or machine.retry_now(turn)
  end

  local err = machine.retry_error(turn.workflow)
  if err then return err end

  local rows = driver.read_rows(turn)
  err = retention.retry_error(turn, rows)
  if err then return err end

  local journal = journals.of(assert(rows))
  if request.name then return driver.rerun(turn, journal, request) end
  return machine.reopen(turn, journal.steps[#journal.steps])
end

function handle.forget(turn) turn.run.forgets_at_end = true end

--- The end of the turn applies a changed `keep_ms`; see coordinator/expiry.lua.
function handle.expire() end

--- Returns the task of the current step that has started this child.
local function task_of_child(run, child)
  local step = run.step
  if not (step and step.supervisor) then return nil end

  local task = steps.find_task(step, step.items and tonumber(child:match "^.*%-(%d+)$") or 1)
  local address = task and process.address(step.supervisor, steps.key_of(run, task.index))
  if address and paths.of_address(address) == child then return task end
end

function handle.outcome(turn, request)
  local child = request.sender
  local task = task_of_child(turn.run, child)
  if task then return steps.end_child(turn, task, request.outcome) end
  return { code = "already_finished", message = ("no step is waiting for the outcome of %s"):format(child) }
end

--- Reads one of dozor's own messages. Those between a parent and its child are durable, so the store names
--- their sender, and nobody else can send them.
local function read_internal(definition, workflow, message)
  local kind, sender = message[INTERNAL], turns.sender(activations.current())
  if kind == "abort" or kind == "expire" then return { operation = kind } end

  if sender and kind == "outcome" then
    return { operation = "outcome", sender = sender, outcome = message }
  end
  if sender and kind == "start" then
    local request, err = definitions.read(definition, { start = message.input })
    if request then request.parent = sender end
    return request, err
  end
  if sender and kind == "cancel" then
    local can_cancel = definition.is_cancellable and workflow and machine.is_unfinished(workflow)
    return { operation = can_cancel and workflow.parent == sender and "cancel" or "get" }
  end

  if sender then -- the message stays in the queue
    return nil, { code = "saved_by_newer", message = "this message needs a newer version of dozor" }
  end
  return nil, { code = "already_finished", message = "only a parent or a child can send this message" }
end

local function name_of_internal(message)
  local kind = type(message) == "table" and rawget(message, INTERNAL)
  return handle[kind] and kind or nil
end

local function read(definition, state, message)
  local is_internal = type(message) == "table" and rawget(message, INTERNAL) ~= nil
  if is_internal then return read_internal(definition, state.workflow, message) end
  return definitions.read(definition, message)
end

--- Runs the turn of a request that may change the workflow. Returns its refusal.
local function change(definition, state, request, sent_at)
  local turn, operation = driver.begin(definition, state), request.operation
  if (operation == "abort" or operation == "expire") and not turn.workflow.status then return NOT_STARTED end

  local err = handle[operation](turn, request, sent_at or turn.now)
  if err then return err end
  if turn.actions[1] or ALWAYS_FINISHES[operation] then driver.finish(turn) end
end

local function defer(state, request, from)
  local caller = { from = from, operation = request.operation, field = request.name, after = request.after }
  if driver.try_reply(state, caller) then return process.NOREPLY end

  local runtime, waiting = getmetatable(state), {}
  for _, other in ipairs(runtime.callers) do
    if process.is_waiting(other.from) then table.insert(waiting, other) end
  end
  table.insert(waiting, caller)
  runtime.callers = waiting

  request_ids.defer_read(from)
  return process.NOREPLY
end

-- ---------------------------------------------------------------------------------------------- callbacks --

--- Whether a message is a signal or a cancellation, whose order decides the workflow's outcome, or would
--- let `run` continue although a cancellation has been enqueued.
local function is_ordered(definition, message)
  local name = operations.parse(message)
  if IS_ORDERED[name] or definition.signals and definition.signals[name] then return true end
  return type(message) == "table" and message.signal ~= nil
end

local function has_deadline(state)
  local step = state.workflow and state.workflow.dozor_run.step
  return step ~= nil and step.deadline ~= nil
end

local function on_call(definition, message, state, from)
  local request, err = read(definition, state, message)
  if not request then return refuse(refusals.of_schema(assert(err))) end

  local operation = request.operation
  if operation ~= "start" and not (state.workflow and state.workflow.status) then
    return refuse(NOT_STARTED)
  end

  if operation == "get" then return driver.view_of(state) end
  if READS[operation] then return defer(state, request, from) end

  err = change(definition, state, request, turns.of(activations.current()).called_at)
  if err == OTHER_INPUT then return false end -- an error would stop a script that starts it at each boot
  if err then return refuse(err) end
  return true -- a reply is saved with its request id, and must not keep a copy of the state after "forget"
end

--- A signal, a cancellation or a pause that comes before the start is kept for it.
local function on_cast(definition, message, state, delivery)
  local request, err = read(definition, state, message)
  if request and not READS[request.operation] then
    local sent_at = delivery and math.min(delivery.enqueued_at, core.wall_ms()) -- its sender may be ahead
    err = change(definition, state, request, sent_at)
  end
  if not err then return end

  if IS_OBSOLETE[err.code] then
    return log.warn("a workflow has ignored a message", { reason = err.message })
  end

  local is_for_new_code = delivery and core.sim_is_deploying()
  if err.code == "unhandled_call" and not is_for_new_code then diagnostics.report(err.message) end
  refuse(err)
end

local function on_alarm(definition, state)
  local turn = driver.begin(definition, state)
  turn.expires_until = turn.run.wake_at
  retention.redact_page(turn)

  if not turn.workflow.status and turn.now >= machine.unstarted_until(turn.run, definition.keep_ms) then
    driver.load_journal(turn)
    steps.act(
      turn,
      "warn_of_signals",
      "a workflow was not started within its keep_ms, so its messages were dropped"
    )
    turn.run.forgets_at_end = true
  end

  driver.finish(turn)
end

local function on_info(definition, message, state)
  local activation = activations.current()
  if turns.kind(activation) == "alarm" then
    on_alarm(definition, state)
  elseif message == places.GIVEN then
    if state.workflow then driver.finish(driver.begin(definition, state)) end
  elseif type(message) ~= "table" or message.type ~= "exit" then
    local text = "the workflow '%s' has dropped a message from dozor.send; use dozor.ref or dozor.queue"
    diagnostics.report(text:format(activation.class.name))
  elseif driver.note_exit(state, message) then
    driver.finish(driver.begin(definition, state))
  end
end

--- Sets the alarm of a restored workflow if necessary. `terminate_child` removes the alarm, and a move leaves
--- it for a second later. A changed `keep_ms` may need an earlier one.
local function on_restored(definition, state)
  local workflow, activation, now = state.workflow, activations.current(), core.wall_ms()
  if not workflow then return end

  local alarm = alarms.find(activation, driver.ALARM)
  local run = workflow.dozor_run
  local keep_ms = machine.HAS_ENDED[workflow.status] and definition.keep_ms or nil
  local expires_at = math.ceil(math.max(retention.expires_at(workflow, keep_ms), now))
  if run.is_moving or expires_at < (run.wake_at or math.huge) then
    run.wake_at = run.is_moving and math.floor(now) or expires_at
    run.is_moving = nil
    if alarm then process.cancel_alarm(driver.ALARM) end
  elseif alarm then
    return
  end

  driver.set_alarm(activation, workflow)
end

local function init()
  if not activations.current().key then
    errors.raise(
      "invalid_spec",
      "a workflow needs a supervisor, such as supervisor.start_shared { child_template = ... }"
    )
  end

  process.trap_exit(true)
  return driver.new_state()
end

--- Returns the schemas of the operations, for `http.expose` and `dozor openapi`.
local function describe_operations(definition, given)
  local described = {}
  for _, name in ipairs(definition.names) do
    local rule = given.signals and given.signals[name]
    described[name] = { accepts = rule ~= true and rule or nil }
  end

  described.start.accepts = given.input
  if not definition.is_cancellable then described.cancel = nil end
  return described
end

---@param definition dozor.WorkflowDefinition
---@return dozor.Behavior
return function(definition)
  local checked = definitions.new(definition)
  checked.needs_last_turn = driver.needs_last_turn
  local function is_ordered_here(message) return is_ordered(checked, message) end

  return {
    [behaviors.WORKFLOW] = checked,
    [behaviors.ENTITY] = {
      operations = checked.operations,
      names = checked.names,
      name_of_internal = name_of_internal,
      reads = READS,
      repeatable = util.merge({ start = true }, READS),
      ordering = { is_ordered = is_ordered_here, expects_call = has_deadline },
      postpones = "too_many_signals",
      writes_history = true,
      has_private_info = true,
    },
    [behaviors.IDLE_TIMEOUT] = behaviors.DEFAULT_IDLE_TIMEOUT_MS,
    operations = describe_operations(checked, definition),
    durable = not checked.fields or util.append(util.sorted_keys(checked.fields), { "workflow" }),
    version = checked.version,
    indexes = definition.indexes,
    backoff = definition.backoff,
    history = definition.history,
    init = init,
    restored = function(state) on_restored(checked, state) end,
    handle_call = function(message, state, from) return on_call(checked, message, state, from) end,
    handle_cast = function(message, state, delivery) on_cast(checked, message, state, delivery) end,
    handle_info = function(message, state) on_info(checked, message, state) end,
    before_move = function(state, from)
      driver.before_move(driver.begin(checked, state), from)
      return process.NOREPLY
    end,
    terminate = function(_, state) driver.terminate(state) end,
  }
end
