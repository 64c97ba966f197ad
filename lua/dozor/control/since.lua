--- since.lua - reads the option --since.

local serve = require "dozor.control.serve"

local UNITS = { s = 1000, m = 60000, h = 3600000, d = 86400000 }

--- Returns --since as Unix ms. "15m" is an age; "02:58" is the most recent occurrence of that time of day.
return function(client, default)
  local given, now = client.options.since, os.time()
  if not given then return default and now * 1000 - default or 0 end

  local count, unit = given:match "^(%d+)([smhd])$"
  if count then return now * 1000 - count * UNITS[unit] end

  local hour, minute, second = given:match "^(%d%d?):([0-5]%d):?([0-5]?%d?)$"
  if not hour or tonumber(hour) > 23 then
    serve.refuse("--since: expected a time like 90s, 15m, 2h, 1d or 02:58, got '%s'", given)
  end

  local at = os.date("*t", now)
  at.hour = tonumber(hour, 10)
  at.min = tonumber(minute, 10)
  at.sec = tonumber(second) or 0
  local time = os.time(at)
  return (time > now and time - 86400 or time) * 1000
end
