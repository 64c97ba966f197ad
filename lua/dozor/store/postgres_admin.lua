--- postgres_admin.lua - changes a PostgreSQL store that no node is using. Each change is one transaction, so
--- an interrupted one leaves the database as it was. Every function raises { message =, fatal = }.

local common = require "dozor.store.operations"
local migration = require "dozor.store.migration"
local posix = require "dozor.store.posix"
local postgres = require "dozor.store.postgres"
local sql = require "dozor.store.postgres_sql"

local M = {}

local RENEWAL_WAIT_MS = 2000
local BEATS = "SELECT id, beat, holder FROM dozor_lease"

local function fail(text, ...) error({ message = text:format(...), fatal = true }, 0) end

--- Returns the result of `change(db, ...)`. A node that would create the tables waits until it has ended.
local function in_transaction(settings, change, ...)
  local db = postgres.connect_as_admin(settings)
  local ok, result = pcall(function(...)
    db.run "BEGIN ISOLATION LEVEL READ COMMITTED"
    db.run "SET LOCAL statement_timeout = 0"
    db.run "SET LOCAL idle_in_transaction_session_timeout = 0"
    db.run(sql.SCHEMA_LOCK)
    local result = change(db, ...)
    db.run "SELECT $FLUSH"
    db.run "COMMIT"
    return result
  end, ...)
  db.close()
  if not ok then error(result, 0) end
  return result
end

local function format_of(db) return (db.run(sql.STORE)[1] or {}).format end

--- Raises if a node renews its lease, and otherwise locks all tables.
local function lock_unused_store(db)
  local beats = {}
  for _, lease in ipairs(db.run(BEATS)) do
    beats[lease.id] = lease.beat
  end
  if next(beats) then posix.sleep(RENEWAL_WAIT_MS) end
  for _, lease in ipairs(db.run(BEATS)) do
    if lease.beat ~= beats[lease.id] then fail("the store is in use by %s", lease.holder:match "^%S*") end
  end
  db.run("LOCK dozor_store, dozor_lease, dozor_" .. table.concat(common.TABLES, ", dozor_"))
end

local function migrate(db)
  local format = format_of(db)
  if format ~= common.PREVIOUS_FORMAT then return common.check_format("PostgreSQL", format) end
  lock_unused_store(db)
  return migration.convert(db.run, db.create_tables)
end

--- Converts a store of the previous format. Returns the number of records, or nil if the store already has
--- the current format.
---@param settings dozor.store.Settings
---@return integer?
function M.migrate(settings) return in_transaction(settings, migrate) end

return M
