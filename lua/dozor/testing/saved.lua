--- saved.lua - `test.restore` and `test.read_json`.

local core = require "dozor.core"
local check = require "dozor.check"
local coordinator = require "dozor.routing.coordinator"
local saved_state = require "dozor.store.saved_state"
local shared_specs = require "dozor.routing.shared_specs"
local errors = require "dozor.runtime.errors"
local store_operations = require "dozor.store.common.operations"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local store = require "dozor.store.client"
local util = require "dozor.runtime.util"

local M = {}

local FIELDS = { "state", "nil_fields", "version", "alarms", "history", "wall_ms" }
local TYPES = { nil_fields = "table", alarms = "table", history = "table", version = "number" }
local ALARM_FIELDS = { "at", "cron", "zone", "message" }
local HEADER = "[0,0,0]" -- store_operations.ROW_HEAD as JSON

local restored = {} -- the keys of the records that the running test has restored

-- --------------------------------------------------------------------------------------------------- JSON --

--- Reads a file with the JSON in which the SQL stores save a value; see term/state_json.h.
---@param path string
---@return any
function M.read_json(path)
  local file, why = io.open(path, "rb")
  if not file then return errors.raise("bad_argument", "cannot read " .. why, { argument = "name" }) end
  local text = file:read "*a" or ""
  file:close()

  local bytes = core.record_from_json(HEADER, text)
  -- `record_from_json` returns text that it cannot parse unchanged.
  if bytes == text then
    errors.raise("bad_argument", path .. " does not contain valid JSON", { argument = "name" })
  end
  return core.unpack(bytes, true)[4]
end

-- ---------------------------------------------------------------------------------------------- restoring --

local function behavior_of(address)
  local name, id = paths.parse_address(address)
  local supervisor = name and shared_specs.get(name)
  local child = supervisor and supervisor.kind == "units" and (supervisor.children[id] or supervisor.template)
  if not (child and child.behavior) then
    check.fail("address", "the address of an entity whose supervisor the test has started", address)
  end
  return child.behavior, (shared_specs.behavior_of(child) or {}).version or 1
end

local function value_of(saved, behavior, version)
  local known = util.append({}, saved.nil_fields or {})
  if type(saved.state) == "table" then
    for field in pairs(saved.state) do
      known[#known + 1] = field
    end
  end

  version = saved.version or version
  return saved_state.encode { behavior = behavior, version = version, known = known, fields = saved.state }
end

local function add_alarms(record, given)
  local alarms = {}
  for name, alarm in pairs(given) do
    local argument = "saved.alarms." .. tostring(name)
    check.options(argument, alarm, ALARM_FIELDS)
    if not util.is_integer(alarm.at, 0, 2 ^ 50) then
      check.fail(argument .. ".at", "milliseconds since 1970", alarm.at)
    end

    alarms[name] = util.merge({}, alarm)
    if alarm.message ~= nil then alarms[name].message = core.pack(alarm.message, argument .. ".message") end
    record.alarm_at = math.min(record.alarm_at or alarm.at, alarm.at)
  end

  record.alarms = next(alarms) and core.pack(alarms)
end

local function history_of(rows)
  local history = { id = process.unique_id(), last_seq = #rows, rows = {} }
  for i, row in ipairs(rows) do
    history.rows[i] = core.pack(row, "saved.history", store_operations.ROW_HEAD)
  end
  return history
end

--- See `test.restore` in _meta/test.lua.
---@param address dozor.Address
---@param saved dozor.TestSaved
function M.restore(address, saved)
  address = paths.to_address(address)
  local behavior, version = behavior_of(address)

  if type(saved) ~= "table" then check.fail("saved", "a table, such as { state = { ... } }", saved) end
  check.options("saved", saved, FIELDS)
  for field, kind in pairs(TYPES) do
    if saved[field] ~= nil and type(saved[field]) ~= kind then
      check.fail("saved." .. field, "a " .. kind, saved[field])
    end
  end
  if saved.wall_ms ~= nil and not util.is_integer(saved.wall_ms, 1, 2 ^ 50) then
    check.fail("saved.wall_ms", "milliseconds since 1970", saved.wall_ms)
  end

  local args = { key = paths.of_address(address), record = {} }
  if saved.state ~= nil then args.record.value = value_of(saved, behavior, version) end
  add_alarms(args.record, saved.alarms or {})
  if saved.history and saved.history[1] then
    if saved.state == nil then check.fail("saved.state", "given together with saved.history", nil) end
    args.history = history_of(saved.history)
  end

  if saved.wall_ms then core.sim_set_wall_ms(saved.wall_ms) end
  coordinator.call("create_record", args)
  table.insert(restored, args.key)
end

local function failure_of(key)
  local record = store.call("read", key)
  if record and record.alarms then
    for name, alarm in pairs(core.unpack(record.alarms) or {}) do
      if alarm.cause then
        return ("the alarm %s of %s is still failing: %s"):format(name, key, alarm.cause)
      end
    end
  end

  for _, message in ipairs(store.call("list_messages", core.wall_ms(), true, key, 0, key .. "\0")) do
    if message.cause then return ("a message for %s is still failing: %s"):format(key, message.cause) end
  end
end

--- Describes an alarm or a durable message of a restored child that is still failing. A refusal is not a
--- crash, so nothing else would fail the test. Waits for the store.
---@return { text: string }?
function M.find_failure()
  for _, key in ipairs(restored) do
    local text = failure_of(key)
    if text then return { text = text } end
  end
end

--- Call after each test.
function M.reset()
  restored = {}
  core.sim_set_wall_ms(0)
end

return M
