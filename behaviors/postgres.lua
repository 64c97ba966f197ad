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
--- Parameters: nil and dozor.json.null become NULL, and postgres.bytes(string) becomes bytea. A list becomes
--- an array where the statement expects one, as in `id = ANY($1)`. Any other table becomes JSON. A list costs
--- an extra round trip, which asks the server for the parameter's type.
---
--- Results: a row is a table keyed by column name; NULL columns are absent. Booleans, numbers, json, jsonb
--- and bytea become Lua values, and arrays become lists with dozor.json.null for NULL. All other types are
--- returned as strings. So is a bigint, a numeric or an integer inside JSON if a Lua number cannot represent
--- all of its digits, and JSON that is nested more than 60 levels deep. Fractions inside JSON are rounded.
--- Two columns with one name raise `bad_argument`, after the statement has run, if their values differ or
--- only one is NULL. Computed columns that are named after a volatile function, such as setval, are exempt.
---
--- Sessions: a connection is reset after each `query` outside a transaction, and after each transaction.
--- Settings, advisory locks, temporary tables, cursors and prepared statements last only until then. If the
--- caller ends during a statement, the connection is closed, and the server cancels the statement within
--- 50 ms (PostgreSQL 14 and later). A statement that finishes before that is still committed.
---
--- Slow statements: a statement that has been running for a second is logged, without its parameters and
--- literals. `dozor why` and `dozor status` show it, and the database session that is blocking it.
---
--- Errors: `sql_error` has the fields sqlstate, detail, hint and constraint. After `connect_failed` or
--- `overloaded`, the statement has not been executed. After `connection_lost`, `timeout` or `too_large` (more
--- than 12 MB of rows), the statement may have been executed. A statement is never retried. After a
--- connection is lost, or the server has refused a write because it is read-only (sqlstate 25006), the next
--- statement opens a new connection.

local dozor = require "dozor"
local pg = require "dozor.pg"
local pool = require "dozor.pool"
local check = dozor.check

--- The key that marks this behaviour's messages. JSON has no boolean keys, so clients cannot forge a
--- statement.
local OP = true

local M = {
  version = 1,
  handle_cast = pool.handle_cast,
  handle_info = pool.handle_info,
  terminate = pool.terminate,
  bytes = pg.bytes,
  stats = pool.stats,
}

-- -------------------------------------------------------------------------------------------- connections --

local member = {}

function member.init(url, timeout_ms, owner)
  return { connection = pg.new(url, owner), timeout_ms = timeout_ms, pool = owner }
end

--- Runs a statement. `msg.inside` is true if a transaction must be open before the statement, and `msg.stays`
--- is true if one may remain open after it.
local function execute(msg, state)
  local connection = state.connection
  if msg.inside and not connection:in_transaction() then
    error({ code = "connection_lost", message = "PostgreSQL: the transaction has already ended" }, 0)
  end

  local rows, count, command = connection:query(msg.sql, msg.parameters, state.timeout_ms)
  if not msg.stays and connection:in_transaction() then
    check.fail("sql", "a statement that leaves no transaction open (see postgres.transaction)", msg.sql)
  end
  return { rows = rows, count = count, command = command, pool = state.pool }
end

--- Sends a result or an error. Decoded rows can be larger than their text, so even a result that is within
--- the size limit may not fit into a message.
local function reply(from, ok, result)
  if not ok and type(result) ~= "table" then error(result, 0) end

  local is_sent, err = pcall(ok and dozor.reply or dozor.reply_error, from, result)
  if is_sent then return end

  ---@cast err dozor.Error
  local message = "PostgreSQL: the result does not fit into a message; use LIMIT or a cursor: " .. err.message
  dozor.reply_error(from, { code = "too_large", message = message })
end

--- The session is reset after the reply has been sent, so that the caller does not wait for the reset.
function member.handle_call(msg, state, from)
  if type(msg) ~= "table" or msg[OP] ~= "postgres.query" then return end

  reply(from, pcall(execute, msg, state))
  if not msg.stays then state.connection:reset(state.timeout_ms) end
  return dozor.NOREPLY
end

function M.handle_call(msg, state, from)
  if type(msg) == "table" and msg[OP] == "postgres.pid" then return dozor.self() end
  return pool.handle_call(msg, state, from)
end

local function pool_options(options)
  options = check.options("options", options, { "url", "size", "timeout_ms", "max_queue" })
  local timeout_ms = options.timeout_ms or 30000
  check.positive("timeout_ms", timeout_ms)
  return {
    behavior = member,
    args = { options.url, timeout_ms },
    size = options.size,
    max_queue = options.max_queue,
    queue_timeout_ms = timeout_ms,
  }
end

local function check_options(options) pool.check(pool_options(options)) end

M.init = dozor.behaviors.checked(check_options, function(options)
  options = pool_options(options)
  options.args[3] = dozor.self()
  return pool.init(options)
end)

-- ------------------------------------------------------------------------------------------------ clients --

local Transaction = {}

--- Maps a pid to the set of its open transactions. Only those transactions refer to the set, so the entry of
--- a killed process is garbage-collected.
local open = setmetatable({}, { __mode = "v" })

local function is_same_dest(a, b)
  if type(a) ~= "table" or type(b) ~= "table" then return a == b end
  if a.name == nil then return a == b end
  return a.name == b.name and a.node == b.node
end

--- Returns `db` if it is a transaction, or else this process's open transaction on the pool `db`, if any. A
--- pool can have several names, so pools are compared by pid. If a transaction's pool has ended, `db` may be
--- its replacement. That transaction is then returned, so that the statement fails instead of running outside
--- it.
local function transaction_of(db)
  if getmetatable(db) == Transaction then
    if not db.member then check.fail("db", "an open transaction", db) end
    return db
  end

  local transactions = open[dozor.self()]
  if not transactions or not next(transactions) then return nil end
  for tx in pairs(transactions) do
    if is_same_dest(tx.db, db) then return tx end
  end

  local pid = dozor.call(db, { [OP] = "postgres.pid" }, "infinity")
  local orphan
  for tx in pairs(transactions) do
    if tx.pool == pid then return tx end
    if not dozor.alive(tx.pool) then orphan = tx end
  end
  return orphan
end

local function send(dest, statement)
  statement[OP] = "postgres.query"
  return dozor.call(dest, statement, "infinity")
end

local function in_transaction(tx, sql, parameters)
  return send(tx.member, { sql = sql, parameters = parameters, inside = true, stays = true })
end

--- Runs a statement and waits for its result. SQL without parameters may contain several statements. Inside
--- `transaction`, passing the pool as `db`, by any of its names, is the same as passing the transaction.
--- That applies only to the process that called `transaction`.
---@param db dozor.Dest|table the pool, or a transaction
---@param sql string with $1, $2, ... for the parameters
---@return table[] rows
---@return integer count the number of rows that were returned or changed
function M.query(db, sql, ...)
  check.text("sql", sql)

  local tx, parameters = transaction_of(db), { n = select("#", ...), ... }
  local result
  if tx then
    result = in_transaction(tx, sql, parameters)
  else
    result = send(db, { sql = sql, parameters = parameters })
  end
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

local function end_transaction(tx, ok, ...)
  local connection = tx.member
  tx.member = nil
  tx.siblings[tx] = nil

  local ending = { sql = ok and "COMMIT" or "ROLLBACK", inside = true }
  if not ok then
    pcall(send, connection, ending) -- a failed rollback closes the connection
    error((...), 0)
  end

  -- After a failed statement, the server answers COMMIT with the tag ROLLBACK instead of an error.
  if send(connection, ending).command ~= "COMMIT" then
    local message = "PostgreSQL: the transaction was rolled back because one of its statements failed"
    error({ code = "sql_error", sqlstate = "25P02", message = message }, 0)
  end
  return ...
end

local function run_transaction(db, connection, fn)
  local begun = send(connection, { sql = "BEGIN", stays = true })

  local me = dozor.self()
  local siblings = open[me] or {}
  local tx = { db = db, pool = begun.pool, member = connection, siblings = siblings }
  setmetatable(tx, Transaction)
  open[me] = siblings
  siblings[tx] = true

  return end_transaction(tx, pcall(fn, tx))
end

local function raise_or_return(ok, ...)
  if not ok then error((...), 0) end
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

  -- Raise any error outside `with`. Otherwise the pool would replace a connection that the rollback has
  -- already cleaned up.
  local function run(connection) return pcall(run_transaction, db, connection, fn) end
  return raise_or_return(pool.with(db, run, "infinity"))
end

Transaction.__index = { query = M.query }

return M
