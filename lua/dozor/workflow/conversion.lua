--- conversion.lua - converts the record of a workflow that dozor 0.2 has saved, with its steps and signals in
--- `workflow.dozor_history`. They become `unsaved_rows`, which the next change of the workflow appends to its
--- history. Steps keep their numbers, and therefore their keys.

local core = require "dozor.core"
local crypto = require "dozor.crypto"
local machine = require "dozor.workflow.machine"
local steps = require "dozor.workflow.steps"
local values = require "dozor.workflow.values"

local M = {}

local function canonical(value)
  if type(value) == "string" then return ("%5d:%s"):format(#value, value) end
  if type(value) == "number" then return ("%9.17g;"):format(value + 0) end
  if type(value) ~= "table" then return tostring(value) .. ";" end
  local entries = {}
  for key, item in pairs(value) do
    entries[#entries + 1] = canonical(key) .. canonical(item)
  end
  table.sort(entries)
  return "{" .. table.concat(entries) .. "}"
end

--- Returns the hash that dozor 0.2 has saved for a step with this message.
---@param address dozor.Address
---@param message any
---@return string
function M.hash_of(address, message)
  return crypto.base64url_encode(crypto.sha256(address .. canonical(message)):sub(1, 12))
end

local function open_step(old)
  local step = steps.new(old, old.began_at)
  if old.kind == "sleep" or old.kind == "wait" then
    step.deadline = old.wake_at and math.ceil(old.wake_at)
    return step
  end
  local task = { index = 1, state = old.status, attempts = old.attempts, began_at = old.began_at }
  task.failures = old.status == "running" and old.attempts - 1 or old.attempts
  task.attempted_at = old.began_at
  task.wake_at = old.wake_at or old.began_at
  if old.kind == "call" then task.uncertain_since = old.began_at end
  step.tasks[1] = task
  step.next = 2
  step.error = values.copy(old.error)
  step.error_index = 1
  return step
end

local function row_of(old)
  local row = { type = "step", kind = old.kind, name = old.name, status = old.status, hash = old.hash }
  row.result = old.result
  row[old.status == "failed" and "error" or "last_error"] = old.error
  row.attempts = old.attempts > 0 and old.attempts or nil
  row.began_at = old.began_at
  row.ended_at = old.ended_at
  return row
end

local function add_signals(run, rows, signals)
  for number, old in ipairs(signals) do
    local row = { type = "signal", number = number, name = old.name, value = old.value, sent_at = old.at }
    row.bytes = core.stored_size(core.pack(old.value))
    table.insert(rows, row)
    run.last_signal = number
    run.signals = number
    run.signal_bytes = run.signal_bytes + row.bytes
  end
end

--- Returns when a workflow of 0.2 needs its next turn, if `terminate_child` has removed its alarm.
local function wake_at(workflow, now)
  local step = workflow.dozor_run.step
  if workflow.status == "running" then return now end
  return step and (step.tasks[1] and step.tasks[1].wake_at or step.deadline)
end

--- Converts the field `workflow` in place, unless it has the current form.
---@param workflow table
---@param now number
---@param alarm_at? number the time of the workflow's alarm
function M.convert(workflow, now, alarm_at)
  if workflow.dozor_run then return end
  local old, run = workflow.dozor_history, machine.new(now).dozor_run
  workflow.dozor_history = nil
  workflow.dozor_run = run
  if not machine.is_unfinished(workflow) then run.forget_at = alarm_at end
  if not old then return end
  local rows = { old.input and { type = "start", input = old.input, version = old.version, run = 1 } }
  for _, step in ipairs(old.steps or {}) do
    if step.status == "done" or step.status == "failed" then
      table.insert(rows, row_of(step))
      run.steps = run.steps + 1
    else
      run.step = open_step(step)
    end
    workflow.began_at = workflow.began_at or step.began_at
    if workflow.status == "failed" then workflow.ended_at = step.ended_at end
  end
  add_signals(run, rows, old.signals)
  run.key = old.key
  run.forgets_at_end = old.forgets_at_end
  run.rows = #rows
  run.unsaved_rows = rows
  run.wake_at = alarm_at or wake_at(workflow, now)
end

return M
