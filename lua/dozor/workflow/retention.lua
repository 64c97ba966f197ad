--- retention.lua - decides how long a workflow's record, its history and its children are kept.

local store = require "dozor.store.client"
local coordinator = require "dozor.routing.coordinator"
local history = require "dozor.durable.history"
local machine = require "dozor.workflow.machine"
local store_operations = require "dozor.store.common.operations"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local util = require "dozor.runtime.util"

local M = {}

local DATA_FIELDS = { "input", "value", "result", "error", "last_error" }
local FORGETS_IN_TURN = 10000
local PURGE_MARGIN_MS = 60000

-- -------------------------------------------------------------------------------------------- the history --

--- Removes the listed fields from the user's data in a row, and the value or the result of a listed signal
--- or step. Returns nil if there is nothing to remove.
local function redacted(row, names)
  local copy, is_named = nil, util.contains(names, row.name)
  for _, field in ipairs(DATA_FIELDS) do
    local value, has_changed = history.redacted(row[field], names)
    if is_named and (field == "value" or field == "result") then
      value = nil
      has_changed = row[field] ~= nil
    end

    if has_changed then
      copy = copy or util.merge({}, row)
      copy[field] = value
    end
  end
  return copy
end

--- Schedules the deletion and the redaction of a run whose last row has just been appended.
---@param turn dozor.workflow.Turn
function M.close_run(turn)
  local run, definition, last_seq = turn.run, turn.definition, history.last_seq(turn.activation)
  local age_ms = turn.now - (turn.workflow.ended_at or turn.now)
  local keep_ms = run.keep_history_ms or definition.keep_history_ms
  if turn.workflow.status == "failed" then run.keep_history_ms = keep_ms end
  history.expire(turn.activation, last_seq, keep_ms - age_ms)

  if not definition.redact then return end
  run.redacting = { after = run.redacting and run.redacting.after or run.first_seq - 1, through = last_seq }
end

--- Undoes `close_run`, so that more rows can be appended.
---@param turn dozor.workflow.Turn
function M.reopen_run(turn)
  local run = turn.run
  history.expire(turn.activation, history.last_seq(turn.activation), false)
  if run.redacting then run.redacting.through = run.first_seq - 1 end
end

--- Whether the history of a workflow's last run has expired. The margin keeps a retry ahead of the purge.
---@param definition dozor.workflow.Definition
---@param workflow dozor.workflow.Saved
---@param now number
---@return boolean
function M.has_expired(definition, workflow, now)
  local keep_ms = workflow.dozor_run.keep_history_ms or definition.keep_history_ms
  return now - (workflow.ended_at or now) > keep_ms - math.min(keep_ms / 10, PURGE_MARGIN_MS)
end

--- Returns why a failed workflow can no longer be replayed from these rows, or nil.
---@param turn dozor.workflow.Turn
---@param rows? dozor.workflow.Row[]
---@return table?
function M.retry_error(turn, rows)
  local names = turn.definition.redact
  if not rows or turn.has_expired then
    return { code = "already_finished", message = "the workflow has ended, and its history has expired" }
  end

  if names and turn.run.redacting then
    for _, row in ipairs(rows) do
      if redacted(row, names) then
        return {
          code = "already_finished",
          message = "the workflow has ended, and its history is being redacted",
        }
      end
    end
  end
end

--- Redacts a page of the rows of the runs that have ended. Call it at the beginning of a turn.
---@param turn dozor.workflow.Turn
function M.redact_page(turn)
  local run = turn.run
  local range = run.redacting
  if not range then return end

  local page = core_request.without_flush(history.read, turn.activation.key, range.after)
  for _, entry in ipairs(page) do
    local row = entry.seq <= range.through and redacted(entry.row, turn.definition.redact or {})
    if row then
      history.replace(turn.activation, entry.seq, row)
      if entry.seq >= run.first_seq then run.is_final = true end
    end
    range.after = entry.seq
  end

  if not page[1] or range.after >= range.through then run.redacting = nil end
end

-- --------------------------------------------------------------------------------------------- the record --

--- Enqueues "forget" for the children of all runs, whose ids begin with the workflow's key. Returns false if
--- there are too many for one turn. A child that an abort has left behind may have no record yet.
local function forget_children(run)
  if run.abandoned then
    for _, id in ipairs(run.abandoned.ids or {}) do
      process.enqueue(process.address(run.abandoned.supervisor, id), "forget")
    end
  end
  run.abandoned = nil

  local count = 0
  for _, supervisor in ipairs(util.sorted_keys(run.child_supervisors or {})) do
    local prefix = paths.of_address(process.address(supervisor, run.key))
    repeat
      if count >= FORGETS_IN_TURN then return false end
      local after = run.child_supervisors[supervisor]
      local page =
        core_request.without_flush(store.call, "list", after > prefix and after or prefix, prefix .. ".")
      for _, child in ipairs(page) do
        process.enqueue("<@" .. child.key .. ">", "forget")
        run.child_supervisors[supervisor] = child.key
      end
      count = count + #page
    until #page < store_operations.PAGE and not page.is_truncated
  end
  return true
end

--- Returns when a finished workflow is deleted: once this `keep_ms` has passed, and also the one under which
--- it has ended, so that a rollback deletes nothing early.
---@param workflow dozor.workflow.Saved
---@param keep_ms? number nil keeps the workflow
---@return number
function M.expires_at(workflow, keep_ms)
  return math.max((workflow.ended_at or 0) + (keep_ms or math.huge), workflow.dozor_run.forget_at or 0)
end

--- Before a deletion, checks whether the code on another node would keep the workflow for longer.
local function time_to_forget(turn)
  local workflow, run, keep_ms = turn.workflow, turn.run, turn.definition.keep_ms
  if run.forgets_at_end then return turn.now end
  if not workflow.status then return machine.unstarted_until(run, keep_ms) end

  local has_just_ended = workflow.ended_at == turn.now
  if keep_ms and has_just_ended then run.forget_at = run.forget_at or turn.now + keep_ms end
  local at = M.expires_at(workflow, keep_ms)
  if at > turn.now or turn.activation.is_listed or not turn.activation.is_unit then return at end

  local supervisor = paths.parse_address("<@" .. turn.activation.key .. ">")
  return M.expires_at(workflow, coordinator.call("keep_ms", supervisor))
end

--- Forgets the workflow if its time has come. Returns when its record or its history next needs a turn.
---@param turn dozor.workflow.Turn
---@return number
function M.settle(turn)
  local workflow, run = turn.workflow, turn.run
  local redact_at = run.redacting and turn.now or math.huge
  if machine.is_unfinished(workflow) then return redact_at end

  local forget_at = time_to_forget(turn)
  if forget_at > turn.now then return math.min(forget_at, redact_at) end

  if not forget_children(run) then return turn.now end
  process.forget()
  return math.huge
end

return M
