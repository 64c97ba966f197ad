--- checkpoints.lua - implements `checkpoint_ms`. A *plain* turn is a turn of `handle_call`, `handle_cast` or
--- `handle_info` for an ordinary message from the mailbox. If it changes only the state, its save is
--- postponed. A *checkpoint* saves the postponed changes.
---
--- Every other turn is an ordinary durable turn, and is preceded by a checkpoint. Request ids, alarms and
--- durable messages therefore work as they do without `checkpoint_ms`.
---
--- After a crash and during a stop, the child saves *eagerly*: before each reply.

local core = require "dozor.core"
local room = require "dozor.store.room"
local coordinator = require "dozor.routing.coordinator"
local errors = require "dozor.runtime.errors"
local log = require "dozor.log"
local process = require "dozor.process"
local record = require "dozor.durable.record"
local turns = require "dozor.durable.turn"

local M = {}

local CHECKPOINT = core.constants().ACTIVATION_CHECKPOINT
local CHECKED_TURNS = 20
local EAGER_PERIODS = 12 -- after a crash, the child saves eagerly for this many times `checkpoint_ms`
local UNTIL_EXIT = math.huge
local now = core.now

--- The abnormal exit reasons with which dozor itself ends a healthy process.
local INTERRUPTIONS = { idle = true, fenced = true, superseded = true }

--- The kind of turn that each of an activation's callbacks runs.
local PHASES = {
  handle_call = "plain",
  handle_cast = "plain",
  handle_info = "plain",
  ["\nactivation"] = "durable",
  ["\nbefore_move"] = "durable",
}

---@class dozor.durable.Checkpoint
---@field phase "between_turns"|"plain"|"durable"|"exiting" what the process is running now. An exit saves a
---   checkpoint only in the phase "between_turns"
---@field due_at number|false when the postponed changes must be saved, on the clock of `core.now`
---@field version integer the record's version once the latest encoded changes have been saved
---@field checks_left integer counts down from CHECKED_TURNS. Until it is 0, a turn whose save is postponed
---   still encodes the state, to check that it can be saved
---@field eager_until number|false until this time, the child saves before each reply

---@return dozor.durable.Checkpoint
function M.new()
  return {
    phase = "between_turns",
    due_at = false,
    version = 0,
    checks_left = CHECKED_TURNS,
    eager_until = false,
  }
end

--- Turns eager saves on if the child's previous process requested them when it crashed. If a stop has already
--- turned them on until the exit, that setting is kept.
---@param activation dozor.durable.Activation
---@param grant dozor.coordinator.Grant
function M.load(activation, grant)
  local checkpoint = assert(activation.checkpoint)
  checkpoint.eager_until = checkpoint.eager_until or grant.eager_until or false
end

--- Whether the activation has `checkpoint_ms`, and is running a plain turn.
---@param activation dozor.durable.Activation
---@return boolean
function M.is_plain_turn(activation)
  return activation.checkpoint ~= nil and activation.checkpoint.phase == "plain"
end

--- Notes that the state may have changed, and schedules a checkpoint unless one is already scheduled.
---@param activation dozor.durable.Activation
function M.schedule(activation)
  local checkpoint, period_ms = assert(activation.checkpoint), activation.class.behavior.checkpoint_ms
  if checkpoint.due_at or checkpoint.phase == "exiting" then return end

  checkpoint.due_at = now() + period_ms
  core.set_activation_timer(CHECKPOINT, period_ms)
end

local function has_more_to_commit(activation)
  return activation.group
    or activation.answered
    or activation.first_save == "due"
    or record.has_effects(activation)
end

--- Whether the ending turn must save at once. While eager saves are on, it normally must, because the next
--- turn may never finish. The exception is a turn that has sent no reply while more messages are waiting: it
--- leaves its save to a later turn. With one save per cast, a long backlog could take longer than a stop
--- allows.
local function must_save_eagerly(activation)
  local eager_until = activation.checkpoint.eager_until
  if not eager_until or now() >= eager_until then return false end

  local has_replied = core.handled_from() or activation.turn and activation.turn.has_replied
  return has_replied or not core.has_mail()
end

--- Returns true if the turn that is ending needs no save now.
---@param activation dozor.durable.Activation
---@return boolean
function M.postpone(activation)
  if not M.is_plain_turn(activation) or turns.kind(activation) ~= "handler" then return false end
  if has_more_to_commit(activation) or must_save_eagerly(activation) then return false end

  -- The first CHECKED_TURNS turns encode the state, only to raise an error if it cannot be saved. Otherwise a
  -- test or a reload's check could end before the first checkpoint, and miss that error.
  local checkpoint = assert(activation.checkpoint)
  if checkpoint.checks_left > 0 then
    checkpoint.checks_left = checkpoint.checks_left - 1
    record.check_size(activation, record.encode(activation))
  end

  -- The time is checked here too, because the timer's message may be far back in the mailbox.
  M.schedule(activation)
  return now() < activation.checkpoint.due_at
end

--- Notes that the activation's copy of the record now contains all postponed changes. The next save of that
--- copy serves as the checkpoint, so the scheduled checkpoint is cancelled.
---@param activation dozor.durable.Activation
---@param needs_save boolean
function M.note_encoded(activation, needs_save)
  local checkpoint = assert(activation.checkpoint)
  if not checkpoint.due_at then return end

  checkpoint.due_at = false
  core.set_activation_timer(CHECKPOINT, nil)
  if needs_save and activation.key then checkpoint.version = activation.version + 1 end
end

--- Saves a checkpoint before the handler of a message that has already left the mailbox.
local function save_before_turn(activation, save)
  local used_at = activation.used_at

  -- A stop's time limit may end the process during these waits. The message must then count as unhandled.
  core.set_unhandled(true)
  room.await_room()
  save(activation)
  core.set_unhandled(false)

  activation.used_at = used_at -- a checkpoint does not keep a child awake
end

local function end_callback(checkpoint, ...)
  checkpoint.phase = "between_turns"
  return ...
end

--- Makes the callbacks note their phase, and save a checkpoint before each durable turn, and before the first
--- turn after a request to stop.
---@param callbacks table
---@param save fun(activation: dozor.durable.Activation) commits the state, and waits for the store
function M.wrap(callbacks, save)
  for name, phase in pairs(PHASES) do
    local callback = callbacks[name]
    callbacks[name] = callback
      and function(message, activation, from)
        local checkpoint = activation.checkpoint

        -- During a stop, a handler may wait for a child that has already stopped, until the stop interrupts
        -- it. An exit in the middle of a turn saves nothing, so save now, and eagerly from here on.
        local begins_stop = core.expects_stop() and checkpoint.eager_until ~= UNTIL_EXIT
        if begins_stop then checkpoint.eager_until = UNTIL_EXIT end

        if (phase == "durable" or begins_stop) and checkpoint.due_at then
          save_before_turn(activation, save)
        end

        checkpoint.phase = phase
        return end_callback(checkpoint, callback(message, activation, from))
      end
  end
end

--- Saves the postponed changes, or repeats the checkpoint that the exit has interrupted.
local function save_last_checkpoint(activation)
  local checkpoint = activation.checkpoint
  if checkpoint.due_at then M.note_encoded(activation, record.note_changes(activation)) end
  if activation.version < checkpoint.version then record.save(activation) end
end

--- Whether an exiting process has finished turns that are not saved.
---@param activation dozor.durable.Activation
---@return boolean
function M.has_unsaved_turns(activation)
  if not (activation.key and activation.is_loaded) then return false end
  return activation.checkpoint.due_at ~= false or activation.version < activation.checkpoint.version
end

--- For an exit that is not graceful, returns true if it is a crash that can lose finished turns. A crash in a
--- durable turn loses none, because a checkpoint was saved just before that turn.
local function is_lossy_crash(activation, reason)
  if not (activation.key and activation.is_loaded) or INTERRUPTIONS[reason] then return false end
  return activation.checkpoint.phase ~= "durable"
end

--- Asks the coordinator to make the child's next processes save before each reply, for EAGER_PERIODS periods.
--- Otherwise a message that crashes the child once in every period would prevent all checkpoints.
local function request_eager_saves(activation)
  local ends_at = now() + EAGER_PERIODS * activation.class.behavior.checkpoint_ms
  local entry = { key = activation.key, supervisor = core.own_info().supervisor, ends_at = ends_at }
  process.cast(coordinator.NAME, { "save_eagerly", entry })
end

--- Saves the unsaved turns of an exiting process, if it was stopped between two turns, with any reason. Waits
--- for the store, and never raises.
---
--- A crash saves nothing, even between two turns: a luv callback or a linked helper shares the state's
--- tables, and may have crashed halfway through a change.
---@param activation dozor.durable.Activation
---@param reason any
---@param may_save boolean
function M.on_exit(activation, reason, may_save)
  core.set_activation_timer(CHECKPOINT, nil)
  local is_graceful = errors.is_normal_exit(reason) or core.was_stopped()
  if not is_graceful and is_lossy_crash(activation, reason) then request_eager_saves(activation) end

  local is_consistent = is_graceful and activation.checkpoint.phase == "between_turns"
  activation.checkpoint.phase = "exiting" -- luv callbacks still run, but no longer schedule a checkpoint
  if not (may_save and is_consistent and M.has_unsaved_turns(activation)) or core.is_fenced() then return end

  local ok, err = pcall(save_last_checkpoint, activation)
  if not ok then log.error("cannot save a child's last checkpoint", { reason = errors.reason_text(err) }) end
end

return M
