--- records.lua - reads the records in this node's store for operators. It never writes, and it does not open
--- a store on a node that cannot have one.

local core = require "dozor.core"
local store = require "dozor.store.client"
local saved_state = require "dozor.store.saved_state"
local history_pages = require "dozor.store.common.history_pages"
local store_operations = require "dozor.store.common.operations"
local redaction = require "dozor.runtime.redaction"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local HISTORY_ROWS = 200 -- in a page

---@class dozor.inspect.Alarm
---@field name string
---@field at number Unix ms
---@field tries? integer how many attempts to handle the alarm have failed
---@field cause? string the cause of the last failure
---@field since? number when the first of those attempts was made
---@field cron? string the schedule of an alarm that repeats
---@field zone? string

---@class dozor.inspect.Record
---@field path string
---@field bytes integer the size of the saved state
---@field behavior? string
---@field version? number the version of the behaviour that saved the state
---@field state? any omitted by M.page
---@field is_damaged? boolean the saved state cannot be decoded
---@field desired_state? "always"|"stopped"
---@field alarm_at? number the time of the earliest alarm
---@field alarms? dozor.inspect.Alarm[] earliest first; omitted by M.page
---@field alarm_count? integer for the dashboard, which gets only the first alarms
---@field is_truncated? boolean for the dashboard: the state has been shortened
---@field node? string the node whose store contains the record

--- Returns the result of a store operation that does not wait for an unavailable store, or raises its error.
local function result_or_raise(result, err)
  if err then error(err, 0) end
  return result
end

local function try(...) return result_or_raise(store.try(...)) end

--- Like `store.inspect`, but raises if the store is unavailable.
function M.inspect(...) return result_or_raise(store.inspect(...)) end

--- Raises if this node's store is known to be unavailable.
function M.must_be_available()
  local err = store.current_error()
  if not err then return end
  error(("the store of %s is not responding: %s"):format(text.short(core.node()), text.line(err)), 0)
end

local function is_empty(row) return not (row.value or row.desired_state or row.alarm_at) end

local function describe(path, row, with_state)
  local record = { path = path, bytes = #(row.value or ""), desired_state = row.desired_state or nil }
  record.alarm_at = row.alarm_at or nil
  if not row.value then return record end

  local ok, saved = pcall(saved_state.decode, row.value)
  if not ok then
    record.is_damaged = true
    return record
  end

  record.behavior = saved.behavior
  record.version = saved.version
  if with_state then record.state = saved.fields end
  return record
end

--- Decodes a record's alarms into a list, earliest first. Returns nil if the record has none.
---@param packed string|false
---@return dozor.inspect.Alarm[]?
function M.alarms(packed)
  if not packed then return end

  local list = {}
  for name, alarm in pairs(core.unpack(packed)) do
    list[#list + 1] =
      { name = name, at = alarm.at, tries = alarm.tries, cron = alarm.cron, zone = alarm.zone }
    list[#list].cause = alarm.cause
    list[#list].since = alarm.since
  end

  table.sort(list, function(a, b) return a.at < b.at or a.at == b.at and a.name < b.name end)
  return list
end

--- Returns the record at a path, or nil if it has no state, desired state or alarm.
---@param path string
---@return dozor.inspect.Record?
function M.read(path)
  local row = store.may_exist() and try("read", path)
  if not row or is_empty(row) then return end

  local record = describe(path, row, true)
  record.alarms = M.alarms(row.alarms)
  return record
end

--- Returns the id of the lease that holds a record, or nil if no existing lease holds it.
---@param path string
---@return integer?
function M.lease_of(path) return try("look_up", path).lease or nil end

--- Returns one page of the rows with keys between `after` and `before`, and whether more may follow.
function M.rows(after, before)
  local rows = M.inspect("list", after, before)
  return rows, #rows == store_operations.PAGE or rows.is_truncated == true
end

--- Returns one page of the records at and below `path`, or of all records. `after` is set if more may follow.
---@param args { path: string?, after: string? }
---@return { list: dozor.inspect.Record[], after: string? }
function M.page(args)
  if not store.may_exist() then return { list = {} } end

  local path, list = args.path, {}
  local own = path and not args.after and try("read", path)
  if own and not is_empty(own) then list[1] = describe(path, own) end

  local after, before = "", ("\255"):rep(256)
  if path then
    after = path .. "/"
    before = path .. "0" -- "0" is the byte after "/"
  end

  local rows, has_more = M.rows(args.after or after, before)
  for _, row in ipairs(rows) do
    if not is_empty(row) then list[#list + 1] = describe(row.key, row) end
  end
  return { list = list, after = has_more and rows[#rows].key or nil }
end

--- Whether a history row is a workflow's. All other rows have `changes` (history_rows.lua).
---@param row dozor.HistoryRow
---@return boolean
function M.is_of_workflow(row) return row.changes == nil end

--- Redacts a workflow's history row, which is saved unredacted. The name of a step or a signal counts as the
--- name of its value.
local function without_secrets(row)
  if not M.is_of_workflow(row) then return row end

  local copy = redaction.copy(nil, row, math.huge)
  copy.value = redaction.copy(row.name, row.value, math.huge)
  copy.result = redaction.copy(row.name, row.result, math.huge)
  return copy
end

--- Returns a page of a history, without its credentials.
---@param args { path: string, since: number?, after: integer?, descending: boolean?, limit: integer? }
---@return { rows: dozor.HistoryRow[], after: integer? }
function M.history_page(args)
  local function read(...) return M.inspect("read_history", args.path, ...) end
  local rows, after = history_pages.read(read, util.merge({ limit = HISTORY_ROWS }, args))
  for i, row in ipairs(rows) do
    rows[i] = without_secrets(row)
  end
  return { rows = rows, after = after }
end

return M
