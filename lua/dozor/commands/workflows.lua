--- workflows.lua - `dozor workflows`: counts each supervisor's workflows by status, and says why some have
--- failed or are stuck. workflows_actions.lua and workflows_check.lua have the subcommands.

local core = require "dozor.core"
local actions = require "dozor.commands.workflows_actions"
local workflows_check = require "dozor.commands.workflows_check"
local json = require "dozor.json"
local machine = require "dozor.workflow.machine"
local nodes = require "dozor.control.nodes"
local parent_of = require("dozor.runtime.path").parent_of
local records = require "dozor.inspect.records"
local root_of = require("dozor.runtime.path").root_of
local serve = require "dozor.control.serve"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

local SAMPLE = 1000 -- how many records are read at a time
local SAMPLE_MS, COUNT_MS = 5000, 3000 -- for a supervisor's first records, and for all its other queries
local CAUSES, SHOWN_CAUSES = 20, 3
local ACTION_OPTIONS = { "failed", "stuck", "where", "all", "from", "signals", "rate", "dry-run" }

--- In the order of their importance, because the time may not suffice for all.
local GROUPS = { "stuck", "failed", "running", "waiting", "paused", "cancelled", "done" }
local PROBLEMS = { "stuck", "failed" }

---@class dozor.commands.WorkflowSummary
---@field supervisor string
---@field counts table<string, integer> by status, and `stuck`, which is a part of the unfinished ones
---@field lower_bounds string[] the counts that the store has not completed in time
---@field stalled? dozor.commands.StalledSteps[] one for each node that has any
---@field causes dozor.commands.WorkflowCause[] from up to SAMPLE stuck and SAMPLE failed workflows

---@class dozor.commands.StalledSteps
---@field count integer
---@field example string the path of the workflow with the oldest
---@field age_ms number

---@class dozor.commands.WorkflowCause
---@field problem "stuck"|"failed"
---@field text string
---@field count integer
---@field example string a path
---@field can_retry boolean false if the example's outcome is final, as a child's is
---@field needs_step? true the example has not failed in its last step, so only `--from` can retry it
---@field since? number Unix ms
---@field last_at? number when the last of these workflows has failed

local function group_records(list)
  local groups = {}
  for _, group in ipairs(GROUPS) do
    groups[group] = {}
  end

  for _, record in ipairs(list) do
    local workflow = record.workflow
    if groups[workflow.status] then table.insert(groups[workflow.status], record) end
    if workflow_records.is_stuck(workflow) then table.insert(groups.stuck, record) end
  end
  return groups
end

--- Returns when a workflow's failures began, which is saved only in its alarm.
local function failing_since(path)
  local alarms = (records.read(path) or {}).alarms
  return alarms and alarms[1] and alarms[1].since
end

---@return dozor.commands.WorkflowCause[] the most frequent first
local function causes_of(problem, list)
  local by_text, most_failures = {}, {}
  for _, record in ipairs(list) do
    local workflow, words = record.workflow, workflow_records.cause_of(record.workflow)
    if not by_text[words] then
      local run = workflow.dozor_run
      by_text[words] = { problem = problem, text = words, count = 0, example = record.path }
      by_text[words].can_retry = problem == "stuck" or run.steps > 0 and not machine.retry_error(workflow)
      by_text[words].needs_step = run.has_final_step
    end

    local cause = by_text[words]
    cause.count = cause.count + 1
    if workflow.ended_at then
      cause.since = math.min(cause.since or math.huge, workflow.ended_at)
      cause.last_at = math.max(cause.last_at or 0, workflow.ended_at)
    end

    -- The workflow with the most failures becomes the example.
    if (workflow.failures or 0) > (most_failures[words] or 0) then
      most_failures[words] = workflow.failures
      cause.example = record.path
    end
  end

  local causes = util.first(util.ranked(by_text, "count", "text"), CAUSES)
  if problem == "stuck" then
    for _, cause in ipairs(causes) do
      cause.since = failing_since(cause.example)
    end
  end
  return causes
end

--- Lets the store count what the first page cannot tell. Without an index, each query reads all records.
local function complete(summary, groups)
  local deadline, path = core.now() + COUNT_MS, summary.supervisor
  for _, group in ipairs(GROUPS) do
    local where = workflow_records.conditions_of(group)
    local count = core.now() < deadline and workflow_records.count(path, where, deadline - core.now())
    if not count then table.insert(summary.lower_bounds, group) end
    summary.counts[group] = count or summary.counts[group]

    local is_problem = group == "stuck" or group == "failed"
    if is_problem and summary.counts[group] > #groups[group] then
      local options = { limit = SAMPLE, timeout_ms = deadline - core.now() }
      groups[group] = workflow_records.page(path, where, options) or groups[group]
    end
  end
end

---@param path string
---@return dozor.commands.WorkflowSummary
function M.summarize(path)
  local list, has_more = workflow_records.page(path, {}, { limit = SAMPLE, timeout_ms = SAMPLE_MS })
  if not list then error("the store is not responding", 0) end

  local summary = { supervisor = path, counts = {}, lower_bounds = json.list {}, causes = json.list {} }
  local groups = group_records(list)
  for group, members in pairs(groups) do
    summary.counts[group] = #members
  end
  if has_more then complete(summary, groups) end

  for _, problem in ipairs(PROBLEMS) do
    util.append(summary.causes, causes_of(problem, groups[problem]))
  end
  return summary
end

-- ----------------------------------------------------------------------------------------------- printing --

local function count_text(summary, group)
  local bound = util.set_of(summary.lower_bounds)[group] and "at least " or ""
  return ("%s%s %s"):format(bound, text.number(summary.counts[group]), group)
end

local function problem_rows(summary, problem)
  local rows, causes = {}, {}
  for _, cause in ipairs(summary.causes) do
    if cause.problem == problem then table.insert(causes, cause) end
  end

  for i, cause in ipairs(util.first(causes, SHOWN_CAUSES)) do
    local words = causes[2] and ("%s (%s)"):format(cause.text, text.number(cause.count)) or cause.text
    rows[i] = { "", "", words, cause.since and "since " .. text.clock(cause.since) or "" }
  end
  if #causes > SHOWN_CAUSES then table.insert(rows, { "", "", "and other causes; see --json", "" }) end

  if summary.counts[problem] == 0 then return {} end
  rows[1] = rows[1] or { "", "", "", "" }
  rows[1][1] = summary.supervisor
  rows[1][2] = count_text(summary, problem)
  return rows
end

local function rows_of(summary)
  local rows = util.append(problem_rows(summary, "stuck"), problem_rows(summary, "failed"))

  local others = {}
  for _, status in ipairs(workflow_records.STATUSES) do
    local is_shown = status ~= "failed" and summary.counts[status] > 0
    if is_shown then table.insert(others, count_text(summary, status)) end
  end

  if not rows[1] then
    return { { summary.supervisor, "", others[1] and table.concat(others, ", ") or "no workflows" } }
  end
  rows[1][5] = table.concat(others, ", ")
  return rows
end

local function print_summaries(out, summaries)
  local rows, example, is_partial = {}, nil, false
  for _, summary in ipairs(summaries) do
    util.append(rows, rows_of(summary))
    example = example or summary.causes[1]
    is_partial = is_partial or summary.lower_bounds[1] ~= nil
  end
  out(rows[1] and text.columns(rows, { [2] = true }) or "no shared supervisor has workflows\n")

  for _, summary in ipairs(summaries) do
    for _, stalled in ipairs(summary.stalled or {}) do
      local steps, age = text.plural(stalled.count, "step is", "steps are"), text.duration(stalled.age_ms)
      out("%s stalled, for up to %s: dozor why %s\n", steps, age, text.quoted(stalled.example))
    end
  end
  if is_partial then
    out 'counting took too long, so some may be missing; add indexes = { { "workflow.status" } }\n'
  end

  if not example then return end
  local supervisor = text.quoted(root_of(example.example))
  out("to see one: dozor why %s\n", text.quoted(example.example))
  if example.can_retry then
    local from = example.needs_step and " --from STEP" or ""
    out("after a fix: dozor workflows retry %s --%s%s\n", supervisor, example.problem, from)
  end
end

--- Adds the attempts that have run for too long, which only their nodes know.
local function add_stalled(summaries)
  local stalled = nodes.concat_replies(nodes.query "work", "stalled")
  for _, summary in ipairs(summaries) do
    for _, work in ipairs(stalled) do
      if work.is_attempt and parent_of(work.path) == summary.supervisor then
        summary.stalled = summary.stalled or {}
        table.insert(summary.stalled, { count = work.count, example = work.path, age_ms = work.age_ms })
      end
    end
  end
end

local function overview(client)
  local supervisors, silent = workflow_records.supervisors_everywhere()
  local summaries = json.list(nodes.run_all(util.sorted_keys(supervisors), M.summarize))
  add_stalled(summaries)

  nodes.print_silent(client.err, silent)
  if client.options.json then return client.json { supervisors = summaries } end
  print_summaries(client.out, summaries)
end

---@param client dozor.control.Client
function M.workflows(client)
  local subcommand = client.words[1]
  if actions.exists(subcommand) then return actions.run(client) end

  if subcommand and subcommand ~= "check" then
    local usage = "dozor workflows [retry | cancel | pause | resume | abort | check]"
    serve.refuse("unknown subcommand '%s'; usage: %s", subcommand, usage)
  end
  for _, name in ipairs(ACTION_OPTIONS) do
    if client.options[name] then
      serve.refuse("--%s is valid only with retry, cancel, pause, resume and abort", name)
    end
  end

  if subcommand then return workflows_check.command(client) end
  return overview(client)
end

return M
