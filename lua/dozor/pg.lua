--- pg.lua - `require "dozor.pg"`: one connection to PostgreSQL, on libpq's asynchronous interface. Only the
--- calling process waits. The behaviour `postgres` is a pool of these, and documents parameters and rows.
---
--- A connection is opened by its first query, is opened again after it was lost, and closes with the process
--- that opened it. Only one process may use it.

local core = require "dozor.core"
local check = require "dozor.check"
local ffi = require "ffi"
local io = require "dozor.runtime.io"
local json = require "dozor.json"
local libpq = require "dozor.runtime.libpq"

local M = {}

local POLLING_FAILED, POLLING_READING, POLLING_OK = 0, 1, 3
local EMPTY_QUERY, FATAL_ERROR, SINGLE_TUPLE = 0, 7, 9
local TRANSACTION_IDLE = 0
local ERROR_FIELDS = { sqlstate = "C", detail = "D", hint = "H", constraint = "n" }
local MAX_RESULT_BYTES = 12 * 1024 * 1024 -- so that the rows fit into a message
local ROWS_PER_TURN = 256

--- Settings that the URL can override. Without keepalives, an idle connection to a lost machine looks fine.
local DEFAULTS = { client_encoding = "UTF8", fallback_application_name = "dozor", keepalives_idle = "30" }

--- libpq would print notices to stderr. The check (PostgreSQL 14 and later) makes the server cancel a
--- statement whose connection we have closed.
local SETUP = [[SELECT set_config(name, value, false) FROM pg_settings JOIN (VALUES
  ('client_min_messages', 'error'), ('bytea_output', 'hex'), ('client_connection_check_interval', '250')
) AS wanted (name, value) USING (name)]]

local lib ---@type ffi.namespace*

local function failure(code, message, fields)
  fields = fields or {}
  fields.code = code
  return core.make_error(code, "PostgreSQL: " .. message, fields)
end

local function text_of(pointer) return pointer ~= nil and ffi.string(pointer) or nil end

local function one_line(text) return (text:gsub("%s+", " "):gsub(" $", "")) end

-- ------------------------------------------------------------------------------------------------- values --

local TO_HEX, FROM_HEX = {}, {}
for byte = 0, 255 do
  local char, hex = string.char(byte), ("%02x"):format(byte)
  TO_HEX[char], FROM_HEX[hex] = hex, char
end

--- The parameter for a column of type bytea. A plain string is read as text, with backslash escapes.
---@param bytes string
---@return string
function M.bytes(bytes)
  if type(bytes) ~= "string" then check.fail("bytes", "a string", bytes) end
  return "\\x" .. bytes:gsub(".", TO_HEX)
end

local function number_text(value)
  if value % 1 == 0 and math.abs(value) < 2 ^ 63 then return ("%.0f"):format(value) end
  local short = ("%.15g"):format(value)
  return tonumber(short) == value and short or ("%.17g"):format(value)
end

local function parameter_text(value, position)
  local kind = type(value)
  if value == nil or kind == "userdata" and value == json.null then return nil end
  if kind == "number" then return number_text(value) end
  if kind == "boolean" then return tostring(value) end
  if kind == "table" then return json.encode(value) end
  if kind == "cdata" then return (tostring(value):gsub("U?LL$", "")) end
  if kind ~= "string" or value:find("\0", 1, true) then
    check.fail("parameter $" .. position, "a value with no NUL bytes (use postgres.bytes for bytea)", value)
  end
  return value
end

--- A number if a double holds all of its digits, otherwise the string.
local function exact_number(text)
  local value = tonumber(text)
  if not text:find(".", 1, true) then return math.abs(value) < 2 ^ 53 and value or text end
  return #text:gsub("0+$", ""):gsub("%D", ""):gsub("^0+", "") <= 15 and value or text
end

local DECODERS = { -- by the type's OID in pg_type
  [16] = function(text) return text == "t" end,
  [17] = function(text) return (text:sub(3):gsub("..", FROM_HEX)) end,
  [20] = exact_number,
  [21] = tonumber,
  [23] = tonumber,
  [26] = tonumber,
  [114] = json.decode,
  [700] = tonumber,
  [701] = tonumber,
  [1700] = exact_number,
  [3802] = json.decode,
}

-- --------------------------------------------------------------------------------------------- connecting --

---@class dozor.pg.Connection
---@field private settings table<string, string>
---@field private handle? ffi.cdata* while it is open
---@field private result? ffi.cdata* the PGresult that is being read
local Connection = {}
Connection.__index = Connection

--- Closes it, which rolls back an open transaction. The next query opens it again.
function Connection:close()
  if self.result then lib.PQclear(self.result) end
  if self.handle then lib.PQfinish(self.handle) end
  self.handle, self.result = nil, nil
end

local function last_error(self) return one_line(ffi.string(lib.PQerrorMessage(self.handle))) end

local function wait(self, events, deadline)
  local left = deadline - core.now()
  return left > 0 and io.wait(lib.PQsocket(self.handle), events, left)
end

local function split(list)
  local items = {}
  for item in (list .. ","):gmatch "([^,]*)," do
    items[#items + 1] = item
  end
  return items
end

--- Connects to one address. Returns nil, or why it has failed.
local function try_address(self, target, deadline)
  local names, values = {}, {}
  for name, value in pairs(self.settings) do
    names[#names + 1], values[#values + 1] = name, target[name] or value
  end
  self.handle = lib.PQconnectStartParams(libpq.strings(names), libpq.strings(values), 0)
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

--- libpq would resolve names with a blocking call, and has no timeout for each address here. So it gets one
--- address at a time, and each host gets an equal share of the time that is left.
local function connect(self, deadline)
  local settings, why = self.settings, nil
  local hosts, ports, given = split(settings.host), split(settings.port), split(settings.hostaddr)
  local count = math.max(#hosts, #given)
  local connect_timeout_ms = 1000 * (tonumber(settings.connect_timeout) or 0)
  for i = 1, count do
    local host, addresses = hosts[i] or "", { given[i] or "" }
    local share_ms = math.max(0, deadline - core.now()) / (count - i + 1)
    if connect_timeout_ms > 0 then share_ms = math.min(share_ms, connect_timeout_ms) end
    local ends = core.now() + share_ms
    if addresses[1] == "" and host:find "^[^/@]" then -- not a Unix socket
      addresses, why = io.resolve(host, share_ms)
      why = not addresses and ("cannot resolve '%s': %s"):format(host, why)
    end
    for _, address in ipairs(addresses or {}) do
      why = try_address(self, { host = host, hostaddr = address, port = ports[i] or ports[1] }, ends)
      if not why then return end
    end
  end
  error(failure("connect_failed", why), 0)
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

local function send(self, sql, texts, count, deadline)
  local handle, values = self.handle, ffi.new("const char *[?]", count + 1)
  for position, text in pairs(texts) do
    values[position - 1] = text
  end
  local sent = count == 0 and lib.PQsendQuery(handle, sql)
    or lib.PQsendQueryParams(handle, sql, count, nil, values, nil, nil, 0)
  if sent == 0 then fail_lost(self) end
  lib.PQsetSingleRowMode(handle) -- libpq would otherwise collect a result of any size
  while true do
    local left = lib.PQflush(handle)
    if left == 0 then return end
    if left < 0 or not exchange(self, io.READ + io.WRITE, deadline) then fail_lost(self) end
  end
end

local function error_of(result)
  local fields = {}
  for name, letter in pairs(ERROR_FIELDS) do
    fields[name] = text_of(lib.PQresultErrorField(result, letter:byte()))
  end
  local message = text_of(lib.PQresultErrorField(result, libpq.DIAG_MESSAGE_PRIMARY))
  return message and failure("sql_error", message, fields)
end

local function add_row(outcome, result)
  local row = {}
  for column = 0, lib.PQnfields(result) - 1 do
    if lib.PQgetisnull(result, 0, column) == 0 then
      local name, decode = ffi.string(lib.PQfname(result, column)), DECODERS[lib.PQftype(result, column)]
      local value = ffi.string(lib.PQgetvalue(result, 0, column), lib.PQgetlength(result, 0, column))
      outcome.bytes = outcome.bytes + #name + #value + 8
      if decode then value = decode(value) end
      row[name] = value
    end
  end
  outcome.rows[#outcome.rows + 1], outcome.bytes = row, outcome.bytes + 8
  if outcome.bytes > MAX_RESULT_BYTES then
    error(failure("too_large", "the result is larger than 12 MB; use LIMIT or a cursor"), 0)
  end
  if #outcome.rows % ROWS_PER_TURN == 0 then io.sleep(0) end
end

local function take_result(outcome, result)
  local status = lib.PQresultStatus(result)
  if status == FATAL_ERROR then
    outcome.error = outcome.error or error_of(result)
    return
  end
  if outcome.command then -- the rows so far were those of an earlier statement
    outcome.rows, outcome.bytes, outcome.command = json.list(), 0, nil
  end
  if status == SINGLE_TUPLE then return add_row(outcome, result) end
  if status ~= libpq.COMMAND_OK and status ~= libpq.TUPLES_OK and status ~= EMPTY_QUERY then
    error(failure("bad_argument", "COPY to or from the client is not supported"), 0)
  end
  outcome.command, outcome.count =
    text_of(lib.PQcmdStatus(result)), tonumber(text_of(lib.PQcmdTuples(result)))
end

--- Raises an error only if the connection cannot be used any more.
local function execute(self, sql, texts, count, deadline)
  local handle, outcome = self.handle, { rows = json.list(), bytes = 0 }
  send(self, sql, texts, count, deadline)
  while lib.PQstatus(handle) == libpq.CONNECTION_OK do
    if lib.PQisBusy(handle) == 1 then
      if not exchange(self, io.READ, deadline) then break end
    else
      local result = lib.PQgetResult(handle)
      if result == nil and (outcome.error or outcome.command) then return outcome end
      if result == nil then break end
      self.result = result
      take_result(outcome, result)
      lib.PQclear(result)
      self.result = nil
    end
  end
  fail_lost(self, outcome.error and outcome.error.message:gsub("^PostgreSQL: ", ""))
end

--- True between BEGIN and the end of the transaction, or of the connection.
---@return boolean
function Connection:in_transaction()
  return self.handle ~= nil and lib.PQtransactionStatus(self.handle) ~= TRANSACTION_IDLE
end

--- A server that sends something to an idle connection is about to close it. Nothing has been sent yet, so it
--- is safe to connect again, unless a transaction would be lost.
local function run(self, sql, texts, count, deadline)
  if
    self.handle
    and not self:in_transaction()
    and next(io.poll({ [lib.PQsocket(self.handle)] = io.READ }, 0))
  then
    self:close()
  end
  if not self.handle then
    io.resources()[self] = self.close
    connect(self, deadline)
    local ok, err = pcall(execute, self, SETUP, {}, 0, deadline)
    if not ok then error(failure("connect_failed", "cannot set up the new connection: " .. err.code), 0) end
  end
  return execute(self, sql, texts, count, deadline)
end

--- Runs a statement once, and waits for its result. SQL without parameters may have several statements; the
--- result is the last one's.
---
--- Raises `bad_argument`; `connect_failed`, before anything was sent; `sql_error`, with the fields
--- `sqlstate`, `detail`, `hint` and `constraint`; or `connection_lost`, `timeout` or `too_large`, after which
--- the connection is closed and the statement may have been executed.
---@param sql string with $1, $2, ... for the parameters
---@param parameters? any[] with the field `n` if it ends in nil
---@param timeout_ms? number for connecting and the result together; default 30000
---@return table[] rows
---@return integer count of rows that were returned or changed
---@return string command the server's tag, such as "INSERT 0 1"
function Connection:query(sql, parameters, timeout_ms)
  if type(sql) ~= "string" or sql:find("\0", 1, true) then check.fail("sql", "a string", sql) end
  if core.simulated then
    local how =
      'replace the queries with test.stub("postgres", { query = ... }), or run dozor test --real-time'
    error(failure("not_in_simulation", "tests and simulations have no network; " .. how), 0)
  end
  local count, texts = parameters and (parameters.n or #parameters) or 0, {}
  if count > 65535 then check.fail("parameters", "at most 65535 values", count) end
  for position = 1, count do
    texts[position] = parameter_text(parameters[position], position)
  end
  local ok, outcome = pcall(run, self, sql, texts, count, core.now() + (timeout_ms or 30000))
  if not ok then self:close() end
  if not ok or outcome.error then error(ok and outcome.error or outcome, 0) end
  return outcome.rows, outcome.count or #outcome.rows, outcome.command
end

--- The URL's settings, with the defaults of those that `connect` needs to see. libpq's message may quote the
--- URL.
local function parse(url)
  local message = ffi.new "char *[1]"
  local options = ffi.cast("PQconninfoOption *", lib.PQconninfoParse(url, message))
  if options == nil then
    local why = one_line(text_of(message[0]) or "out of memory"):gsub('".*', "...")
    lib.PQfreemem(message[0])
    error(failure("bad_argument", 'url must look like "postgresql://user@host/database": ' .. why), 0)
  end
  local settings, i = {}, 0
  while options[i].keyword ~= nil do
    settings[text_of(options[i].keyword)], i = text_of(options[i].val), i + 1
  end
  lib.PQconninfoFree(options)
  for name, value in pairs(DEFAULTS) do
    settings[name] = settings[name] or value
  end
  for _, name in ipairs { "host", "hostaddr", "port", "connect_timeout" } do
    settings[name] = settings[name] or os.getenv("PG" .. name:upper()) or ""
  end
  return settings
end

--- A connection that is not open yet. Does not wait. Raises `bad_argument`, or `io` if libpq is not
--- installed.
---@param url string a connection URI or a string of keywords and values, as libpq takes them
---@return dozor.pg.Connection
function M.new(url)
  if type(url) ~= "string" then
    check.fail("url", 'a string such as "postgresql://user@host/database"', url)
  end
  if core.simulated then return setmetatable({}, Connection) end
  local loaded, why = libpq.load()
  lib = loaded or error(core.make_error("io", why), 0)
  return setmetatable({ settings = parse(url) }, Connection)
end

return M
