--- alarms.lua - finds the failing and the overdue alarms in this node's store, for `dozor status` and the
--- metrics. Both are read through an index, so healthy records cost nothing.

local core = require "dozor.core"
local alarm_failures = require "dozor.durable.alarm_failures"
local store = require "dozor.store.client"
local nodes = require "dozor.control.nodes"
local store_operations = require "dozor.store.common.operations"
local paths = require "dozor.runtime.path"
local records = require "dozor.inspect.records"
local shared_view = require "dozor.inspect.shared_view"
local util = require "dozor.runtime.util"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

local OVERDUE_MS = 10000 -- longer than a failover takes
local NODES_MS = 500
local WORKFLOW_ALARM = require("dozor.workflow.driver").ALARM

---@class dozor.inspect.FailingAlarm
---@field path string
---@field name? string nil if the record has too many alarms to be listed
---@field count integer consecutive failures; without a name, the number of the record's failing alarms
---@field cause? string
---@field since? number Unix ms
---@field is_workflow? boolean the alarm is that of a stuck workflow
---@field is_step? boolean that workflow has failed in a step, and not in `run`

---@class dozor.inspect.Overdue the records of one root supervisor whose earliest alarm is overdue
---@field path string the record with the oldest alarm
---@field at number the time of that alarm, in Unix ms
---@field count integer
---@field is_orphaned boolean no node runs the supervisor

---@class dozor.inspect.AlarmTotals
---@field failing integer
---@field examples dozor.inspect.FailingAlarm[] some of the failing alarms
---@field overdue dozor.inspect.Overdue[] oldest first
---@field is_partial boolean the counts in `overdue` are lower bounds
---@field is_shared boolean

--- Returns the merged replies to the query `root_states`, for the roots of these rows. A node that does not
--- reply in time may run any supervisor, so `is_complete` is then false.
local function root_states(rows)
  local roots, all = {}, { running = {}, stopped = {}, is_complete = true }
  for _, row in ipairs(rows) do
    roots[paths.root_of(row.key)] = true
  end

  if rows[1] then
    for name, registration in pairs(shared_view.registrations()) do
      if registration.kind == "units" then -- the usual case, for which no node has to be asked
        all.running[paths.escape(name)] = true
        roots[paths.escape(name)] = nil
      end
    end
  end
  if not next(roots) then return all end

  local ids = { core.node() }
  if store.shared() then
    for _, node in ipairs(require("dozor.cluster").nodes()) do
      if node.id ~= core.node() then ids[#ids + 1] = node.id end
    end
  end

  local function states_of(id) return nodes.query_one("root_states", roots, id) end
  local replies = nodes.try_all(ids, states_of, NODES_MS)
  for i = 1, #ids do
    local states = replies[i]
    if not states then all.is_complete = false end
    util.merge(all.running, states and states.running or {})
    util.merge(all.stopped, states and states.stopped or {})
  end
  return all
end

--- Whether the child or one of its supervisors is stopped. The store's listings omit only stopped units.
local function is_stopped(states, path)
  for slash in (path .. "/"):gmatch "()/" do
    if states.stopped[path:sub(1, slash - 1)] then return true end
  end
  return false
end

--- Adds the fields of a workflow's alarm. The alarm's name is no proof, because an entity may use it too.
---@param example dozor.inspect.FailingAlarm
local function add_workflow(example)
  local workflow = workflow_records.read(example.path)
  if workflow then
    example.is_workflow, example.is_step = true, not workflow.dozor_run.bug
  end
end

local function add_examples(examples, row)
  local ok, alarms = pcall(core.unpack, row.alarms)
  if not ok then return table.insert(examples, { path = row.key, count = row.count }) end

  local listed = 0
  for _, name in ipairs(util.sorted_keys(alarms)) do
    local alarm = alarms[name]
    if alarm_failures.is_failing(alarm) and listed < store_operations.EXAMPLES then
      local count = alarm_failures.count(alarm)
      local example = { path = row.key, name = name, count = count, cause = alarm.cause, since = alarm.since }
      table.insert(examples, example)
      listed = listed + 1
    end
  end
end

local function group_overdue(rows, states)
  local function active_root(row) return not is_stopped(states, row.key) and paths.root_of(row.key) end

  local list = {}
  for i, group in ipairs(util.group_by(rows, active_root)) do
    local oldest = group[1]
    list[i] = { path = oldest.key, at = oldest.at, count = #group }
    list[i].is_orphaned = states.is_complete and not states.running[paths.root_of(oldest.key)]
  end
  return list
end

--- Returns the totals of this node's store, which must be open. Raises if it is unavailable.
---@return dozor.inspect.AlarmTotals
function M.totals()
  local failing = records.inspect "list_failing"
  local overdue = records.inspect("list_overdue", math.floor(core.wall_ms()) - OVERDUE_MS)
  local states = root_states(util.append(util.append({}, failing), overdue))

  local totals = { failing = failing[1] and failing[1].total or 0, examples = {} }
  for _, row in ipairs(failing) do
    if is_stopped(states, row.key) then
      totals.failing = totals.failing - row.count
    else
      add_examples(totals.examples, row)
    end
  end

  local of_workflows = {}
  for _, example in ipairs(totals.examples) do
    if example.name == WORKFLOW_ALARM then table.insert(of_workflows, example) end
  end
  nodes.run_all(of_workflows, add_workflow)

  totals.overdue = group_overdue(overdue, states)
  totals.is_partial = #overdue == store_operations.PAGE
  totals.is_shared = store.shared()
  return totals
end

return M
