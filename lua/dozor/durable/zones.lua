--- zones.lua - time zones, read from the system's TZif files (RFC 9636). The C library is not used, because
--- it has only one time zone for all threads. Times and offsets are in seconds.

local calendar = require "dozor.durable.calendar"
local check = require "dozor.check"
local core = require "dozor.core"
local descriptors = require "dozor.runtime.descriptors"
local errors = require "dozor.runtime.errors"

local M = {}

local DIRECTORIES = { "/usr/share/zoneinfo", "/usr/lib/zoneinfo", "/etc/zoneinfo" }
local MAX_NAME_BYTES = 64
local MAX_FILE_BYTES = 65536 -- real files have less than 4 KiB
local HEADER_BYTES = 44
local HOUR, DAY = 3600, 86400

--- A yearly change of the clocks.
---@class dozor.zones.Change
---@field day_in fun(year: integer): integer
---@field time integer the local time of day before the change; may be negative, or more than a day

--- The rule for all times after a zone's last listed transition.
---@class dozor.zones.Rule
---@field standard integer the offset, which is positive east of Greenwich
---@field summer? integer
---@field begins? dozor.zones.Change
---@field ends? dozor.zones.Change

---@class dozor.Zone
---@field times integer[] the transitions, in ascending order
---@field offsets table<integer, integer> the offset after each transition, and at 0 before the first one
---@field rule? dozor.zones.Rule

-- --------------------------------------------------------------------------------------- POSIX TZ strings --

--- Parses "[+-]h[:mm[:ss]]".
local function parse_time(text)
  local sign, hours, minutes, seconds = text:match "^([+-]?)(%d+):?(%d*):?(%d*)$"
  if not sign then return nil end
  local time = tonumber(hours) * HOUR + (tonumber(minutes) or 0) * 60 + (tonumber(seconds) or 0)
  return sign == "-" and -time or time
end

--- Parses "Mmonth.week.weekday", in which week 5 is the last one; "Jn", which never counts February 29; or
--- "n", which counts all days from 0.
local function parse_day(text)
  local month, week, weekday = text:match "^M(%d+)%.([1-5])%.([0-6])$"
  month = tonumber(month or "")
  if month and month >= 1 and month <= 12 then
    return function(year)
      local first = calendar.first_day(year, month)
      local days = (tonumber(weekday) - calendar.weekday(first)) % 7 + 7 * (tonumber(week) - 1)
      return first + (days < calendar.month_days(year, month) and days or days - 7)
    end
  end

  local julian, count = text:match "^(J?)(%d%d?%d?)$"
  count = tonumber(count or "")
  if not count then return nil end
  return function(year)
    if julian == "" then return calendar.first_day(year, 1) + count end
    return count < 60 and calendar.first_day(year, 1) + count - 1 or calendar.first_day(year, 3) + count - 60
  end
end

local function parse_change(text)
  local day_text, time_text = text:match "^(.*)/(.*)$"
  local day_in = parse_day(day_text or text)
  local time = parse_time(time_text or "2")
  return day_in and time and { day_in = day_in, time = time } or nil
end

--- Parses a string such as "CET-1CEST,M3.5.0,M10.5.0/3", whose offsets are positive west of Greenwich.
---@return dozor.zones.Rule?
local function parse_rule(text)
  local west_text, rest = text:gsub("%b<>", "name"):match "^%a+([%d:+-]+)(.*)$"
  local west = west_text and parse_time(west_text)
  if not west then return nil end
  if rest == "" then return { standard = -west } end

  local summer_text, begins_text, ends_text = rest:match "^%a+([%d:+-]*),([^,]+),([^,]+)$"
  if not summer_text then return nil end
  local summer_west = summer_text == "" and west - HOUR or parse_time(summer_text)
  local begins, ends = parse_change(begins_text), parse_change(ends_text)
  if not (summer_west and begins and ends) then return nil end
  return { standard = -west, summer = -summer_west, begins = begins, ends = ends }
end

--- Returns the results of `M.offset_at` for a time after the zone's last listed transition, where the rule
--- applies. A yearly change can fall outside its own year, so the neighbouring years are examined too. If two
--- changes coincide, the change of the later year takes precedence.
---@param rule dozor.zones.Rule
local function rule_offset_at(rule, time)
  if not rule.summer then return rule.standard, math.huge end

  local offset, since, changes_at = rule.standard, -math.huge, math.huge

  local function consider(year, change, before, after)
    local at = change.day_in(year) * DAY + change.time - before
    if at > time then
      changes_at = math.min(changes_at, at)
    elseif at >= since then
      since = at
      offset = after
    end
  end

  local this_year = calendar.date(math.floor(time / DAY))
  for year = this_year - 2, this_year + 2 do
    consider(year, rule.begins, rule.standard, rule.summer)
    consider(year, rule.ends, rule.summer, rule.standard)
  end
  return offset, changes_at
end

-- --------------------------------------------------------------------------------------------- TZif files --

--- Reads a signed big-endian integer that follows the first `skipped` bytes.
local function integer_at(data, skipped, size)
  local value = data:byte(skipped + 1)
  if value >= 128 then value = value - 256 end
  for i = 2, size do
    value = value * 256 + data:byte(skipped + i)
  end
  return value
end

--- Reads a header. Returns the size of the header and its data block, and the numbers of transitions and
--- local time types. Returns nil if the header is invalid, or the block is incomplete.
local function read_header(data, time_bytes)
  if #data < HEADER_BYTES or not data:find "^TZif[2-9]" then return nil end

  local counts = {}
  for i = 1, 6 do
    counts[i] = integer_at(data, 16 + 4 * i, 4) % 2 ^ 32
  end
  local ut_flags, standard_flags, leaps, times, types, characters = unpack(counts)

  local size = HEADER_BYTES + times * (time_bytes + 1) + types * 6 + characters
  size = size + leaps * (time_bytes + 4) + standard_flags + ut_flags
  if size > #data or types == 0 then return nil end
  return size, times, types
end

--- Decodes a TZif file of version 2 or later, whose first block, with 32-bit times, can be skipped.
---@param data string
---@return dozor.Zone? zone nil if the data is not valid
function M.decode(data)
  local legacy_size = read_header(data, 4)
  if not legacy_size then return nil end
  data = data:sub(legacy_size + 1)
  local size, time_count, type_count = read_header(data, 8)
  if not size then return nil end

  -- Each transition has an 8-byte time and a 1-byte type index. A type has 6 bytes, and begins with its
  -- offset.
  local types_at = HEADER_BYTES + time_count * 9
  local zone = { times = {}, offsets = { [0] = integer_at(data, types_at, 4) } }
  for i = 1, time_count do
    local type_index = data:byte(HEADER_BYTES + time_count * 8 + i)
    if type_index >= type_count then return nil end
    zone.times[i] = integer_at(data, HEADER_BYTES + (i - 1) * 8, 8)
    zone.offsets[i] = integer_at(data, types_at + type_index * 6, 4)
  end

  local footer = data:match("^\n([^\n]*)\n", size + 1)
  zone.rule = footer and parse_rule(footer)
  return (zone.rule or footer == "") and zone or nil
end

--- Whether `name` has the form of a zone's name. Dots are not allowed, so the path cannot leave the
--- directory. Each component must begin with a capital letter. That excludes the files that are not zones,
--- such as `localtime`, which differs between machines.
local function is_name(name)
  if type(name) ~= "string" or #name > MAX_NAME_BYTES then return false end
  return ("/" .. name):gsub("/[A-Z][A-Za-z0-9_+-]*", "") == ""
end

--- Returns the directories to search for zone files. If $TZDIR is set, it is the only one, as in the C
--- library. Otherwise the system's directories come first, and then the copy from the release archive, which
--- is found relative to the program.
local function list_directories()
  local chosen = os.getenv "TZDIR"
  if chosen and chosen ~= "" then return { chosen } end

  local directories = { unpack(DIRECTORIES) }
  local prefix = (core.program_path() or ""):match "^(.*)/bin/[^/]+$"
  if prefix then table.insert(directories, prefix .. "/share/dozor/zoneinfo") end
  return directories
end

local function read_file(path)
  local file, err = io.open(path, "rb")
  if not file then
    descriptors.check_file(path, err)
    return nil
  end

  local data = file:read(MAX_FILE_BYTES) -- nil for a directory, such as "Europe"
  file:close()
  return data
end

--- Returns the contents and the path of the zone's first file in these directories.
local function find_file(directories, name)
  if not is_name(name) then return nil end
  for _, directory in ipairs(directories) do
    local path = directory .. "/" .. name
    local data = read_file(path)
    if data then return data, path end
  end
end

local loaded = { UTC = { times = {}, offsets = { [0] = 0 } } }

--- Returns the zone with an IANA name. Each Lua state reads a zone's file once, and "UTC" needs no file.
--- Raises `bad_argument` for an unknown name, `bad_format` for a damaged file, and `overloaded` if no
--- descriptor is free.
---@param argument string the name of the argument in errors
---@param name any
---@return dozor.Zone
function M.get(argument, name)
  if loaded[name] then return loaded[name] end

  local directories = list_directories()
  local data, path = find_file(directories, name)
  if not data then
    local expected = "a time zone in %s (from the package tzdata, or tzdata-legacy for an old name; "
      .. 'see TZDIR), such as "Europe/Prague"'
    check.fail(argument, expected:format(directories[1]), name)
  end

  loaded[name] = M.decode(data --[[@as string]])
  if not loaded[name] then errors.raise("bad_format", path .. " is not a valid time zone file") end
  return loaded[name]
end

--- Returns the zone's offset from UTC at a time, and the next time at which the offset may change.
---@param zone dozor.Zone
---@param time integer since 1970
---@return integer offset, number changes_at `math.huge` if the offset never changes again
function M.offset_at(zone, time)
  local times = zone.times
  local passed = #times
  while passed > 0 and times[passed] > time do
    passed = passed - 1
  end

  if passed == #times and zone.rule then return rule_offset_at(zone.rule, time) end
  return zone.offsets[passed], times[passed + 1] or math.huge
end

return M
