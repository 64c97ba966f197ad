--- pg.lua - `require "dozor.pg"`: one connection to PostgreSQL, using libpq's asynchronous interface, so that
--- only the calling process waits. behaviors/postgres.lua is a pool of these connections, and documents the
--- conversion of parameters and rows.
---
--- The first query opens the connection, and a later query reopens it if it was lost. The connection is
--- closed when the process that opened it ends. Only one process may use a connection.

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local ffi = require "ffi"
local gate = require "dozor.runtime.gate"
local hosts = require "dozor.pg.hosts"
local io = require "dozor.runtime.io"
local json = require "dozor.json"
local libpq = require "dozor.store.postgres.libpq"
local statements = require "dozor.pg.statements"
local pg_values = require "dozor.pg.values"

local M = { bytes = pg_values.bytes }

local POLLING_FAILED, POLLING_READING, POLLING_OK = 0, 1, 3
local EMPTY_QUERY, FATAL_ERROR, SINGLE_TUPLE = 0, 7, 9
local TRANSACTION_IDLE = 0
local READ_ONLY_TRANSACTION = "25006"
local ERROR_FIELDS = { sqlstate = "C", detail = "D", hint = "H", constraint = "n" }
local MAX_RESULT_BYTES = 12 * 1024 * 1024 -- so that the rows fit into a message
local ROWS_PER_TURN = 256

--- Default settings, which the URL can override. Without keepalives, an idle connection would not notice that
--- the server's machine is gone.
local DEFAULTS = { client_encoding = "UTF8", fallback_application_name = "dozor", keepalives_idle = "30" }

--- Configures a session. Notices are turned off, because libpq would print them to stderr. Without
--- extra digits, the server would round each float8.
local SETUP = "SET client_min_messages = error; SET bytea_output = hex; SET extra_float_digits = 3;"
--- Makes the server cancel a statement whose connection we have closed. Servers before version 14, and those
--- on Windows, reject this setting.
local CANCEL_ON_CLOSE = "SET client_connection_check_interval = 50;"

--- The steps of DISCARD ALL, except for DISCARD PLANS. DISCARD ALL itself cannot share a query with SETUP.
--- Without RESET ROLE, servers from before November 2024 would drop the role that the URL has set.
local RESET = "CLOSE ALL; SET SESSION AUTHORIZATION DEFAULT; RESET ROLE; RESET ALL; DEALLOCATE ALL;"
  .. "UNLISTEN *; SELECT pg_catalog.pg_advisory_unlock_all(); DISCARD TEMP; DISCARD SEQUENCES;"

local VOLATILE_QUERY = "SELECT 1 FROM pg_catalog.pg_proc WHERE proname = $1 AND provolatile = 'v' LIMIT 1"

local TYPE_QUERY = [[SELECT typbasetype AS base, typelem AS element, typdelim::text AS delimiter,
  typoutput = 'pg_catalog.array_out'::regproc AS is_array FROM pg_catalog.pg_type WHERE oid = $1]]

local lib ---@type ffi.namespace*

local function failure(code, text, fields) return core.make_error(code, "PostgreSQL: " .. text, fields) end

local function text_of(pointer) return pointer ~= nil and ffi.string(pointer) or nil end

local function one_line(text) return (text:gsub("%s+", " "):gsub(" $", "")) end

-- --------------------------------------------------------------------------------------------- connecting --

---@class dozor.pg.ConnectionImpl : dozor.pg.Connection
---@field settings table<string, string>
---@field source? dozor.pg.Source nil if the connection's statements are not measured
---@field private statement? dozor.pg.Statement the one that is running
---@field private handle? ffi.cdata* the PGconn; nil while the connection is closed
---@field private result? ffi.cdata* the PGresult that is being read
---@field keeps_settings? true the session is not configured, because a pooler may pass it on
---@field private setup string the statements that configure a new or reset session
---@field private types table<integer, dozor.pg.Type> a cache of the server's types, by OID
---@field private volatile table<string, boolean> by name: true if the server has such a volatile function
---@field private is_demoted? boolean the server has refused a write, so another server may now be the primary
local Connection = {}
Connection.__index = Connection

--- Closes the connection, which rolls back any open transaction. The next query reopens the connection.
function Connection:close()
  local result, handle = self.result, self.handle
  self.handle = nil -- before freeing, because this function runs again if the process is killed meanwhile
  self.result = nil
  self.is_demoted = nil

  if result then lib.PQclear(result) end
  if handle then lib.PQfinish(handle) end
end

local function last_error(self) return one_line(ffi.string(lib.PQerrorMessage(self.handle))) end

local function wait_until(self, events, deadline)
  local left = deadline - core.now()
  return left > 0 and io.wait(lib.PQsocket(self.handle), events, left)
end

local LEAST_READ_BYTES = 1024 -- libpq reads more, except for a short TLS record

--- Returns false after the deadline, once the input that has already arrived has been read. Reports the
--- running statement as soon as it becomes slow.
local function wait(self, events, deadline)
  local slow_at = self.statement and self.statement.slow_at
  if slow_at and slow_at < deadline then
    if wait_until(self, events, slow_at) then return true end
    local session = lib.PQbackendPID(self.handle)
    statements.report_slow(self.statement, session ~= 0 and session or nil)
  end

  if deadline > core.now() then return wait_until(self, events, deadline) end

  local fd = lib.PQsocket(self.handle)
  return io.poll({ [fd] = events }, 0)[fd] ~= nil and io.may_read_late(self, deadline, fd, LEAST_READ_BYTES)
end

--- Connects to one address. Returns nil on success, or else the reason for the failure.
local function try_address(self, target, deadline)
  local names, texts = {}, {}
  for name, value in pairs(self.settings) do
    names[#names + 1] = name
    texts[#texts + 1] = target[name] or value
  end

  self.handle = lib.PQconnectStartParams(libpq.strings(names), libpq.strings(texts), 0)
  local state = lib.PQsocket(self.handle) < 0 and POLLING_FAILED
  while state ~= POLLING_OK and state ~= POLLING_FAILED do
    if not wait(self, state == POLLING_READING and io.READ or io.WRITE, deadline) then break end
    state = lib.PQconnectPoll(self.handle)
  end
  if state == POLLING_OK and lib.PQsetnonblocking(self.handle, 1) == 0 then return nil end

  local why = state == POLLING_FAILED and last_error(self)
    or ("timed out connecting to '%s'"):format(target.host)
  self:close()
  return why
end

local function connect(self, deadline)
  local why = hosts.try_each(self.settings, deadline, function(...) return try_address(self, ...) end)
  if why then error(failure("connect_failed", why), 0) end
end

-- ------------------------------------------------------------------------------------------------ queries --

local function fail_lost(self, why)
  error(failure("connection_lost", (why or last_error(self)) .. "; the statement may have been executed"), 0)
end

local function exchange(self, events, deadline)
  if not wait(self, events, deadline) then
    error(failure("timeout", "timed out waiting for the result; the statement may have been executed"), 0)
  end

  -- One read may leave the rest of a TLS record inside OpenSSL, where poll does not see it.
  local handle = self.handle
  return lib.PQconsumeInput(handle) == 1 and (lib.PQisBusy(handle) == 0 or lib.PQconsumeInput(handle) == 1)
end

local function fail_too_large()
  error(failure("too_large", "the result is larger than 12 MB; use LIMIT or a cursor"), 0)
end

local function flush(self, deadline)
  while true do
    local left = lib.PQflush(self.handle)
    if left == 0 then return end
    if left < 0 or not exchange(self, io.READ + io.WRITE, deadline) then fail_lost(self) end
  end
end

local function send(self, sql, texts, count, deadline)
  local handle, pointers = self.handle, ffi.new("const char *[?]", count + 1)
  for position, text in pairs(texts) do
    pointers[position - 1] = text
  end

  local sent
  if count == 0 then
    sent = lib.PQsendQuery(handle, sql)
  else
    sent = lib.PQsendQueryParams(handle, sql, count, nil, pointers, nil, nil, 0)
  end
  if sent == 0 then fail_lost(self) end

  lib.PQsetSingleRowMode(handle) -- libpq would otherwise collect a result of any size
  flush(self, deadline)
end

--- Waits until the next result has arrived. Returns false if the connection is lost. libpq would buffer a row
--- of any size, so if one read is not enough, the further input is measured against the size limit.
local function await_result(self, deadline)
  local handle, reads = self.handle, 0
  local received
  while lib.PQstatus(handle) == libpq.CONNECTION_OK do
    if lib.PQisBusy(handle) == 0 then return true end

    if reads == 1 then
      received = io.input_meter(lib.PQsocket(handle))
    elseif received and received() > MAX_RESULT_BYTES then
      fail_too_large()
    end

    if not exchange(self, io.READ, deadline) then return false end
    reads = reads + 1
  end
  return false
end

--- Calls `take(outcome, result, types)` for each result of one query.
local function read_results(self, outcome, take, deadline)
  while await_result(self, deadline) do
    local result = lib.PQgetResult(self.handle)
    if result == nil then return end

    self.result = result
    take(outcome, result, self.types)
    self.result = nil -- first, or a kill between these lines would make `close` free it again
    lib.PQclear(result)
  end

  fail_lost(self, outcome.error and outcome.error.message:gsub("^PostgreSQL: ", ""))
end

local function error_of(result)
  local fields = {}
  for name, letter in pairs(ERROR_FIELDS) do
    fields[name] = text_of(lib.PQresultErrorField(result, letter:byte()))
  end
  local message = text_of(lib.PQresultErrorField(result, libpq.DIAG_MESSAGE_PRIMARY))
  return message and failure("sql_error", message, fields)
end

--- Returns each column whose name an earlier column has too, as `{ name, earlier, later }`.
local function find_namesakes(result)
  local columns, namesakes = {}, {}
  for column = 0, lib.PQnfields(result) - 1 do
    local name = assert(text_of(lib.PQfname(result, column)))
    if columns[name] then
      table.insert(namesakes, { name = name, earlier = columns[name], later = column })
    end
    columns[name] = column
  end
  return namesakes
end

--- Sets `differs` and `is_stored` in each pair of namesakes whose values differ in this row.
local function compare_namesakes(namesakes, result)
  for _, pair in ipairs(namesakes) do
    local a, b = pair.earlier, pair.later
    local is_same = lib.PQgetisnull(result, 0, a) == lib.PQgetisnull(result, 0, b)
      and text_of(lib.PQgetvalue(result, 0, a)) == text_of(lib.PQgetvalue(result, 0, b))
    if not is_same then
      pair.differs = true
      pair.is_stored = lib.PQftable(result, a) ~= 0 or lib.PQftable(result, b) ~= 0
    end
  end
end

--- Appends a row to `outcome.rows`. A value whose type has not been looked up yet stays a string, and is
--- listed in `outcome.undecoded`.
local function add_row(outcome, result, types)
  outcome.namesakes = outcome.namesakes or find_namesakes(result)
  compare_namesakes(outcome.namesakes, result)

  local row = {}
  outcome.bytes = outcome.bytes + 8
  for column = 0, lib.PQnfields(result) - 1 do
    if lib.PQgetisnull(result, 0, column) == 0 then
      local name, length = ffi.string(lib.PQfname(result, column)), lib.PQgetlength(result, 0, column)
      outcome.bytes = outcome.bytes + #name + length + 8
      if outcome.bytes > MAX_RESULT_BYTES then fail_too_large() end

      local oid, value = lib.PQftype(result, column), ffi.string(lib.PQgetvalue(result, 0, column), length)
      local known = types[oid]
      if not known then
        table.insert(outcome.undecoded, { row = row, name = name, text = value, oid = oid })
      elseif known.decode then
        value = known.decode(value)
      end
      row[name] = value
    end
  end

  if outcome.bytes > MAX_RESULT_BYTES then fail_too_large() end
  outcome.rows[#outcome.rows + 1] = row
  -- Yield now and then, so that a large result does not hold up the worker's other processes.
  if #outcome.rows % ROWS_PER_TURN == 0 then io.sleep(0) end
end

local function take_error(outcome, result)
  if lib.PQresultStatus(result) == FATAL_ERROR then outcome.error = outcome.error or error_of(result) end
end

local function take_result(outcome, result, types)
  local status = lib.PQresultStatus(result)
  if status == FATAL_ERROR then return take_error(outcome, result) end

  if outcome.command then -- the rows so far were those of an earlier statement
    outcome.rows = json.list()
    outcome.undecoded = {}
    outcome.bytes = 0
    outcome.command = nil
    outcome.namesakes = nil
  end

  if status == SINGLE_TUPLE then return add_row(outcome, result, types) end
  if status ~= libpq.COMMAND_OK and status ~= libpq.TUPLES_OK and status ~= EMPTY_QUERY then
    error(failure("bad_argument", "COPY to or from the client is not supported"), 0)
  end

  outcome.command = text_of(lib.PQcmdStatus(result))
  outcome.count = tonumber(text_of(lib.PQcmdTuples(result)))
end

--- Executes a statement. An SQL error is returned in `outcome.error`. A raised error means that the
--- connection is no longer usable.
local function execute(self, sql, texts, count, deadline)
  local outcome = { rows = json.list(), undecoded = {}, bytes = 0 }
  send(self, sql, texts, count, deadline)
  read_results(self, outcome, take_result, deadline)
  if not outcome.error and not outcome.command then fail_lost(self) end
  return outcome
end

-- -------------------------------------------------------------------------------------------------- types --

--- Looks up a type in the server's catalogue. Enums, domains, extension types and their arrays have different
--- OIDs in each database.
local function type_of(self, oid, deadline)
  if self.types[oid] then return self.types[oid] end

  local outcome = execute(self, TYPE_QUERY, { ("%.0f"):format(oid) }, 1, deadline)
  if outcome.error then fail_lost(self, "cannot read pg_type: " .. outcome.error.message) end

  local row = outcome.rows[1]
  if row and row.base ~= 0 then
    self.types[oid] = type_of(self, row.base, deadline)
  elseif row and row.is_array then
    self.types[oid] = pg_values.array_of(type_of(self, row.element, deadline), row.delimiter)
  else
    self.types[oid] = pg_values.TEXT
  end
  return self.types[oid]
end

local TYPE_LOOKUP_MS = 5000

--- Decodes the values whose types the connection has not seen before. The statement has already succeeded, so
--- the lookups get time of their own, even if a long turn has used up the statement's.
local function decode_rest(self, outcome, deadline)
  deadline = math.max(deadline, core.now() + TYPE_LOOKUP_MS)
  for i, field in ipairs(outcome.undecoded) do
    local decode = type_of(self, field.oid, deadline).decode
    local is_replaced = field.row[field.name] ~= field.text -- a later column may have the same name
    if decode and not is_replaced then field.row[field.name] = decode(field.text) end
    if i % ROWS_PER_TURN == 0 then io.sleep(0) end
  end
end

--- Returns an error if a row has lost one of two columns with the same name. The result of a function that is
--- called for its effect, such as setval, may be lost. The server names that column after the function, and
--- lists the function as volatile.
local function refuse_lost_column(self, outcome, deadline)
  for _, pair in ipairs(outcome.namesakes or {}) do
    local name, volatile = pair.name, self.volatile
    if pair.differs and not pair.is_stored and not volatile[name] then
      local lookup_deadline = math.max(deadline, core.now() + TYPE_LOOKUP_MS)
      volatile[name] = execute(self, VOLATILE_QUERY, { name }, 1, lookup_deadline).rows[1] ~= nil
    end

    if pair.differs and (pair.is_stored or not volatile[name]) then
      local text =
        "the result has two different columns named '%s'; rename one with AS. The statement was executed"
      return failure("bad_argument", text:format(name))
    end
  end
end

local function take_description(outcome, result)
  take_error(outcome, result)
  for position = 1, lib.PQnparams(result) do
    outcome.oids[position] = lib.PQparamtype(result, position - 1)
  end
end

--- Asks the server for the types of the parameters at these positions, without executing the statement. The
--- pipeline takes one round trip, and keeps both steps on one server connection of a proxy such as PgBouncer.
local function describe(self, sql, positions, deadline)
  local handle, outcome = self.handle, { oids = {}, types = {} }
  local is_sent = lib.PQenterPipelineMode(handle) == 1
    and lib.PQsendPrepare(handle, "", sql, 0, nil) == 1
    and lib.PQsendDescribePrepared(handle, "") == 1
    and lib.PQpipelineSync(handle) == 1
  if not is_sent then fail_lost(self) end
  flush(self, deadline)

  for _ = 1, 3 do -- the results of the prepare, the describe and the sync
    read_results(self, outcome, take_description, deadline)
  end
  if lib.PQexitPipelineMode(handle) == 0 then fail_lost(self) end

  for _, position in ipairs(positions) do
    local oid = outcome.oids[position]
    if oid then outcome.types[position] = type_of(self, oid, deadline) end
  end
  return outcome
end

-- ----------------------------------------------------------------------------------------------- sessions --

--- True while a transaction is open.
---@return boolean
function Connection:in_transaction()
  return self.handle ~= nil and lib.PQtransactionStatus(self.handle) ~= TRANSACTION_IDLE
end

--- Runs statements whose results are not needed. Returns false if the server reports an error.
local function configure(self, sql, deadline)
  local outcome = {}
  send(self, sql, {}, 0, deadline)
  read_results(self, outcome, take_error, deadline)
  return not outcome.error
end

local function set_up(self, deadline)
  self.types = setmetatable({}, { __index = pg_values.TYPES })
  self.volatile = {}
  if self.keeps_settings then return end

  self.setup = SETUP .. CANCEL_ON_CLOSE
  if configure(self, self.setup, deadline) then return end

  self.setup = SETUP
  configure(self, self.setup, deadline)
end

--- Opens the connection if necessary. If the server has sent data to an idle connection, it is about to close
--- that connection. The statement has not been sent yet, so reconnecting is safe unless a transaction is
--- open.
local function open(self, deadline)
  if self.handle and not self:in_transaction() then
    if self.is_demoted or next(io.poll({ [lib.PQsocket(self.handle)] = io.READ }, 0)) then self:close() end
  end
  if self.handle then return end

  io.resources()[self] = self.close
  connect(self, deadline)

  local ok, err = pcall(set_up, self, deadline)
  ---@cast err dozor.Error
  if not ok then error(failure("connect_failed", "cannot set up the new connection: " .. err.code), 0) end
end

local function open_and_describe(self, sql, positions, deadline)
  open(self, deadline)
  return describe(self, sql, positions, deadline)
end

local function open_and_execute(self, sql, texts, count, deadline)
  open(self, deadline)
  local outcome = execute(self, sql, texts, count, deadline)
  outcome.error = outcome.error or refuse_lost_column(self, outcome, deadline)
  if not outcome.error then decode_rest(self, outcome, deadline) end
  return outcome
end

--- Runs `step` and returns its outcome, or raises the outcome's SQL error. If `step` itself raises an error,
--- the connection is closed first.
local function attempt(self, step, ...)
  local ok, outcome = pcall(step, self, ...)
  if not ok then
    self:close()
    error(outcome, 0)
  end
  if not outcome.error then return outcome end

  if outcome.error.sqlstate == READ_ONLY_TRANSACTION then self.is_demoted = true end
  error(outcome.error, 0)
end

local function encode_parameters(self, sql, parameters, count, deadline)
  local texts, lists = {}, {}
  for position = 1, count do
    if pg_values.is_list(parameters[position]) then
      lists[#lists + 1] = position
    else
      texts[position] = pg_values.encode(position, parameters[position])
    end
  end
  if #lists == 0 then return texts end

  local types = attempt(self, open_and_describe, sql, lists, deadline).types
  for _, position in ipairs(lists) do
    texts[position] = pg_values.encode(position, parameters[position], types[position])
  end
  return texts
end

local function run_statement(self, sql, parameters, count, deadline)
  local texts = encode_parameters(self, sql, parameters, count, deadline)
  return attempt(self, open_and_execute, sql, texts, count, deadline)
end

local function run_measured(self, sql, ...)
  local statement = statements.begin(self.source, sql)
  self.statement = statement
  local ok, outcome = pcall(run_statement, self, sql, ...)
  self.statement = nil

  statements.finish(statement, not ok and (outcome.code or "error") or nil)
  if not ok then error(outcome, 0) end
  return outcome
end

--- Resets the session to its initial state. Waits. Never raises an error: if the connection is in a
--- transaction or cannot be reset, it is closed instead.
---@param timeout_ms? number default 30000
function Connection:reset(timeout_ms)
  if self:in_transaction() then self:close() end
  if not self.handle then return end

  local ok, is_reset = pcall(configure, self, RESET .. self.setup, core.now() + (timeout_ms or 30000))
  if not ok or not is_reset then self:close() end
end

--- Runs a statement once, and waits for its result. SQL without parameters may contain several statements, in
--- which case the result of the last one is returned.
---
--- `_meta/pg.lua` lists the errors. After `connection_lost`, `timeout` or `too_large`, the connection is
--- closed.
---@param sql string with $1, $2, ... for the parameters
---@param parameters? table a list; if the last parameter is nil, the field `n` must be the count
---@param timeout_ms? number the total time limit for connecting and receiving the result; default 30000
---@return table[] rows
---@return integer count of rows that were returned or changed
---@return string command the server's tag, such as "INSERT 0 1"
function Connection:query(sql, parameters, timeout_ms)
  if type(sql) ~= "string" or sql:find("\0", 1, true) then check.fail("sql", "a string", sql) end
  core.check_effect "dozor.pg"
  if core.simulated then
    local how =
      'replace the queries with test.stub("postgres", { query = ... }), or run dozor test --real-time'
    error(failure("not_in_simulation", "tests and simulations have no network; " .. how), 0)
  end
  gate.pass()

  parameters = parameters or {}
  local count = parameters.n or table.maxn(parameters)
  if count > 65535 then check.fail("parameters", "at most 65535 values", count) end

  local deadline = core.now() + (timeout_ms or 30000)
  local run = self.source and run_measured or run_statement
  local outcome = run(self, sql, parameters, count, deadline)
  return outcome.rows, outcome.count or #outcome.rows, outcome.command
end

--- Parses a URL into connection settings, and fills in the defaults that `connect` needs.
local function parse(url)
  local settings, problem = libpq.parse(url)
  if not settings then
    error(failure("bad_argument", 'url must look like "postgresql://user@host/database", but ' .. problem), 0)
  end

  for name, value in pairs(DEFAULTS) do
    settings[name] = settings[name] or value
  end
  for _, name in ipairs { "host", "hostaddr", "port", "connect_timeout" } do
    settings[name] = settings[name] or os.getenv("PG" .. name:upper()) or ""
  end
  settings.target_session_attrs = settings.target_session_attrs or os.getenv "PGTARGETSESSIONATTRS"
  return settings
end

--- Creates a connection without opening it. Does not wait. Raises `bad_argument`, or `io` if libpq is not
--- installed.
---@param url string a connection URI or a keyword/value string, in libpq's syntax
---@param pool? dozor.Pid the pool under whose name the statements are measured and logged
---@return dozor.pg.Connection
function M.new(url, pool)
  if type(url) ~= "string" then
    check.fail("url", 'a string such as "postgresql://user@host/database"', url)
  end
  local is_pid = type(pool) == "string" and core.alive_local(pool) ~= nil
  if pool ~= nil and not is_pid then check.fail("pool", "the pid of a pool on this node", pool) end

  if core.simulated then return setmetatable({}, Connection) end
  local loaded, why = libpq.load()
  if not loaded then errors.raise("io", assert(why)) end
  lib = loaded
  return setmetatable({ settings = parse(url), source = { url = url, pool = pool } }, Connection)
end

return M
