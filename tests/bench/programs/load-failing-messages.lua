-- load-failing-messages: 100,000 messages have failed and wait an hour for their retry, each with another message behind it.
-- Counts the buffers of all tables but the leases that an idle node reads. It scans the store once a second.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local scale = tonumber((...))
local N, MEASURE_MS = bench.scaled(scale)(100000), 10000 * scale

database.join "main"
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, idle_timeout_ms = 60000 }
database.add_sleepers("accounts", N)
database.sql([[INSERT INTO dozor_message (is_parked, receiver, sender, id, attempts, retry_at, cause, is_json, body)
  SELECT true, convert_to('accounts/' || n, 'UTF8'), 'accounts/original', convert_to(gen_random_uuid()::text, 'UTF8'),
    CASE WHEN is_first THEN 13 ELSE 0 END, CASE WHEN is_first THEN $2::bigint + n END,
    CASE WHEN is_first THEN 'the bank is closed' END, true, '{"credit": 1}'
  FROM unnest('{true, false}'::boolean[]) is_first, generate_series(1, $1::int) n ORDER BY is_first DESC]],
  N, math.floor(dozor.wall_ms()) + 3600000)
database.sql "VACUUM ANALYZE" -- autovacuum would do this within a minute
database.disconnect()

local function buffers()
  return database.sql [[SELECT sum(heap_blks_read + heap_blks_hit + idx_blks_read + idx_blks_hit)::bigint
    FROM pg_statio_user_tables WHERE relname <> 'dozor_lease']]
end

local before = buffers()
local seconds = bench.timed(function()
  dozor.sleep(MEASURE_MS)
  bench.wait_until(function() return buffers() > before end, "a scan", 50)
end)
bench.result("buffers_per_s", (buffers() - before) / seconds)

-- The rows are messages that dozor can deliver, and it has left them alone.
assert(database.sql "SELECT count(*) FROM dozor_message WHERE is_parked" == 2 * N)
database.sql "UPDATE dozor_message SET retry_at = 0 WHERE receiver = 'accounts/1' AND retry_at > 0"
bench.wait_until(function() return dozor.call(dozor.address("accounts", "1"), {}) == 9 end, "a retry")
dozor.shutdown(0)
