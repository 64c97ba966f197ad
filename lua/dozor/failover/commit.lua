--- commit.lua - ends the turn of an owner (owner.lua): saves the state, the alarms and the request id in one
--- operation, and only then sends the messages that the turn has held back.

local core = require "dozor.core"
local client = require "dozor.store.client"
local durable = require "dozor.store.durable"
local log = require "dozor.log"

local M = {}

local retain_outgoing, flush_outgoing = core.retain_outgoing, core.flush_outgoing
local now, value_of = core.now, durable.value

--- Adopts the state that a callback has returned. A state with a list of durable fields changes only in
--- place, so that the result of a callback's last statement cannot replace the record by accident.
---@param owner dozor.failover.Owner
---@param state any not nil
---@param callback string the name of the callback, for the error message
function M.take_state(owner, state, callback)
  local has_field_list = owner.layout and owner.layout.names
  if has_field_list and not rawequal(state, owner.state) then
    local fn = debug.getinfo(owner.class.behavior[callback], "S")
    local text = "%s:%d: %s returned a %s as the new state, but a state with a list of durable fields can "
      .. "only be changed in place; return nothing instead"
    error(text:format(fn.short_src, fn.linedefined, callback, type(state)), 0)
  end
  owner.state = state
end

--- Whether a durable owner's state or alarms differ from its record.
---@param owner dozor.failover.Owner
---@return boolean
function M.has_changes(owner)
  if owner.has_new_alarms then return true end
  return value_of(owner.layout, owner.state) ~= owner.value
end

local function earliest_time(alarms)
  local earliest
  for _, alarm in pairs(alarms) do
    earliest = math.min(alarm.at, earliest or alarm.at)
  end
  return earliest
end

--- Every save on this worker reuses this table, because allocating one would add 20% to the cost of a turn.
---@type dozor.store.Save
local operation = { "save", key = "", lease = 0, token = 0, version = 0 }

--- Waits until the record is committed. Ends the process if another process has claimed the record.
local function save(owner, value, id, receipt)
  local alarm_at = owner.alarms and earliest_time(owner.alarms)
  -- A request id alone does not give a record a value, so the record is deleted when its ids have expired.
  local stays_blank = owner.is_blank and value == owner.value and not owner.has_new_alarms
  local version = owner.version + 1
  operation.key = owner.key
  operation.lease = owner.lease
  operation.token = owner.token
  operation.version = version
  operation.value = not stays_blank and value
  operation.alarms = alarm_at and core.pack(owner.alarms)
  operation.alarm_at = alarm_at
  operation.request = id and { id = id, reply = receipt, at = core.wall_ms() }
  retain_outgoing(true)
  if not client.run(operation) then
    log.warn("a save was rejected: another node or program has changed the record", { record = owner.key })
    core.exit_as "superseded"
  end
  owner.version = version
  owner.is_blank = stays_blank
end

local function save_late_receipts(owner)
  local operations = owner.late_receipts
  owner.late_receipts = nil
  retain_outgoing(true)
  if owner.key then client.call_all(operations) end
end

--- Saves the turn's changes, if there are any, and then sends the messages that were held back. Waits for
--- the store.
---@param owner dozor.failover.Owner
---@param id? string the request id of the call that the turn has handled
---@param receipt? string saved with the id; see request_ids.lua
function M.end_turn(owner, id, receipt)
  local layout, value = owner.layout, owner.value
  if layout then value = value_of(layout, owner.state) end
  if value ~= owner.value or owner.has_new_alarms or id then
    if layout then ---@cast value string
      owner.has_warned = durable.check_size(owner.key, layout, owner.state, value, owner.has_warned)
    end
    if owner.key then save(owner, value, id, receipt) end
    owner.value = value
    owner.has_new_alarms = nil
  end
  if owner.late_receipts then save_late_receipts(owner) end
  if owner.idle_ms then owner.used_at = now() end
  if not owner.class.layout then return end
  repeat
  until flush_outgoing() -- it returns nothing after it has waited for a full link to another node
end

return M
