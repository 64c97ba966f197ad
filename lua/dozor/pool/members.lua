--- members.lua - gives a pool's requests to its members, and replaces the members that end.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local log = require "dozor.log"
local pool_proxy = require "dozor.pool.proxy"
local pool_queue = require "dozor.pool.queue"
local pool_requests = require "dozor.pool.requests"
local process = require "dozor.process"

local M = {}

local OP = pool_requests.OP
local FIRST_DELAY_MS, LAST_DELAY_MS = 100, 5000 -- the backoff for a member that keeps failing
local REASON_BYTES = 4000 -- of the last crash

--- Adds a slot, and starts its member.
---@param state dozor.pool.State
---@return dozor.pool.Slot
function M.add(state)
  state.size, state.last_id = state.size + 1, state.last_id + 1
  local slot = { id = state.last_id }
  state.slots[slot.id] = slot
  pool_proxy.start(state, slot)
  return slot
end

--- Removes a slot that has no proxy.
---@param state dozor.pool.State
---@param slot dozor.pool.Slot
function M.remove(state, slot)
  state.slots[slot.id], state.size = nil, state.size - 1
end

-- ----------------------------------------------------------------------------------------------- requests --

local function dispatch(state)
  while state.free[1] do
    local request = pool_queue.take(state)
    if not request then return end

    local slot = table.remove(state.free)
    slot.request, request.slot = request, slot

    if request.lease then
      slot.status = "lent"
      process.reply(request.from, slot.member)
    else
      slot.status = "calling"
      process.send(slot.proxy, "request")
    end
  end
end

--- Gives a new request to a free member, queues it or refuses it.
---@param state dozor.pool.State
---@param request dozor.pool.Request
function M.submit(state, request)
  if not pool_queue.add(state, request) then return end
  if state.free[1] then return dispatch(state) end

  if state.size < state.kind.size then M.add(state) end
  pool_queue.begin_wait(state, request)
end

--- Ends the slot's request, if it has one. A call gets its result.
---@param state dozor.pool.State
---@param slot dozor.pool.Slot
function M.end_request(state, slot)
  local request = slot.request
  if not request then return end

  slot.request, slot.has_served = nil, true
  pool_requests.forget(state, request)
  if not request.lease then pool_requests.reply(request) end
end

--- Takes back the call that an exiting member has not seen. It goes to the front of the queue.
---@param state dozor.pool.State
---@param slot dozor.pool.Slot
function M.on_unhandled(state, slot)
  local request = assert(slot.request)
  slot.status, slot.request = "retiring", nil

  -- If the pool has killed the member for this call, the member is not at fault, and needs no backoff.
  if not process.is_waiting(request.from) then
    slot.has_served = true
    return pool_requests.forget(state, request)
  end

  pool_queue.add_again(state.queue, request)
  if state.free[1] then return dispatch(state) end
  pool_queue.begin_wait(state, request)
end

-- ------------------------------------------------------------------------------------------- free members --

--- A program without a readiness probe counts as started while it is still loading.
local function may_be_loading(slot) return slot.is_replacement and not slot.has_served end

--- Returns where a member belongs in the free list. Recently used members are preferred, so that a light load
--- needs few connections. The member that has just replied takes second place, because it may still be
--- cleaning up. One that may be loading is chosen last.
local function place_of(free, slot)
  if may_be_loading(slot) then return 1 end
  local preferred = free[#free]
  return preferred and not may_be_loading(preferred) and #free or #free + 1
end

local function remove_from_free(state, slot)
  for i, free in ipairs(state.free) do
    if free == slot then return table.remove(state.free, i) end
  end
end

local function stop_leaving(slot)
  local stop_ms = slot.stop_ms
  if stop_ms == "brutal_kill" then
    slot.status = "retiring"
    core.kill(slot.member)
  else
    slot.status = "leaving"
    pool_proxy.stop(slot, 0, stop_ms)
  end
end

--- Handles a member that has started, or has finished its request.
---@param state dozor.pool.State
---@param slot dozor.pool.Slot
function M.set_free(state, slot)
  if slot.request and slot.request.began_ms then pool_queue.note_finished(state.queue, slot.request) end
  M.end_request(state, slot)
  if slot.stop_ms then return stop_leaving(slot) end

  slot.status = "free"
  table.insert(state.free, place_of(state.free, slot), slot)
  dispatch(state)
end

--- Gives a member no more requests, and stops it after its current one.
---@param state dozor.pool.State
---@param slot dozor.pool.Slot
---@param stop_ms dozor.Time|"brutal_kill"
function M.dismiss(state, slot, stop_ms)
  slot.stop_ms = stop_ms
  if remove_from_free(state, slot) then stop_leaving(slot) end
end

-- ------------------------------------------------------------------------------------- callers that leave --

--- Kills a member whose state is unknown. The member is replaced only after it has exited, so a member that
--- is blocked in C code still counts towards `size`.
local function retire(state, slot, reason)
  if slot.status == "retiring" then return end

  state.kind.log("replacing a pool member", { member = slot.member, reason = reason })
  slot.status = "retiring"
  core.retire_member(slot.member)
  core.kill(slot.member)
end

--- Kills the member that is still working on this request, if it is a call. Its caller has left.
---@param state dozor.pool.State
---@param request? dozor.pool.Request
function M.cancel_call(state, request)
  if request and request.slot and not request.lease and request.ok == nil then
    retire(state, request.slot, "its caller timed out or ended during the call")
  end
end

--- Handles a caller that has stopped waiting, or the exit of a lease's holder.
---@param state dozor.pool.State
---@param request dozor.pool.Request
function M.on_caller_gone(state, request)
  pool_queue.note_caller_gone(state.queue, request)

  if not request.slot then
    pool_queue.drop(state, request)
  elseif request.lease then
    retire(state, request.slot, "its holder ended inside pool.with")
  elseif not state.kind.grace_ms then
    M.cancel_call(state, request)
  elseif not request.grace_timer then
    local notice = { [OP] = "pool.overdue", from = request.from }
    request.grace_timer = process.send_after(state.kind.grace_ms, process.self(), notice)
  end
end

--- Ends a lease, which may still be queued.
---@param state dozor.pool.State
---@param request? dozor.pool.Request
---@param is_dirty? boolean the holder's function has raised an error
function M.on_checkin(state, request, is_dirty)
  if not request then return end
  if not request.slot then
    pool_queue.drop(state, request)
  elseif is_dirty then
    retire(state, request.slot, "the function of pool.with raised an error")
  elseif request.slot.status == "lent" then
    M.set_free(state, request.slot)
  end
end

-- -------------------------------------------------------------------------------------------------- exits --

--- Handles the exit of a proxy and its member. Only a call that the member may have begun fails.
---@param state dozor.pool.State
---@param slot dozor.pool.Slot
---@param reason any
function M.on_exit(state, slot, reason)
  remove_from_free(state, slot)
  state.slot_of[slot.proxy] = nil

  local request = slot.request
  if request and not request.lease and not request.is_sent then return M.on_unhandled(state, slot) end

  if request and not request.has_reply then
    request.result = request.result or { code = "call_failed", reason = reason }
    if request.result.code == "call_failed" then
      request.result.message = "the pool member exited before replying"
    end
  end
  M.end_request(state, slot)
end

--- Returns the member's own reason if `reason` is the error of a failed start, or else `reason`.
---@param reason any
---@return any
function M.cause_of(reason) return type(reason) == "table" and reason.reason or reason end

--- Counts a member that could not start, or has crashed before its first request, as failed work. A pool
--- without members would otherwise be healthy for as long as it is not called.
local function report_failed_start(slot, reason)
  if not slot.member then
    log.warn("a pool member failed to start", { reason = errors.reason_text(reason) })
  elseif slot.has_served or reason == "normal" or reason == "shutdown" then
    return
  end
  core.end_work(errors.reason_text(M.cause_of(reason)))
end

---@class dozor.pool.MemberCrashes the abnormal exits and failed starts of a pool's members
---@field count integer
---@field at number when the last one occurred, in Unix ms
---@field reason string of the last one
---@field traceback? string likewise

--- Keeps the exit for inspect/member_crashes.lua, unless it is normal or the pool has killed the member.
local function remember_crash(state, slot, reason)
  if errors.is_normal_exit(reason) or reason == "killed" and slot.status == "retiring" then return end

  local cause = M.cause_of(reason)
  local traceback = type(cause) == "table" and cause.traceback
  state.member_crashes = {
    count = state.member_crashes and state.member_crashes.count + 1 or 1,
    at = core.wall_ms(),
    reason = errors.reason_text(cause):sub(1, REASON_BYTES),
    traceback = type(traceback) == "string" and traceback or nil,
  }
end

--- Replaces a member that has exited. One that has served a request is replaced immediately, because the rate
--- of requests limits such restarts. Any other that fails to start, or exits soon after starting, is
--- restarted with exponential backoff.
---@param state dozor.pool.State
---@param slot dozor.pool.Slot
---@param reason any why the member has exited
function M.restart(state, slot, reason)
  state.restarts, slot.is_replacement = state.restarts + 1, true
  report_failed_start(slot, reason)
  remember_crash(state, slot, reason)

  local is_young = process.now() - slot.started_ms < LAST_DELAY_MS
  if slot.member and (slot.has_served or not is_young) then
    slot.delay_ms = nil
    return pool_proxy.start(state, slot)
  end

  slot.status = "waiting"
  slot.delay_ms = math.min(LAST_DELAY_MS, slot.delay_ms and 2 * slot.delay_ms or FIRST_DELAY_MS)
  process.send_after(slot.delay_ms, process.self(), { [OP] = "pool.restart", id = slot.id })
end

return M
