-- query-postgres: indexed queries on PostgreSQL. See orders.lua.
local database = require "database"

local function add(first, last)
  database.wait_for_indexes(2)
  database.sql([[INSERT INTO dozor_record (key, token, version, supervisor, id, size, header, state)
    SELECT convert_to('orders/' || n, 'UTF8'), token, version, supervisor, n, size, header,
      state || jsonb_build_object('customer', 'c' || n % 100, 'created', n)
    FROM dozor_record, generate_series($1::int, $2::int) n WHERE key = 'orders/original']], first, last)
end

require "orders"(tonumber((...)), add, function() database.sql "VACUUM ANALYZE" end)
