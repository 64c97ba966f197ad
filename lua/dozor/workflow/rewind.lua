--- rewind.lua - takes a copy of a stuck or failed workflow back to the moment before its failure, for `dozor
--- why --test`. A workflow that is restored from the copy repeats what has failed.

local journals = require "dozor.workflow.journal"
local machine = require "dozor.workflow.machine"
local util = require "dozor.runtime.util"

local RUNS_OWN_CODE = { step = true, map = true }
local IS_MESSAGE = { signal = true, cancel = true }

--- Returns the position of the failed step that has ended the workflow: the one that its error names, or else
--- the last one. Later steps have only compensated for it.
local function find_failed_step(workflow, rows)
  local name = type(workflow.error) == "table" and workflow.error.step
  local last
  for position = #rows, 1, -1 do
    local row = rows[position]
    if row.type == "step" then
      if row.name == name and row.status == "failed" then return position end
      last = last or position
    end
  end
  return last and rows[last].status == "failed" and last or nil
end

local function last_failure(rows)
  for position = #rows, 1, -1 do
    if rows[position].type == "step" and rows[position].status == "failed" then return rows[position].name end
  end
end

--- Returns the rows up to a position, and the later ones that do not come from `run`.
local function cut_after(rows, position)
  local kept = util.first(rows, position)
  for i = position + 1, #rows do
    if IS_MESSAGE[rows[i].type] then table.insert(kept, rows[i]) end
  end
  return kept
end

--- Returns the rows before the run's end. The messages that came after it had no part in the failure.
local function before_end(workflow, rows)
  local position = #rows
  while IS_MESSAGE[rows[position].type] do
    if rows[position].type == "cancel" then
      workflow.cancellation = nil
      workflow.dozor_run.cancelled_at = nil
    end
    position = position - 1
  end
  return util.first(rows, position - 1)
end

local function reopen(workflow, rows, now)
  rows = before_end(workflow, rows)
  local run, position = workflow.dozor_run, find_failed_step(workflow, rows)
  local failed = position and RUNS_OWN_CODE[rows[position].kind] and rows[position]
  if failed then rows = cut_after(rows, position) end
  local journal = journals.of(rows)
  run.steps = #journal.steps
  run.signals = #journal.waiting
  run.signal_bytes = 0
  for _, signal in ipairs(journal.waiting) do
    run.signal_bytes = run.signal_bytes + signal.bytes
  end
  if not failed then return rows, last_failure(rows) end
  local decision = { workflow = workflow, run = run, now = now, actions = {} }
  machine.reopen(decision, failed)
  for _, action in ipairs(decision.actions) do
    if action[1] == "append" then table.insert(rows, action[2]) end
  end
  return rows
end

--- Changes the workflow, and returns its new history, whose rows are numbered from 1.
---@param workflow dozor.workflow.Saved
---@param rows dozor.workflow.Row[] of the current run
---@param now number
---@return dozor.workflow.Row[]
---@return string? replayed the last step that has failed, if the copy runs no such step again
return function(workflow, rows, now)
  local run, replayed = workflow.dozor_run, nil
  if workflow.status == "failed" then
    rows, replayed = reopen(workflow, rows, now)
  end
  for _, task in ipairs(run.step and not run.step.supervisor and run.step.tasks or {}) do
    task.state = "waiting"
    task.wake_at = now
    task.uncertain_since = nil
    task.failures = 0
  end
  if run.step then run.step.error = nil end
  for _, field in ipairs { "bug", "is_paused", "is_final", "forget_at", "redacting" } do
    run[field] = nil
  end
  run.first_seq = 1
  run.rows = #rows
  run.wake_at = now
  workflow.status = "running"
  workflow.error = nil
  workflow.failures = nil
  workflow.ended_at = nil
  return rows, replayed
end
