--- postgres.lua - a pool of connections to PostgreSQL. Requires libpq (Debian: libpq5).
---
--- Args: init {
---   url = "postgresql://user@host/database",   a libpq URL; the PG* variables and ~/.pgpass apply
---   size = 10,                                 the number of connections; each is opened on first use
---   timeout_ms = 30000,                        limits the wait for a connection, and each statement
---   max_queue = 1000,                          the limit on queued calls; further calls raise `overloaded`
--- }
---
--- Below, `postgres` is dozor.behaviors.get "postgres", and `db` is the pid or the name of this process:
---
---     local rows, count = postgres.query(db, "SELECT id, name FROM users WHERE age > $1", 30)
---     postgres.transaction(db, function(tx) postgres.query(tx, "UPDATE ...") end)
---
--- Parameters: nil and dozor.json.null become NULL, a table becomes JSON, and postgres.bytes(string) becomes
--- bytea.
---
--- Results: a row is a table keyed by column name; NULL columns are absent. Booleans, numbers, json, jsonb
--- and bytea become Lua values. All other types are returned as strings. A bigint or numeric value is also
--- returned as a string if a Lua number cannot represent all of its digits.
---
--- Errors: `sql_error` has the fields sqlstate, detail, hint and constraint. After `connect_failed` or
--- `overloaded`, the statement has not been executed. After `connection_lost`, `timeout` or `too_large` (more
--- than 12 MB of rows), the statement may have been executed. A statement is never retried. After a
--- connection is lost, the next statement opens a new connection.

local dozor = require "dozor"
local pg = require "dozor.pg"
local pool = require "dozor.pool"
local check = dozor.check

local M = {
  version = 1,
  handle_call = pool.handle_call,
  handle_cast = pool.handle_cast,
  handle_info = pool.handle_info,
  terminate = pool.terminate,
  bytes = pg.bytes,
  stats = pool.stats,
}

-- -------------------------------------------------------------------------------------------- connections --

local member = {}

function member.init(url, timeout_ms) return { connection = pg.new(url), timeout_ms = timeout_ms } end

--- `msg.inside` is true for a statement that belongs to a transaction, and `msg.stays` if that goes on after
--- it.
local function execute(msg, state)
  local connection = state.connection
  if msg.inside and not connection:in_transaction() then
    error({ code = "connection_lost", message = "PostgreSQL: the transaction has already ended" }, 0)
  end
  local rows, count, command = connection:query(msg.sql, msg.parameters, state.timeout_ms)
  if not msg.stays and connection:in_transaction() then
    check.fail("sql", "a statement that leaves no transaction open (see postgres.transaction)", msg.sql)
  end
  return { rows = rows, count = count, command = command }
end

function member.handle_call(msg, state, from)
  if type(msg) ~= "table" then return end
  local ok, result = pcall(execute, msg, state)
  if ok then return result end
  if not msg.stays and state.connection:in_transaction() then state.connection:close() end
  if type(result) ~= "table" then error(result, 0) end
  return dozor.reply_error(from, result)
end

function M.init(options)
  options = check.options("options", options, { "url", "size", "timeout_ms", "max_queue" })
  local timeout_ms = options.timeout_ms or 30000
  check.positive("timeout_ms", timeout_ms)
  return pool.init {
    behavior = member,
    args = { options.url, timeout_ms },
    size = options.size,
    max_queue = options.max_queue,
    queue_timeout_ms = timeout_ms,
  }
end

-- ------------------------------------------------------------------------------------------------ clients --

local Transaction = {}
local open = setmetatable({}, { __mode = "v" }) -- by caller and pool; a killed caller's entry is collected

local function key_of(db)
  return dozor.self() .. (type(db) == "table" and tostring(db.name) .. tostring(db.node) or tostring(db))
end

--- The transaction that `db` stands for: itself, or the one that this process has open on that pool.
local function transaction_of(db)
  if getmetatable(db) ~= Transaction then return open[key_of(db)] end
  if not db.member then check.fail("db", "an open transaction", db) end
  return db
end

local function in_transaction(tx, sql, parameters)
  return dozor.call(
    tx.member,
    { sql = sql, parameters = parameters, inside = true, stays = true },
    "infinity"
  )
end

--- Runs a statement and waits for its result. SQL without parameters may contain several statements. Inside
--- `transaction`, passing the pool as `db` is the same as passing the transaction.
---@param db dozor.Dest|table the pool, or a transaction
---@param sql string with $1, $2, ... for the parameters
---@return table[] rows
---@return integer count the number of rows that were returned or changed
function M.query(db, sql, ...)
  check.text("sql", sql)
  local tx, parameters = transaction_of(db), { n = select("#", ...), ... }
  local result = tx and in_transaction(tx, sql, parameters)
    or dozor.call(db, { sql = sql, parameters = parameters }, "infinity")
  return result.rows, result.count
end

local function end_savepoint(tx, ok, ...)
  if ok then
    in_transaction(tx, "RELEASE dozor")
    return ...
  end
  pcall(in_transaction, tx, "ROLLBACK TO dozor; RELEASE dozor")
  error((...), 0)
end

local function end_transaction(tx, key, ok, ...)
  local connection = tx.member
  open[key], tx.member = nil, nil
  local ending = { sql = ok and "COMMIT" or "ROLLBACK", inside = true }
  if not ok then
    pcall(dozor.call, connection, ending, "infinity") -- if it fails, the connection is closed
    error((...), 0)
  end
  if dozor.call(connection, ending, "infinity").command ~= "COMMIT" then
    local message = "PostgreSQL: the transaction was rolled back because one of its statements failed"
    error({ code = "sql_error", sqlstate = "25P02", message = message }, 0)
  end
  return ...
end

--- Calls `fn(tx)` in the calling process, between BEGIN and COMMIT on one connection. Returns the results of
--- `fn`. If `fn` raises an error or the process ends, the transaction is rolled back. A nested transaction
--- uses a savepoint. If the COMMIT itself fails with `connection_lost` or `timeout`, the transaction may or
--- may not have been committed. Waits.
---@param db dozor.Dest|table the pool, or a transaction
---@param fn fun(tx: table): ...
function M.transaction(db, fn)
  check.func("fn", fn)
  local outer = transaction_of(db)
  if outer then
    in_transaction(outer, "SAVEPOINT dozor")
    return end_savepoint(outer, pcall(fn, outer))
  end
  return pool.with(db, function(connection)
    dozor.call(connection, { sql = "BEGIN", stays = true }, "infinity")
    local tx, key = setmetatable({ member = connection }, Transaction), key_of(db)
    open[key] = tx
    return end_transaction(tx, key, pcall(fn, tx))
  end, "infinity")
end

Transaction.__index = { query = M.query }

return M
