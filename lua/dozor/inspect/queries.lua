--- queries.lua - the queries that commands run on each node (see control/nodes.lua), by name. Most are
--- functions of the files in queries/. All results are plain data.

local core = require "dozor.core"
local records = require "dozor.inspect.records"
local util = require "dozor.runtime.util"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {
  crashes_by_code = require("dozor.inspect.new_errors").of_node,
  dismiss_problems = require("dozor.inspect.dismissals").add,
  evaluate = require("dozor.control.literal").evaluate,
  event_hub = core.events,
  has_behavior = require("dozor.runtime.behaviors").has,
  has_store = require("dozor.store.client").may_exist,
  history_page = records.history_page,
  last_crashes = require("dozor.inspect.crashes").of_paths,
  live_state = require("dozor.inspect.live_state").read,
  member_crashes = require("dozor.inspect.member_crashes").of_node,
  pulse = require("dozor.inspect.pulse").keep,
  record = records.read,
  records = records.page,
  redacted_names = require("dozor.runtime.redaction").published_names,
  slow_pools = require("dozor.inspect.sql").slow_pools,
  store_error = require("dozor.inspect.queries.common").probe_store,
  supervisors = require("dozor.supervisor").list,
  timings = require("dozor.inspect.timings").of_node,
  work = require("dozor.inspect.work").of_node,
  workflow_supervisors = workflow_records.supervisors,
}

util.merge(M, require "dozor.inspect.queries.behaviors")
util.merge(M, require "dozor.inspect.queries.events")
util.merge(M, require "dozor.inspect.queries.log")
util.merge(M, require "dozor.inspect.queries.node")
util.merge(M, require "dozor.inspect.queries.processes")
util.merge(M, require "dozor.inspect.queries.summary")
util.merge(M, require "dozor.inspect.queries.supervisors")

--- Loads the replayer only when it is needed, because every "@query" process loads this file.
---@param step { [1]: string, [2]: table }
---@return any
function M.replay_workflows(step) return require("dozor.inspect.workflow_replayer").handle(step) end

local STATE_BYTES, ALARMS = 16000, 25

--- Returns a child's record for the dashboard, or nil. Its state is text, which may be cut.
--- Does not open a store on a node that uses none.
---@param path string
---@return dozor.inspect.Record?
function M.saved_state(path)
  local record = require("dozor.store.client").is_open() and records.read(path)
  if not record then return nil end

  if record.behavior then
    local state = workflow_records.without_run(record.state)
    record.state, record.is_truncated = require("dozor.inspect.values").text(state, STATE_BYTES)
  end

  record.alarm_count = #(record.alarms or {})
  record.alarms = util.first(record.alarms or {}, ALARMS)
  return record
end

return M
