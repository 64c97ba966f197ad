--- cron_spec.lua - cron expressions, time zones, and what happens when the clocks change.

local calendar = require "dozor.durable.calendar"
local cron = require "dozor.durable.cron"
local zones = require "dozor.durable.zones"

--- Converts "2026-03-29 01:00", in UTC, to milliseconds.
local function ms_of(text)
  local year, month, day, hour, minute = text:match "^(%d+)-(%d+)-(%d+) (%d+):(%d+)$"
  return (((calendar.first_day(tonumber(year), tonumber(month)) + day - 1) * 24 + hour) * 60 + minute) * 60000
end

--- Checks the times at which a schedule fires after `start`. All times are in UTC.
local function fires(expression, zone, start, expected)
  local schedule, at, actual = cron.parse(expression, zone), ms_of(start), {}
  for i = 1, #expected do
    at = cron.next(schedule, at)
    equal(at % 60000, 0)
    actual[i] = os.date("!%Y-%m-%d %H:%M", at / 1000)
  end
  equal(actual, expected)
end

it_in_real_time("the last time in an interval is the one that stepping through the schedule finds", function()
  local after = ms_of "2026-03-27 00:00"
  for _, expression in ipairs { "*/7 * * * *", "30 2 * * *", "* 3 28 3 *" } do
    local schedule, last = cron.parse(expression, "Europe/Prague"), nil
    for until_ms = after, ms_of "2026-03-31 00:00", 47 * 60000 do
      while cron.next(schedule, last or after) <= until_ms do last = cron.next(schedule, last or after) end
      equal(cron.last(schedule, after, until_ms), last)
    end
  end
end)

describe("the calendar", function()
  it_in_real_time("agrees with the C library on every day from 1969 to 2408", function()
    for day = -365, 160000 do
      local date = os.date("!*t", day * 86400)
      local year, month, day_of_month = calendar.date(day)
      local is_same = year == date.year and month == date.month and day_of_month == date.day
      truthy(is_same and calendar.weekday(day) == date.wday - 1, day)
    end
  end)
end)

describe("a cron expression", function()
  it("has values, ranges, steps, lists and names", function()
    fires("* * * * *", nil, "2026-12-31 23:58", { "2026-12-31 23:59", "2027-01-01 00:00" })
    fires("*/25 3 * * *", nil, "2026-01-01 03:00", { "2026-01-01 03:25", "2026-01-01 03:50", "2026-01-02 03:00" })
    fires("05 1-6/4,22 * * *", nil, "2026-01-01 00:00", { "2026-01-01 01:05", "2026-01-01 05:05", "2026-01-01 22:05" })
    fires(" 0\t0  1 Feb,NOV-dec * ", nil, "2026-01-01 00:00", { "2026-02-01 00:00", "2026-11-01 00:00", "2026-12-01 00:00" })
    fires("0 0 * * sat-sun", nil, "2026-01-01 00:00", { "2026-01-03 00:00", "2026-01-04 00:00", "2026-01-10 00:00" })
    for _, sunday in ipairs { "0", "7", "sun" } do
      fires("0 0 * * " .. sunday, nil, "2026-01-01 00:00", { "2026-01-04 00:00", "2026-01-11 00:00" })
    end
  end)

  it("can be one of the nicknames of crontab(5)", function()
    for nickname, first in pairs {
      ["@hourly"] = "2026-03-04 06:00", ["@daily"] = "2026-03-05 00:00", ["@midnight"] = "2026-03-05 00:00",
      ["@weekly"] = "2026-03-08 00:00", ["@monthly"] = "2026-04-01 00:00", ["@yearly"] = "2027-01-01 00:00",
      ["@annually"] = "2027-01-01 00:00",
    } do
      fires(nickname, nil, "2026-03-04 05:06", { first })
    end
    fires("@daily", "Europe/Prague", "2026-03-04 05:06", { "2026-03-04 23:00" })
  end)

  it("matches the day of the month or the weekday, unless one of them begins with *", function()
    fires("0 0 13 * fri", nil, "2026-01-08 00:00", { "2026-01-09 00:00", "2026-01-13 00:00", "2026-01-16 00:00" })
    fires("0 0 */2 * fri", nil, "2026-01-01 00:00", { "2026-01-09 00:00", "2026-01-23 00:00" })
    fires("0 0 30 feb mon", nil, "2026-01-01 00:00", { "2026-02-02 00:00" })
  end)

  it("skips the months that lack its day", function()
    fires("0 0 31 * *", nil, "2026-01-31 00:00", { "2026-03-31 00:00", "2026-05-31 00:00" })
    fires("0 0 29 2 *", nil, "2093-01-01 00:00", { "2096-02-29 00:00", "2104-02-29 00:00" })
  end)

  it("fires strictly after the given time", function()
    local schedule, three = cron.parse "0 3 * * *", ms_of "2026-01-01 03:00"
    equal({ cron.next(schedule, three - 0.5), cron.next(schedule, three) }, { three, three + 86400000 })
    for _, bad in ipairs { -1, 0 / 0, math.huge, "1" } do equal(raises("bad_argument", cron.next, schedule, bad).argument, "after_ms") end
  end)

  it("is refused with an error that names the field", function()
    for argument, expressions in pairs {
      cron = { "", "* * * *", "0 * * * * *", "@reboot", "@daily *", 5 },
      ["the minute in cron"] = { "60 * * * *", "5-1 * * * *", "*/0 * * * *", "*/60 * * * *", "5/2 * * * *", "1, * * * *", "0x1 * * * *" },
      ["the hour in cron"] = { "0 24 * * *", "0 -1 * * *", "0 mon * * *", "0 1-2-3 * * *", "0 1.5 * * *" },
      ["the day of the month in cron"] = { "0 0 0 * *", "0 0 32 * *", "0 0 L * *", "0 0 30 2 *", "0 0 31 apr,jun *" },
      ["the month in cron"] = { "0 0 1 0 *", "0 0 1 13 *", "0 0 1 january *", "0 0 1 dec-jan *" },
      ["the day of the week in cron"] = { "0 0 * * 8", "0 0 * * ?", "0 0 * * sat-mon" },
    } do
      for _, expression in ipairs(expressions) do
        equal({ expression, raises("bad_argument", cron.parse, expression).argument }, { expression, argument })
      end
    end
    contains(raises("bad_argument", cron.parse, "0 1,24 * * *").message, "from 0 to 23")
  end)
end)

-- In Prague, 02:00 becomes 03:00 at 01:00 UTC on 2026-03-29, and 03:00 becomes 02:00 at 01:00 UTC on 2026-10-25.
describe("when the clocks change, a schedule", function()
  it("keeps its local time", function()
    fires("0 9 * * *", "Europe/Prague", "2026-03-28 00:00", { "2026-03-28 08:00", "2026-03-29 07:00" })
    fires("0 9 * * *", "Australia/Sydney", "2026-04-03 00:00", { "2026-04-03 22:00", "2026-04-04 23:00" })
    fires("0 9 * * *", "Asia/Kathmandu", "2026-04-03 00:00", { "2026-04-03 03:15" })
  end)

  it("fires once for all skipped times, at the end of the gap", function()
    fires("30 2 * * *", "Europe/Prague", "2026-03-28 12:00", { "2026-03-29 01:00", "2026-03-30 00:30" })
    fires("0,30 2,3 * * *", "Europe/Prague", "2026-03-28 12:00", { "2026-03-29 01:00", "2026-03-29 01:30", "2026-03-30 00:00" })
    equal(cron.next(cron.parse("30 2 * * *", "Europe/Prague"), ms_of "2026-03-29 01:00" - 1), ms_of "2026-03-29 01:00")
    -- Samoa skipped the whole of 2011-12-30.
    fires("0 12 * * *", "Pacific/Apia", "2011-12-29 12:00", { "2011-12-29 22:00", "2011-12-30 10:00", "2011-12-30 22:00" })
  end)

  it("fires for a repeated time only at its first occurrence", function()
    fires("0,30 2 * * *", "Europe/Prague", "2026-10-24 12:00", { "2026-10-25 00:00", "2026-10-25 00:30", "2026-10-26 01:00" })
    fires("30 2,3 * * *", "Europe/Prague", "2026-10-25 01:10", { "2026-10-25 02:30" }) -- starts in the repeated hour
    fires("0 3 * * *", "Europe/Prague", "2026-10-24 12:00", { "2026-10-25 02:00", "2026-10-26 02:00" })
  end)

  it("keeps its interval if it fires in every hour", function()
    fires("30 * * * *", "Europe/Prague", "2026-03-29 00:00", { "2026-03-29 00:30", "2026-03-29 01:30", "2026-03-29 02:30" })
    fires("30 * * * *", "Europe/Prague", "2026-10-25 00:00", { "2026-10-25 00:30", "2026-10-25 01:30", "2026-10-25 02:30" })
  end)

  it("follows the same rules after the last transition that the zone's file lists", function()
    fires("30 2 * * *", "Europe/Prague", "2100-03-27 12:00", { "2100-03-28 01:00", "2100-03-29 00:30" })
    fires("30 2 * * *", "Europe/Prague", "2100-10-30 12:00", { "2100-10-31 00:30", "2100-11-01 01:30" })
  end)
end)

--- A TZif file that has no transitions, and therefore only the rule of its footer.
local function file_with(footer)
  local block = "TZif2" .. ("\0"):rep(15 + 16) .. "\0\0\0\1\0\0\0\1" .. ("\0"):rep(7)
  return block .. block .. "\n" .. footer .. "\n"
end

describe("a time zone", function()
  it("is named by a file in the system's directory, and by nothing else", function()
    for _, name in ipairs {
      "Europe/Nowhere", "Europe", "", "europe/prague", "Europe/../UTC", "../zoneinfo/UTC", "/usr/share/zoneinfo/UTC", "/UTC",
      "Europe//Prague", "UTC\0x", "localtime", "right/UTC", "zone.tab", false, 1,
    } do
      equal({ name, raises("bad_argument", cron.parse, "* * * * *", name).argument }, { name, "zone" })
    end
    contains(raises("bad_argument", zones.get, "zone", "US/Nowhere").message, "tzdata-legacy")
    equal(zones.offset_at(zones.get("zone", "Etc/GMT+5"), 0), -5 * 3600)
    equal(zones.offset_at(zones.get("zone", "America/Argentina/Buenos_Aires"), ms_of "2020-01-01 00:00" / 1000), -3 * 3600)
  end)

  it_in_real_time("is read from $TZDIR if that is set", function()
    local uv, folder, before = require("dozor").uv, require("peers").folder(), os.getenv "TZDIR"
    local file = assert(io.open(folder .. "/Elsewhere", "wb"))
    file:write(file_with "<+03>-3")
    file:close()
    uv.os_setenv("TZDIR", folder)
    local _, zone = pcall(zones.get, "zone", "Elsewhere")
    local _, err = pcall(zones.get, "zone", "Asia/Thimphu")
    assert(before and uv.os_setenv("TZDIR", before) or uv.os_unsetenv "TZDIR")
    equal(zones.offset_at(zone, 0), 3 * 3600)
    contains(err.message, folder)
  end)

  it("understands every form of a POSIX TZ string", function()
    for _, case in ipairs { -- the footer, a time, the offset in hours, and the next change
      { "<+0545>-5:45", "2028-01-01 00:00", 5.75 },
      { "EST5EDT,M3.2.0,M11.1.0", "2028-01-01 00:00", -5, "2028-03-12 07:00" },
      { "EST5EDT,M3.2.0,M11.1.0", "2028-03-12 07:00", -4, "2028-11-05 06:00" },
      { "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0", "2028-01-01 00:00", 11, "2028-04-01 15:00" },
      { "IST-1GMT0,M10.5.0,M3.5.0/1", "2028-01-01 00:00", 0, "2028-03-26 01:00" },
      { "<-02>2<-01>,M3.5.0/-1,M10.5.0/0", "2028-01-01 00:00", -2, "2028-03-26 01:00" },
      { "IST-2IDT,M3.4.4/26,M10.5.0", "2028-01-01 00:00", 2, "2028-03-24 00:00" },
      { "AAA0BBB,J60/0,J300", "2028-01-01 00:00", 0, "2028-03-01 00:00" },
      { "AAA0BBB,J59/0,J300", "2028-01-01 00:00", 0, "2028-02-28 00:00" },
      { "AAA0BBB,59/0,300", "2028-01-01 00:00", 0, "2028-02-29 00:00" },
      { "EST5EDT,0/0,J365/25", "2028-06-01 00:00", -4, "2029-01-01 05:00" }, -- summer time all year
    } do
      local offset, changes_at = zones.offset_at(zones.decode(file_with(case[1])), ms_of(case[2]) / 1000)
      equal({ case[1], offset, changes_at }, { case[1], case[3] * 3600, case[4] and ms_of(case[4]) / 1000 or math.huge })
    end
  end)

  it("is not decoded from a damaged file", function()
    local file = assert(io.open((os.getenv "TZDIR" or "/usr/share/zoneinfo") .. "/Europe/Prague", "rb"))
    local data = file:read "*a"
    file:close()
    truthy(zones.decode(data))
    for size = 0, #data - 1 do equal(zones.decode(data:sub(1, size)), nil) end
    for _, footer in ipairs { "CET", "CET-1CEST", "CET-1CEST,M13.5.0,M10.5.0", "CET-1CEST,M3.5.0/x,M10.5.0" } do
      equal(zones.decode(file_with(footer)), nil)
    end
  end)
end)
