--- postgres.lua - the agent's records in a PostgreSQL database, which several nodes share. Keys and values
--- are bytea, sent in binary. A batch of saves is one statement. No transaction spans statements: each can be
--- repeated when the connection was lost.

local ffi = require "ffi"
local buffer = require "string.buffer"

ffi.cdef [[
typedef struct PGconn PGconn;
typedef struct PGresult PGresult;
PGconn *PQconnectdbParams(const char *const *, const char *const *, int);
void PQfinish(PGconn *);
int PQstatus(const PGconn *);
char *PQerrorMessage(const PGconn *);
PGresult *PQexec(PGconn *, const char *);
PGresult *PQprepare(PGconn *, const char *, const char *, int, const void *);
PGresult *PQexecPrepared(PGconn *, const char *, int, const char *const *, const int *, const int *, int);
int PQresultStatus(const PGresult *);
int PQntuples(const PGresult *);
char *PQgetvalue(const PGresult *, int, int);
int PQgetlength(const PGresult *, int, int);
int PQgetisnull(const PGresult *, int, int);
void PQclear(PGresult *);
]]

local M = {}
M.__index = M

local CONNECTED, COMMAND_OK, TUPLES_OK = 0, 1, 2
local BYTEA, BINARY = 17, 1

--- Timeouts for a server whose machine is gone: TCP alone waits up to two hours. The URL's own settings win.
local LIMITS =
  { connect_timeout = "10", keepalives_idle = "5", keepalives_interval = "1", tcp_user_timeout = "10000" }

local TABLE = [[
SET client_min_messages = warning;
DO $$ BEGIN
  CREATE TABLE IF NOT EXISTS dozor (key bytea PRIMARY KEY, owner bytea, value bytea);
EXCEPTION WHEN unique_violation OR duplicate_table THEN NULL; -- another node has just made it
END $$]]

local END_EARLIER = [[SELECT pg_terminate_backend(pid), pg_sleep(0.005) FROM pg_stat_activity
  WHERE application_name = current_setting('application_name') AND pid <> pg_backend_pid()]]

local STATEMENTS = {
  save = [[UPDATE dozor SET value = new.value FROM unnest($1::bytea[], $2::bytea[], $3::bytea[]) AS new (key, owner, value)
    WHERE dozor.key = new.key AND dozor.owner = new.owner RETURNING dozor.key, dozor.owner]],
  claim = [[INSERT INTO dozor (key, owner) SELECT * FROM unnest($1::bytea[], $2::bytea[]) ON CONFLICT (key)
    DO UPDATE SET owner = excluded.owner RETURNING key, value]],
  put = "INSERT INTO dozor (key, value) VALUES ($1::bytea, $2::bytea) ON CONFLICT (key) DO UPDATE SET value = excluded.value",
  add = "INSERT INTO dozor (key, value) VALUES ($1::bytea, $2::bytea) ON CONFLICT (key) DO NOTHING RETURNING key",
  get = "SELECT value FROM dozor WHERE key = $1::bytea",
  owner = "SELECT owner FROM dozor WHERE key = $1::bytea",
  drop = "DELETE FROM dozor WHERE key = $1::bytea RETURNING key",
  drop_value = "DELETE FROM dozor WHERE key = $1::bytea AND value = $2::bytea RETURNING key",
  clear = "DELETE FROM dozor WHERE key > $1::bytea AND key < $2::bytea RETURNING key",
  list = [[SELECT key, value FROM dozor WHERE key > $1::bytea AND key < $2::bytea AND value IS NOT NULL
    ORDER BY key LIMIT 1000]],
}

---@private
function M:fail()
  self.is_ready = false -- also a connection that stands may be of no use: its server has become a standby, say
  local text = ffi.string(self.lib.PQerrorMessage(self.connection)):gsub("%s+$", "")
  error({ message = "PostgreSQL: " .. text, fatal = false }, 0)
end

--- The rows' columns, one after another.
---@private
function M:rows(result, columns)
  local lib = self.lib
  local status = lib.PQresultStatus(result)
  if status ~= COMMAND_OK and status ~= TUPLES_OK then
    lib.PQclear(result)
    self:fail()
  end
  local rows = {}
  for row = 0, lib.PQntuples(result) - 1 do
    for column = 0, columns - 1 do
      local is_null = lib.PQgetisnull(result, row, column) == 1
      rows[#rows + 1] = not is_null
        and ffi.string(lib.PQgetvalue(result, row, column), lib.PQgetlength(result, row, column))
    end
  end
  lib.PQclear(result)
  return rows
end

--- The server goes on with the statement of an agent that was killed. Should that take longer than to save
--- the same again, and then something newer, the old would replace the new: so it is ended first.
---@private
function M:end_earlier()
  self:rows(self.lib.PQexec(self.connection, ("SET application_name = 'dozor %s'"):format(self.host)), 0)
  while #self:rows(self.lib.PQexec(self.connection, END_EARLIER), 1) > 0 do
  end
end

--- The list as C has it, with NULL at its end.
local function texts_of(list)
  local texts = ffi.new("const char *[?]", #list + 1)
  for i, text in ipairs(list) do
    texts[i - 1] = text
  end
  return texts
end

--- The table is made only at a host's start. If it is missing later, that is an error.
---@private
function M:connect(makes_table)
  self:close()
  local names, values = {}, {}
  for name, value in pairs(LIMITS) do
    names[#names + 1], values[#values + 1] = name, value
  end
  names[#names + 1], values[#values + 1] = "dbname", self.url
  self.connection = self.lib.PQconnectdbParams(texts_of(names), texts_of(values), 1)
  if self.lib.PQstatus(self.connection) ~= CONNECTED then self:fail() end
  self:end_earlier()
  if makes_table then self:rows(self.lib.PQexec(self.connection, TABLE), 0) end
  for name, sql in pairs(STATEMENTS) do
    self:rows(self.lib.PQprepare(self.connection, name, sql, 0, nil), 0)
  end
  self.is_ready = true
end

--- Raises { message =, fatal = } as every function here.
---@param url string "postgresql://user@host/database"
---@param host string what this life of the host has for itself
---@param later? boolean the first commit connects
function M.open(url, host, later)
  local found, lib = pcall(ffi.load, "libpq.so.5")
  if not found then
    error({ message = "this store needs PostgreSQL's library (Debian's libpq5): " .. lib, fatal = true }, 0)
  end
  local self = setmetatable({ lib = lib, url = url, host = host }, M)
  if not later then self:connect(true) end
  return self
end

function M:close() self.lib.PQfinish(self.connection) end

---@private
function M:run(name, columns, ...)
  local n = select("#", ...)
  local values, lengths, formats = ffi.new("const char *[?]", n), ffi.new("int[?]", n), ffi.new("int[?]", n)
  local texts = { ... } -- keeps them in place
  for i = 1, n do
    values[i - 1], lengths[i - 1], formats[i - 1] = texts[i], #texts[i], BINARY
  end
  return self:rows(
    self.lib.PQexecPrepared(self.connection, name, n, values, lengths, formats, BINARY),
    columns
  )
end

local word = ffi.new "uint32_t[1]"

local function put_word(out, number)
  word[0] = bit.bswap(number)
  out:putcdata(word, 4)
end

--- A one-dimensional bytea[] as PostgreSQL sends it.
local function array(list)
  local out = buffer.new()
  for _, number in ipairs { 1, 0, BYTEA, #list, 1 } do
    put_word(out, number)
  end
  for _, item in ipairs(list) do
    put_word(out, #item)
    out:put(item)
  end
  return out:get()
end

--- The batch's operations of that name: where their results belong, and their arguments column by column.
local function gather(batch, name)
  local places, keys, owners, values = {}, {}, {}, {}
  for i = 1, #batch, 4 do
    if batch[i] == name then
      local n = #places + 1
      places[n], keys[n], owners[n], values[n] = (i + 3) / 4, batch[i + 1], batch[i + 2], batch[i + 3]
    end
  end
  return places, keys, owners, values
end

--- One statement changes a row only once: of several claims to one record in a batch, the last wins.
---@private
function M:claim(batch, results)
  local places, keys, owners = gather(batch, "claim")
  if #places == 0 then return end
  local last, unique, their = {}, {}, {}
  for i, key in ipairs(keys) do
    last[key] = owners[i]
  end
  for key, owner in pairs(last) do
    unique[#unique + 1], their[#their + 1] = key, owner
  end
  local rows, found = self:run("claim", 2, array(unique), array(their)), {}
  for i = 1, #rows, 2 do
    found[rows[i]] = rows[i + 1]
  end
  for i, place in ipairs(places) do
    results[place] = found[keys[i]]
  end
end

---@private
function M:save(batch, results)
  local places, keys, owners, values = gather(batch, "save")
  if #places == 0 then return end
  local rows, saved = self:run("save", 2, array(keys), array(owners), array(values)), {}
  for i = 1, #rows, 2 do
    saved[rows[i]] = rows[i + 1]
  end
  for i, place in ipairs(places) do
    results[place] = saved[keys[i]] == owners[i]
  end
end

local operations = {}

function operations.put(self, key, _, value)
  self:run("put", 0, key, value)
  return true
end

function operations.add(self, key, _, value) return #self:run("add", 1, key, value) > 0 end

function operations.get(self, key) return self:run("get", 1, key)[1] or false end

function operations.owner(self, key) return self:run("owner", 1, key)[1] or false end

function operations.drop(self, key, _, value)
  local rows = value and self:run("drop_value", 1, key, value) or self:run("drop", 1, key)
  return #rows > 0
end

function operations.clear(self, after, before) return #self:run("clear", 1, after, before) end

function operations.list(self, after, before) return self:run("list", 2, after, before) end

---@private
function M:apply(batch)
  local results = {}
  self:claim(batch, results)
  self:save(batch, results)
  for i = 1, #batch, 4 do
    local operation = operations[batch[i]]
    if operation then results[(i + 3) / 4] = operation(self, batch[i + 1], batch[i + 2], batch[i + 3]) end
  end
  return results
end

--- A connection that was lost while nothing was saved is no outage: a new one is tried at once.
---@param batch any[] four values each, see agent.lua
---@return any[] results
function M:commit(batch)
  if self.is_ready then
    local ok, results = pcall(self.apply, self, batch)
    if ok then return results end
  end
  self:connect()
  return self:apply(batch)
end

return M
