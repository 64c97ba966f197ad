--- records.lua - reads the records in this node's store for operators. It changes nothing, and opens no store
--- where none can exist.

local core = require "dozor.core"
local client = require "dozor.store.client"
local durable = require "dozor.store.durable"
local operations = require "dozor.store.operations"

local M = {}

---@class dozor.operate.Alarm
---@field name string
---@field at number Unix ms
---@field tries? integer how many of its turns have failed

---@class dozor.operate.Record
---@field path string
---@field bytes integer of the saved state
---@field behavior? string
---@field version? number of the behaviour
---@field state? any not in lists
---@field is_damaged? boolean its state cannot be decoded
---@field mark? "always"|"stopped"
---@field alarm_at? number of its first alarm
---@field alarms? dozor.operate.Alarm[] the earliest first; not in lists
---@field node? string the node whose store has it

--- Runs a store operation. Raises while the store does not work, instead of waiting.
local function try(...)
  local result, err = client.try(...)
  if err then error(err, 0) end
  return result
end

local function is_empty(row) return not (row.value or row.mark or row.alarm_at) end

local function describe(path, row, with_state)
  local record = { path = path, bytes = #(row.value or ""), mark = row.mark or nil }
  record.alarm_at = row.alarm_at or nil
  if not row.value then return record end
  local ok, saved = pcall(durable.decode, row.value)
  if not ok then
    record.is_damaged = true
    return record
  end
  record.behavior, record.version = saved.behavior, saved.version
  if with_state then record.state = saved.fields end
  return record
end

--- The alarms of a record as a list; nil if it has none.
---@param packed string|false
---@return dozor.operate.Alarm[]?
function M.alarms(packed)
  if not packed then return end
  local list = {}
  for name, alarm in pairs(core.unpack(packed)) do
    list[#list + 1] = { name = name, at = alarm.at, tries = alarm.tries }
  end
  table.sort(list, function(a, b) return a.at < b.at or a.at == b.at and a.name < b.name end)
  return list
end

--- The record of a path; nil if it has no state, mark or alarm.
---@param path string
---@return dozor.operate.Record?
function M.read(path)
  local row = client.may_exist() and try("read", path)
  if not row or is_empty(row) then return end
  local record = describe(path, row, true)
  record.alarms = M.alarms(row.alarms)
  return record
end

--- The lease that holds a record, if that lease exists.
---@param path string
---@return integer?
function M.lease_of(path) return try("look_up", path).lease or nil end

--- One page of the store's `list`, and whether more may follow.
function M.rows(after, before)
  local rows = try("list", after, before)
  return rows, #rows == operations.PAGE
end

--- One page of the records at and below a path, or of all records. `after` is set if more may follow.
---@param args { path: string?, after: string? }
---@return { list: dozor.operate.Record[], after: string? }
function M.page(args)
  if not client.may_exist() then return { list = {} } end
  local path, list = args.path, {}
  local own = path and not args.after and try("read", path)
  if own and not is_empty(own) then list[1] = describe(path, own) end
  local before = path and path .. "0" or ("\255"):rep(256) -- "0" follows "/"
  local rows, has_more = M.rows(args.after or path and path .. "/" or "", before)
  for _, row in ipairs(rows) do
    if not is_empty(row) then list[#list + 1] = describe(row.key, row) end
  end
  return { list = list, after = has_more and rows[#rows].key or nil }
end

return M
