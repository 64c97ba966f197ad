--- interruptions.lua - decides whether an attempt has failed because a planned operation has stopped the
--- process that it was calling.
---
--- The core marks the error if the callee has exited in a handover. Other errors have no such mark: those of
--- a pool's member, of a name whose next process has not started yet, or of a node that has left. They are
--- attributed to an operation if they say that the callee is gone, and an operation was in progress.
---
--- An error may have been saved, and be raised again in every attempt. No error is therefore excused for its
--- contents alone: the stop or the operation must have overlapped the attempt.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local ongoing = require "dozor.planned.ongoing"
local util = require "dozor.runtime.util"

local M = {}

local DELIVERY_MS = 1000 -- an error may arrive this long after the end of its operation
local SKEW_MS = 1000 -- between the wall clocks of two nodes
local IS_ABSENT = util.set_of { "noproc", "noconnection", "supervisor_not_found", "no_available_node" }

--- The abnormal exit reasons of a stop that runs out of time, or whose node leaves first.
local IS_STOP = util.set_of { "killed", "noconnection" }

--- Whether the core has marked the error during the attempt.
local function has_fresh_mark(err, began)
  if err.is_planned ~= true or type(err.stopped_at) ~= "number" then return false end
  local age_ms = core.wall_ms() - err.stopped_at
  return age_ms >= -SKEW_MS and age_ms <= core.now() - began + SKEW_MS
end

--- Whether a planned operation has caused the error with which an attempt is just ending. Does not wait.
---@param err any
---@param began number when the attempt began, on the clock of `core.now`
---@return boolean
function M.is_planned(err, began)
  if type(err) ~= "table" then return false end
  if err.code == "child_start_failed" then return M.is_planned(err.cause, began) end

  -- The callee may have gone at any time since the attempt has learnt its pid.
  if IS_ABSENT[err.code] then return ongoing.has_run_since(began) end
  if err.code ~= "call_failed" then return false end
  if has_fresh_mark(err, began) then return true end

  if errors.is_normal_exit(err.reason) or IS_STOP[err.reason] then
    return ongoing.has_run_since(math.max(began, core.now() - DELIVERY_MS))
  end
  return M.is_planned(err.reason, began) -- the callee may have crashed because its own call was cut off
end

--- Whether an error says that the callee is missing or does not answer, as one that has yet to start.
---@param err any
---@return boolean
function M.is_unavailable(err)
  if type(err) ~= "table" then return false end
  if err.code == "child_start_failed" then return M.is_unavailable(err.cause) end
  if err.code == "call_failed" then return M.is_unavailable(err.reason) end
  return IS_ABSENT[err.code] or err.code == "timeout"
end

return M
