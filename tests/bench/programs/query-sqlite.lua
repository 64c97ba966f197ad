-- query-sqlite: indexed queries on SQLite. See orders.lua.
local ffi = require "ffi"

ffi.cdef [[
int sqlite3_open(const char *, void **);
int sqlite3_exec(void *, const char *, void *, void *, char **);
const char *sqlite3_errmsg(void *);
]]
local sqlite, db = ffi.load "libsqlite3.so.0", ffi.new "void *[1]"

local function add(first, last)
  if db[0] == nil then assert(sqlite.sqlite3_open(require("dozor.store.location").settings().path, db) == 0) end
  local statement = ([[PRAGMA busy_timeout = 5000; PRAGMA cache_size = -200000;
    WITH RECURSIVE numbers (n) AS (SELECT %d UNION ALL SELECT n + 1 FROM numbers WHERE n < %d)
    INSERT INTO dozor_record (key, token, version, supervisor, id, size, header, state)
    SELECT CAST('orders/' || n AS BLOB), token, version, supervisor, n, size, header,
      json_set(state, '$.customer', 'c' || (n %% 100), '$.created', n)
    FROM dozor_record, numbers WHERE key = CAST('orders/original' AS BLOB)]]):format(first, last)
  assert(sqlite.sqlite3_exec(db[0], statement, nil, nil, nil) == 0, ffi.string(sqlite.sqlite3_errmsg(db[0])))
end

require "orders"(tonumber((...)), add)
