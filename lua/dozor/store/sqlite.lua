--- sqlite.lua - the agent's records in an SQLite file.
--- The library is loaded when the file is opened, so that the program itself is not linked with it.

local ffi = require "ffi"

ffi.cdef [[
typedef struct sqlite3 sqlite3;
typedef struct sqlite3_stmt sqlite3_stmt;
int sqlite3_open_v2(const char *, sqlite3 **, int, const char *);
int sqlite3_close_v2(sqlite3 *);
int sqlite3_exec(sqlite3 *, const char *, void *, void *, char **);
int sqlite3_busy_timeout(sqlite3 *, int);
int sqlite3_get_autocommit(sqlite3 *);
int sqlite3_prepare_v2(sqlite3 *, const char *, int, sqlite3_stmt **, const char **);
int sqlite3_bind_text(sqlite3_stmt *, int, const char *, int, intptr_t);
int sqlite3_bind_blob(sqlite3_stmt *, int, const char *, int, intptr_t);
int sqlite3_step(sqlite3_stmt *);
int sqlite3_reset(sqlite3_stmt *);
int sqlite3_finalize(sqlite3_stmt *);
int sqlite3_changes(sqlite3 *);
int sqlite3_clear_bindings(sqlite3_stmt *);
int sqlite3_column_type(sqlite3_stmt *, int);
const char *sqlite3_column_blob(sqlite3_stmt *, int);
int sqlite3_column_bytes(sqlite3_stmt *, int);
const char *sqlite3_errmsg(sqlite3 *);
int sqlite3_system_errno(sqlite3 *);
]]

local M = {}
M.__index = M

local OK, ROW, DONE, NULL = 0, 100, 101, 5
local READWRITE, CREATE = 2, 4
local STATIC = 0 -- bound bytes stay in place until the statement has run
local BUSY_MS = 10000

--- Trying again does not help.
local HOPELESS = { [11] = true, [14] = true, [26] = true } -- corrupt, cannot open, not a database

local STATEMENTS = {
  begin = "BEGIN IMMEDIATE",
  commit = "COMMIT",
  save = "UPDATE dozor SET value = ?3 WHERE key = ?1 AND owner = ?2",
  claim = "INSERT INTO dozor (key, owner) VALUES (?1, ?2) ON CONFLICT (key) DO UPDATE SET owner = ?2 RETURNING value",
  put = "INSERT INTO dozor (key, value) VALUES (?1, ?3) ON CONFLICT (key) DO UPDATE SET value = ?3",
  add = "INSERT INTO dozor (key, value) VALUES (?1, ?3) ON CONFLICT (key) DO NOTHING",
  get = "SELECT value FROM dozor WHERE key = ?1",
  owner = "SELECT owner FROM dozor WHERE key = ?1",
  drop = "DELETE FROM dozor WHERE key = ?1 AND (?3 IS NULL OR value = ?3)",
  clear = "DELETE FROM dozor WHERE key > ?1 AND key < ?2",
  list = "SELECT key, value FROM dozor WHERE key > ?1 AND key < ?2 AND value IS NOT NULL ORDER BY key LIMIT 1000",
}

---@private
function M:fail(code, subject)
  local text, errno = ffi.string(self.lib.sqlite3_errmsg(self.db)), self.lib.sqlite3_system_errno(self.db)
  if errno ~= 0 then text = text .. ": " .. require("dozor.store.agent").error_text(errno) end
  error({ message = (subject or self.path) .. ": " .. text, fatal = HOPELESS[code % 256] or false }, 0)
end

---@private
function M:exec(sql)
  local code = self.lib.sqlite3_exec(self.db, sql, nil, nil, nil)
  if code ~= OK then self:fail(code) end
end

---@private
function M:prepare(sql)
  local out = ffi.new "sqlite3_stmt *[1]"
  local code = self.lib.sqlite3_prepare_v2(self.db, sql, #sql, out, nil)
  if code ~= OK then self:fail(code) end
  return out[0]
end

---@private
function M:set_up()
  self:exec "PRAGMA journal_mode = WAL"
  self:exec("PRAGMA synchronous = " .. (self.flush and "FULL" or "NORMAL"))
  self:exec "CREATE TABLE IF NOT EXISTS dozor (key TEXT PRIMARY KEY, owner TEXT, value BLOB) WITHOUT ROWID"
  for name, sql in pairs(STATEMENTS) do
    self.statements[name] = self.statements[name] or self:prepare(sql)
  end
  self.is_ready = true
end

--- Opens the file, or makes it. Raises { message =, fatal = } as every function here.
---@param path string
---@param flush boolean is each commit on the disk when it is acknowledged, or only safe from a crash of the program?
---@param later? boolean what needs room on the disk is left to the first commit
function M.open(path, flush, later)
  local found, lib = pcall(ffi.load, "libsqlite3.so.0")
  if not found then
    error({ message = "a store needs SQLite (Debian's libsqlite3-0): " .. lib, fatal = true }, 0)
  end
  local out = ffi.new "sqlite3 *[1]"
  local self = setmetatable({ lib = lib, path = path, flush = flush, statements = {} }, M)
  local code = lib.sqlite3_open_v2(path, out, READWRITE + CREATE, nil)
  self.db = out[0]
  if code ~= OK then self:fail(code) end
  lib.sqlite3_busy_timeout(self.db, BUSY_MS)
  if not later then self:set_up() end
  return self
end

--- Writes the records of this moment into an empty file. Other connections go on committing meanwhile.
---@param file string
function M:copy_to(file)
  local code =
    self.lib.sqlite3_exec(self.db, ("VACUUM INTO '%s'"):format((file:gsub("'", "''"))), nil, nil, nil)
  if code ~= OK then self:fail(code, "copying") end
end

function M:close()
  for _, statement in pairs(self.statements) do
    self.lib.sqlite3_finalize(statement)
  end
  self.lib.sqlite3_close_v2(self.db)
end

---@private
function M:column(statement, i)
  if self.lib.sqlite3_column_type(statement, i) == NULL then return false end
  return ffi.string(self.lib.sqlite3_column_blob(statement, i), self.lib.sqlite3_column_bytes(statement, i))
end

--- Runs a statement to its end. The columns of the rows it gave, one after another, or nil.
---@private
function M:run(name, a, b, value, columns)
  local lib, statement, rows = self.lib, self.statements[name], nil
  if a then lib.sqlite3_bind_text(statement, 1, a, #a, STATIC) end
  if b then lib.sqlite3_bind_text(statement, 2, b, #b, STATIC) end
  if value then lib.sqlite3_bind_blob(statement, 3, value, #value, STATIC) end
  local code = lib.sqlite3_step(statement)
  while code == ROW do
    rows = rows or {}
    for i = 0, columns - 1 do
      rows[#rows + 1] = self:column(statement, i)
    end
    code = lib.sqlite3_step(statement)
  end
  lib.sqlite3_reset(statement)
  lib.sqlite3_clear_bindings(statement) -- a parameter that the next run leaves out is NULL
  if code ~= DONE then self:fail(code) end
  return rows
end

local operations = {}

function operations.save(self, key, owner, value)
  self:run("save", key, owner, value)
  return self.lib.sqlite3_changes(self.db) == 1
end

function operations.claim(self, key, owner) return self:run("claim", key, owner, nil, 1)[1] end

function operations.put(self, key, _, value)
  self:run("put", key, nil, value)
  return true
end

function operations.add(self, key, _, value)
  self:run("add", key, nil, value)
  return self.lib.sqlite3_changes(self.db) == 1
end

function operations.get(self, key) return (self:run("get", key, nil, nil, 1) or { false })[1] end

function operations.owner(self, key) return (self:run("owner", key, nil, nil, 1) or { false })[1] end

function operations.drop(self, key, _, value)
  self:run("drop", key, nil, value)
  return self.lib.sqlite3_changes(self.db) == 1
end

function operations.clear(self, after, before)
  self:run("clear", after, before)
  return self.lib.sqlite3_changes(self.db)
end

function operations.list(self, after, before) return self:run("list", after, before, nil, 2) or {} end

--- All of them or none: four values each, see agent.lua.
---@param batch any[]
---@return any[] results
function M:commit(batch)
  if not self.is_ready then self:set_up() end
  local results, n = {}, 0
  local ok, err = pcall(function()
    self:run "begin"
    for i = 1, #batch, 4 do
      n = n + 1
      results[n] = operations[batch[i]](self, batch[i + 1], batch[i + 2], batch[i + 3])
    end
    self:run "commit"
  end)
  if ok then return results end
  if self.lib.sqlite3_get_autocommit(self.db) == 0 then
    self.lib.sqlite3_exec(self.db, "ROLLBACK", nil, nil, nil)
  end
  error(err, 0)
end

return M
