-- backlog.lua: the common part of the backlog-* rows. A backlog appears in one transaction, and each item adds one cent to an
-- account. While the node works it off, another account of the same supervisor gets a payment every 10 ms.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"

local M = {}

--- Each statement finds the item that will be handled last, so that polling walks no deleted rows.
local LAST_ALARM = "SELECT 1 FROM dozor_record WHERE alarm_at > 0 AND mark IS NULL ORDER BY alarm_at DESC, key DESC LIMIT 1"
local LAST_MESSAGE = "SELECT 1 FROM dozor_message ORDER BY is_parked DESC, receiver DESC, seq DESC LIMIT 1"

local function run(count, accounts, add_backlog, last_item)
  dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "saver" }, idle_timeout_ms = 60000, max_children = 2000 }
  dozor.call(dozor.address("accounts", "original"), { pay = 7 })
  add_backlog()
  local failed, slowest = 0, 0
  dozor.spawn(function()
    while true do
      slowest = math.max(slowest, bench.timed(function()
        if not pcall(dozor.call, dozor.address("accounts", "other"), { pay = 1 }) then failed = failed + 1 end
      end))
      dozor.sleep(10)
    end
  end)
  -- The node notices the backlog only at its next scan. Counting that wait would make a small backlog look slow.
  local function count_awake() return dozor.supervisor.count_children("accounts").active end
  bench.wait_until(function() return count_awake() > 2 end, "the scan")
  local seconds = bench.timed(function()
    bench.wait_until(function() return not database.sql(last_item) end, "the end of the backlog", 50)
  end)
  bench.result("per_s", count / seconds)
  bench.result("each_us", seconds / count * 1e6)
  bench.result("peak_mib", bench.status_kb "VmHWM" / 1024)
  bench.result("failed_calls", failed)
  bench.result("slowest_call_ms", slowest * 1000)
  local correct = database.sql([[SELECT count(*) FROM dozor_state WHERE id ~ '^\d' AND (state ->> 'balance')::int = $1]],
    7 + count / accounts)
  assert(correct == accounts, "some items were not handled exactly once")
  dozor.shutdown(0)
end

function M.alarms(count)
  local hour_ago = math.floor(dozor.wall_ms()) - 3600000
  run(count, count, function() database.copy("accounts/original", "accounts", count, hour_ago) end, LAST_ALARM)
end

--- The rows are those that `dozor_enqueue` would add.
function M.messages(count, receivers)
  run(count, receivers, function()
    database.copy("accounts/original", "accounts", receivers)
    database.sql([[INSERT INTO dozor_message (receiver, sender, id, is_json, body)
      SELECT convert_to('accounts/' || n % $2::int + 1, 'UTF8'), id, id, true, '{"credit": 1}'
      FROM (SELECT n, convert_to(gen_random_uuid()::text, 'UTF8') AS id FROM generate_series(1, $1::int) n) ids]], count, receivers)
  end, LAST_MESSAGE)
end

return M
