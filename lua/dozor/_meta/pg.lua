---@meta dozor.pg
--- `dozor.pg` provides a single connection to PostgreSQL. Most programs use the `postgres`
--- behaviour, which is a pool of these connections. behaviors/postgres.lua describes how values are
--- converted.

---The first query opens the connection. If the connection is lost, the next query reopens it. The connection
---is closed when the process that opened it ends. A connection may be used by only one process.
---
---**Experimental.**
---@class dozor.pg.Connection
local Connection = {} -- luacheck: ignore 241

---Runs a statement once. SQL without parameters may contain several statements, in which case the result of
---the last statement is returned.
---
---Raises `bad_argument`, `connect_failed`, `sql_error`, `connection_lost`, `timeout` or `too_large`.
---`sql_error` has the fields `sqlstate`, `detail`, `hint` and `constraint`. After `connect_failed`, nothing
---has been sent to the server. After `connection_lost`, `timeout` or `too_large`, the statement may have been
---executed. Under `dozor test` and `dozor sim`, every query raises `not_in_simulation`. Waits.
---@param sql string with $1, $2, ... for the parameters
---@param parameters? any[] if the last parameter is nil, set the field `n` to the number of parameters
---@param timeout_ms? number the total time limit for connecting and receiving the result; default 30000
---@return table[] rows
---@return integer count the number of rows that were returned or changed
---@return string command the server's tag, such as "INSERT 0 1"
function Connection:query(sql, parameters, timeout_ms) end

---Returns true from BEGIN until the transaction ends or the connection closes. Does not wait.
---@return boolean
function Connection:in_transaction() end

---Returns the session to its initial state, as DISCARD ALL does: settings, the role, advisory locks,
---temporary tables, cursors, prepared statements and LISTEN are gone afterwards. Closes the connection
---instead if it is in a transaction or the reset fails. Raises no errors. Waits.
---@param timeout_ms? number default 30000
function Connection:reset(timeout_ms) end

---Closes the connection, which rolls back an open transaction. The next query reopens the connection. Does
---not wait.
function Connection:close() end

---**Experimental.**
---@class dozor.pg
local pg = {}

---Returns a connection that is not open yet. Raises `bad_argument`, or `io` if libpq is not installed. Does
---not wait.
---@param url string a connection URI or a string of keywords and values, in libpq's format
---@param pool? dozor.Pid the pool that the connection belongs to, on the same node. Metrics, the log and
---  `dozor why` show the connection's statements under that pool's name
---@return dozor.pg.Connection
function pg.new(url, pool) end

---Encodes a byte string as a query parameter of type bytea. Raises `bad_argument`.
---@param bytes string
---@return string
function pg.bytes(bytes) end

return pg
