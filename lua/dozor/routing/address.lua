--- address.lua - the calls to addresses that cannot take the fast path of core/vm/process/lib_address.c:
--- calls with options, calls whose route is not known, and calls that must be retried.

local core = require "dozor.core"
local automatic_id = require("dozor.runtime.request").automatic_id
local check = require "dozor.check"
local cluster = require "dozor.cluster"
local coordinator = require "dozor.routing.coordinator"
local errors = require "dozor.runtime.errors"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local times = require "dozor.runtime.times"

local M = {}

local TIMEOUT_MS, PID_TIMEOUT_MS = 15000, 5000
M.ID_MARGIN_MS = 600000 -- an automatic request id is kept this long after its call's timeout
local UNLIMITED_ID_MS = 24 * 3600 * 1000 -- or this long, if the call has no timeout
local FIRST_PAUSE_MS, LONGEST_PAUSE_MS = 20, 1000
local OPTIONS = { "timeout_ms", "retry", "id", "first_sent_at" }
local is_address = paths.is_address
local call_with, result, now, huge = core.call_with, core.result, core.now, math.huge

--- The callee's exit reasons after which a call may be retried. After any other exit the call is not retried,
--- because the call itself may have crashed the callee.
local RETRYABLE_EXITS = { killed = true, shutdown = true, noconnection = true }

--- The values of an error's `interrupted` field which mean that the callee exited while it was deferring its
--- reply, and that the call had changed nothing.
local UNCHANGED = { deferred = true, crashed = true }
M.UNCHANGED = UNCHANGED

local function fail_timeout(dest, timeout_ms)
  local fields = { dest = dest, timeout_ms = timeout_ms }
  errors.raise("timeout", ("no reply within %s ms"):format(timeout_ms), fields)
end

--- Returns the reply and true, or nil and false if nothing was sent.
local function send(dest, message, timeout_ms, has_id, by_address, age_ms)
  local reply, has_reply = call_with(dest, message, timeout_ms, has_id, by_address, age_ms)
  if has_reply ~= nil then return reply, has_reply end
  return result(dest, timeout_ms), true
end

--- The errors which guarantee that the call was not handled.
local NOT_HANDLED = { deadlock = true, overloaded = true }

--- Raises `call_failed` if a retry failed with one of the NOT_HANDLED errors. Such an error would tell the
--- caller that the call had no effect, but the earlier attempt may have been handled.
local function check_retry_error(err, address)
  if not NOT_HANDLED[err.code] then return end
  local message = "the call was interrupted, and its retry failed: " .. err.message
  errors.raise("call_failed", message, { dest = address, reason = err })
end

---@class dozor.routing.Call a call to an address that needs the router, or another attempt
---@field address dozor.Address
---@field message any
---@field timeout_ms number
---@field began number
---@field deadline number
---@field lapsed_ms number the value of `core.lapsed_ms()` when the deadline was last set
---@field has_id boolean
---@field is_repeatable boolean
---@field interruption? "harmless"|"stopped"|"lost" why an earlier attempt ended without a reply
---@field pause_ms? number the pause before the next retry after a harmless interruption
---@field lost? string the id of the callee's node, if the earlier attempt ended because that node was lost

---@return dozor.routing.Call
local function new_call(address, message, timeout_ms, has_id, is_repeatable, began, lapsed_ms)
  return {
    address = address,
    message = message,
    timeout_ms = timeout_ms,
    began = began,
    deadline = began + timeout_ms,
    lapsed_ms = lapsed_ms,
    has_id = has_id,
    is_repeatable = is_repeatable,
  }
end

--- Extends the call's deadline by the time that this node has spent without a valid lease since the deadline
--- was last set (core/proc/lease.h). Returns true if the deadline changed.
---@param call dozor.routing.Call
local function extend_deadline_by_lapses(call)
  local extra_ms = core.lapsed_ms() - call.lapsed_ms
  if extra_ms <= 0 then return false end
  call.deadline, call.lapsed_ms = call.deadline + extra_ms, call.lapsed_ms + extra_ms
  return true
end

--- Returns the kind of interruption that an attempt's error reports (see `admit_retry`), or nil if the error
--- is an ordinary failure.
local function interruption_of(err)
  if err.interrupted == "fenced" or err.interrupted == "deferred" then return "harmless" end
  if err.code == "noconnection" then return "lost" end
  if err.interrupted or err.code == "call_failed" and RETRYABLE_EXITS[err.reason] then return "stopped" end
end

local function is_up(node)
  local record = cluster.node(node)
  return record ~= nil and record.status == "up"
end

--- Records why an attempt was interrupted, and returns true if the call may be sent again.
---
--- "stopped" (the callee exited) and "lost" (its node was lost): the call gets one retry. The call itself may
--- have crashed the callee's node, and unlimited retries would then crash every node in turn. The call gets
--- that retry back when the lost node is up again.
---
--- "harmless": retries are unlimited. Either the callee lost its lease, which a call cannot cause, or the
--- reply was deferred when the callee was moved, killed, or crashed by another message. That other message
--- may still have come from this call's own handler, so the pause between these retries grows.
---@param call dozor.routing.Call
local function admit_retry(call, interruption)
  if interruption == "harmless" then
    call.interruption = call.interruption or interruption
    local pause_ms = call.pause_ms or 0
    if pause_ms > 0 then process.sleep(math.max(math.min(pause_ms, call.deadline - now()), 0)) end
    call.pause_ms = math.min(math.max(2 * pause_ms, FIRST_PAUSE_MS), LONGEST_PAUSE_MS)
    return true
  end

  local node = core.node_of(core.last_callee())
  local is_back = call.lost and (call.lost == node or is_up(call.lost))
  if call.interruption and call.interruption ~= "harmless" and not is_back then return false end

  call.interruption = interruption
  call.lost = interruption == "lost" and node or nil
  return true
end

--- Marks the request as a repeat, which tells the callee that an earlier attempt may have been handled. This
--- applies to calls with an automatic request id, and to the calls of a workflow's step.
---
--- The callee uses `first_sent_at` to decide whether the id's receipt may have expired. If the error shows
--- that the call has changed nothing so far, there is no receipt to lose, so `first_sent_at` is reset to now.
---@param call dozor.routing.Call
local function mark_as_repeat(call, err)
  local request, began_at = call.message, core.wall_ms() - (now() - call.began)
  if not call.has_id then return end

  if request.slot then
    request.id = automatic_id(request.slot, request.number)
    request.slot = nil
    request.number = nil
    request.first_sent_at = began_at
  elseif request.is_step then
    request.saves_refusal = true
    request.first_sent_at = request.first_sent_at or began_at
  end

  if request.first_sent_at and UNCHANGED[err.interrupted] then request.first_sent_at = core.wall_ms() end
end

--- Raises the error of an attempt, unless the call may be sent again.
---@param call dozor.routing.Call
local function raise_unless_retryable(call, err, is_repeatable)
  local address = call.address
  if type(err) ~= "table" then error(err, 0) end
  if core.is_refusal(err) then -- the handler sent this error, so do not interpret its code
    err.dest = address
    err.is_reply = true
    error(err, 0)
  end

  if err.code == "noproc" then return end -- no process has begun to handle the call
  if err.code == "timeout" then fail_timeout(address, call.timeout_ms) end

  -- The callee refuses a call as `overloaded` if it cannot meet the deadline that was sent with the call. If
  -- the lease has lapsed since then, the real deadline is later, so the call is sent again.
  if extend_deadline_by_lapses(call) and err.code == "overloaded" then return end

  local interruption = interruption_of(err)
  is_repeatable = is_repeatable or err.interrupted == "deferred"
  if interruption and is_repeatable and admit_retry(call, interruption) then
    return mark_as_repeat(call, err)
  end

  if interruption == "lost" then
    local message = "the connection to the node was lost before the reply arrived"
    errors.raise("call_failed", message, { dest = address, reason = "noconnection" })
  end
  if call.interruption then check_retry_error(err, address) end
  err.dest = address
  error(err, 0)
end

--- Asks the router for the address's pid. Returns true and the pid, or false and an error.
---
--- The router refuses a call whose deadline comes before the child's next start. If this node's lease lapsed
--- while the call waited for the router, the deadline is extended. A refusal was then based on the old
--- deadline, so this function asks again.
---@param call dozor.routing.Call
---@return boolean, any
local function ask_router(call, gone)
  extend_deadline_by_lapses(call)
  local request = { address = call.address, gone = gone, deadline = call.deadline }
  core.describe_wait("route", call.address)
  local is_found, pid = pcall(send, core.router(), request, math.max(call.deadline - now(), 0))

  if extend_deadline_by_lapses(call) and not is_found and core.is_refusal(pid) then
    return ask_router(call, gone)
  end
  return is_found, pid
end

--- Gets the address's pid from the router and calls that pid, repeating until there is a reply.
---@param call dozor.routing.Call
local function call_through_router(call)
  local address, timeout_ms = call.address, call.timeout_ms
  local gone -- the pid that the last attempt could not reach
  while true do
    local is_found, pid = ask_router(call, gone)
    if not is_found and call.interruption then check_retry_error(pid, address) end
    if not is_found and core.is_refusal(pid) then -- the router's error concerns the child's start
      pid.dest = address
      error(pid, 0)
    end
    if not is_found then raise_unless_retryable(call, pid, false) end

    if now() >= call.deadline and timeout_ms > 0 then fail_timeout(address, timeout_ms) end
    if is_found then
      local remaining_ms, age_ms = math.max(call.deadline - now(), 0), now() - call.began
      local ok, reply, has_reply = pcall(send, pid, call.message, remaining_ms, call.has_id, true, age_ms)
      if ok and has_reply then return reply end

      gone = nil
      if not ok then
        raise_unless_retryable(call, reply, call.is_repeatable)
        if reply.code ~= "noconnection" then gone = pid end -- a disconnected process may be alive
      end
    end
  end
end

local function timeout_or_default(timeout_ms, default)
  if timeout_ms == "infinity" then return huge end
  return timeout_ms or default
end

--- Raises `bad_argument` unless the table contains valid options for a call to `dest`.
local function check_options(options, dest)
  check.options("options", options, OPTIONS)
  local id, retry = options.id, options.retry

  if options.timeout_ms ~= nil then check.time("options.timeout_ms", options.timeout_ms) end
  if id ~= nil and (type(id) ~= "string" or #id < 1 or #id > 255) then
    check.fail("options.id", "a string of 1 to 255 bytes", id)
  end

  if options.first_sent_at ~= nil and not (id and type(options.first_sent_at) == "number") then
    check.fail(
      "options.first_sent_at",
      "milliseconds since 1970, together with options.id",
      options.first_sent_at
    )
  end
  if options.first_sent_at then times.check_at("options.first_sent_at", options.first_sent_at) end

  if retry ~= nil and type(retry) ~= "boolean" then check.fail("options.retry", "true or false", retry) end
  if retry and not is_address(dest) then check.fail("dest", "an address when options.retry is set", dest) end
end
M.check_options = check_options

local function call_address(address, message, timeout_ms, has_id, is_repeatable)
  local began, lapsed_ms = now(), core.lapsed_ms()
  local ok, reply, has_reply = pcall(send, address, message, timeout_ms, has_id, true)
  if ok and has_reply then return reply end

  local call = new_call(address, message, timeout_ms, has_id, is_repeatable, began, lapsed_ms)
  if not ok then raise_unless_retryable(call, reply, is_repeatable) end
  return call_through_router(call)
end

--- Implements `dozor.call` for a call that the core's fast path has not sent.
---@param dest dozor.Dest
---@param options? dozor.Time|dozor.CallOptions
function M.call(dest, message, options)
  if type(options) ~= "table" then
    return call_through_router(
      new_call(dest, message, timeout_or_default(options, TIMEOUT_MS), false, false, now(), core.lapsed_ms())
    )
  end
  check_options(options, dest)

  local has_id = options.id ~= nil
  if has_id then
    message = { id = options.id, message = message, first_sent_at = options.first_sent_at }
    message.caller = core.own_path()
  end

  if not is_address(dest) then
    return (send(dest, message, timeout_or_default(options.timeout_ms, PID_TIMEOUT_MS), has_id))
  end

  local is_repeatable = options.retry
  if is_repeatable == nil then is_repeatable = has_id end
  return call_address(
    dest,
    message,
    timeout_or_default(options.timeout_ms, TIMEOUT_MS),
    has_id,
    is_repeatable
  )
end

local free_slots, last_number = {}, 0

--- Returns a new slot: the random part of an automatic request id, with 104 random bits.
local function new_slot() return core.pack { core.random_id(), core.random_id() } end

--- Calls an address with an automatic request id, so that the call takes effect once even if it is retried.
--- The id consists of a slot and a number; see durable/receipts.lua and durable/request_ids.lua.
---@param address dozor.Address
---@param timeout_ms? dozor.Time
---@param sender? string see dozor.durable.IdentifiedRequest
---@param caller? string names the caller in a history; by default its path
---@param works? dozor.durable.Work[] see dozor.durable.IdentifiedRequest
function M.call_once(address, message, timeout_ms, sender, caller, works)
  timeout_ms = timeout_or_default(timeout_ms, TIMEOUT_MS)
  local keep_ms = timeout_ms < 2 ^ 40 and math.ceil(timeout_ms) + M.ID_MARGIN_MS or UNLIMITED_ID_MS

  local slot = table.remove(free_slots) or new_slot()
  last_number = last_number + 1
  local request = { slot = slot, number = last_number, keep_ms = keep_ms, message = message }
  if sender then request.sender = sender end
  if works then request.works = works end
  caller = caller or core.own_path()
  if caller then request.caller = caller end

  local ok, reply = pcall(call_address, address, request, timeout_ms, true, true)
  -- A slot is reused only if its call was never repeated. Reusing a slot lets the callee drop the slot's
  -- earlier receipts, and a repeat that is still on its way would need its receipt.
  local was_repeated = request.id ~= nil
  if not was_repeated then free_slots[#free_slots + 1] = slot end

  if not ok then error(reply, 0) end
  return reply
end

--- Makes the call of a workflow's step, which has no timeout, because its reply may be deferred for days.
--- Sets the request's `first_sent_at` if an interrupted attempt may have had an effect.
---@param address dozor.Address
---@param request dozor.durable.IdentifiedRequest
function M.call_for_step(address, request) return call_address(address, request, huge, true, true) end

--- Completes a `dozor.call` to an address that the core's fast path has sent, after the caller has resumed.
---@param timeout_ms? dozor.Time
function M.finish(address, message, timeout_ms)
  local ok, reply = pcall(result)
  if ok then return reply end

  local call =
    new_call(address, message, timeout_or_default(timeout_ms, TIMEOUT_MS), false, false, core.called_at())
  raise_unless_retryable(call, reply, false)
  return call_through_router(call)
end

--- Implements `dozor.whereis` for an address.
---@return dozor.Pid?
function M.whereis(address)
  local name, id, nested_ids = paths.parse_any_address(address)
  if not name then check.fail("name", "an address returned by dozor.address", address) end
  return coordinator.call("whereis", { name = name, id = id, nested_ids = nested_ids }, TIMEOUT_MS)
end

return M
