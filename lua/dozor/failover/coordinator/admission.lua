--- admission.lua - limits how many units start at once, so that each `init` gets its turn within its
--- start_timeout_ms when thousands of children wake together.
---
--- A start may depend on one that has not been admitted yet, for example when `init` calls a sleeping child.
--- So the limit doubles whenever no start has finished for STALL_MS, until no start is waiting.

local tasks = require "dozor.failover.coordinator.tasks"

local M = {}

local USUAL_LIMIT = 1000
local STALL_MS = 200

local limit = USUAL_LIMIT
local running, finished = 0, 0
local waiting = 0
local room = {} -- a condition that is signalled when more starts may begin
local is_watching = false

local function watch_for_stalls()
  while waiting > 0 do
    local before = finished
    tasks.wait({}, STALL_MS)
    if finished == before and running >= limit then limit = 2 * limit end
    if running < limit then tasks.wake(room) end
  end
  limit = USUAL_LIMIT
  is_watching = false
end

--- Waits until another start may begin. Call `leave` when the start has finished.
function M.enter()
  while running >= limit do
    waiting = waiting + 1
    if not is_watching then tasks.start(watch_for_stalls) end
    is_watching = true
    tasks.wait(room)
    waiting = waiting - 1
  end
  running = running + 1
end

function M.leave()
  running = running - 1
  finished = finished + 1
  if running < limit / 2 then tasks.wake(room) end
end

return M
