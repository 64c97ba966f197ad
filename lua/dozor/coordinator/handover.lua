--- handover.lua - prepares a child for a move: waits, until a deadline, for a moment at which no call would
--- fail if the child stopped. A child is *ready* when its handler has returned, it has replied to its
--- *deferred* calls (those whose handlers have returned without a reply), and its remaining messages are held
--- for its next process. The processes of a tree are prepared in the order in which they stop.
--- core/proc/handover.h has the rules for one process.
---
--- The child keeps handling messages while it has deferred calls, because their replies may depend on later
--- messages. If it never runs out of deferred calls, new calls are held back for increasing periods. So
--- `prepare` alternates between two modes, in which the child takes new calls ("serve") or does not ("hold").

local core = require "dozor.core"
local log = require "dozor.log"
local request = require "dozor.runtime.request"

local M = {}

local SERVE_MS = 1000
local FIRST_HOLD_MS, LONGEST_HOLD_MS = 500, 8000
local STOP_WITHIN_MS = 5000 -- a process that has not been stopped this long after the deadline carries on
local LAST_ROUND_MS = 100 -- the minimum timeout, so that a request at the deadline can still get a reply

---@class dozor.coordinator.Handover
---@field deadline number on the clock of `core.now`
---@field root dozor.Pid|true the root of the moving tree, or true for all children of remote supervisors
---@field pids dozor.Pid[] the processes that have been asked to prepare

local function time_left(handover) return math.max(handover.deadline - core.now(), 0) end

--- Returns "ready", "busy" or "supervisor". Any error but a timeout, such as an exit, counts as ready.
local function request_handover(handover, pid, mode, timeout_ms)
  local options =
    { mode = mode, root = handover.root, limit_ms = math.ceil(time_left(handover)) + STOP_WITHIN_MS }
  local ok, reply = pcall(request.call, pid, request.HAND_OVER, options, timeout_ms)

  if ok and reply then return "ready" end
  if ok then return "supervisor" end
  if reply.code == "timeout" then return "busy" end
  return "ready"
end

--- Prepares the process and its descendants, and returns the first one that is not ready after `round_ms`.
local function find_busy(handover, pid, mode, round_ms)
  local timeout_ms = math.min(round_ms, math.max(time_left(handover), LAST_ROUND_MS))
  local state = request_handover(handover, pid, mode, timeout_ms)
  if state ~= "supervisor" then
    table.insert(handover.pids, pid)
    return state == "busy" and pid or nil
  end

  local ok, children = pcall(request.call, pid, request.CHILDREN, nil, SERVE_MS)
  if not ok then return end
  for i = #children, 1, -1 do -- the order in which they stop
    local busy = children[i].pid and find_busy(handover, children[i].pid, mode, round_ms)
    if busy then return busy end
  end
end

--- Lets the child's processes handle all messages again. Call this if the child is not going to be stopped.
---@param handover dozor.coordinator.Handover
---@param except? dozor.Pid a process whose handover continues
function M.cancel(handover, except)
  local pids = handover.pids
  handover.pids = {}
  for _, pid in ipairs(pids) do
    if pid ~= except then request_handover(handover, pid, "cancel", SERVE_MS) end
  end
end

--- Prepares a process, or a supervisor's whole tree. Waits until it is ready, or until the deadline.
---@param pid dozor.Pid
---@param deadline number on the clock of `core.now`
---@param with_remote_children? boolean all processes that other nodes supervise are leaving this node too
---@return dozor.coordinator.Handover
---@return boolean is_ready
function M.prepare(pid, deadline, with_remote_children)
  local handover = { deadline = deadline, root = with_remote_children or pid, pids = {} }
  local mode, hold_ms = "serve", FIRST_HOLD_MS
  local busy = find_busy(handover, pid, mode, SERVE_MS)
  while busy and time_left(handover) > 0 do
    M.cancel(handover, busy) -- the busy process may be waiting for a sibling

    local round_ms = SERVE_MS
    if mode == "serve" then
      mode = "hold"
      round_ms = hold_ms
      hold_ms = math.min(2 * hold_ms, LONGEST_HOLD_MS)
    else
      mode = "serve"
    end

    -- Once the busy process is ready, the others must be prepared again, because they were cancelled above.
    busy = find_busy(handover, busy, mode, round_ms) or find_busy(handover, pid, mode, round_ms)
  end
  return handover, busy == nil
end

--- Logs that a child will be stopped although it is not ready.
---@param fields { child: string?, process: dozor.Pid? }
function M.report_interruption(fields)
  log.warn("a child is still busy, and shutdown_timeout_ms is running out; its calls may fail", fields)
end

--- Prepares a child that is not a unit, and then has its supervisor restart it, which moves the child.
--- Returns true and the new pid, or false and the error.
---@param sup dozor.Pid
---@param id string
---@param pid dozor.Pid? the child's process
---@param path string
---@param node? string default: the node that the child's selector picks
function M.restart_child(sup, id, pid, path, node)
  local handover, is_ready = nil, true
  if pid then
    handover, is_ready = M.prepare(pid, core.now() + core.shutdown_timeout_ms)
  end
  if not is_ready then M.report_interruption { child = path } end

  local ok, result = pcall(request.call, sup, request.RESTART_CHILD, { id = id, node = node })
  if handover and not ok then M.cancel(handover) end
  return ok, result
end

return M
