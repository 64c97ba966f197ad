-- checkpoint-rooms: 1,000 ticking rooms with checkpoints get a call every millisecond, whether or not earlier calls have been
-- answered. Each latency counts from the time at which the call was due. A short run has fewer rooms, calls and periods.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local scaled = bench.scaled(tonumber((...)))

local TICK_S, PERIOD_S = 0.1, 5 -- as in behaviors/room.lua
local ROOMS, CALLS_PER_S, CHECKPOINTS = scaled(1000), scaled(1000), scaled(4)
local LOAD_S = (CHECKPOINTS + 1) * PERIOD_S
local CALLS = LOAD_S * CALLS_PER_S

local function room(id) return dozor.address("rooms", tostring(id)) end

--- Returns the latencies in ms. Raises if a call fails.
local function run_load()
  local latencies, failures = {}, {}
  local function call(due_at)
    local ok, err = pcall(dozor.call, room(math.random(ROOMS)), 1)
    if not ok then table.insert(failures, tostring(err)) end
    table.insert(latencies, (bench.now() - due_at) * 1000)
  end

  local began = bench.now()
  for i = 1, CALLS do
    local due_at = began + i / CALLS_PER_S
    while bench.now() < due_at do dozor.sleep(1) end
    dozor.spawn(function() call(due_at) end)
  end
  bench.wait_until(function() return #latencies == CALLS end, "the last calls")
  assert(#failures == 0, ("%d calls have failed, the first with %s"):format(#failures, failures[1]))
  return latencies
end

--- The rooms are still running, so only checkpoints can have written their records.
local function check_records()
  local function least(value) return database.sql("SELECT min(" .. value .. ") FROM dozor_record JOIN first_save USING (key)") end
  assert(database.sql "SELECT count(*) FROM first_save" == ROOMS, "a room has no record")
  assert(least "version - first_version" >= CHECKPOINTS, "a room has missed a checkpoint")
  assert(least "(state -> 'game' ->> 'tick')::int" >= (CHECKPOINTS * PERIOD_S - 1) / TICK_S, "a room's record lacks ticks")
  assert(least "length(state::text)" >= 2000, "a record is smaller than 2 KB")
end

dozor.supervisor.start_shared { name = "rooms", child_template = { behavior = "room" } }
database.for_each(ROOMS, function(id) dozor.call(room(id), 0) end)
database.sql "CREATE TEMPORARY TABLE first_save AS SELECT key, version AS first_version FROM dozor_record WHERE state ? 'game'"

local latencies = run_load()
check_records()
local saves = database.sql "SELECT sum(version - first_version)::bigint FROM dozor_record JOIN first_save USING (key)"

local points = 0
database.for_each(ROOMS, function(id)
  local room_points = dozor.call(room(id), 0)
  points = points + room_points
end)
assert(points == CALLS, "the points do not match the calls")

bench.result("p50_ms", bench.percentile(latencies, 0.5))
bench.result("p99_ms", bench.percentile(latencies, 0.99))
bench.result("slowest_ms", bench.percentile(latencies, 1))
bench.result("saves_per_s", saves / LOAD_S)
dozor.shutdown(0)
