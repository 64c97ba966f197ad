--- requests.lua - the open requests of a pool. A *request* is a call, or a lease that `pool.with` takes.

local core = require "dozor.core"
local process = require "dozor.process"

local M = {}

--- The key that marks the pool's internal messages. JSON has no boolean keys, so clients cannot forge them.
M.OP = true

---@class dozor.pool.Request
---@field from dozor.From
---@field msg? any a call's message
---@field trace? any a call's trace context
---@field lease? string a lease's id
---@field monitor? any of a lease's holder
---@field slot? dozor.pool.Slot set unless the request is queued
---@field older? dozor.pool.Request its neighbour in the queue
---@field newer? dozor.pool.Request
---@field queued_ms? number since when it waits in the queue, if it has found no free member
---@field first_queued_ms? number the same, but kept after it has left the queue, and if it returns there
---@field began_ms? number when a call that had to wait was given to a member
---@field is_in_order? boolean that call was the oldest then, and younger than the callers' patience
---@field queue_timer? any for `queue_timeout_ms`
---@field grace_timer? any for `grace_ms`
---@field is_sent? boolean the member may have seen the call
---@field ok? boolean nil until the call to the member has ended
---@field result? any the reply or the error
---@field has_reply? boolean `result` comes from the member's own code

--- Registers a request until `forget`.
---@param state dozor.pool.State
---@param request dozor.pool.Request
function M.remember(state, request)
  state.requests[request.from] = request
  if not request.lease then return end

  -- The core reports only a caller that stops waiting, and the holder of a lease has had its reply.
  request.monitor = process.monitor(core.caller_of(request.from))
  state.requests[request.lease], state.requests[request.monitor] = request, request
end

---@param state dozor.pool.State
---@param request dozor.pool.Request
function M.forget(state, request)
  state.requests[request.from] = nil
  if request.grace_timer then process.cancel_timer(request.grace_timer) end
  if not request.lease then return end

  state.requests[request.lease], state.requests[request.monitor] = nil, nil
  process.demonitor(request.monitor)
end

--- Sends a call's result to its caller, or else the reason why that result cannot be sent.
---@param request dozor.pool.Request
function M.reply(request)
  local reply = request.ok and process.reply or process.reply_error
  local ok, err = pcall(reply, request.from, request.result)
  if not ok then
    process.reply_error(request.from, err --[[@as dozor.Error]])
  end
end

return M
