--- work.lua - what the dashboard shows about each supervisor's work: its rate and latency, its backlog, and
--- its stuck and failed workflows.
---
--- Without an index, counting workflows reads all their records, so a poll only reads the last count. The
--- next one runs in the background, after a pause that is many times as long as the last one took.

local core = require "dozor.core"
local messages = require "dozor.operate.messages"
local nodes = require "dozor.operate.nodes"
local serve = require "dozor.operate.serve"
local timings = require "dozor.operate.timings"
local util = require "dozor.runtime.util"
local workflows = require "dozor.operate.workflows"

local M = {}

local COUNT_MS, WAIT_MS = 60000, 200 -- the timeout of a count, and how long a poll waits for one
--- How much longer than a count its pause is: after a sign of a change, during problems, and otherwise.
local ALERT_FACTOR, WATCH_FACTOR, CALM_FACTOR = 10, 100, 1000
local LONGEST_PAUSE_MS = 3600 * 1000
local RECENT_MS = 24 * 3600 * 1000
local TIMINGS, SLOWEST = 20, 5 -- how many are listed

---@class dozor.operate.Census the last count of one supervisor's workflows
---@field summary? dozor.operate.WorkflowSummary
---@field error? string why the last count has failed
---@field signs? string the result of `signs_of` when the count began
---@field failed_before integer likewise, how many failures the nodes had counted
---@field ended_at number on the clock of `core.now`; infinite during a count
---@field took_ms number

---@type table<string, dozor.operate.Census>
local censuses = {}

local NOT_COUNTED = { counts = { stuck = 0, failed = 0 }, causes = {}, lower_bounds = { "stuck", "failed" } }

local function count(path, census, signs, failed)
  local began = core.now()
  census.signs = signs
  local ok, result = pcall(workflows.summarize, path, COUNT_MS)
  census.error = not ok and serve.error_text(result) or nil
  if ok then util.merge(census, { summary = result, failed_before = failed }) end
  census.ended_at = core.now()
  census.took_ms = math.min(census.ended_at - began, COUNT_MS)
end

--- A workflow that fails is counted by its node, and one that is stuck has a failing alarm.
local function signs_of(entry, failed) return ("%d %d"):format(failed, entry.stuck_examples) end

local function is_due(census, signs)
  local counts = census.summary and census.summary.counts
  local factor = CALM_FACTOR
  if census.error or census.signs ~= signs then
    factor = ALERT_FACTOR
  elseif counts and counts.stuck + counts.failed > 0 then
    factor = WATCH_FACTOR -- nothing shows that a command has retried them
  end
  local pause_ms = census.took_ms * factor
  return core.now() >= census.ended_at + math.min(pause_ms, LONGEST_PAUSE_MS)
end

--- The records of failed workflows stay, so only recent failures need attention. Failures beyond the
--- summary's sample may be recent.
local function has_recent_failure(summary)
  local older = 0
  for _, cause in ipairs(summary.causes) do
    local is_old = cause.problem == "failed" and (cause.last_at or 0) < core.wall_ms() - RECENT_MS
    if is_old then older = older + cause.count end
  end
  return older < summary.counts.failed
end

--- `failed` is how many failures the nodes have counted. Those after the last count are added to it.
local function describe_workflows(entry, failed)
  local path, signs = entry.path, signs_of(entry, failed)
  local census = censuses[path] or { ended_at = 0, took_ms = 0, failed_before = 0 }
  censuses[path] = census
  if is_due(census, signs) then
    census.ended_at = math.huge
    nodes.try(function() count(path, census, signs, failed) end, true, WAIT_MS)
  end
  local summary = census.summary or NOT_COUNTED
  local newer = math.max(failed - census.failed_before, 0)
  return {
    stuck = math.max(summary.counts.stuck, entry.stuck_examples),
    failed = summary.counts.failed + newer,
    is_recent = newer > 0 or has_recent_failure(summary),
    is_partial = summary.lower_bounds[1] ~= nil,
    causes = summary.causes,
    error = census.error,
  }
end

local function add_alarms(by_path, totals)
  for _, overdue in ipairs(totals.overdue) do
    local entry = by_path[overdue.path:match "^[^/]*"]
    if entry then entry.overdue = { count = overdue.count, is_partial = totals.is_partial } end
  end
  for _, alarm in ipairs(totals.examples) do
    local entry = by_path[alarm.path:match "^[^/]*"]
    if entry and alarm.is_workflow then
      entry.stuck_examples = entry.stuck_examples + 1
    elseif entry then
      entry.failing_alarms = entry.failing_alarms + 1
      entry.has_more_alarms = totals.failing > #totals.examples
    end
  end
end

---@param timing dozor.operate.Timing
local function figures_of(timing)
  local figures = { name = timing.name, rate = timing.rate, p50_ms = timing.p50_ms, p99_ms = timing.p99_ms }
  figures.error_rate = timing.rate * timing.failures / timing.count
  return figures
end

--- Returns each root supervisor's figures. The work of a workflow is its steps, but its crashes count too.
local function totals_of(replies)
  local by_kind, totals = { operation = {}, step = {}, http_client = {} }, {}
  for _, timing in ipairs(timings.merge(nodes.concat_replies(replies, "timings"), true)) do
    by_kind[timing.kind][timing.supervisor] = figures_of(timing)
  end
  util.merge(totals, by_kind.operation)
  for path, steps in pairs(by_kind.step) do
    steps.error_rate = steps.error_rate + (totals[path] and totals[path].error_rate or 0)
    totals[path] = steps
  end
  return totals
end

--- Returns an entry for each shared supervisor of entities, and for any other root that has timings.
---@param sum table the result of `status.summarize`, with the `supervisors`
---@param replies { value: table }[] to the query `board`
---@param alarms dozor.operate.AlarmTotals[]
function M.describe(sum, replies, alarms)
  local list, by_path, failed, totals = {}, {}, {}, totals_of(replies)
  for _, tree in ipairs(sum.supervisors) do
    local entry = { path = tree.path, timing = totals[tree.path], failing_alarms = 0, stuck_examples = 0 }
    entry.is_shared = tree.local_supervisors ~= nil
    if (entry.is_shared or entry.timing) and not by_path[tree.path] then
      by_path[tree.path] = entry
      table.insert(list, entry)
    end
  end
  for _, of_store in ipairs(alarms) do
    add_alarms(by_path, of_store)
  end
  for _, reply in ipairs(replies) do
    util.add_counts(failed, reply.value.failed_workflows)
  end
  nodes.at_once(list, function(entry)
    local backlog = sum.queue and sum.queue.count > 0 and messages.brief_backlog(entry.path)
    if backlog then
      entry.messages = { count = backlog.count, failing = backlog.failing, is_partial = backlog.is_partial }
    end
    local census = censuses[entry.path] -- without its store, a node may not recognise the workflows
    local failures = failed[entry.path] or census and census.failed_before
    if failures then entry.workflows = describe_workflows(entry, failures) end
  end, "infinity")
  return list
end

--- Makes the next poll count a supervisor's workflows again.
---@param path string
function M.expire(path)
  local census = censuses[path]
  if not census then return end
  census.signs = nil
  census.took_ms = 0
end

--- Returns a supervisor's recent timings by kind, and the children that have had the slowest of that work.
---@param params { of: string? }
function M.timings(params)
  local merged = timings.merge(nodes.concat_replies((nodes.query("timings", params.of or "", nil, true))))
  local result, all, is_listed = { slowest = {} }, {}, {}
  for _, timing in ipairs(merged) do
    result[timing.kind] = result[timing.kind] or {}
    if #result[timing.kind] < TIMINGS then table.insert(result[timing.kind], figures_of(timing)) end
    for _, slow in ipairs(timing.slowest) do
      table.insert(all, util.merge({ name = timing.name }, slow))
    end
  end
  table.sort(all, function(a, b) return a.duration_ms > b.duration_ms end)
  for _, slow in ipairs(all) do
    if slow.child and not is_listed[slow.child] and #result.slowest < SLOWEST then
      is_listed[slow.child] = true
      table.insert(result.slowest, slow)
    end
  end
  return result
end

--- Returns a supervisor's part of `dozor workflows`. The page does not poll it.
---@param params { of: string? }
function M.workflows(params)
  local ok, result = pcall(workflows.summarize, params.of or "")
  return ok and result or { text = serve.error_text(result) }
end

return M
