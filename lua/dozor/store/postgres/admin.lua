--- admin.lua - changes a PostgreSQL store that no node is using. Each change is one transaction, so
--- an interrupted one leaves the database as it was. Every function raises { message =, fatal = }.

local store_operations = require "dozor.store.common.operations"
local posix = require "dozor.store.common.posix"
local postgres = require "dozor.store.postgres.engine"
local session = require "dozor.store.postgres.session"
local sql = require "dozor.store.postgres.sql"

local M = {}

local RENEWAL_WAIT_MS = 2000
local PAGE_BYTES = 4 * 1024 * 1024
local LEASES = "SELECT id, beat AS renewals, holder FROM dozor_lease"

local function fail(text, ...) error({ message = text:format(...), fatal = true }, 0) end

--- Returns the result of `change(db, ...)`. A node that would create the tables waits until it has ended.
local function in_transaction(settings, change, ...)
  local db = postgres.connect_as_admin(settings)
  local ok, result = pcall(function(...)
    db.run "BEGIN ISOLATION LEVEL READ COMMITTED"
    db.run(sql.NO_TIME_LIMITS)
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

local function store_row(db) return db.run(sql.STORE)[1] or {} end

--- Raises if a node renews its lease, and otherwise locks all tables.
local function lock_unused_store(db)
  local seen = {}
  for _, lease in ipairs(db.run(LEASES)) do
    seen[lease.id] = lease.renewals
  end

  if next(seen) then posix.sleep(RENEWAL_WAIT_MS) end
  for _, lease in ipairs(db.run(LEASES)) do
    if lease.renewals ~= seen[lease.id] then fail("the store is in use by %s", lease.holder:match "^%S*") end
  end

  db.run("LOCK dozor_store, dozor_lease, dozor_" .. table.concat(store_operations.TABLES, ", dozor_"))
end

-- ------------------------------------------------------------------------------------------------ restore --

--- The columns of each table, with the type in which SQLite has them.
local COLUMNS = {
  record = "key:bytes lease:integer token:integer version:integer mark:text alarm_at:integer alarms:bytes "
    .. "args:bytes purge_at:integer supervisor:text id:text updated_at:integer size:integer header:text "
    .. "state:text failing_alarms:integer history_id:bytes history_seq:integer receipts:bytes",
  request = "key:bytes id:bytes expires_at:integer reply:bytes",
  message = "is_parked:integer receiver:bytes seq:integer sender:bytes id:bytes created_at:integer "
    .. "attempts:integer retry_at:integer cause:text body:bytes",
  history_row = "history_id:bytes seq:integer at:integer expires_at:integer size:integer data:text",
  history_expiry = "history_id:bytes through_seq:integer expires_at:integer",
}

--- The expressions for the columns that have another type in PostgreSQL.
local CONVERSIONS = {
  created_at = "to_timestamp(created_at / 1000.0)",
  data = "data::jsonb",
  is_parked = "is_parked = 1",
  state = "state::jsonb",
  updated_at = "to_timestamp(updated_at)",
}

local INSERT = "INSERT INTO dozor_%s (%s) OVERRIDING SYSTEM VALUE SELECT %s FROM unnest(%s) AS n (%s)"
local RAISE_SEQUENCES = [[SELECT setval('dozor_token', greatest(nextval('dozor_token'), $1::bigint)),
  setval($MESSAGE_SEQUENCE, greatest(nextval($MESSAGE_SEQUENCE), $2::bigint))]]

local function insert_page(db, table_name, rows)
  local names, values, parameters, arrays = {}, {}, {}, {}
  for name, kind in COLUMNS[table_name]:gmatch "%f[%w_]([%w_]+):(%w+)" do
    table.insert(names, name)
    table.insert(values, CONVERSIONS[name] or name)
    table.insert(parameters, ("$%d::%s[]"):format(#names, sql.TYPES[kind]))
    table.insert(arrays, session.array(kind, rows, name))
  end

  local list = table.concat(names, ", ")
  local text =
    INSERT:format(table_name, list, table.concat(values, ", "), table.concat(parameters, ", "), list)
  db.run(text, unpack(arrays))
end

local function copy_table(db, backup, name, on_progress)
  local total = backup:rows("SELECT count(*) AS count FROM dozor_" .. name)[1].count
  for _, column in ipairs(backup:rows(("SELECT name FROM pragma_table_info('dozor_%s')"):format(name))) do
    if not (" " .. COLUMNS[name]):find(" " .. column.name .. ":", 1, true) then
      fail("the backup has the unknown column %s; restore it with the dozor that has written it", column.name)
    end
  end

  local page, bytes, done = {}, 0, 0
  backup:each_row("SELECT * FROM dozor_" .. name, function(row)
    table.insert(page, row)
    done = done + 1
    for _, value in pairs(row) do
      if type(value) == "string" then bytes = bytes + #value end
    end
    if #page < store_operations.PAGE and bytes < PAGE_BYTES and done < total then return end

    insert_page(db, name, page)
    on_progress(name, done, total)
    page = {}
    bytes = 0
  end)

  if done ~= total then
    fail("the backup is damaged: it counts %d rows of %s, but has %d", total, name, done)
  end
  db.run("ANALYZE dozor_" .. name)
end

local function restore(db, backup, on_progress)
  if db.run("SELECT to_regclass('dozor_store') IS NULL AS is_new")[1].is_new then db.create_tables() end
  store_operations.check_format("PostgreSQL", store_row(db))
  lock_unused_store(db)

  for _, name in ipairs(store_operations.TABLES) do
    if db.run(("SELECT FROM dozor_%s LIMIT 1"):format(name))[1] then
      fail "the store is not empty; restore into a new database, or choose another --store-prefix"
    end
  end

  -- One transaction reads the counters and all tables from the same snapshot of the backup.
  backup:rows "BEGIN"
  local store = backup:rows("SELECT token, seq FROM dozor_store")[1]
  for _, name in ipairs(store_operations.TABLES) do
    copy_table(db, backup, name, on_progress)
  end

  db.run(RAISE_SEQUENCES, session.integer(store.token), session.integer(store.seq))
end

--- Copies an SQLite store into an empty store, which is created if necessary.
---@param settings dozor.store.Settings
---@param backup table the SQLite engine, opened for reading
---@param on_progress fun(table_name: string, done: integer, total: integer) is called after each page of rows
function M.restore(settings, backup, on_progress) in_transaction(settings, restore, backup, on_progress) end

return M
