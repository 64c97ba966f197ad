--- migration.lua - converts a store of the previous format, inside a transaction that its engine has begun.
--- Each engine lists its statements in MIGRATION of sqlite_sql.lua or postgres_sql.lua. A new column needs an
--- entry in `changes` there. A new table or index needs none, because the current schema is applied last.

local core = require "dozor.core"

local M = {}

---@class dozor.store.Migration
---@field changes string[] the statements that alter the existing tables
---@field tried string takes a key, and returns the next page of { key, alarms } that may have failing alarms
---@field set_failing string takes a key and its `failing_alarms`

local THREE_NILS = "\148\192\192\192" -- begins a packed list of four items

--- `core.unpack` needs a host, so the alarms are read as the JSON of a record's state. A quote in an alarm's
--- name is escaped there, and a name is followed by a map, so the pattern matches only the field `tries`.
local function count_failing(alarms)
  local count, _, json = 0, core.record_to_json(THREE_NILS .. alarms)
  for tries in json:gmatch '"tries":(%d+)' do
    if tonumber(tries) >= 2 then count = count + 1 end
  end
  return count
end

--- Returns the number of records.
---@param migration dozor.store.Migration
---@param run fun(statement: string, key?: string, count?: integer): table[] returns the statement's rows
---@param apply_schema fun() creates whatever the current schema has and the store lacks
---@return integer
function M.convert(migration, run, apply_schema)
  for _, statement in ipairs(migration.changes) do
    run(statement)
  end
  local rows = run(migration.tried, "")
  while rows[1] do
    for _, row in ipairs(rows) do
      local count = count_failing(row.alarms)
      if count > 0 then run(migration.set_failing, row.key, count) end
    end
    rows = run(migration.tried, rows[#rows].key)
  end
  apply_schema()
  run "UPDATE dozor_store SET format = $FORMAT"
  return run("SELECT count(*) AS count FROM dozor_record")[1].count
end

return M
