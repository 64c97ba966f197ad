--- work.lua - what the dashboard shows about each supervisor's work: its rate and latency, its backlog, and
--- its stuck and failed workflows.

local health_work = require "dozor.health.work"
local messages = require "dozor.inspect.messages"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local text = require "dozor.control.text"
local inspect_timings = require "dozor.inspect.timings"
local util = require "dozor.runtime.util"
local workflows = require "dozor.commands.workflows"

local M = {}

local TIMINGS, SLOWEST = 20, 5 -- how many are listed

local function workflows_of(entry)
  entry.workflows = entry.workflows or { stuck = 0, failed = 0 }
  return entry.workflows
end

local function add_failed(by_path, totals)
  for _, group in ipairs(totals.groups) do
    local entry = by_path[group.supervisor]
    if entry and group.flag ~= "large" then
      local counts = workflows_of(entry)
      counts.failed = counts.failed + group.count
      counts.has_more_failed = counts.has_more_failed or group.is_partial
    end
  end
end

local function add_alarms(by_path, totals)
  for _, overdue in ipairs(totals.overdue) do
    local entry = by_path[paths.root_of(overdue.path)]
    if entry then entry.overdue = { count = overdue.count, is_partial = totals.is_partial } end
  end

  for _, alarm in ipairs(totals.examples) do
    local entry = by_path[paths.root_of(alarm.path)]
    if entry and alarm.is_workflow then
      util.add_counts(workflows_of(entry), { stuck = 1 })
    elseif entry then
      entry.failing_alarms = entry.failing_alarms + 1
    end
    if entry and totals.failing > #totals.examples then entry.has_more_alarms = true end
  end
end

---@param timing dozor.inspect.Timing
local function statistics_of(timing)
  local figures = { name = timing.name, rate = timing.rate, p50_ms = timing.p50_ms, p99_ms = timing.p99_ms }
  figures.error_rate = timing.rate * timing.failures / timing.count
  return figures
end

--- Returns each root supervisor's figures. The work of a workflow is its steps, but its crashes count too.
local function totals_of(replies)
  local by_kind, totals = { operation = {}, step = {}, http_client = {} }, {}
  for _, timing in ipairs(inspect_timings.merge(nodes.concat_replies(replies, "timings"), true)) do
    by_kind[timing.kind][timing.supervisor] = statistics_of(timing)
  end

  util.merge(totals, by_kind.operation)
  for path, steps in pairs(by_kind.step) do
    steps.error_rate = steps.error_rate + (totals[path] and totals[path].error_rate or 0)
    totals[path] = steps
  end
  return totals
end

--- Adds up the nodes' work by supervisor. The work of a subtree also counts for each supervisor above it.
---@param summaries { value: table }[]
---@return table<string, dozor.inspect.Work>
function M.figures(summaries)
  local sums = {}

  local function add(path, part)
    local sum = sums[path] or { finished = 0, failed = 0 }
    sums[path] = sum
    sum.finished, sum.failed = sum.finished + part.finished, sum.failed + part.failed
    if part.oldest_ms then sum.oldest_ms = math.max(sum.oldest_ms or 0, part.oldest_ms) end
    if paths.parent_of(path) then add(paths.parent_of(path), part) end
  end

  for _, reply in ipairs(summaries) do
    for path, part in pairs(reply.value.work) do
      add(path, part)
      if part.former then add(path, part.former) end
    end
  end
  return sums
end

--- Returns an entry for each shared supervisor of units, and for any other root that has timings.
---@param sum table the health report, with the `supervisors`
---@param replies { value: table }[] to the query `board`
---@param summaries { value: table }[] the facts of the report
function M.describe(sum, replies, summaries)
  local list, by_path, totals = {}, {}, totals_of(replies)
  local has_entities = util.set_of(nodes.concat_replies(replies, "with_entities"))
  for _, tree in ipairs(sum.supervisors) do
    local entry = { path = tree.path, timing = totals[tree.path], failing_alarms = 0 }
    entry.has_entities = tree.shared and has_entities[tree.shared.name]
    if (tree.local_supervisors or entry.timing) and not by_path[tree.path] then
      by_path[tree.path] = entry
      table.insert(list, entry)
    end
  end

  for _, of_store in ipairs(health_work.totals_of(summaries, "alarms")) do
    add_alarms(by_path, of_store)
  end
  for _, of_store in ipairs(health_work.totals_of(summaries, "flagged")) do
    add_failed(by_path, of_store)
  end
  for _, path in ipairs(nodes.concat_replies(replies, "with_workflows")) do
    if by_path[path] then workflows_of(by_path[path]) end
  end

  nodes.at_once(list, function(entry)
    local backlog = sum.queue and sum.queue.count > 0 and messages.brief_backlog(entry.path)
    if backlog then
      entry.messages = { count = backlog.count, failing = backlog.failing, is_partial = backlog.is_partial }
    end
  end, "infinity")
  return list
end

--- Returns a supervisor's recent timings by kind, and the children that have had the slowest of that work.
---@param params { of: string? }
function M.timings(params)
  local merged =
    inspect_timings.merge(nodes.concat_replies((nodes.query("timings", params.of or "", nil, true))))

  local result, all = { slowest = {} }, {}
  for _, timing in ipairs(merged) do
    result[timing.kind] = result[timing.kind] or {}
    if #result[timing.kind] < TIMINGS then table.insert(result[timing.kind], statistics_of(timing)) end
    for _, slow in ipairs(timing.slowest) do
      table.insert(all, util.merge({ name = timing.name }, slow))
    end
  end

  table.sort(all, function(a, b) return a.duration_ms > b.duration_ms end)
  local groups = util.group_by(all, function(slow) return slow.child end)
  for i, group in ipairs(util.first(groups, SLOWEST)) do
    result.slowest[i] = group[1]
  end
  return result
end

--- Returns a supervisor's part of `dozor workflows`.
---@param params { of: string? }
function M.workflows(params)
  local ok, result = pcall(workflows.summarize, params.of or "")
  return ok and result or { text = text.reason(result) }
end

return M
