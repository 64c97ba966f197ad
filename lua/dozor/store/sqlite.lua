--- sqlite.lua - the engine that keeps records in an SQLite file. See operations.lua.
--- Leases are in a second file, so that a renewal never waits for a save. A transaction always reads the
--- records before the leases. That is equivalent to one snapshot, because an ended lease never returns.
--- The library is loaded when a file is opened, so that the program itself is not linked with it.
--- Every function raises { message =, fatal = }.

local ffi = require "ffi"
local common = require "dozor.store.operations"
local new_table = require "table.new"
local posix = require "dozor.store.posix"

ffi.cdef [[
typedef struct sqlite3 sqlite3;
typedef struct sqlite3_stmt sqlite3_stmt;
int sqlite3_open_v2(const char *, sqlite3 **, int, const char *);
int sqlite3_close_v2(sqlite3 *);
int sqlite3_exec(sqlite3 *, const char *, void *, void *, char **);
int sqlite3_busy_timeout(sqlite3 *, int);
int sqlite3_get_autocommit(sqlite3 *);
int sqlite3_prepare_v2(sqlite3 *, const char *, int, sqlite3_stmt **, const char **);
int sqlite3_bind_blob(sqlite3_stmt *, int, const char *, int, intptr_t);
int sqlite3_bind_int64(sqlite3_stmt *, int, int64_t);
int sqlite3_step(sqlite3_stmt *);
int sqlite3_reset(sqlite3_stmt *);
int sqlite3_finalize(sqlite3_stmt *);
int sqlite3_changes(sqlite3 *);
int sqlite3_clear_bindings(sqlite3_stmt *);
int sqlite3_column_type(sqlite3_stmt *, int);
double sqlite3_column_double(sqlite3_stmt *, int);
const char *sqlite3_column_blob(sqlite3_stmt *, int);
int sqlite3_column_bytes(sqlite3_stmt *, int);
const char *sqlite3_errmsg(sqlite3 *);
int sqlite3_system_errno(sqlite3 *);
]]

local M = {}
M.__index = M

local lib

local OK, ROW, DONE = 0, 100, 101
local INTEGER, NULL = 1, 5
local READONLY, READWRITE, CREATE, NOMUTEX = 1, 2, 4, 0x8000
local STATIC = 0 -- SQLITE_STATIC: SQLite does not copy the bound bytes
local BUSY_MS = 10000

--- The result codes that a retry cannot fix.
local FATAL_CODES = { [11] = true, [14] = true, [26] = true } -- corrupt, cannot open, not a database

local STORE_TABLE = [[
CREATE TABLE IF NOT EXISTS dozor_store AS
  SELECT $FORMAT AS format, lower(hex(randomblob(16))) AS id, 0 AS token]]

local RECORD_TABLES = [[
CREATE TABLE IF NOT EXISTS dozor_record (key BLOB PRIMARY KEY, lease INTEGER, token INTEGER NOT NULL,
  version INTEGER NOT NULL DEFAULT 0, mark TEXT, alarm_at INTEGER, alarms BLOB, args BLOB, value BLOB)
  WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS dozor_record_always ON dozor_record (key) WHERE mark = 'always';
CREATE INDEX IF NOT EXISTS dozor_record_alarm ON dozor_record (alarm_at) WHERE $HAS_ALARM;
CREATE INDEX IF NOT EXISTS dozor_record_empty ON dozor_record (key) WHERE $IS_BLANK;
CREATE TABLE IF NOT EXISTS dozor_request (key BLOB, id BLOB, at INTEGER NOT NULL, reply BLOB NOT NULL,
  PRIMARY KEY (key, id)) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS dozor_request_at ON dozor_request (at)]]

local LEASE_TABLE = [[
PRAGMA leases.journal_mode = WAL;
PRAGMA leases.synchronous = NORMAL;
CREATE TABLE IF NOT EXISTS leases.dozor_lease (id INTEGER PRIMARY KEY, holder BLOB NOT NULL,
  beat INTEGER NOT NULL DEFAULT 0, cut BLOB NOT NULL DEFAULT '')]]

local FRAGMENTS = {
  FORMAT = common.FORMAT,
  PAGE = common.PAGE,
  HELD = "key = ?1 AND lease = ?2 AND token = ?3",
  LEASE = "(SELECT id FROM dozor_lease WHERE id = r.lease)",
  HAS_ALARM = "alarm_at IS NOT NULL AND mark IS NULL",
  IS_BLANK = "value IS NULL AND alarms IS NULL AND mark IS NULL",
  NO_REQUESTS = "NOT EXISTS (SELECT 1 FROM dozor_request q WHERE q.key = r.key)",
}

local STATEMENTS = {
  begin = "BEGIN", -- IMMEDIATE would lock the lease file as well as the record file
  lock = "UPDATE dozor_store SET token = token WHERE 0",
  lock_leases = "UPDATE dozor_lease SET beat = beat WHERE 0",
  commit = "COMMIT",
  store = "SELECT format, id FROM dozor_store",
  stamp = "PRAGMA main.user_version",
  integrity = "PRAGMA quick_check(1)",
  store_tables = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name GLOB '*_store'",
  any_value = "SELECT 1 FROM dozor_record WHERE value IS NOT NULL LIMIT 1",
  next_token = "UPDATE dozor_store SET token = token + 1 RETURNING token",
  look_up = "SELECT token, $LEASE, mark, lease FROM dozor_record r WHERE key = ?1",
  insert = "INSERT INTO dozor_record (key, lease, token) VALUES (?1, ?2, ?3) ON CONFLICT DO NOTHING",
  claim = "UPDATE dozor_record SET lease = ?2, token = ?3 WHERE key = ?1 AND token = ?4",
  read = "SELECT lease, token, version, value, alarms, alarm_at, mark, args FROM dozor_record WHERE key = ?1",
  save = [[UPDATE dozor_record SET version = ?4, value = ?5, alarms = ?6, alarm_at = ?7
    WHERE $HELD AND version BETWEEN ?4 - 1 AND ?4]],
  add_request = "INSERT INTO dozor_request VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO NOTHING",
  set_reply = "UPDATE dozor_request SET reply = ?3 WHERE key = ?1 AND id = ?2",
  mark = [[UPDATE dozor_record SET mark = CAST(?4 AS TEXT), args = ?5,
    alarms = iif(?6, NULL, alarms), alarm_at = iif(?6, NULL, alarm_at) WHERE $HELD]],
  delete_empty = "DELETE FROM dozor_record AS r WHERE $HELD AND $IS_BLANK AND $NO_REQUESTS",
  release = "UPDATE dozor_record SET lease = NULL WHERE $HELD",
  erase = "DELETE FROM dozor_record WHERE $HELD",
  erase_requests = "DELETE FROM dozor_request WHERE key = ?1",
  find_request = "SELECT reply FROM dozor_request WHERE key = ?1 AND id = ?2",
  due = [[SELECT key, mark FROM dozor_record r INDEXED BY dozor_record_always
      WHERE mark = 'always' AND key > ?2 AND $LEASE IS NULL
    UNION ALL SELECT key, mark FROM dozor_record r INDEXED BY dozor_record_alarm
      WHERE $HAS_ALARM AND alarm_at <= ?1 AND key > ?2 AND $LEASE IS NULL
    ORDER BY key LIMIT $PAGE]],
  list = [[SELECT key, $LEASE, mark, alarm_at, value, args FROM dozor_record r WHERE key > ?1 AND key < ?2
    ORDER BY key LIMIT $PAGE]],
  prune_requests = [[DELETE FROM dozor_request WHERE (key, id) IN
    (SELECT key, id FROM dozor_request WHERE at < ?1 LIMIT $PAGE)]],
  prune_records = [[DELETE FROM dozor_record WHERE key IN
    (SELECT key FROM dozor_record r INDEXED BY dozor_record_empty
      WHERE $IS_BLANK AND $LEASE IS NULL AND $NO_REQUESTS LIMIT $PAGE)]],
  end_others = "DELETE FROM dozor_lease WHERE id <> ?1",
  enter = "INSERT INTO dozor_lease (id, holder) VALUES (?1, ?2) ON CONFLICT DO NOTHING",
  renew = "UPDATE dozor_lease SET beat = beat + 1, holder = ?2, cut = ?3 WHERE id = ?1",
  leases = "SELECT id, holder, beat, cut FROM dozor_lease ORDER BY id",
  expire = "DELETE FROM dozor_lease WHERE id = ?1 AND beat = ?2",
  leave = "DELETE FROM dozor_lease WHERE id = ?1",
}

--- The field names of the rows that statements return.
local COLUMNS = {
  store = { "format", "id" },
  stamp = { "stamp" },
  integrity = { "verdict" },
  store_tables = { "name" },
  any_value = {},
  next_token = { "token" },
  look_up = { "token", "lease", "mark", "last_lease" },
  read = { "lease", "token", "version", "value", "alarms", "alarm_at", "mark", "args" },
  find_request = { "reply" },
  due = { "key", "mark" },
  list = { "key", "lease", "mark", "alarm_at", "value", "args" },
  leases = { "id", "holder", "beat", "cut" },
}

-- --------------------------------------------------------------------------------------------- statements --

local function fail(self, code, subject)
  local text, errno = ffi.string(lib.sqlite3_errmsg(self.db)), lib.sqlite3_system_errno(self.db)
  if errno ~= 0 then text = text .. ": " .. posix.error_text(errno) end
  error({ message = (subject or self.path) .. ": " .. text, fatal = FATAL_CODES[code % 256] or false }, 0)
end

local function expand(self, sql)
  local text = sql:gsub("%$([%u_]+)", FRAGMENTS)
  return (text:gsub("dozor_", self.prefix .. "_"))
end

local function quoted(text) return "'" .. text:gsub("'", "''") .. "'" end

local function exec(self, sql, subject)
  local code = lib.sqlite3_exec(self.db, sql, nil, nil, nil)
  if code ~= OK then fail(self, code, subject) end
end

local function prepare(self, name)
  local out = ffi.new "sqlite3_stmt *[1]"
  local code = lib.sqlite3_prepare_v2(self.db, expand(self, STATEMENTS[name]), -1, out, nil)
  if code ~= OK then fail(self, code) end
  self.statements[name] = out[0]
  return out[0]
end

local function bind(statement, i, value)
  if type(value) == "string" then
    lib.sqlite3_bind_blob(statement, i, value, #value, STATIC)
  elseif value then
    lib.sqlite3_bind_int64(statement, i, value)
  end
end

local function column(statement, i)
  local kind = lib.sqlite3_column_type(statement, i)
  if kind == NULL then return false end
  if kind == INTEGER then return lib.sqlite3_column_double(statement, i) end
  return ffi.string(lib.sqlite3_column_blob(statement, i), lib.sqlite3_column_bytes(statement, i))
end

local function finish(self, statement, code)
  lib.sqlite3_reset(statement)
  lib.sqlite3_clear_bindings(statement) -- a parameter that the next run leaves out is NULL
  if code ~= DONE then fail(self, code) end
end

--- Runs a statement that returns no rows. Returns the number of changed rows.
local function change(self, name, a, b, c, d, e, f)
  local statement = self.statements[name] or prepare(self, name)
  bind(statement, 1, a)
  bind(statement, 2, b)
  bind(statement, 3, c)
  bind(statement, 4, d)
  bind(statement, 5, e)
  bind(statement, 6, f)
  finish(self, statement, lib.sqlite3_step(statement))
  return lib.sqlite3_changes(self.db)
end

--- Runs a statement, and returns its rows.
local function query(self, name, a, b)
  local statement, fields, rows = self.statements[name] or prepare(self, name), COLUMNS[name], {}
  bind(statement, 1, a)
  bind(statement, 2, b)
  local code = lib.sqlite3_step(statement)
  while code == ROW do
    local row = new_table(0, #fields)
    for i = 1, #fields do
      row[fields[i]] = column(statement, i - 1)
    end
    rows[#rows + 1] = row
    code = lib.sqlite3_step(statement)
  end
  finish(self, statement, code)
  return rows
end

-- --------------------------------------------------------------------------------------------- operations --

local operations = {}

function operations.store_id(self) return self.id end

function operations.look_up(self, key)
  return query(self, "look_up", key)[1] or { token = 0, lease = false, mark = false }
end

--- The claims of a transaction share one token, unless a key is claimed twice.
function operations.claim(self, key, lease, token_seen)
  if not self.claimed or self.claimed[key] then
    self.token = query(self, "next_token")[1].token
    self.claimed = {}
  end
  self.claimed[key] = true
  if token_seen == 0 then return change(self, "insert", key, lease, self.token) == 1 and self.token end
  return change(self, "claim", key, lease, self.token, token_seen) == 1 and self.token
end

function operations.read(self, key) return query(self, "read", key)[1] or false end

--- Saves are the hot path. This function binds its own parameters, so that it compiles to one trace.
---@param save dozor.store.Save
local function run_save(self, save)
  local statement = self.statements.save or prepare(self, "save")
  local key, value, alarms, requests = save.key, save.value, save.alarms, save.requests
  lib.sqlite3_bind_blob(statement, 1, key, #key, STATIC)
  lib.sqlite3_bind_int64(statement, 2, save.lease)
  lib.sqlite3_bind_int64(statement, 3, save.token)
  lib.sqlite3_bind_int64(statement, 4, save.version)
  if value then lib.sqlite3_bind_blob(statement, 5, value, #value, STATIC) end
  if alarms then lib.sqlite3_bind_blob(statement, 6, alarms, #alarms, STATIC) end
  if save.alarm_at then lib.sqlite3_bind_int64(statement, 7, save.alarm_at) end
  finish(self, statement, lib.sqlite3_step(statement))
  if lib.sqlite3_changes(self.db) == 0 then return false end
  if not requests then return true end
  for i = 1, #requests, 2 do
    change(self, "add_request", key, requests[i], save.at, requests[i + 1])
  end
  return true
end

function operations.set_reply(self, key, id, reply)
  change(self, "set_reply", key, id, reply)
  return true
end

function operations.mark(self, key, lease, token, mark, args, clears_alarms)
  return change(self, "mark", key, lease, token, mark, args, clears_alarms and 1) == 1
end

function operations.release(self, key, lease, token)
  if change(self, "delete_empty", key, lease, token) == 0 then change(self, "release", key, lease, token) end
  return true
end

function operations.erase(self, key, lease, token)
  if change(self, "erase", key, lease, token) == 0 then return #query(self, "look_up", key) == 0 end
  change(self, "erase_requests", key)
  return true
end

function operations.find_request(self, key, id, max_bytes)
  local row = query(self, "find_request", key, id)[1]
  return row and common.limit_reply(row.reply, max_bytes) or false
end

function operations.due(self, now_ms, after) return query(self, "due", now_ms, after) end

function operations.list(self, after, before) return query(self, "list", after, before) end

function operations.prune(self, age_ms, now_ms)
  local requests = change(self, "prune_requests", now_ms - age_ms)
  return requests + change(self, "prune_records")
end

function operations.enter(self, id, holder, is_alone)
  if is_alone then change(self, "end_others", id) end
  change(self, "enter", id, holder)
  return true
end

function operations.renew(self, id, holder, cut)
  local renewed = id and change(self, "renew", id, holder, common.join_ids(cut)) == 1
  local leases = query(self, "leases")
  for _, lease in ipairs(leases) do
    lease.cut = common.split_ids(lease.cut --[[@as string]])
  end
  return { renewed = renewed, leases = leases }
end

function operations.expire(self, id, beat) return change(self, "expire", id, beat) == 1 end

function operations.leave(self, id)
  change(self, "leave", id)
  return true
end

-- ------------------------------------------------------------------------------------------------- engine --

--- Creates the tables that are missing. If all exist, it takes no write lock.
function M:set_up()
  if not self.is_attached then exec(self, ("ATTACH %s AS leases"):format(quoted(self.path .. "-leases"))) end
  self.is_attached = true
  if not self.only_leases then
    exec(self, "PRAGMA main.journal_mode = WAL")
    exec(self, "PRAGMA main.synchronous = " .. (self.flush and "FULL" or "NORMAL"))
    exec(self, expand(self, STORE_TABLE))
    local store = query(self, "store")[1] or {}
    common.check_format(self.path, store.format)
    common.check_id(self.path, store.id, self.id)
    self.id = store.id
    exec(self, expand(self, RECORD_TABLES))
  end
  exec(self, expand(self, LEASE_TABLE), self.path .. "-leases")
  self.is_ready = true
end

--- Opens the file, or creates it. The first commit calls `set_up`, unless the caller has done so.
---@param settings dozor.store.Settings
function M.open(settings)
  local found, loaded = pcall(ffi.load, "libsqlite3.so.0")
  if not found then
    error({ message = "cannot load the SQLite library (Debian: libsqlite3-0): " .. loaded, fatal = true }, 0)
  end
  lib = lib or loaded
  local self = setmetatable({
    path = settings.path,
    prefix = settings.prefix or "dozor",
    flush = settings.flush,
    id = settings.id,
    only_leases = settings.only_leases,
    statements = {},
  }, M)
  local out = ffi.new "sqlite3 *[1]"
  local file = self.only_leases and ":memory:" or self.path
  local mode = settings.read_only and READONLY or READWRITE + CREATE
  local code = lib.sqlite3_open_v2(file, out, NOMUTEX + mode, nil)
  self.db = out[0]
  if code ~= OK then
    local _, err = pcall(fail, self, code)
    self:close()
    error(err, 0)
  end
  lib.sqlite3_busy_timeout(self.db, BUSY_MS)
  return self
end

--- Returns the stamp that files.lua keeps in the file's header.
---@return integer
function M:stamp() return query(self, "stamp")[1].stamp end

--- Sets the stamp, and checkpoints the log so that the stamp reaches the file's header.
---@param stamp integer
function M:set_stamp(stamp)
  exec(self, ("PRAGMA main.user_version = %d; PRAGMA main.wal_checkpoint(TRUNCATE)"):format(stamp))
end

---@return boolean
function M:has_values() return #query(self, "any_value") > 0 end

--- Raises unless the file is an undamaged store in a known format, with any prefix.
function M:verify()
  local verdict, found = query(self, "integrity")[1].verdict, query(self, "store_tables")[1]
  self.prefix = found and found.name:match "^([%w_]+)_store$"
  if verdict ~= "ok" or not self.prefix then
    local problem = verdict ~= "ok" and "is damaged: " .. verdict:gsub("%s+", " ") or "is not a dozor store"
    error({ message = self.path .. ": " .. problem, fatal = true }, 0)
  end
  common.check_format(self.path, (query(self, "store")[1] or {}).format)
end

--- Writes a snapshot of the records into an empty file. Other connections can commit in the meantime.
---@param file string
function M:copy_to(file) exec(self, "VACUUM INTO " .. quoted(file), "copying") end

function M:close()
  for _, statement in pairs(self.statements) do
    lib.sqlite3_finalize(statement)
  end
  lib.sqlite3_close_v2(self.db)
end

--- A transaction takes its write locks before it reads: SQLite cannot wait for them afterwards.
local function transact(self, batch, results)
  local writes, leases = false, false
  for i = 1, #batch do
    local name = batch[i][1]
    if common.WRITES[name] then writes = true end
    if common.LEASES[name] and batch[i][2] then leases = true end
  end
  self.claimed = nil
  change(self, "begin")
  if writes and not common.WRITES[batch[1][1]] then change(self, "lock") end
  if leases then change(self, "lock_leases") end
  for i, operation in ipairs(batch) do
    if operation[1] == "save" then
      results[i] = run_save(self, operation)
    else
      results[i] = operations[operation[1]](self, unpack(operation, 2))
    end
  end
  change(self, "commit")
end

--- Runs the operations in one transaction.
---@param batch any[][]
---@return any[] results
function M:commit(batch)
  if not self.is_ready then self:set_up() end
  local results = {}
  local ok, err = pcall(transact, self, batch, results)
  if ok then return results end
  if lib.sqlite3_get_autocommit(self.db) == 0 then lib.sqlite3_exec(self.db, "ROLLBACK", nil, nil, nil) end
  error(err, 0)
end

return M
