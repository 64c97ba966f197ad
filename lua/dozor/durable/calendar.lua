--- calendar.lua - arithmetic in the Gregorian calendar. A day is a number of days since 1970-01-01.

local M = {}

local floor = math.floor

local MONTH_DAYS = { 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 }

local function leap_years_until(year) return floor(year / 4) - floor(year / 100) + floor(year / 400) end

--- The number of days in a month.
---@param year integer
---@param month integer 1 to 12
---@return integer
function M.month_days(year, month)
  if month ~= 2 then return MONTH_DAYS[month] end
  return 28 + leap_years_until(year) - leap_years_until(year - 1)
end

--- The first day of a month.
---@param year integer
---@param month integer 1 to 12
---@return integer day
function M.first_day(year, month)
  local day = 365 * (year - 1970) + leap_years_until(year - 1) - leap_years_until(1969)
  for earlier = 1, month - 1 do
    day = day + M.month_days(year, earlier)
  end
  return day
end

---@param day integer
---@return integer year, integer month, integer day_of_month
function M.date(day)
  local year = 1971 + floor(day / 365.2425) -- at most two years too late, and never too early
  while M.first_day(year, 1) > day do
    year = year - 1
  end

  local month = 1
  local rest = day - M.first_day(year, 1)
  while rest >= M.month_days(year, month) do
    rest = rest - M.month_days(year, month)
    month = month + 1
  end

  return year, month, rest + 1
end

---@param day integer
---@return integer weekday 0 for Sunday to 6 for Saturday
function M.weekday(day) return (day + 4) % 7 end

return M
