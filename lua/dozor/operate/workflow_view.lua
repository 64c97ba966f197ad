--- workflow_view.lua - the steps of a workflow, for `dozor why`. They are read from the record, so the child
--- need not be awake. Inputs, results and signals are left out, because they may be confidential.

local core = require "dozor.core"
local json = require "dozor.json"
local nodes = require "dozor.operate.nodes"
local records = require "dozor.operate.records"
local text = require "dozor.operate.text"

local M = {}

local READ_MS = 800
local LISTED = 30

---@class dozor.operate.Workflow
---@field status string
---@field error? string
---@field steps dozor.operate.Step[] empty once the workflow is done

---@class dozor.operate.Step
---@field name string
---@field kind string
---@field status string
---@field attempts integer
---@field duration_ms number from its first attempt to its end, or until now
---@field wake_at? number Unix ms
---@field error? string the last one

---@return dozor.operate.Workflow
local function describe(workflow)
  local steps = json.list {}
  for i, step in ipairs(workflow.dozor_history and workflow.dozor_history.steps or {}) do
    steps[i] = { name = step.name, kind = step.kind, status = step.status, attempts = step.attempts }
    steps[i].duration_ms = math.max((step.ended_at or core.wall_ms()) - step.began_at, 0)
    steps[i].wake_at = step.status == "waiting" and step.wake_at or nil
    steps[i].error = step.error and text.cause(step.error)
  end
  return { status = workflow.status, steps = steps, error = workflow.error and text.cause(workflow.error) }
end

local IS_STATUS = { running = true, waiting = true, done = true, failed = true }

--- Returns nil if the child is not a workflow that has started, or if the store does not reply in time.
---@param path string a child of a shared supervisor
---@return dozor.operate.Workflow?
function M.read(path)
  return nodes.try(function()
    local state = (records.read(path) or {}).state
    local workflow = type(state) == "table" and state.workflow
    if type(workflow) == "table" and IS_STATUS[workflow.status] then return describe(workflow) end
  end, path, READ_MS)
end

local function row_of(step)
  local attempts = step.attempts > 0 and text.plural(step.attempts, "attempt") or ""
  local status = step.wake_at and "waiting until " .. text.clock(step.wake_at) or step.status
  local cause = step.error and text.line(step.error, 120) or ""
  return {
    "    " .. text.name(step.name),
    step.kind,
    status,
    text.duration(step.duration_ms),
    attempts,
    cause,
  }
end

---@param out fun(template: string, ...: any)
---@param path string
---@param workflow dozor.operate.Workflow
function M.print(out, path, workflow)
  out("  workflow %s%s\n", workflow.status, workflow.error and ": " .. text.line(workflow.error, 160) or "")
  local first, rows = math.max(#workflow.steps - LISTED, 0) + 1, {}
  if first > 1 then out("    %s; see --json\n", text.plural(first - 1, "earlier step")) end
  for i = first, #workflow.steps do
    rows[#rows + 1] = row_of(workflow.steps[i])
  end
  out(text.columns(rows))
  local last = workflow.steps[#workflow.steps]
  if last and last.error and last.status ~= "done" then
    out("  to try the step again now: dozor call %s retry\n", text.quoted(path))
  end
end

return M
