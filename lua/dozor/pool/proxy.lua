--- proxy.lua - the process in front of a pool's member. It starts the member, forwards calls to it and waits
--- for the replies, so that the pool itself never waits. It runs in the pool's Lua state, and shares the
--- member's slot with the pool.
---
--- The proxy is linked to both the pool and the member, so the members end with the pool. Except in the queue
--- of dozor.compute, they are also the pool's dependents (core/proc/dependent.h), so its exit waits until
--- they have released their resources.

local core = require "dozor.core"
local pool_requests = require "dozor.pool.requests"
local process = require "dozor.process"
local tasks = require "dozor.runtime.tasks"

local M = {}

local OP = pool_requests.OP

---@alias dozor.pool.Status
---| "starting"
---| "on_trial" # a successor that gets no calls yet (renewal.lua)
---| "free"
---| "calling" # the proxy has been given a call
---| "lent" # reserved by `with`
---| "leaving" # has a successor, and gets no more requests (renewal.lua)
---| "retiring" # the member was killed or is stopping, but has not exited yet
---| "waiting" # for the next attempt to start a member

--- The place of one member, and of its replacements.
---@class dozor.pool.Slot
---@field id integer
---@field status dozor.pool.Status
---@field proxy dozor.Pid
---@field member? dozor.Pid nil until the member has started
---@field request? dozor.pool.Request
---@field started_ms number when the proxy was started
---@field delay_ms? number the last backoff
---@field is_replacement? boolean the member was started after the pool
---@field has_served? boolean the member has been given a request, and that has ended
---@field stop_ms? dozor.Time|"brutal_kill" if set, the member is stopped with this limit once it is free
---@field call_ended? table set once the member's stop has begun, which waits on this condition

--- Calls the member, and records the outcome in the request. Returns false if the member has exited or is in
--- `terminate`, and has not seen the call.
local function forward(member, request)
  request.is_sent = true
  core.set_trace(request.trace)
  local ok, result = pcall(process.call, member, request.msg, "infinity")
  local is_reply = ok or core.is_refusal(result)

  if not is_reply and result.code == "noproc" then
    request.is_sent = false
    return false
  end
  request.ok, request.result, request.has_reply = ok, result, is_reply
  return true
end

--- The body of a proxy, which exits when its member does.
local function run(pool, kind, slot)
  local has_started, member, monitor = pcall(kind.start_member)
  if not has_started then process.exit(member) end
  slot.member = member

  -- The member's crash must not end the proxy before it knows whether the member has seen the call. A member
  -- that is not a dependent needs the links to end it with the pool.
  process.trap_exit(kind.has_dependents == true)

  local down_fields = { ref = monitor }
  local ready = { [OP] = "pool.ready", id = slot.id }

  while true do
    process.send(pool, ready)
    local msg = process.receive()
    if msg ~= "request" then process.exit(msg.reason) end

    local request = slot.request
    local is_seen = forward(member, request)
    if slot.call_ended then tasks.wake(slot.call_ended) end

    if not is_seen then
      process.send(pool, { [OP] = "pool.unhandled", id = slot.id })
      process.exit(process.receive("infinity", down_fields).reason)
    end

    local down = not request.ok and process.receive(0, down_fields)
    if down then process.exit(down.reason) end
  end
end

--- Starts a proxy, which sends "pool.ready" to the pool once its member has started, and after each call.
---@param state dozor.pool.State
---@param slot dozor.pool.Slot
function M.start(state, slot)
  local pool = process.self()
  slot.status, slot.started_ms = "starting", process.now()
  slot.member, slot.has_served = nil, false
  slot.proxy = state.kind.spawn(function() run(pool, state.kind, slot) end, {}, { link = true })
  state.slot_of[slot.proxy] = slot
end

local function stop(slot, call_ms, stop_ms)
  local is_busy = slot.status == "calling" and slot.request and slot.request.ok == nil
  if is_busy then tasks.wait(slot.call_ended, call_ms) end

  -- A member that has been killed may be blocked, and one that is stopping needs no second request.
  if slot.member and slot.status ~= "retiring" then process.stop(slot.member, nil, stop_ms) end
  process.kill(slot.proxy)
end

--- Ends a member and then its proxy. Does not wait, and does nothing the second time. The work is done in a
--- task, because a spawn waits, and each wait in the pool's `terminate` scans its whole mailbox.
---@param slot dozor.pool.Slot
---@param call_ms number how long to wait for the member's call before the stop
---@param stop_ms dozor.Time the timeout of the stop
function M.stop(slot, call_ms, stop_ms)
  if slot.call_ended then return end
  slot.call_ended = {}
  tasks.start(stop, slot, call_ms, stop_ms)
end

return M
