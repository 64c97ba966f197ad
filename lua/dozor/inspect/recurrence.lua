--- recurrence.lua - decides whether something keeps happening, such as the restarts of a child.

local util = require "dozor.runtime.util"

local M = {}

local COUNT = 5 -- this many events make a recurrence
local LOAD_COUNT = 3 -- or this many, if load can have caused the last one
local QUIET_MS, QUIET_GAPS = 15000, 3 -- it ends after this long, and after this many of its longest gaps
local MAX_SERIES = 100

-- No supervisor gives up for these reasons (see sup_uses_own_limit), so they are reported sooner.
local IS_LOAD_REASON =
  util.set_of { "out_of_memory", "overloaded", "liveness_probe_failed", "memory_limit_exceeded" }

---@class dozor.health.Series the recent events about one subject
---@field subject string
---@field count integer
---@field since number Unix ms
---@field times number[] of the last COUNT events
---@field reason string of the last event
---@field path string likewise; may be empty
---@field worked_at number of the last crash in an operation that has followed successful ones, or 0

local function most_frequent(map) return util.first(util.ranked(map, "count", "subject"), MAX_SERIES) end

--- Groups a node's events.
---@param events table[] oldest first
---@param subject_of fun(event: table): string|false|nil ignores the event unless it returns a subject
---@return dozor.health.Series[]
function M.group(events, subject_of)
  local by_subject = {}
  for _, event in ipairs(events) do
    local subject = subject_of(event)
    if subject then
      local series = by_subject[subject]
        or { subject = subject, count = 0, since = event.timestamp, times = {}, worked_at = 0 }
      by_subject[subject] = series

      series.count = series.count + 1
      series.reason = event.reason
      series.path = event.path or ""
      if event.follows_work then series.worked_at = event.timestamp end
      table.insert(series.times, event.timestamp)
      if #series.times > COUNT then table.remove(series.times, 1) end
    end
  end
  return most_frequent(by_subject)
end

--- Merges the series of several nodes.
---@param list dozor.health.Series[]
---@return dozor.health.Series[]
function M.merge(list)
  local by_subject = {}
  for _, series in ipairs(list) do
    local all = by_subject[series.subject] or util.merge(util.merge({}, series), { count = 0, times = {} })
    by_subject[series.subject] = all

    local is_latest = series.times[#series.times] > (all.times[#all.times] or 0)
    if is_latest then
      all.reason = series.reason
      all.path = series.path
    end

    all.count = all.count + series.count
    all.worked_at = math.max(all.worked_at, series.worked_at)
    all.since = math.min(all.since, series.since)
    table.sort(util.append(all.times, series.times))
    all.times = util.last(all.times, COUNT)
  end
  return most_frequent(by_subject)
end

--- Whether enough events have come within `span_ms`, and the next one is not yet overdue.
---@param series dozor.health.Series
---@param span_ms number
---@param now number Unix ms
---@return boolean
function M.is_ongoing(series, span_ms, now)
  local count = IS_LOAD_REASON[series.reason] and LOAD_COUNT or COUNT
  local times, quiet_ms = util.last(series.times, count), QUIET_MS
  if #times < count or times[count] - times[1] > span_ms then return false end

  for i = 2, count do
    quiet_ms = math.max(quiet_ms, QUIET_GAPS * (times[i] - times[i - 1]))
  end
  return now - times[count] <= quiet_ms
end

return M
