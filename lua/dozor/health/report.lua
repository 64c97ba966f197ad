--- report.lua - runs all checks (checks.lua) on the nodes' replies to the query `summary`, and derives the
--- state of the cluster from the problems.

local core = require "dozor.core"
local checks = require "dozor.health.checks"
local cluster = require "dozor.cluster"
local dismissals = require "dozor.inspect.dismissals"
local json = require "dozor.json"
local membership = require "dozor.health.membership"
local node_checks = require "dozor.health.node"
local shared_view = require "dozor.inspect.shared_view"
local supervision = require "dozor.health.supervision"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"
local health_work = require "dozor.health.work"

local M = {}

local REMEMBERED_MS = 300000 -- after a longer time between two reports, a problem may be a new one
local STATE_OF = { info = "healthy", degraded = "degraded", down = "down" }
local IS_RESTART = util.set_of { "node_starting", "node_stopping", "node_left" }
local STOPS_CHILDREN =
  util.set_of { "supervisor_failed", "supervisor_conflict", "tree_down", "capacity_short", "children_down" }

---@class dozor.health.Report also has the totals of `add_up`
---@field state "healthy"|"degraded"|"down"
---@field problems dozor.health.Problem[] worst first
---@field since? number of the oldest problem with the worst severity, unless that is `info`
---@field [string] any

-- ------------------------------------------------------------------------------------------------- totals --

--- Adds the children that no share lists to the totals.
local function add_resting(sum, all_shared)
  sum.sleeping = 0
  sum.missing = 0
  for _, all in ipairs(all_shared) do
    if not all.is_tree then
      sum.children = sum.children + all.unlisted + all.stopped
      sum.stopped = sum.stopped + all.stopped
      sum.sleeping = sum.sleeping + all.sleeping
      sum.missing = sum.missing + all.missing
      sum.is_partial = sum.is_partial or all.is_partial
    end
  end
end

--- Adds up the durable messages of all stores. Returns nil if no store has been read.
local function add_up_queues(replies)
  local sum
  for _, totals in ipairs(health_work.totals_of(replies, "queue")) do
    sum = sum or { count = 0, failing = 0, oldest_ms = 0, is_partial = false }
    sum.count = sum.count + totals.count
    sum.failing = sum.failing + totals.failing
    sum.oldest_ms = math.max(sum.oldest_ms, totals.oldest and totals.oldest.age_ms or 0)
    sum.is_partial = sum.is_partial or totals.is_partial
  end
  return sum
end

local function add_up(replies, absent, all_shared)
  local sum =
    { up = #replies, children = 0, running = 0, stopped = 0, processes = 0, complete = true, leases = {} }
  for _, reply in ipairs(replies) do
    local facts = reply.value
    for _, key in ipairs { "children", "running", "stopped", "processes" } do
      sum[key] = sum[key] + facts[key]
    end
    sum.complete = sum.complete
      and facts.shared.is_complete
      and not (facts.local_failure or facts.read_failure)
    sum.leases[reply.node] = (facts.shared.lease or {}).state
    for node in pairs(absent) do -- children on a node that did not reply are not counted as running
      sum.running = sum.running - (facts.by_node[node] or 0)
    end
  end

  add_resting(sum, all_shared)
  sum.queue = add_up_queues(replies)
  return sum
end

-- ------------------------------------------------------------------------------------------------ outages --

--- Whether the problem only shows that a node is starting, or that an operator has stopped a supervisor.
local function is_expected(problem, facts)
  if problem.code == "node_not_joined" then return facts.uptime_ms < node_checks.STARTING_MS end
  return problem.code == "node_starting" or problem.code == "supervisor_stopped"
end

--- Returns the first problem that keeps the node from serving, unless all such problems are expected.
local function outage_of(reply, problems)
  for _, problem in ipairs(problems) do
    local is_unready = problem.node == reply.node and checks.BY_CODE[problem.code].is_unready
    if is_unready and not is_expected(problem, reply.value) then return problem end
  end
end

local function check_any_ready(add, replies, problems)
  local last
  for _, reply in ipairs(replies) do
    local outage = outage_of(reply, problems)
    if not outage then return end
    local is_latest = not last or (outage.since or 0) > (last.since or 0)
    if is_latest then last = outage end
  end

  add("no_node_ready", "cluster", "no node is ready", last.command, last.since)
end

local function has_problem(problems, code)
  for _, problem in ipairs(problems) do
    if problem.code == code then return true end
  end
end

--- Lists the ready nodes. It uses replies and not members, because a node that has joined since the query has
--- not been asked.
local function ready_nodes(replies, problems)
  local is_unready, ids = {}, {}
  for _, problem in ipairs(problems) do
    if problem.node and checks.BY_CODE[problem.code].is_unready then is_unready[problem.node] = true end
  end

  for _, reply in ipairs(replies) do
    if not is_unready[reply.node] then table.insert(ids, reply.node) end
  end
  return ids
end

local function check_awaited(add, replies, problems, awaited)
  local ready = membership.count_expected(ready_nodes(replies, problems), awaited, replies)
  if has_problem(problems, "node_starting") then
    add("nodes_missing", "cluster", "has a node that is still starting", "dozor logs")
  elseif has_problem(problems, "node_stopping") then
    add("nodes_missing", "cluster", "has a node that is stopping", "dozor nodes")
  elseif ready < awaited and not has_problem(problems, "nodes_missing") then
    local cause = ("has %d of the %d expected nodes ready"):format(ready, awaited)
    add("nodes_missing", "cluster", cause, "dozor nodes")
  end
end

--- Returns the stage of a node's restart, which explains a child that has no node yet.
---@return "away"|"back"|nil restart "away": starting, leaving or gone; "back": it has just joined
local function node_restart(replies, problems)
  for _, problem in ipairs(problems) do
    if IS_RESTART[problem.code] then return "away" end
  end
  if membership.has_new_member(replies) then return "back" end
end

--- Reports that the cluster is down if a problem explains why no child is running. It is not down while a
--- node is starting, or if a supervisor can start children on demand.
local function check_any_running(add, replies, problems)
  if has_problem(problems, "node_starting") then return end
  for _, reply in ipairs(replies) do
    for _, registration in pairs(reply.value.coordinator.registrations or {}) do
      if registration.has_template then return end
    end
  end

  for _, problem in ipairs(problems) do
    if STOPS_CHILDREN[problem.code] then
      return add("no_child_running", "cluster", "no child is running", problem.command, problem.since)
    end
  end
end

-- --------------------------------------------------------------------------------------------- the report --

--- Lowers the problems that some node knows to be dismissed to `info`, unless they have begun again since.
local function apply_dismissals(problems, replies)
  local seen_at = {}
  for _, reply in ipairs(replies) do
    for key, at in pairs(reply.value.dismissals) do
      seen_at[key] = math.max(at, seen_at[key] or 0)
    end
  end

  for _, problem in ipairs(problems) do
    local last_seen = seen_at[dismissals.key(problem)]
    if last_seen and (problem.since or 0) <= last_seen then
      util.merge(problem, { is_dismissed = true, severity = "info", cause = "dismissed: " .. problem.cause })
    end
  end
end

local first_seen, reported_at = {}, -math.huge

--- Dates each problem whose facts have no time by the first of the consecutive reports that have had it.
local function fill_in_times(problems)
  local before = core.now() - reported_at < REMEMBERED_MS and first_seen or {}
  first_seen, reported_at = {}, core.now()

  for _, problem in ipairs(problems) do
    local key = dismissals.key(problem)
    problem.since = math.floor(problem.since or before[key] or core.wall_ms())
    first_seen[key] = problem.since
  end
end

--- Builds the report. The replies are changed, so they cannot be used for another one.
---@param replies { node: string, value: table }[]
---@param silent { node: string, why: string }[]
---@param unresponsive? string[] the nodes that have not responded to the command's client
---@param awaited_nodes? integer the caller waits for this many ready nodes, so a restart excuses nothing
---@return dozor.health.Report
---@return table[] notable the supervisors with recent restarts or with children that are not running
function M.build(replies, silent, unresponsive, awaited_nodes)
  local problems = json.list {}
  local add = checks.adder(problems)
  local notable, all_shared = supervision.merge_notable(replies), shared_view.merge(replies)

  local absent, size = membership.check(add, replies, silent, unresponsive or {})
  for _, reply in ipairs(replies) do
    node_checks.check(checks.adder(problems, reply.node), text.short(reply.node), reply.value)
  end
  local restart = not awaited_nodes and node_restart(replies, problems)
  local restarts = supervision.check(add, replies, notable, all_shared, restart)
  if awaited_nodes then check_awaited(add, replies, problems, awaited_nodes) end
  health_work.check(add, replies)

  local report = add_up(replies, absent, all_shared)
  -- The cluster can be declared down only if all of its nodes have been asked.
  local covers_cluster = replies[1] and #replies + #silent >= #cluster.nodes()
  if covers_cluster then
    local count = #problems
    check_any_ready(add, replies, problems)
    if #problems == count and report.running == 0 then
      check_any_running(add, replies, util.append(util.append({}, problems), restarts))
    end
  end

  apply_dismissals(problems, replies)
  checks.sort(problems)
  fill_in_times(problems)

  for _, problem in ipairs(problems) do
    local sets_state = problem.severity ~= "info" and problem.severity == problems[1].severity
    if sets_state then report.since = math.min(report.since or math.huge, problem.since) end
  end
  local state = STATE_OF[problems[1] and problems[1].severity or "info"]
  return util.merge(report, { nodes = size, problems = problems, state = state }), notable
end

--- True if every node that has replied is still starting, so that no node can serve yet.
---@param report dozor.health.Report
---@return boolean
function M.is_starting(report)
  local is_node_starting = {}
  for _, problem in ipairs(report.problems) do
    if problem.code == "node_starting" then is_node_starting[problem.node] = true end
  end
  return report.up > 0 and #util.sorted_keys(is_node_starting) == report.up
end

return M
