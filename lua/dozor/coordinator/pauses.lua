--- pauses.lua - lets calls through to a child whose alarms or durable messages keep ending its process.
--- They may crash or call `dozor.forget`, which counts as a crash here.
---
--- A crash returns the mailbox to its senders, who need several round trips to reach the next process. That
--- process has its failing work at hand, so it would always crash before they arrive. It therefore *pauses*
--- its alarms and messages first. The senders may be on any node, so no process can tell when all have
--- arrived, and the pause has a fixed length. The coordinator remembers what outlives the child's processes.

local core = require "dozor.core"
local tasks = require "dozor.runtime.tasks"

local M = {}

local PAUSE_MS = 200
--- How long the work runs between two pauses if a crash has returned mail. Many short attempts share a pause.
local AWAITED_MS = 50
--- The same for any other crashes. A sender may be too late for every process, and a kill reports nothing.
local UNAWAITED_MS = 2000
local KEEP_MS = 60000

---@class dozor.coordinator.Streak a child's recent crashes; the times are on the clock of `core.now`
---@field resumes_at number the end of the last pause
---@field crashed_at number
---@field is_awaited boolean a crash since the last pause has returned mail
---True after a pause, until an exit is reported. A kill reports nothing, and may come from a call that has
---used up the pause, so the mail behind that call gets one more. Further ones would starve the work.
---@field may_repeat? boolean

local streaks = {} ---@type table<string, dozor.coordinator.Streak>
local is_sweeping = false

local function sweep()
  while next(streaks) do
    tasks.wait({}, KEEP_MS)
    for key, streak in pairs(streaks) do
      if core.now() - streak.crashed_at >= KEEP_MS then streaks[key] = nil end
    end
  end

  is_sweeping = false
end

local function note_crash(key)
  local streak = streaks[key] or { resumes_at = core.now() - AWAITED_MS, is_awaited = false }
  streak.crashed_at = core.now()
  streaks[key] = streak

  if not is_sweeping then tasks.start(sweep) end
  is_sweeping = true
  return streak
end

--- Records that an alarm or a durable message has ended a child's process.
---@param key string
---@param has_mail boolean other messages were waiting
function M.note_failure(key, has_mail)
  local streak = note_crash(key)
  if has_mail then streak.is_awaited = true end
end

--- Records that a child's process has reported its exit, so it was not killed.
---@param key string
function M.note_report(key)
  if streaks[key] then streaks[key].may_repeat = false end
end

--- Returns how long a child's new process must wait before it runs an alarm or a durable message.
---@param key string
---@param has_crashed? boolean the last process has ended on this node, and may not have reported it
---@return number? pause_ms
function M.before_work(key, has_crashed)
  local streak = has_crashed and note_crash(key) or streaks[key]
  local now = core.now()
  if not streak or now - streak.crashed_at > UNAWAITED_MS then return nil end

  local is_repeat = has_crashed and streak.may_repeat
  local interval_ms = (streak.is_awaited or is_repeat) and AWAITED_MS or UNAWAITED_MS
  if now - streak.resumes_at >= interval_ms then
    streak.resumes_at = now + PAUSE_MS
    streak.may_repeat = not is_repeat
    streak.is_awaited = false
  end

  if streak.resumes_at > now then return streak.resumes_at - now end
end

return M
