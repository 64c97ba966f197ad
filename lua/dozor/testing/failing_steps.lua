--- failing_steps.lua - fails a test or a simulation that ends while a workflow's step is still failing. It
--- reads the store, because the workflow may be asleep or on another node.

local core = require "dozor.core"
local store = require "dozor.store.client"
local saved_state = require "dozor.store.saved_state"
local errors = require "dozor.runtime.errors"
local store_operations = require "dozor.store.common.operations"
local process = require "dozor.process"

local M = {}

local RECOVERY_MS = 15000 -- a simulation ends 20 s after it has settled

--- Returns the field `workflow` of a record, if that is a workflow's.
local function workflow_of(record)
  if not (record.value and record.value:find("dozor_run", 1, true)) then return nil end
  local ok, saved = pcall(saved_state.decode, record.value)
  local workflow = ok and type(saved.fields) == "table" and saved.fields.workflow
  return type(workflow) == "table" and workflow.dozor_run and workflow or nil
end

--- Whether a step is failing. Ignores a kill, and a bug in `run`, which was counted when it was raised.
local function is_failing(workflow)
  return workflow.failures and not workflow.dozor_run.bug and workflow.error.code ~= "interrupted"
end

--- Returns { key, workflow } for each workflow whose step is failing. A supervisor that fills a whole page
--- with other records has another template, so its remaining records are skipped.
local function list_failing()
  local found, after = {}, ""
  repeat
    local page, has_workflow = store.call("list", after, "\255"), false
    for _, record in ipairs(page) do
      local workflow = workflow_of(record)
      has_workflow = has_workflow or workflow ~= nil
      if workflow and record.desired_state ~= "stopped" and is_failing(workflow) then
        table.insert(found, { key = record.key, workflow = workflow })
      end
      after = record.key
    end

    local is_full, supervisor = #page == store_operations.PAGE, after:match "^(.*)/"
    if is_full and supervisor and not has_workflow and supervisor == page[1].key:match "^(.*)/" then
      -- "0" is the byte after "/", so this key follows those of all the supervisor's children.
      after = supervisor .. "0"
    end
  until not is_full and not page.is_truncated
  return found
end

local function describe(entry)
  local text = "the step '%s' of the workflow %s is still failing at the end: %s"
  return text:format(entry.workflow.step, entry.key, errors.text(entry.workflow.error))
end

local function count(entry)
  local text = describe(entry)
  core.count_crash({ code = entry.workflow.error.code, message = text }, text)
end

--- Describes one of the steps that are failing, if there are any. Waits for the store.
---@return string?
function M.describe_first()
  local entry = store.is_open() and list_failing()[1] or nil
  return entry and describe(entry)
end

--- Counts each failing step as a crash. Waits for the store.
function M.check_test()
  for _, entry in ipairs(list_failing()) do
    count(entry)
  end
end

local function step_of(entry)
  local run = entry.workflow.dozor_run
  return ("%s %s %d %d"):format(entry.key, run.key, run.number, run.steps)
end

--- Counts each step as a crash that is failing now, and does not recover before the run ends. The load may
--- still be running, so a single failure proves nothing.
function M.check_simulation()
  local suspects = {}
  for _, entry in ipairs(list_failing()) do
    suspects[step_of(entry)] = true
  end
  if not next(suspects) then return end

  process.sleep(RECOVERY_MS)
  for _, entry in ipairs(list_failing()) do
    if suspects[step_of(entry)] then count(entry) end
  end
end

return M
