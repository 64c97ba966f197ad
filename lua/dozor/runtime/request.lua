--- request.lua - requests to the core's own processes: the host, the event hub and supervisors. The module's
--- upper-case fields are the request codes of core/proc/request.h, such as `request.STATS_HOST`.

local core = require "dozor.core"

---@class dozor.runtime.request
---@field [string] integer
local M = core.request_codes()

--- The unanswered calls with a request id, by the call's `from`. `dozor.reply` and `dozor.reply_error` pass
--- their value to the entry's `on_reply`, so that it can be saved with the id.
---@type table<dozor.From, { on_reply: fun(self: table, ok: boolean, value: any) }>
M.identified_calls = setmetatable({}, { __mode = "v" })

local retain_outgoing = core.retain_outgoing

local function restore(previous, ok, ...)
  retain_outgoing(previous)
  if not ok then error((...), 0) end
  return ...
end

--- Runs `fn(...)`, whose waits do not release the messages that a durable handler is holding back. Use it for
--- the waits that users cannot see, such as a query of one of dozor's own processes.
---@param fn function
function M.without_flush(fn, ...)
  local previous = retain_outgoing(true)
  if previous == nil then return fn(...) end
  return restore(previous, pcall(fn, ...))
end

--- The requests that start or stop processes. Earlier messages must arrive first.
local FLUSHES = {
  [M.START_CHILD] = true,
  [M.TERMINATE_CHILD] = true,
  [M.RESTART_CHILD] = true,
  [M.STOP_CHILD] = true,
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

return M
