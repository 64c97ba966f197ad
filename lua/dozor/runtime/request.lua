--- request.lua - requests to the core's own processes: the host, the event hub and supervisors. The module's
--- upper-case fields are the request codes of core/proc/request.h, such as `core_request.STATS_HOST`.

local core = require "dozor.core"

---@class dozor.runtime.request
---@field [string] integer
local M = core.request_codes()

--- The unanswered calls that have a request id, keyed by `from`. `dozor.reply` and `dozor.reply_error` pass
--- their value to the entry's `on_reply`, so that the reply can be saved with the id.
---@type table<dozor.From, dozor.durable.IdentifiedCall>
M.identified_calls = setmetatable({}, { __mode = "v" })

--- Joins the two parts of an automatic request id into one string. The slot is a random string that a caller
--- reuses with increasing numbers; see durable/receipts.lua.
---@param slot string
---@param number integer
---@return string
function M.automatic_id(slot, number) return slot .. ("%d"):format(number) end

--- The attempts of workflow steps that are running on this worker, keyed by the pid of their process.
---@type table<dozor.Pid, dozor.workflow.Attempt>
M.attempts = setmetatable({}, { __mode = "v" })

--- The replays that are executing the `run` of a workflow, keyed by the pid of their process.
---@type table<dozor.Pid, dozor.workflow.Replay>
M.replays = setmetatable({}, { __mode = "v" })

local retain_outgoing = core.retain_outgoing

local function restore(previous, ok, ...)
  retain_outgoing(previous)
  if not ok then error((...), 0) end
  return ...
end

--- Calls `fn(...)`, and prevents its waits from releasing the messages that a durable handler is holding
--- back. Use it for waits that users cannot see, such as a query to one of dozor's own processes.
---@param fn function
function M.without_flush(fn, ...)
  local previous = retain_outgoing(true)
  if previous == nil then return fn(...) end
  return restore(previous, pcall(fn, ...))
end

--- These requests start or stop processes. They release the messages that a durable handler is holding back,
--- because those messages must arrive before the request.
local FLUSHES = {
  [M.START_CHILD] = true,
  [M.TERMINATE_CHILD] = true,
  [M.RESTART_CHILD] = true,
  [M.STOP_CHILD] = true,
  [M.UPDATE] = true,
}

local function send_and_wait(dest, code, value, timeout_ms, with_functions)
  core.request(dest, code, value, timeout_ms, with_functions)
  return core.result()
end

--- Sends a request and waits for the reply. Raises the error that the receiver replies with, `timeout`,
--- `noproc` or `noconnection`.
---@param dest dozor.Dest `core.system()`, `core.events()` or a supervisor
---@param code integer
---@param value? any
---@param timeout_ms? number|"infinity" default infinity
---@param with_functions? boolean the value may contain functions, if the receiver is on this node
---@return any reply
function M.call(dest, code, value, timeout_ms, with_functions)
  if FLUSHES[code] then return send_and_wait(dest, code, value, timeout_ms, with_functions) end
  return M.without_flush(send_and_wait, dest, code, value, timeout_ms, with_functions)
end

--- Like `dozor.info`, with a timeout. Returns false or nil for a process that has exited.
---@param pid dozor.Pid
---@param timeout_ms number
---@return any
function M.info(pid, timeout_ms)
  return M.without_flush(
    function() return core.send_control("info", pid, nil, timeout_ms) ~= false and core.result() end
  )
end

--- The statistics also have a field that is not public.
---@class dozor.SupervisorStats
---@field is_local_supervisor? boolean the supervisor is one node's share of a shared supervisor

--- Converts a reply to STATS, in place, to its public form, in which an absent limit is "infinity" as in a
--- spec. The core cannot send that form, because the reply is part of the wire protocol. core/api/request.c
--- does the same conversion for C.
---@param reply table
---@return dozor.SupervisorStats
function M.public_stats(reply)
  if reply.max_restarts == nil then reply.max_restarts = "infinity" end
  if reply.within_ms == -1 then reply.within_ms = "infinity" end
  return reply
end

return M
