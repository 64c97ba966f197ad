---@meta dozor.pg
--- `require "dozor.pg"` provides a single connection to PostgreSQL. Most programs use the behaviour
--- `postgres`, which is a pool of these; behaviors/postgres.lua describes how values are converted.

---A connection is opened by its first query, is reopened after it was lost, and closes when the process that
---opened it ends. Only one process may use it.
---@class dozor.pg.Connection
local Connection = {} -- luacheck: ignore 241

---Runs a statement once. SQL without parameters may have several statements; the result is the last one's.
---
---Raises `bad_argument`; `connect_failed`, before anything was sent; `sql_error`, with the fields `sqlstate`,
---`detail`, `hint` and `constraint`; or `connection_lost`, `timeout` or `too_large`, after which the
---statement may have been executed. Under `dozor test` and `dozor sim` it raises `not_in_simulation`. Waits.
---@param sql string with $1, $2, ... for the parameters
---@param parameters? any[] with the field `n` if it ends in nil
---@param timeout_ms? number for connecting and the result together; default 30000
---@return table[] rows
---@return integer count of rows that were returned or changed
---@return string command the server's tag, such as "INSERT 0 1"
function Connection:query(sql, parameters, timeout_ms) end

---True between BEGIN and the end of the transaction, or of the connection. Does not wait.
---@return boolean
function Connection:in_transaction() end

---Closes the connection, which rolls back an open transaction. The next query reopens it. Does not wait.
function Connection:close() end

---@class dozor.pg
local pg = {}

---Returns a connection that is not open yet. Raises `bad_argument`, or `io` if libpq is not installed. Does
---not wait.
---@param url string a connection URI or a string of keywords and values, as libpq takes them
---@return dozor.pg.Connection
function pg.new(url) end

---Returns the parameter for a column of type bytea. Raises `bad_argument`.
---@param bytes string
---@return string
function pg.bytes(bytes) end

return pg
