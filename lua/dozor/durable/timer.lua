--- timer.lua - the one timer of an owner (owner.lua), which serves its alarms and its idle timeout.

local core = require "dozor.core"

local M = {}

local TIMER = core.constants().OWNER_TIMER
local LONGEST_MS = 600000 -- limits how late an alarm fires after the wall clock has been changed
local now = core.now

--- Sets the timer, unless it is set for an earlier time.
---@param owner dozor.durable.Owner
---@param delay_ms number
function M.wake_within(owner, delay_ms)
  delay_ms = math.max(delay_ms, 0)
  local at = now() + delay_ms
  if owner.timer_at and owner.timer_at <= at then return end
  core.set_owner_timer(TIMER, delay_ms)
  owner.timer_at = at
end

local function delay_until(at) return math.min(at - core.wall_ms(), LONGEST_MS) end

--- Like `wake_within`, for a time in Unix ms.
---@param owner dozor.durable.Owner
---@param at number
function M.wake_by(owner, at) M.wake_within(owner, delay_until(at)) end

--- Returns the time of the earliest saved alarm, unless that is waiting for an interrupted message.
---@param owner dozor.durable.Owner
---@return number?
function M.next_alarm_at(owner)
  local at = owner.alarm_at
  if at and at < (owner.interrupted_at or math.huge) then return at end
end

--- Sets the timer for the next saved alarm or the idle timeout.
---@param owner dozor.durable.Owner
function M.set(owner)
  local alarm_at = M.next_alarm_at(owner)
  local delay_ms = alarm_at and delay_until(alarm_at) or math.huge
  if owner.idle_ms then delay_ms = math.min(delay_ms, owner.used_at + owner.idle_ms - now()) end
  if delay_ms < math.huge then M.wake_within(owner, delay_ms) end
end

--- Notes that the timer has expired.
---@param owner dozor.durable.Owner
function M.on_expiry(owner) owner.timer_at = nil end

---@param owner dozor.durable.Owner
function M.cancel(owner)
  if owner.timer_at then core.set_owner_timer(TIMER, nil) end
end

return M
