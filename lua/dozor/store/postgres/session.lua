--- session.lua - the agent's connection to PostgreSQL. A list of transactions takes one round trip,
--- with parameters and results in binary. The module prepares statements only on a direct connection to the
--- server, so it works behind a pooler in transaction mode.
--- Every function raises { message =, fatal = }.

local ffi = require "ffi"
local buffer = require "string.buffer"
local libpq = require "dozor.store.postgres.libpq"
local table_new = require "table.new"
local posix = require "dozor.store.common.posix"
local util = require "dozor.runtime.util"

local M = {}
M.__index = M

local lib

local BOOL, BYTEA, INT8, TEXT = 16, 17, 20, 25 -- type ids
local BINARY = 1

--- The default connection options; the URL's own options take precedence. Without the timeouts, TCP waits up
--- to two hours for a machine that is gone. `tcp_user_timeout` also limits the wait for each address of the
--- URL, and does not affect a server that is only slow. When a primary vanishes, this timeout elapses twice
--- before a node reaches the standby.
local DEFAULTS = {
  connect_timeout = "5",
  keepalives_idle = "1",
  keepalives_interval = "1",
  tcp_user_timeout = "1000",
  target_session_attrs = "read-write",
  fallback_application_name = "dozor",
}

local REQUIRED = { client_encoding = "UTF8" }

-- ------------------------------------------------------------------------------------------------- values --

local word, long = ffi.new "int32_t[1]", ffi.new "int64_t[1]"
local out = buffer.new()

local function put_word(number)
  word[0] = bit.bswap(number)
  out:putcdata(word, 4)
end

local function put_long(number)
  long[0] = number
  long[0] = bit.bswap(long[0])
  out:putcdata(long, 8)
end

--- Encodes a bigint parameter. False becomes NULL.
---@param number integer|false
---@return string|false
function M.integer(number)
  if not number then return false end
  put_long(number)
  return out:get()
end

local ELEMENTS = { bytes = BYTEA, integer = INT8, text = TEXT, boolean = BOOL }

--- Encodes one column of the rows as an array parameter. False becomes NULL.
---@param kind "bytes"|"integer"|"text"|"boolean"
---@param rows table[]
---@param column integer|string
---@return string
function M.array(kind, rows, column)
  put_word(1) -- dimensions
  put_word(1) -- may have NULLs
  put_word(ELEMENTS[kind])
  put_word(#rows)
  put_word(1) -- the first index

  for i = 1, #rows do
    local item = rows[i][column]
    if not item then
      -- The length -1 means NULL.
      put_word(-1)
    elseif kind == "integer" then
      put_word(8)
      put_long(item)
    else
      item = item == true and "\1" or item
      put_word(#item)
      out:put(item)
    end
  end

  return out:get()
end

--- Like `array`, but encodes the first row's value as a plain parameter.
---@return string|false
function M.first_value(kind, rows, column)
  local item = rows[1][column] or false
  if kind == "integer" then return M.integer(item) end
  return item == true and "\1" or item
end

local function value_at(result, row, column, kind)
  if lib.PQgetisnull(result, row, column) == 1 then return false end

  local bytes = lib.PQgetvalue(result, row, column)
  if kind == BOOL then return bytes[0] == 1 end
  if kind ~= INT8 then return ffi.string(bytes, lib.PQgetlength(result, row, column)) end
  ffi.copy(long, bytes, 8)
  return tonumber(bit.bswap(long[0]))
end

local function rows_of(result)
  local count, columns = lib.PQntuples(result), lib.PQnfields(result)
  local rows = table_new(count, 0)
  for row = 1, count do
    rows[row] = table_new(0, columns + 1) -- with room for a field of the caller
  end

  for column = 0, columns - 1 do
    local name, kind = ffi.string(lib.PQfname(result, column)), lib.PQftype(result, column)
    for row = 1, count do
      rows[row][name] = value_at(result, row - 1, column, kind)
    end
  end
  return rows
end

-- --------------------------------------------------------------------------------------------- connection --

local function failure(text, fatal)
  return { message = "PostgreSQL: " .. text:gsub("%s+", " "):gsub(" $", ""), fatal = fatal or false }
end

--- The errors that may pass by themselves, by class: a lost connection, a server that is read-only, starting,
--- stopping or short of resources, a conflict with another session, and an I/O error.
local TRANSIENT = util.set_of { "08", "25", "40", "53", "55", "57", "58" }
local CONFIGURED_LIMIT = "53400"

local function server_failure(text, sqlstate)
  local outcome = failure(text)
  outcome.sqlstate = sqlstate
  outcome.is_permanent = not TRANSIENT[sqlstate:sub(1, 2)] or sqlstate == CONFIGURED_LIMIT
  return outcome
end

local function fail(self) error(failure(ffi.string(lib.PQerrorMessage(self.connection))), 0) end

--- The server reports a commit as successful although its wait for the synchronous standby was cancelled, and
--- only adds a warning. The warning is recognized by its origin, because its text may be translated.
local STANDBY_WAIT = "SyncRepWaitForLSN"
local cancelled_wait -- the text of that warning, until the next connection
local notice_receiver -- `on_notice` as a C function

local function on_notice(_, notice)
  io.stderr:write(ffi.string(lib.PQresultErrorMessage(notice)))
  local origin = lib.PQresultErrorField(notice, libpq.DIAG_SOURCE_FUNCTION)
  if origin == nil or ffi.string(origin) ~= STANDBY_WAIT then return end
  cancelled_wait = ffi.string(lib.PQresultErrorField(notice, libpq.DIAG_MESSAGE_PRIMARY))
end

--- PQgetResult may call `on_notice`, and LuaJIT allows no callbacks from compiled code.
local function next_result(self) return (lib.PQgetResult(self.connection)) end
jit.off(next_result)

--- libpq would ignore an empty option.
local function explicit_port(port) return port == "" and "5432" or port end

local function servers_of(settings)
  local servers = libpq.servers(settings)
  for _, server in ipairs(servers) do
    server.port = explicit_port(server.port)
  end
  return servers
end

--- Returns the servers that the connection was opened with, which may come from PGHOST.
local function used_servers(self) return servers_of(libpq.take_settings(lib.PQconninfo(self.connection))) end

--- Creates a session that is not connected yet.
---@param url string
---@param sizes_sql? string see SIZES in postgres/sql.lua; required for transactions with `is_frequent`
function M.new(url, sizes_sql)
  local loaded, err = libpq.load()
  if not loaded then error({ message = err, fatal = true }, 0) end
  lib = loaded
  notice_receiver = notice_receiver or ffi.cast("PQnoticeReceiver", on_notice)

  local settings, problem = libpq.parse(url)
  if not settings then error(failure("the URL in `store` " .. problem, true), 0) end
  return setmetatable({ url = url, url_settings = settings, sizes_sql = sizes_sql }, M)
end

function M:close()
  lib.PQfinish(self.connection)
  self.connection = nil
end

function M:is_open() return lib.PQstatus(self.connection) == libpq.CONNECTION_OK end

---@alias dozor.store.Server { host: string, port: string }

--- Returns the connected server.
---@return dozor.store.Server
function M:server()
  local port = ffi.string(lib.PQport(self.connection))
  return { host = ffi.string(lib.PQhost(self.connection)), port = explicit_port(port) }
end

local function is_same_server(listed, server)
  local has_same_port = listed.port == nil or listed.port == server.port
  return has_same_port and (listed.host or listed.hostaddr) == server.host
end

--- Returns the servers that are listed after the connected one, which libpq has not tried. Each is a table
--- of connection options.
---@return table<string, string>[]
function M:later_servers()
  local listed, connected, servers = used_servers(self), self:server(), {}
  for i = #listed, 2, -1 do
    if is_same_server(listed[i], connected) then break end
    table.insert(servers, 1, listed[i])
  end
  return servers
end

--- Returns the connection options that list all other servers of the URL, or nil if there are none.
---@param excluded dozor.store.Server
---@return table<string, string>?
function M:servers_except(excluded)
  local options = {}
  for _, server in ipairs(servers_of(self.url_settings)) do
    if not is_same_server(server, excluded) then
      for name, value in pairs(server) do
        options[name] = options[name] and options[name] .. "," .. value or value
      end
    end
  end
  return next(options) and options
end

---@param server? table<string, string> options that replace the URL's servers. The session connects to the
---   first that accepts writes
function M:connect(server)
  self:close()

  local names, values = {}, {}
  -- Later options take precedence.
  for _, options in ipairs { DEFAULTS, { dbname = self.url }, REQUIRED, server } do
    for name, value in pairs(options) do
      table.insert(names, name)
      table.insert(values, value)
    end
  end

  self.connection = lib.PQconnectdbParams(libpq.strings(names), libpq.strings(values), 1)
  if lib.PQstatus(self.connection) ~= libpq.CONNECTION_OK then fail(self) end
  if lib.PQenterPipelineMode(self.connection) == 0 then fail(self) end
  lib.PQsetNoticeReceiver(self.connection, notice_receiver, nil)

  cancelled_wait = nil
  self.prepared = nil
  self.guard = nil

  local rows = self:run { { "SELECT pg_backend_pid()::bigint AS pid" } }
  local is_direct = rows[1] and rows[1].pid == lib.PQbackendPID(self.connection) -- a pooler invents a pid
  self.prepared = is_direct and {} or nil
  self.prepared_count = 0
  self.plans_checked_at = nil
  self.planned_sizes = nil
end

--- False behind a pooler, where each transaction may reach another server process.
function M:is_direct() return self.prepared ~= nil end

--- A pooler can change servers without closing the connection. Behind one, every later transaction begins
--- with this statement, unless it has `is_unguarded`. If the statement fails, the transaction has no effect,
--- and the connection counts as lost.
---@param statement string[]
function M:guard_with(statement) self.guard = not self:is_direct() and statement or nil end

local capacity = 0
local values, lengths, formats ---@type ffi.cdata*, ffi.cdata*, ffi.cdata*

local function reserve_parameters(count)
  if count <= capacity then return end
  capacity = count
  values = ffi.new("const char *[?]", count)
  lengths = ffi.new("int[?]", count)
  formats = ffi.new("int[?]", count, BINARY)
end

local function send(self, statement)
  reserve_parameters(#statement)
  for i = 2, #statement do
    values[i - 2] = statement[i] or nil
    lengths[i - 2] = statement[i] and #statement[i] or 0
  end

  local count, name = #statement - 1, self.prepared and self.prepared[statement[1]]
  local connection = self.connection
  local is_sent
  if name then
    is_sent = lib.PQsendQueryPrepared(connection, name, count, values, lengths, formats, BINARY)
  else
    is_sent = lib.PQsendQueryParams(connection, statement[1], count, nil, values, lengths, formats, BINARY)
  end
  if is_sent == 0 then fail(self) end
end

--- Returns the rows or the error of the next statement, or nil if the statement was skipped after an error.
local function receive(self)
  local result = next_result(self)
  if result == nil then fail(self) end

  local status, outcome = lib.PQresultStatus(result), nil
  if status == libpq.TUPLES_OK or status == libpq.COMMAND_OK then
    outcome = rows_of(result)
  elseif status ~= libpq.PIPELINE_ABORTED then
    local state = lib.PQresultErrorField(result, libpq.DIAG_SQLSTATE)
    if state == nil then -- not from the server: the connection is broken
      lib.PQclear(result)
      fail(self)
    end
    local text = ffi.string(lib.PQresultErrorField(result, libpq.DIAG_MESSAGE_PRIMARY))
    outcome = server_failure(text, ffi.string(state))
    self.last_sqlstate = outcome.sqlstate -- for an error after which the server closes the connection
  end

  lib.PQclear(result)
  lib.PQclear(next_result(self)) -- NULL ends each statement's results
  return outcome
end

local function end_transaction(self)
  if lib.PQpipelineSync(self.connection) == 0 then fail(self) end
end

local function is_guarded(self, transaction) return self.guard and not transaction.is_unguarded end

--- Returns the last outcome of the oldest transaction that was sent, which has `count` statements.
local function receive_transaction(self, count, has_guard)
  local outcome = has_guard and receive(self)
  if outcome and outcome.sqlstate then
    self:close()
    error(failure(("the pooler may have changed servers (%s)"):format(outcome.sqlstate)), 0)
  end

  for _ = 1, count do
    outcome = receive(self) or outcome
  end

  local result = next_result(self) -- any result but PIPELINE_SYNC means a failed commit
  local status = lib.PQresultStatus(result)
  lib.PQclear(result)
  if status ~= libpq.PIPELINE_SYNC then fail(self) end

  if cancelled_wait then -- treated like a connection that was lost during the commit
    self:close()
    error(failure(cancelled_wait), 0)
  end
  return outcome
end

local function send_transaction(self, transaction)
  if is_guarded(self, transaction) then send(self, self.guard) end
  for _, statement in ipairs(transaction) do
    send(self, statement)
  end
  end_transaction(self)
end

--- Runs statements in one transaction. A statement is a list of its SQL and its parameters. If this function
--- raises, the session must reconnect.
---@param transaction (string|false)[][]
---@return table outcome the rows of the last statement, or { message =, sqlstate =, is_permanent = }
function M:run(transaction)
  send_transaction(self, transaction)
  return receive_transaction(self, #transaction, is_guarded(self, transaction))
end

--- A statement that the server refuses to prepare is sent as text, and then fails with the same error.
--- Preparing locks the statement's tables, so it must time out as a write does.
local function prepare(self, text)
  self.plans_checked_at = self.plans_checked_at or posix.now_ms() -- there are no plans yet
  self.prepared_count = self.prepared_count + 1
  local name = "dozor_" .. self.prepared_count

  send(self, { "SELECT set_config('lock_timeout', '250', true)" })
  if lib.PQsendPrepare(self.connection, name, text, 0, nil) == 0 then fail(self) end
  end_transaction(self)
  if not receive_transaction(self, 2).sqlstate then self.prepared[text] = name end
end

--- Frees all prepared statements. Those that are still in use are then prepared again.
function M:forget_prepared()
  if not self.prepared or not next(self.prepared) then return end
  self.prepared = {}
  self:run { { "DEALLOCATE ALL" } }
end

--- Discards the cached plans if a table or an index has changed its size class. The plan for an empty table
--- is slow for a full one, and a table can fill long before it is analysed. If a table is locked, the sizes
--- are unknown.
---@param interval_ms number does nothing if the last check is more recent, or if no statement is prepared
function M:check_plans(interval_ms)
  if not self.plans_checked_at or posix.now_ms() - self.plans_checked_at < interval_ms then return end
  self.plans_checked_at = posix.now_ms()

  if not self.prepared[self.sizes_sql] then prepare(self, self.sizes_sql) end
  local row = self:run({ { "SELECT set_config('lock_timeout', '1', true)" }, { self.sizes_sql } })[1]
  if not row or row.sizes ~= self.planned_sizes then self:run { { "DISCARD PLANS" } } end
  self.planned_sizes = row and row.sizes
end

local function prepare_all(self, transactions)
  for _, transaction in ipairs(transactions) do
    if transaction.is_frequent then
      for _, statement in ipairs(transaction) do
        if not self.prepared[statement[1]] then prepare(self, statement[1]) end
      end
    end
  end
end

--- Runs transactions in order, each independently of the others' failures, and returns their outcomes. They
--- share one round trip, except behind a pooler, because pgbouncer 1.18 hangs otherwise.
---
--- The statements of a transaction with `is_frequent` are prepared. Planning such a statement takes longer
--- than running it for a small batch, and its best plan does not depend on its parameters. It may
--- depend on the sizes of the tables; see `check_plans`.
---@param transactions table[]
---@return table[] outcomes
function M:run_all(transactions)
  local outcomes, is_direct = {}, self:is_direct()
  if is_direct then prepare_all(self, transactions) end

  for i, transaction in ipairs(transactions) do
    if is_direct then
      send_transaction(self, transaction)
    else
      outcomes[i] = self:run(transaction)
    end
  end

  for i = #outcomes + 1, #transactions do
    outcomes[i] = receive_transaction(self, #transactions[i])
  end
  return outcomes
end

return M
