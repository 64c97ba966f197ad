--- history_rows.lua - the rows that dozor writes for a behaviour with the field `history`: what caused a
--- turn, and which saved fields it has changed. _meta/types.lua describes them as dozor.HistoryRow.

local core = require "dozor.core"
local saved_state = require "dozor.store.saved_state"
local history = require "dozor.durable.history"
local operations = require "dozor.durable.operations"
local redaction = require "dozor.runtime.redaction"
local store_operations = require "dozor.store.common.operations"
local turns = require "dozor.durable.turn"
local util = require "dozor.runtime.util"

local M = {}

local KEEP_MS = 30 * 24 * 3600 * 1000
local VALUE_BYTES, NAME_BYTES, MAX_CHANGES = 1024, 255, 100
local NOTHING = {}

---@class dozor.durable.HistoryRules a behaviour's `history`
---@field keep_ms? integer nil if the rows never expire
---@field is_excepted table<string, true> the operations that get no row (the option `except`)
---@field is_left_out table<string, true> the fields that rows omit (the option `redact`)

---@class dozor.durable.Cause the message of the running turn
---@field type string
---@field message? string a packed copy, because the handler may change the original
---@field sender? string

--- Returns nil if dozor writes no rows for the behaviour.
---@param behavior table
---@return dozor.durable.HistoryRules?
function M.rules_of(behavior)
  local options = behavior.history
  if type(options) ~= "table" or not behavior.durable then return nil end

  local rules = { is_excepted = util.set_of(options.except or {}) }
  rules.is_left_out = util.set_of(options.redact or {})

  local keep_ms = options.keep_ms or KEEP_MS
  if keep_ms ~= "infinity" and keep_ms < store_operations.FOREVER_MS then
    rules.keep_ms = math.ceil(keep_ms)
  end
  return rules
end

--- Notes the message of a turn, before its handler runs. An alarm's turn needs no such call.
---@param activation dozor.durable.Activation
---@param kind "call"|"cast"|"message"|"info"|"before_move"
---@param message any
---@param sender? string
function M.begin(activation, kind, message, sender)
  local is_packed, packed = pcall(core.pack, message) -- a local message may contain a function
  turns.of(activation).cause = { type = kind, message = is_packed and packed or nil, sender = sender }
end

-- ------------------------------------------------------------------------------------------------ changes --

local function is_same(a, b)
  if a == b then return true end
  if type(a) ~= type(b) then return false end
  if type(a) == "table" then return core.digest(a) == core.digest(b) end
  return a ~= a and b ~= b
end

--- Returns two tables, with the old and the new values of the keys at which `old` and `new` differ.
local function differences(old, new)
  local removed, added = {}, {}
  for key, item in pairs(old) do
    if not is_same(item, new[key]) then
      removed[key] = item
      added[key] = new[key]
    end
  end

  for key, item in pairs(new) do
    if old[key] == nil then added[key] = item end
  end
  return removed, added
end

local function copy_change(rules, name, old, new)
  local old_copy, is_old_truncated = redaction.copy(name, old, VALUE_BYTES, rules.is_left_out)
  local new_copy, is_new_truncated = redaction.copy(name, new, VALUE_BYTES, rules.is_left_out)
  return { old = old_copy, new = new_copy, is_cut = is_old_truncated or is_new_truncated or nil }
end

--- Returns the entry { old, new, is_cut } for one changed field. Values are truncated to VALUE_BYTES. The
--- first bytes of a large table would rarely include the change, so if a table is too large, only the entries
--- that differ are copied.
local function change_of(rules, name, old, new)
  local change = copy_change(rules, name, old, new)
  if not change.is_cut or type(old) ~= "table" or type(new) ~= "table" then return change end

  change = copy_change(rules, name, differences(old, new))
  change.is_cut = true
  return change
end

local function fields_of(value)
  local fields = core.unpack(value, true)[4]
  if type(fields) == "table" then return fields end
  return { state = fields }
end

local function shortened(name)
  local text = type(name) == "number" and core.format_number(name) or tostring(name)
  return (redaction.copy(nil, text, NAME_BYTES))
end

local function add_change(row, rules, count, name, old, new)
  if count > MAX_CHANGES then
    row.is_cut = true
  elseif not rules.is_left_out[name] then
    local change = change_of(rules, name, old, new)
    row.changes[shortened(name)] = change
    row.is_cut = row.is_cut or change.is_cut
  end
end

--- Adds the differences between two values of a record to a row. Returns whether there are any.
local function add_changes(row, rules, before, after)
  row.changes = {}
  if before == after then return false end

  local old, new, count = fields_of(before), fields_of(after), 0
  for name, item in pairs(old) do
    if not is_same(item, new[name]) then
      count = count + 1
      add_change(row, rules, count, name, item, new[name])
    end
  end
  for name, item in pairs(new) do
    if old[name] == nil then
      count = count + 1
      add_change(row, rules, count, name, nil, item)
    end
  end
  return count > 0
end

-- --------------------------------------------------------------------------------------------------- rows --

--- Prepares the rows for what `upgrade` and `restored` have changed. They are saved with those changes.
---@param activation dozor.durable.Activation that has just loaded its record
---@param upgraded string the record's value before `restored`
function M.note_load(activation, upgraded)
  local rows = {}

  local function add(row, before, after)
    if add_changes(row, activation.class.history, before, after) then table.insert(rows, row) end
  end

  local stored = activation.saved_value --[[@as string]]
  local is_upgraded = saved_state.decode(stored).version < (activation.class.behavior.version or 1)
  if is_upgraded then add({ type = "upgrade" }, stored, upgraded) end
  add({ type = "restored" }, upgraded, activation.value)
  if rows[1] then activation.load_rows = rows end
end

local function operation_of(packed)
  if not packed then return nil end
  local message = core.unpack(packed, true)
  local name, argument = operations.parse(message)
  if name then return name, argument end
  return nil, message
end

--- Returns three values: a new row that describes what caused the running turn, the name of the turn's
--- operation, and the operation's argument.
local function cause_of(activation, running)
  if running.kind ~= "alarm" then
    local cause = running.cause or { type = "other" }
    return { type = cause.type, sender = cause.sender }, operation_of(cause.message)
  end

  local row, message = { type = "alarm", alarm = running.name }, running.retry.message
  if message and activation.class.operations then return row, operation_of(message) end
  return row, running.name, message and core.unpack(message, true)
end

local function append(activation, row)
  history.append(activation, row)
  activation.turn.history.keep_ms = activation.class.history.keep_ms
end

--- Adds a history row for the running turn, if the turn has changed a field or an alarm, or has enqueued a
--- message. An alarm's turn always removes or moves its alarm, so in such a turn changes to alarms do not
--- count.
---@param activation dozor.durable.Activation
---@param value string the encoded state at the end of the turn
function M.add(activation, value)
  for _, row in ipairs(activation.load_rows or NOTHING) do
    append(activation, row)
  end
  activation.load_rows = nil

  local running, rules = activation.turn or NOTHING, activation.class.history ---@cast rules -?
  local has_effects = running.sent ~= nil or running.cause ~= nil and activation.has_new_alarms
  if value == activation.value and not has_effects then return end

  local row, operation, argument = cause_of(activation, running)
  if rules.is_excepted[operation] then return end

  local copy, is_truncated = redaction.copy(operation, argument, VALUE_BYTES, rules.is_left_out)
  row.operation = operation and shortened(operation)
  row.argument = copy
  row.is_cut = is_truncated or nil
  row.trace_id = core.trace_id()
  if add_changes(row, rules, activation.value, value) or has_effects then append(activation, row) end
end

return M
