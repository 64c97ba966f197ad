--- commit.lua - ends the turn of an activation (activation.lua): saves the state, the alarms, the request id,
--- the durable messages and the history rows in one operation, and only then sends the messages that the turn
--- has held back.
---
--- A durable process with a backlog uses *group commit*. Its turn joins a group, and the process takes its
--- next message at once. One save then commits the last state and all request ids of the group, and the
--- output of its turns leaves in order. A group is committed:
---
---   - when the process reaches the end of the backlog that it had when the group began (ACTIVATION_COMMIT);
---   - when it reaches a limit, or the process is about to stop or move;
---   - before any operation that may wait (runtime/gate.lua), which includes the look-up of a request id;
---   - before `terminate`, so that a turn that raises or exits loses only its own changes.
---
--- The process itself waits for each save. No turn therefore runs while a save is in flight, and the messages
--- that arrive meanwhile form the next group.

local core = require "dozor.core"
local alarm_failures = require "dozor.durable.alarm_failures"
local client = require "dozor.store.client"
local saved_state = require "dozor.store.saved_state"
local errors = require "dozor.runtime.errors"
local history = require "dozor.durable.history"
local history_rows = require "dozor.durable.history_rows"
local known_ids = require "dozor.durable.known_ids"
local log = require "dozor.log"
local outbox = require "dozor.durable.outbox"
local receipts = require "dozor.durable.receipts"
local timer = require "dozor.durable.timer"
local timings = require "dozor.runtime.timings"
local turn = require "dozor.durable.turn"
local util = require "dozor.runtime.util"

local table_clear, table_new = require "table.clear", require "table.new"

local M = {}

local retain_outgoing, flush_outgoing, has_backlog =
  core.retain_outgoing, core.flush_outgoing, core.has_backlog
local value_of = saved_state.value

local ALARM_BYTES = 16
local MAX_GROUP_COUNT = 1000 -- of turns, and of messages
local MAX_GROUP_BYTES = 1024 * 1024 -- of messages and history rows; a receipt is about as large as its reply
local MAX_GROUP_MS = 10 -- limits how long slow handlers delay the replies of earlier turns

---@class dozor.durable.Group finished turns that have not been saved yet
---@field state "open"|"saving"|"rejected"
---@field began number on the clock of `core.now`
---@field turns integer
---@field messages integer
---@field bytes integer
---@field traces? string[] the contexts of its turns whose spans are exported
---@field positions? table<string, integer> the index of each id in `requests`
---@field requests? any[] see dozor.store.Save, like the next four
---@field sent? string[]
---@field handled? any[]
---@field parked? dozor.store.Parking[]
---@field clears_desired_state? boolean

--- Takes over a new process's copy of its record.
---@param activation dozor.durable.Activation
---@param grant dozor.coordinator.Grant
function M.load(activation, grant)
  activation.value = grant.value -- a unit that is not durable leaves the value as it is
  activation.saved_value = grant.value
  if grant.receipts then activation.receipts = grant.receipts end
  if grant.has_requests then activation.has_requests = true end
  if grant.history_id then history.load(activation, grant) end
  if not grant.alarms then return end
  activation.saved_alarms = grant.alarms
  activation.alarm_at = grant.alarm_at
  if grant.failing_alarms then activation.failing_alarms = grant.failing_alarms end
end

--- Notes the state that a new durable process has restored, or has got from `init`.
---@param activation dozor.durable.Activation
---@param value? string the encoded state; nil if the record lacks a part of it
function M.note_restored(activation, value)
  activation.value = value or value_of(activation.layout, activation.state)
  if not value then activation.first_save = "due" end
end

--- Notes what `restored` has changed, so that the first turn saves it, but is not blamed for it.
---@param activation dozor.durable.Activation
function M.note_restored_changes(activation)
  if value_of(activation.layout, activation.state) ~= activation.value then
    M.note_restored(activation, nil)
  end
end

--- Adopts the state that a callback has returned. A durable state that is a table changes only in place, so
--- that a result such as that of `return nil, "refused"` cannot replace the record by accident.
---@param activation dozor.durable.Activation
---@param state any not nil
---@param callback string the name of the callback, for the error message
function M.take_state(activation, state, callback)
  if
    activation.class.changes_in_place
    and type(activation.state) == "table"
    and not rawequal(state, activation.state)
  then
    local fn = debug.getinfo(activation.class.behavior[callback], "S")
    local text = "%s:%d: %s returned a %s as the new state, but a durable state that is a table can "
      .. "only be changed in place; return nothing instead, or refuse a call with dozor.reject { code = ... }"
    error(text:format(fn.short_src, fn.linedefined, callback, type(state)), 0)
  end
  activation.state = state
end

--- Like `take_state`, for the results of `handle_cast` or `handle_info`. Lua's `return nil, err` must not
--- count as success there, because the save would delete the durable message or the alarm.
---@param activation dozor.durable.Activation
---@param callback string
---@param state any
---@param err any
function M.take_results(activation, callback, state, err)
  if state ~= nil then return M.take_state(activation, state, callback) end
  if err == nil or not activation.layout then return end
  local fn = debug.getinfo(activation.class.behavior[callback], "S")
  local text = "%s:%d: %s returned nil and an error: %s; raise it to fail, or return nothing to succeed"
  error(text:format(fn.short_src, fn.linedefined, callback, tostring(err)), 0)
end

--- Returns a durable activation's encoded state, for the functions below that take a `value`.
---@param activation dozor.durable.Activation
---@return string
function M.encode(activation) return value_of(activation.layout, activation.state) end

--- Whether the running turn has changed a durable activation's alarms or history, has enqueued a message, or
--- has called `dozor.forget`.
---@param activation dozor.durable.Activation
---@return boolean
function M.has_effects(activation)
  local running = activation.turn
  if running and (running.sent or running.is_forgetting or running.history) then return true end
  return activation.has_new_alarms == true
end

--- Whether the running turn has had an effect, or has changed the state. The order of a table's keys can
--- change by itself. This function ignores that, so it is slower than a comparison of the bytes.
---@param activation dozor.durable.Activation
---@param value string
---@return boolean
function M.has_changed(activation, value)
  if M.has_effects(activation) then return true end
  if value == activation.value then return false end
  if core.digest(core.unpack(value)) ~= core.digest(core.unpack(activation.value)) then return true end
  activation.value = value -- so that the new order causes no save
  return false
end

--- Returns the size of a record with this value, and the number of its alarms. An alarm counts with a fixed
--- size, so that postponing one never makes a record too large.
local function size_with_alarms(activation, value)
  local bytes, count = value and core.stored_size(value) or 0, 0
  for name, alarm in pairs(activation.alarms) do
    bytes = bytes + #name + ALARM_BYTES
    if alarm.cron then bytes = bytes + #alarm.cron + #alarm.zone + ALARM_BYTES end
    if alarm.message then bytes = bytes + #alarm.message end
    count = count + 1
  end
  return bytes, count
end

--- Raises `too_large` if the alarms and the state together exceed the limit.
local function check_alarms(activation, value)
  local bytes, count = size_with_alarms(activation, value)
  if bytes <= saved_state.MAX_BYTES then return end
  local text = "the saved state of %s and its %d alarms are %d bytes; the limit is 1 MiB"
  errors.raise("too_large", text:format(activation.key, count, bytes), { bytes = bytes })
end

--- Makes the activation's alarms part of its next save.
---@param activation dozor.durable.Activation
function M.note_alarms(activation)
  local earliest, has_tries
  for _, alarm in pairs(activation.alarms) do
    earliest = math.min(alarm.at, earliest or alarm.at)
    has_tries = has_tries or alarm.tries
  end
  activation.failing_alarms = has_tries and alarm_failures.prepare_save(activation.alarms)
  activation.saved_alarms = earliest and core.pack(activation.alarms)
  activation.alarm_at = earliest
  activation.has_new_alarms = nil
end

local function note_forgetting(activation)
  activation.saved_value = false
  activation.alarms = {}
  M.note_alarms(activation)
  if activation.history then history.forget(activation) end
  return true
end

--- Whether the activation is an entity with `created_by` that has not been created.
---@param activation dozor.durable.Activation
---@return boolean?
function M.is_missing(activation)
  return not activation.saved_value and activation.class.entity and activation.class.entity.has_created_by
end

--- Raises if the turn has changed an entity that does not exist.
local function check_unchanged(activation, value)
  if not M.has_changed(activation, value) then return end
  local text =
    "the entity '%s' has changed before it was created; only the operations in created_by may do that"
  error(text:format(activation.class.name), 0)
end

--- Updates the activation's copy of the record at the end of a turn. Returns true if the state or the alarms
--- have changed. Raises if the state cannot be saved. A request id or a message alone does not give a record
--- a value, so such a record is deleted when its ids have expired.
local function note_changes(activation, value)
  if turn.is_forgetting(activation) then return note_forgetting(activation) end
  local layout = activation.layout
  if not value then value = layout and value_of(layout, activation.state) or activation.value end
  if value == activation.value and not activation.has_new_alarms and activation.first_save ~= "due" then
    return false
  end
  if M.is_missing(activation) and not (activation.turn and activation.turn.may_create) then
    check_unchanged(activation, value)
    return false
  end
  if layout then ---@cast value string
    activation.has_warned = saved_state.check_size(
      activation.key,
      layout,
      activation.state,
      value,
      activation.saved_value,
      activation.has_warned
    )
  end
  if activation.alarms and (activation.has_added_alarm or value ~= activation.value) then
    check_alarms(activation, value)
    activation.has_added_alarm = nil
  end
  activation.value = value
  activation.saved_value = value
  local has_initial_alarms = activation.first_save and activation.alarms
  if activation.has_new_alarms or has_initial_alarms then M.note_alarms(activation) end
  if has_initial_alarms then timer.set(activation) end
  if activation.first_save then activation.first_save = nil end
  return true
end

--- Adds the ids of the deferred calls that have had their replies since the last turn.
local function add_late_requests(activation, requests, has_changed)
  for id, call in pairs(activation.answered) do
    if has_changed or call.needs_receipt then
      requests = util.append(requests or {}, { id, call.receipt, call.keep_ms })
    end
  end
  activation.answered = nil
  return requests
end

--- Finishes the running turn, so that an exit no longer counts it as a failure. Returns whether it needs a
--- save, the messages that it has enqueued, and its request ids.
local function finish_turn(activation, value, requests)
  if activation.class.history and activation.key and not turn.is_forgetting(activation) then
    value = value or M.encode(activation)
    history_rows.end_turn(activation, value)
  end
  local finished, sent = activation.turn, nil
  local rows = finished and not finished.is_forgetting and finished.history
  -- Only a value can have a history.
  if rows and not activation.saved_value then activation.first_save = "due" end
  local has_changed = note_changes(activation, value)
  if finished then
    if rows then history.finish_turn(activation, rows) end
    sent = finished.sent
    has_changed = has_changed or sent ~= nil or finished.history ~= nil
    activation.turn = finished.is_forgetting and { kind = "forgotten", is_forgetting = true } or nil
  end
  if activation.answered then requests = add_late_requests(activation, requests, has_changed) end
  return has_changed or requests ~= nil, sent, requests
end

--- Every save on this worker reuses this table, because allocating one would add 20% to the cost of a turn.
---@type dozor.store.Save
local operation = table_new(1, 16)

--- Begins `operation` with the activation's record. An absent field is never assigned, because even nil would
--- take a slot, and make the table be rebuilt again and again.
local function describe_record(activation)
  table_clear(operation)
  operation[1] = "save"
  operation.key = activation.key
  operation.lease = activation.lease
  operation.token = activation.token
  operation.version = activation.version + 1
  if activation.saved_value then operation.value = activation.saved_value end
  if activation.saved_alarms then operation.alarms = activation.saved_alarms end
  if activation.alarm_at then operation.alarm_at = activation.alarm_at end
  if activation.failing_alarms then operation.failing_alarms = activation.failing_alarms end
end

local function describe_change(change)
  if change.handled then operation.handled = change.handled end
  if change.parked then operation.parked = change.parked end
  if change.retries_now then operation.retries_now = true end
  if change.resumes then operation.resumes = true end
  if change.discards then operation.discards = true end
  if change.clears_desired_state then operation.clears_desired_state = true end
end

--- Returns the running turn's context if its spans are exported.
local function recorded_trace() return core.exports_spans and core.is_recording() and core.trace() or nil end

--- Runs a save, which becomes a span of each trace that is waiting for it.
local function run_with_spans(fields, traces)
  local key = fields.key
  core.begin_measurement(timings.NO_SPAN)
  local result = client.run(fields)
  for _, trace in ipairs(traces) do
    core.copy_span(trace, "commit", "dozor.child", key)
  end
  core.end_measurement()
  return result
end

--- Saves the record as the last finished turn has left it, and waits for the commit. Returns false if another
--- process has claimed the record.
---@param change? dozor.durable.Change|dozor.durable.Group
---@param traces? string[]
local function save(activation, requests, sent, change, traces)
  local version, rows = activation.version + 1, activation.history and activation.history.unsaved
  describe_record(activation)
  if activation.receipts or activation.new_receipts then
    operation.receipts = receipts.prepare_save(activation)
  end
  if activation.receipt_rows then
    requests = util.append(util.append({}, activation.receipt_rows), requests or {})
  end
  if change then describe_change(change) end
  if requests then operation.requests = requests end
  if sent then operation.sent = sent end
  if rows then operation.history = rows end
  if requests or sent or rows then operation.at = core.wall_ms() end
  if requests then activation.has_requests = true end
  if requests and activation.known_ids then known_ids.note_save(activation.known_ids, requests) end
  if sent then outbox.before_save() end
  local run = traces and run_with_spans or client.run
  if not run(operation, traces) then
    log.warn(
      "a save was rejected: another node or program has changed the record",
      { record = activation.key }
    )
    return false
  end
  activation.version = version
  if activation.receipt_rows then activation.receipt_rows = nil end
  if rows then activation.history.unsaved = nil end
  if sent then outbox.after_save(sent) end
  return true
end

--- Returns the size of a turn's messages, and leaves a plain list for the store.
local function take_size(sent)
  local bytes = sent.bytes
  sent.bytes = nil
  return bytes
end

--- Commits a turn that is in no group.
local function commit_alone(activation, must_save, sent, requests)
  if sent then take_size(sent) end
  if activation.key and must_save then
    core.end_operation()
    retain_outgoing(true)
    local trace = recorded_trace()
    if not save(activation, requests, sent, nil, trace and { trace }) then core.exit_as "superseded" end
  end
  local time
  repeat
    time = flush_outgoing() -- it returns nothing after it has waited for a full link to another node
  until time
  if activation.idle_ms then activation.used_at = time end
end

-- ------------------------------------------------------------------------------------------------- groups --

--- Leaves the group open until the process has handled the messages that are now in its mailbox.
local function commit_after_backlog(activation)
  if activation.is_commit_queued then return end
  activation.is_commit_queued = true
  core.mark_backlog()
end

--- The reply to a deferred call replaces its provisional receipt, because a save lists each id only once.
local function add_requests(group, requests)
  group.requests = group.requests or {}
  group.positions = group.positions or {}
  for i = 1, #requests, 3 do
    local position = group.positions[requests[i]] or #group.requests + 1
    group.positions[requests[i]] = position
    table.move(requests, i, i + 2, position, group.requests)
  end
end

--- Adds the turn that has just ended to the group. Returns true if the group has reached a limit.
local function join_group(activation, sent, requests)
  local messages, bytes, time = core.seal_outgoing()
  if not activation.group then
    activation.group = { state = "open", began = time, turns = 0, messages = 0, bytes = 0 }
    core.set_unsaved(true)
  end
  local group = activation.group
  if sent then
    bytes = bytes + take_size(sent)
    messages = messages + #sent / 3
    group.sent = group.sent and util.append(group.sent, sent) or sent
  end
  if turn.is_forgetting(activation) and not activation.is_listed then group.clears_desired_state = true end
  if requests then add_requests(group, requests) end
  local trace = recorded_trace()
  if trace then group.traces = util.append(group.traces or {}, { trace }) end
  group.turns = group.turns + 1
  group.messages = group.messages + messages
  group.bytes = group.bytes + bytes
  if activation.idle_ms then activation.used_at = time end
  if math.max(group.turns, group.messages) >= MAX_GROUP_COUNT then return true end
  local rows = activation.history and activation.history.unsaved
  return group.bytes + (rows and rows.bytes or 0) >= MAX_GROUP_BYTES or time - group.began >= MAX_GROUP_MS
end

--- Saves the group and sends its output. Returns false if the save was rejected. The running turn, if there
--- is one, keeps its changes and its held messages.
local function commit_group(activation)
  local group = activation.group
  group.state = "saving"
  core.set_unsaved(false)
  local was_retaining = retain_outgoing(true)
  local ok, result = pcall(save, activation, group.requests, group.sent, group, group.traces)
  retain_outgoing(was_retaining)
  if not ok then -- for example, a coroutine was resumed where Lua cannot wait
    core.set_unsaved(true)
    error(result, 0)
  end
  if not result then
    group.state = "rejected"
    return false
  end
  activation.group = nil
  repeat
  until core.flush_sealed()
  return true
end

--- Commits the activation's group, if it has one. Waits for the store. Ends the process if another process
--- has claimed the record.
---@param activation dozor.durable.Activation
function M.commit_finished_turns(activation)
  if activation.group and not commit_group(activation) then core.exit_as "superseded" end
end

--- Handles ACTIVATION_COMMIT.
---@param activation dozor.durable.Activation
function M.on_end_of_backlog(activation)
  activation.is_commit_queued = nil
  M.commit_finished_turns(activation)
end

--- Commits the group of a process that is exiting, and repeats a save that the exit has interrupted. The
--- group is abandoned instead if the node has lost its lease, or if the process has given up waiting for the
--- store. Its calls then fail when the process has exited. Returns true if the process may still save.
---@param activation dozor.durable.Activation
---@return boolean
function M.on_exit(activation)
  if not (activation.group or turn.is_retried(activation)) then return false end
  local has_given_up = core.set_interruptible(false)
  local can_commit = not has_given_up and not core.is_fenced()
  if not activation.group then return can_commit end
  local is_committed = false
  if can_commit and activation.group.state ~= "rejected" then
    -- `terminate` must run even if the store cannot be opened.
    local ok, result = pcall(commit_group, activation)
    is_committed = ok and result
  end
  activation.group = nil
  core.set_unsaved(false)
  return is_committed
end

--- Saves a failed attempt of an exiting process, without the changes of the failed turn. Never raises.
---@param activation dozor.durable.Activation
---@param change? dozor.durable.Change
function M.save_failure(activation, change) pcall(save, activation, nil, nil, change) end

--- Commits the finished turns, and then a change to the activation's own messages. Call it between turns.
---@param activation dozor.durable.Activation
---@param change dozor.durable.Change
function M.change_messages(activation, change)
  M.commit_finished_turns(activation)
  if not save(activation, nil, nil, change) then core.exit_as "superseded" end
end

-- ------------------------------------------------------------------------------------------ ending a turn --

--- Repeats a save that an error has interrupted. No turn may join its group, because the first attempt may
--- still be committed, and must then have the same contents.
local function finish_interrupted_save(activation)
  if activation.group.state ~= "saving" then return end
  core.end_operation()
  M.commit_finished_turns(activation)
end

--- Commits the group at the end of a turn. A process that has forgotten its state then goes to sleep.
local function commit_now(activation)
  M.commit_finished_turns(activation)
  if turn.is_forgetting(activation) then core.exit_as "idle" end
end

--- Ends a turn, and waits until it and all earlier turns are committed and their messages are sent.
---@param activation dozor.durable.Activation
function M.commit_turn(activation)
  if activation.group then finish_interrupted_save(activation) end
  local must_save, sent, requests = finish_turn(activation)
  local needs_group = activation.group or turn.is_forgetting(activation)
  if not needs_group then return commit_alone(activation, must_save, sent, requests) end
  join_group(activation, sent, requests)
  commit_now(activation)
end

--- Commits the activation's group now, or after the messages in its mailbox if there are any.
---@param activation dozor.durable.Activation
function M.commit_unless_backlog(activation)
  if not activation.group then return end
  if has_backlog() then return commit_after_backlog(activation) end
  M.commit_finished_turns(activation)
end

--- Ends the turn of a durable message, and leaves its group open unless that has reached a limit.
---@param activation dozor.durable.Activation
---@param message dozor.store.Message
---@param successor? dozor.store.Parking the next message of the same retry queue
function M.end_delivery(activation, message, successor)
  if activation.group then finish_interrupted_save(activation) end
  local _, sent, requests = finish_turn(activation)
  local is_full = join_group(activation, sent, requests)
  local group = assert(activation.group)
  local handled = group.handled or table_new(2, 0)
  handled[#handled + 1] = message.seq
  handled[#handled + 1] = message.id
  group.handled = handled
  local parked = group.parked
  if parked and parked[#parked].seq == message.seq then table.remove(parked) end -- it was the last successor
  if successor then parked = util.append(parked or {}, { successor }) end
  if parked then group.parked = parked[1] and parked end
  if is_full or turn.is_forgetting(activation) then commit_now(activation) end
end

local function has_reply(reply) return reply ~= core.NOREPLY and core.handled_from() ~= nil end

--- Like `end_turn`, for a turn that has changed nothing because it has reached no handler, or has refused. It
--- does not save the state that `init` has returned, which would create a record, or bring back a child that
--- has been forgotten.
---@param activation dozor.durable.Activation
---@param reply any
---@param request? any[] a request id to save, as for `end_turn`
function M.end_unhandled_turn(activation, reply, request)
  if activation.group or activation.answered then return M.end_turn(activation, reply, nil, request) end
  activation.turn = nil
  commit_alone(activation, request ~= nil, nil, request)
  return reply
end

--- Ends a turn. If the process has a backlog, the turn joins a group; otherwise this waits like
--- `commit_turn`. Returns the value that `handle_call` must return to the core, which is NOREPLY if the group
--- has the reply.
---@param activation dozor.durable.Activation
---@param reply? any the reply to the call, or NOREPLY
---@param value? string the result of `encode`, if the caller has it
---@param request? any[] the call's request id, as in dozor.store.Save; see request_ids.lua
---@param entry? any[] takes the place of `request`; see receipts.lua
function M.end_turn(activation, reply, value, request, entry)
  if activation.group then finish_interrupted_save(activation) end
  if request and #request[2] > MAX_GROUP_BYTES then
    core.end_operation()
    M.commit_finished_turns(activation)
  end
  if activation.group and has_reply(reply) then
    -- This may raise, and must do so before the group's save includes this turn's changes.
    core.reply(core.handled_from(), reply)
    reply = core.NOREPLY
  end
  local must_save, sent, requests = finish_turn(activation, value, request)
  if entry and activation.key then
    receipts.add(activation, entry)
    must_save = true
  end
  local can_open_group = must_save and activation.layout and activation.key
  local needs_group = activation.group or turn.is_forgetting(activation)
  if not needs_group and not (can_open_group and has_backlog()) then
    commit_alone(activation, must_save, sent, requests)
    return reply
  end
  if has_reply(reply) then core.reply(core.handled_from(), reply) end
  if join_group(activation, sent, requests) or turn.is_forgetting(activation) then
    commit_now(activation)
  else
    M.commit_unless_backlog(activation)
  end
  return core.NOREPLY
end

return M
