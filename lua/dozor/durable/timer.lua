--- timer.lua - the one timer of an activation (activation.lua), which serves its alarms and its idle timeout.

local core = require "dozor.core"

local M = {}

local TIMER = core.constants().ACTIVATION_TIMER
local LONGEST_MS = 600000 -- limits how late an alarm fires after the wall clock has been changed
local now = core.now

--- Sets the timer, unless it is set for an earlier time.
---@param activation dozor.durable.Activation
---@param delay_ms number
function M.wake_within(activation, delay_ms)
  delay_ms = math.max(delay_ms, 0)
  local at = now() + delay_ms
  if activation.timer_at and activation.timer_at <= at then return end

  core.set_activation_timer(TIMER, delay_ms)
  activation.timer_at = at
end

local function delay_until(at) return math.min(at - core.wall_ms(), LONGEST_MS) end

--- Like `wake_within`, for a time in Unix ms.
---@param activation dozor.durable.Activation
---@param at number
function M.wake_by(activation, at) M.wake_within(activation, delay_until(at)) end

--- Returns the time of the earliest saved alarm, unless that is waiting for an interrupted message.
---@param activation dozor.durable.Activation
---@return number?
function M.next_alarm_at(activation)
  local at = activation.alarm_at
  if at and at < (activation.interrupted_at or math.huge) then return at end
end

--- Sets the timer for the next saved alarm or the idle timeout.
---@param activation dozor.durable.Activation
function M.set(activation)
  local alarm_at = M.next_alarm_at(activation)
  local delay_ms = alarm_at and delay_until(alarm_at) or math.huge
  if activation.idle_ms then
    delay_ms = math.min(delay_ms, activation.used_at + activation.idle_ms - now())
  end
  if delay_ms < math.huge then M.wake_within(activation, delay_ms) end
end

--- Notes that the timer has expired.
---@param activation dozor.durable.Activation
function M.on_expiry(activation) activation.timer_at = nil end

---@param activation dozor.durable.Activation
function M.cancel(activation)
  if activation.timer_at then core.set_activation_timer(TIMER, nil) end
end

return M
