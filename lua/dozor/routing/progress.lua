--- progress.lua - decides whether a writer should keep waiting for the reader of a queue. The time limits are
--- the same as for a mailbox; core/cluster/busy.h explains them.

local core = require "dozor.core"

local M = {}

--- The observed progress of one reader. Use an empty table as the initial value.
---@class dozor.routing.Progress
---@field position? number
---@field moved_at? number the time of `core.now` at which `position` was first seen

--- Notes the reader's position, and returns the number of milliseconds since the position last changed.
---@param progress dozor.routing.Progress
---@param position number any count that changes when the reader takes something
---@return number
local function idle_ms(progress, position)
  if position ~= progress.position then
    progress.position, progress.moved_at = position, core.now()
  end
  return core.now() - progress.moved_at
end

--- Notes the reader's position. Returns true if the reader has taken nothing from the queue for at least
--- `core.stuck_ms + allowance_ms`. `allowance_ms` defaults to 0.
---@param progress dozor.routing.Progress
---@param position number
---@param allowance_ms? number
---@return boolean
function M.is_stuck(progress, position, allowance_ms)
  return idle_ms(progress, position) >= core.stuck_ms + (allowance_ms or 0)
end

--- Like `is_stuck`, but with the time limit `core.slow_ms`. A writer should wait for a slow reader only if
--- the queue is nearly full.
---@param progress dozor.routing.Progress
---@param position number
---@return boolean
function M.is_slow(progress, position) return idle_ms(progress, position) >= core.slow_ms end

return M
