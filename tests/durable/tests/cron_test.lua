--- cron_test.lua - alarms with a schedule. Run: dozor test tests/durable

local dozor = require "dozor"
local test = require "dozor.test"

local MINUTE, HOUR, DAY = 60000, 3600000, 86400000
local HOURLY, HALF_PAST = { cron = "0 * * * *" }, { cron = "30 * * * *" }
local job = dozor.address("jobs", "a")

local function utc(ms) return os.date("!%m-%d %H:%M", math.floor(ms / 1000)) end
local function tell(order) return dozor.call(job, order or {}, { retry = true }) end
local function sleep_until(at) dozor.sleep(at - dozor.wall_ms()) end
local function next_hour() return (math.floor(dozor.wall_ms() / HOUR) + 1) * HOUR end

--- Returns the job's orders by event, which the test can change, and the list of the times at which its alarm has fired.
local function start(spec)
  local orders, fired = {}, {}
  dozor.spawn({
    init = function() return {} end,
    handle_call = function(question)
      if question.event == "alarm" then table.insert(fired, question) end
      return orders[question.event] or {}
    end,
  }, {}, { global = "observer" })
  dozor.supervisor.start_shared(spec or { name = "jobs", child_template = { behavior = "job" }, idle_timeout_ms = 1000 })
  sleep_until(next_hour() + 10 * MINUTE)
  return orders, fired
end

local function times(fired)
  local list = {}
  for i, firing in ipairs(fired) do list[i] = utc(firing.at) end
  return list
end

local function restart() dozor.supervisor.restart_child("jobs", "a") end

--- Returns the times, in UTC, at which a schedule in Prague fires within three days. A test lasts at most a week, so this moves the
--- wall clock to the first day.
local function three_days_in_prague(from_ms, expression)
  local _, fired = start { name = "jobs", children = { { id = "a", behavior = "job" } } }
  tell { clock = from_ms, set = { cron = expression, zone = "Europe/Prague" } }
  dozor.sleep(2 * DAY + 2 * HOUR)
  tell { clock = false, cancel = true }
  return times(fired)
end

test("a time that the clocks skip in spring fires at the end of the gap", function()
  test.equal(three_days_in_prague(1711756800000, "30 2 * * *"), { "03-30 01:30", "03-31 01:00", "04-01 00:30" })
end)

test("a time that the clocks repeat in autumn fires once", function()
  test.equal(three_days_in_prague(1729900800000, "30 2 * * *"), { "10-26 00:30", "10-27 00:30", "10-28 01:30" })
end)

test("setting the same schedule again keeps the run that has just become due", function()
  local fired = 0
  dozor.behaviors.register("slow_job", {
    durable = true,
    init = function() return {} end,
    handle_call = function(at)
      sleep_until(at)
      return true, dozor.set_alarm("hourly", HOURLY)
    end,
    handle_info = function() fired = fired + 1 end,
  })
  start { name = "jobs", child_template = { behavior = "slow_job" } }
  dozor.call(job, dozor.wall_ms() + 1000)
  dozor.call(job, next_hour() + 1000, HOUR)
  dozor.sleep(MINUTE)
  test.equal(fired, 1)
end)

test("a schedule repeats by itself, and wakes a sleeping child", function()
  local _, fired = start()
  local first = next_hour()
  test.equal(tell().alarm, nil)
  test.equal(tell({ set = HOURLY }).alarm, { at = first, cron = "0 * * * *", zone = "UTC" })
  sleep_until(first + 2 * HOUR + MINUTE)
  test.equal(dozor.whereis(job), nil)
  test.equal(times(fired), { utc(first), utc(first + HOUR), utc(first + 2 * HOUR) })
  test.equal({ fired[1].next.at, tell().runs }, { first + HOUR, 3 })
end)

test("the handler can cancel or replace the schedule", function()
  local orders, fired = start()
  orders.alarm = { cancel = true }
  tell { set = HOURLY }
  dozor.sleep(3 * HOUR)
  test.equal({ #fired, tell().alarm }, { 1 })
  local at = dozor.wall_ms() + DAY
  orders.alarm = { set = { at = at } }
  tell { set = HOURLY }
  dozor.sleep(3 * HOUR)
  test.equal({ #fired, tell().alarm }, { 2, { at = at } })
end)

test("after an outage the alarm fires once", function()
  local _, fired = start()
  tell { set = HOURLY }
  dozor.supervisor.stop_child("jobs", "a")
  dozor.sleep(5 * HOUR)
  test.equal(#fired, 0)
  restart()
  dozor.sleep(MINUTE)
  test.equal({ #fired, tell().alarm.at }, { 1, next_hour() })
end)

test("a failed turn is retried with backoff, and keeps the schedule", function()
  test.expect_crash "a planned crash"
  local orders, fired = start()
  local first = next_hour()
  orders.alarm = { cancel = true, fail = true }
  tell { set = HOURLY }
  sleep_until(first + 30000)
  test.equal({ #fired, tell().runs, tell().alarm.cron }, { 5, 0, HOURLY.cron }) -- after 0, 1, 3, 7 and 15 s, or half as much again
  orders.alarm = nil
  sleep_until(first + HOUR + MINUTE)
  test.equal({ #fired, tell().runs, utc(fired[7].at) }, { 7, 2, utc(first + HOUR) })
end)

for _, callback in ipairs { "init", "restored" } do
  test(callback .. " keeps a due alarm with the same schedule, and replaces one with another schedule", function()
    local orders, fired = start()
    local first = next_hour()
    orders[callback] = { set = HOURLY }
    tell { set = HOURLY }
    sleep_until(first + MINUTE)
    test.equal(#fired, 1)
    for _, changed in ipairs { HALF_PAST, { cron = "0 * * * *", zone = "UTC" }, { cron = "0 * * * *", zone = "Asia/Kolkata" } } do
      orders[callback] = { set = changed }
      restart()
      orders[callback] = nil
      restart() -- the change must have been saved
      local at = first + (changed.zone == "UTC" and HOUR or 30 * MINUTE)
      test.equal(tell().alarm, { at = at, cron = changed.cron, zone = changed.zone or "UTC" })
    end
  end)
end

test("a saved alarm without a schedule keeps its time, and gets the schedule from init", function()
  local orders, fired = start()
  local first = next_hour()
  tell { set = { at = first + 5 * MINUTE } }
  orders.init = { set = HALF_PAST }
  sleep_until(first + HOUR)
  test.equal(times(fired), { utc(first + 5 * MINUTE), utc(first + 30 * MINUTE) })
end)

test("a time that was saved while the clock was ahead is corrected when the child starts", function()
  local _, fired = start()
  local first = next_hour()
  tell { clock = dozor.wall_ms() + 30 * DAY, set = HOURLY }
  tell { clock = false }
  restart()
  sleep_until(first + MINUTE)
  test.equal({ dozor.whereis(job), times(fired) }, { nil, { utc(first) } })
end)

test("a running child returns to its schedule when the clock is set back, but a small step repeats no run", function()
  local _, fired = start { name = "jobs", children = { { id = "a", behavior = "job" } } }
  local first = next_hour()
  tell { clock = dozor.wall_ms() + 30 * DAY, set = HOURLY }
  tell { clock = false }
  sleep_until(first + 5000)
  test.equal(times(fired), { utc(first) })
  tell { clock = dozor.wall_ms() - 20000 }
  restart()
  dozor.sleep(5 * MINUTE)
  tell { clock = false }
  test.equal({ #fired, tell().alarm.at }, { 1, first + HOUR })
end)

test("an invalid schedule raises an error that names the field, and leaves the alarm as it is", function()
  start()
  local alarm = tell({ set = HOURLY }).alarm
  for argument, when in pairs {
    ["cron"] = { zone = "UTC" },
    ["the hour in cron"] = { cron = "0 24 * * *" },
    ["zone"] = { cron = "0 3 * * *", zone = "Europe/Brno" },
    ["when.at"] = { cron = "0 3 * * *", at = 1 },
  } do
    local reply = tell { set = when }
    test.equal({ reply.err.argument, reply.alarm }, { argument, alarm })
  end
  test.equal(tell({ set = { cron = ("1,"):rep(200) .. "1 * * * *" } }).err.argument, "cron")
  test.raises("bad_argument", dozor.get_alarm, "job")
end)

test("the schedule survives the loss of the child's node", function()
  local other = test.start_node()
  local _, fired = start { name = "jobs", child_template = { behavior = "job" } }
  tell { set = { cron = "* * * * *" } }
  dozor.supervisor.restart_child("jobs", "a", other)
  test.eventually(function() return #fired == 1 end, 2 * MINUTE)
  dozor.sleep(1000)
  test.crash_node(other)
  test.eventually(function() return #fired == 3 end, 3 * MINUTE)
  test.equal({ fired[3].next.at - fired[1].next.at, tell().runs }, { 2 * MINUTE, 3 })
end)
