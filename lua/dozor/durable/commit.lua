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
local checkpoints = require "dozor.durable.checkpoints"
local history = require "dozor.durable.history"
local history_rows = require "dozor.durable.history_rows"
local parking = require "dozor.durable.parking"
local record_receipts = require "dozor.durable.receipts"
local record = require "dozor.durable.record"
local turns = require "dozor.durable.turn"
local util = require "dozor.runtime.util"

local M = {}

local retain_outgoing, flush_outgoing = core.retain_outgoing, core.flush_outgoing
local save = record.save

local NOREPLY = core.NOREPLY
local PLAIN_TURN = { kind = "handler" }
--- When each kind of turn is committed. A *slice* is a short run of durable messages; see work_scheduler.lua.
local COMMITS = {
  handler = "after_backlog",
  skipped = "after_backlog",
  delivery = "after_slice",
  alarm = "at_once",
  internal = "at_once",
}

local MAX_GROUP_COUNT = 1000 -- the most turns in a group, and also the most messages that they send
-- Limits the size of a group's messages and history rows. Receipts are not counted separately, because a
-- receipt is about as large as its reply.
local MAX_GROUP_BYTES = 1024 * 1024
local MAX_GROUP_MS = 10 -- limits how long slow handlers delay the replies of earlier turns

---@class dozor.durable.Group finished turns that have not been saved yet
---@field state "open"|"saving"|"rejected"
---@field began number on the clock of `core.now`
---@field turns integer
---@field messages integer
---@field bytes integer
---@field traces? string[] the trace contexts of the turns whose spans are exported
---@field positions? table<string, integer> the index of each id in `requests`
---@field amendments? any[] see `amend_at_next_change`
---@field requests? any[] this field and the next four are as in dozor.store.Save
---@field sent? string[]
---@field handled? any[]
---@field parked? dozor.store.Parking[]
---@field clears_desired_state? boolean

--- Returns the running turn's context if its spans are exported.
local function recorded_trace() return core.exports_spans and core.is_recording() and core.trace() or nil end

--- Returns the size in bytes of a turn's enqueued messages. Removes the field `bytes` from the list, because
--- the store expects a plain list.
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

  -- `flush_outgoing` returns nothing if it had to wait for a full link to another node, and must then be
  -- called again. The first call usually succeeds. It is outside the loop, because LuaJIT abandons a trace
  -- that enters a loop and leaves the loop at once.
  local time = flush_outgoing()
  while not time do
    time = flush_outgoing()
  end
  if activation.idle_ms then activation.used_at = time end
end

-- ------------------------------------------------------------------------------------------------- groups --

--- Adds a turn's request ids to the group. A save may list each id only once, so an id that is already in the
--- group is overwritten. That happens when the reply to a deferred call replaces its provisional receipt.
local function add_requests(group, requests)
  group.requests = group.requests or {}
  group.positions = group.positions or {}
  for i = 1, #requests, 3 do
    local position = group.positions[requests[i]] or #group.requests + 1
    group.positions[requests[i]] = position
    table.move(requests, i, i + 2, position, group.requests)
  end
end

--- Replaces request rows of the turn that has just ended, if a later turn changes the record in the same
--- save. A row can then rely on the record's version to show that nothing has changed since its turn.
---@param activation dozor.durable.Activation
---@param requests any[] as in dozor.store.Save
function M.amend_at_next_change(activation, requests)
  local group = activation.group
  if group then group.amendments = util.append(group.amendments or {}, requests) end
end

local function apply_amendments(group)
  add_requests(group, group.amendments)
  group.amendments = nil
end

--- Makes the group's save delete a handled message. If the message was in a retry queue, the save also
--- promotes the next message of that queue to be its first.
local function add_handled(group, message)
  group.handled = group.handled or {}
  table.insert(group.handled, message.seq)
  table.insert(group.handled, message.id)

  local parked, successor = group.parked, message.successor
  -- An earlier turn of this group may have promoted this very message. A save must not both park and delete a
  -- message, so cancel that promotion.
  if parked and parked[#parked].seq == message.seq then table.remove(parked) end
  if successor then parked = util.append(parked or {}, { parking.promoted(successor.seq, successor.id) }) end
  if parked then group.parked = parked[1] and parked end
end

--- Adds the turn that has just ended to the group. Returns true if the group has reached a limit.
local function join_group(activation, ended, requests)
  local messages, bytes, time = core.seal_outgoing()
  if not activation.group then
    activation.group = { state = "open", began = time, turns = 0, messages = 0, bytes = 0 }
    core.set_unsaved(true)
  end

  local group, sent = activation.group, ended.sent
  if sent then
    bytes = bytes + take_size(sent)
    messages = messages + #sent / 3
    group.sent = group.sent and util.append(group.sent, sent) or sent
  end
  if ended.kind == "delivery" then add_handled(group, ended.message) end
  if ended.is_forgetting and not activation.is_listed then group.clears_desired_state = true end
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

--- Whether the process will take another message right after this turn, so that more turns can join a group.
--- A child with checkpoints keeps forming groups even after a request to stop, because its backlog may be far
--- too long for one save per call.
local function has_backlog(activation) return core.has_backlog(activation.checkpoint ~= nil) end

--- Commits the activation's group now, or after the messages in its mailbox if there are any.
---@param activation dozor.durable.Activation
function M.commit_unless_backlog(activation)
  if not activation.group then return end
  if not has_backlog(activation) then return M.commit_finished_turns(activation) end

  if not activation.is_commit_queued then core.mark_backlog() end
  activation.is_commit_queued = true
end

--- Handles ACTIVATION_COMMIT.
---@param activation dozor.durable.Activation
function M.on_end_of_backlog(activation)
  activation.is_commit_queued = nil
  M.commit_finished_turns(activation)
end

--- Commits the group of an exiting process. If the exit interrupted the group's save, that save is repeated.
--- The group is abandoned instead if the node has lost its lease, or if the process has given up waiting for
--- the store. The calls in an abandoned group fail when the process has exited.
---
--- Returns true if the caller may go on to save the failure of an interrupted alarm or durable message.
---@param activation dozor.durable.Activation
---@return boolean
function M.on_exit(activation)
  if not (activation.group or turns.is_retried(activation)) then return false end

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

--- Commits the current group first if the running turn must not join it. There are two such cases:
---   - The turn's receipt is too large for a group.
---   - An error interrupted the group's save. The store may still commit that save, and would then ignore a
---     repeat with the same version. The repeat must therefore have exactly the same contents.
local function commit_if_closed(activation, request)
  local is_too_large = request and #request[2] > MAX_GROUP_BYTES
  if activation.group.state ~= "saving" and not is_too_large then return end

  core.end_operation()
  M.commit_finished_turns(activation)
end

--- Adds the reply to the turn's held output, and returns NOREPLY. Raises if the reply cannot be sent.
local function hold_reply(reply)
  local from = reply ~= NOREPLY and core.handled_from()
  if from then core.reply(from, reply) end
  return NOREPLY
end

--- Applies the turn's changes to the copy of the record and to its history. Returns true if the turn needs a
--- save.
---
--- A skipped turn, whose message was refused or reached no handler, normally applies nothing. Otherwise it
--- could save the state that `init` returned, and so create a record, or bring back a child that was
--- forgotten.
local function apply_changes(activation, value)
  if turns.kind(activation) == "skipped" and not activation.answered then return false end
  if turns.is_forgetting(activation) then return record.forget(activation) end

  if activation.class.history and activation.key then
    value = value or record.encode(activation)
    history_rows.add(activation, value)
  end

  local running = activation.turn or PLAIN_TURN
  -- Only a record that has a value can have a history.
  if running.history and not activation.saved_value then activation.first_save = "due" end

  local has_changed = record.note_changes(activation, value)
  if running.history then history.finish_turn(activation, running.history) end
  return has_changed or running.sent ~= nil or running.history ~= nil
end

--- Like `apply_changes`, for a behaviour with `checkpoint_ms`.
local function apply_or_postpone(activation, value)
  if checkpoints.postpone(activation) then return false end

  local needs_save = apply_changes(activation, value)
  if turns.kind(activation) ~= "skipped" then checkpoints.note_encoded(activation, needs_save) end
  return needs_save
end

--- Removes the running turn, so that an exit no longer counts it as a failure, and returns it.
local function close_turn(activation)
  local ended = activation.turn
  if not ended then return PLAIN_TURN end
  activation.turn = ended.is_forgetting and { kind = "forgotten", is_forgetting = true } or nil
  return ended
end

--- Adds to `requests` the receipts of the deferred calls that were answered since the last turn, and returns
--- the list.
local function add_deferred_receipts(activation, requests, has_changed)
  for id, call in pairs(activation.answered) do
    if requests and requests[1] == id then -- another process has replied while `commit_if_closed` waited
      requests[2] = call.receipt
      requests[3] = call.keep_ms
    elseif has_changed or call.needs_receipt then
      requests = util.append(requests or {}, { id, call.receipt, call.keep_ms })
    end
  end

  activation.answered = nil
  return requests
end

local function needs_group(activation, ended, must_save)
  if activation.group or ended.is_forgetting or COMMITS[ended.kind] == "after_slice" then return true end
  local is_durable = activation.layout and activation.key
  return must_save and is_durable and COMMITS[ended.kind] == "after_backlog" and has_backlog(activation)
end

--- Commits the group that a turn has joined, or leaves it open. A process that has forgotten its state exits.
local function commit_when_due(activation, ended, is_full)
  local when = (is_full or ended.is_forgetting) and "at_once" or COMMITS[ended.kind]
  if when == "at_once" then M.commit_finished_turns(activation) end
  if when == "after_backlog" then M.commit_unless_backlog(activation) end
  if ended.is_forgetting then core.exit_as "idle" end
end

--- Ends the running turn. Every turn that has not crashed ends here. Returns the value that `handle_call`
--- must return to the core, which is NOREPLY if a group has the reply. May wait for the store.
---@param activation dozor.durable.Activation
---@param reply any the reply to the call, or NOREPLY
---@param value? string the result of `record.encode`, if the caller has it
---@param requests? any[] the call's request id and its marks, as in dozor.store.Save; see request_ids.lua
---@param receipt? any[] the call's receipt, if it stays inside the record; see receipts.lua
function M.end_turn(activation, reply, value, requests, receipt)
  if activation.group then commit_if_closed(activation, requests) end
  -- `hold_reply` may raise an error, so call it before this turn's changes can get into the group's save.
  if activation.group then reply = hold_reply(reply) end

  local apply = activation.checkpoint and apply_or_postpone or apply_changes
  local has_changed = apply(activation, value)
  local ended = close_turn(activation)

  if activation.answered then requests = add_deferred_receipts(activation, requests, has_changed) end
  if receipt and activation.key then record_receipts.add(activation, receipt) end
  local must_save = has_changed or requests ~= nil or receipt ~= nil

  if not needs_group(activation, ended, must_save) then
    commit_alone(activation, must_save, ended.sent, requests)
    return reply
  end

  hold_reply(reply)
  if has_changed and activation.group and activation.group.amendments then
    apply_amendments(activation.group)
  end
  local is_full = join_group(activation, ended, requests)
  commit_when_due(activation, ended, is_full)
  return NOREPLY
end

--- Runs an empty turn, which commits what has changed outside a handler. Waits for the store.
---@param activation dozor.durable.Activation
function M.run_internal_turn(activation)
  turns.of(activation).kind = "internal"
  M.end_turn(activation, NOREPLY)
end

return M
