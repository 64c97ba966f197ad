--- pool.lua - `require "dozor.pool"`: the callbacks and client functions of the behaviour `pool`, for
--- behaviours that are pools of their own kind, as `postgres` is. behaviors/pool.lua documents them.
---
--- Each member of the pool has a keeper: a process that is linked to both, starts the member and waits for
--- its replies. So the pool itself never waits, and its members end with it. Keepers run in the pool's Lua
--- state.

local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local log = require "dozor.log"
local process = require "dozor.process"

local M = {}

local OPTIONS = { "behavior", "args", "size", "max_queue", "queue_timeout_ms", "own_worker" }
local SIZE, MAX_QUEUE = 10, 1000
local FIRST_DELAY_MS, LAST_DELAY_MS = 100, 5000 -- before the restart of a member that keeps failing
local OP = "$pool" -- the key of messages that are for the pool itself

-- ------------------------------------------------------------------------------------------------ keepers --

local function start_member(options)
  return process.spawn(options.behavior, options.args, { link = true, own_worker = options.own_worker })
end

local function wait_for_checkin(member)
  local msg = process.receive()
  if msg == "checkin" then return end
  if msg == "abandoned" then process.kill(member) end -- its holder has left it in an unknown state
  process.exit(msg.reason or "killed")
end

--- Ends when its member does.
local function keep(pool, options, slot)
  local ok, member = pcall(start_member, options)
  if not ok then process.exit(member) end
  slot.member = member
  process.monitor(member) -- a link ignores a normal exit
  while true do
    process.send(pool, { free = slot.index })
    local msg = process.receive()
    if msg ~= "job" then process.exit(msg.reason) end
    local job = slot.job
    if job.holder then
      wait_for_checkin(member)
    else
      job.ok, job.result = pcall(process.call, member, job.msg, "infinity")
    end
  end
end

local function start_keeper(state, slot)
  local pool = process.self()
  slot.member, slot.started_ms = nil, process.now()
  slot.keeper = process.spawn(function() keep(pool, state.options, slot) end, {}, { link = true })
  state.slot_of[slot.keeper] = slot
end

-- -------------------------------------------------------------------------------------------------- queue --

local function answer(job)
  local ok, err = job.ok, job.result
  if ok then
    ok, err = pcall(process.reply, job.from, job.result)
  end
  if not ok then process.reply_error(job.from, err) end
end

local function leave_queue(state, job)
  if not state.queue[job.position] then return end
  state.queue[job.position], state.queued = nil, state.queued - 1
  if job.timer then process.cancel_timer(job.timer) end
  if job.lease then state.leases[job.lease] = nil end
end

--- The oldest call whose caller is still waiting. Those before it are dropped.
local function first_in_queue(state)
  while state.queued > 0 do
    local job = state.queue[state.first]
    if job and process.awaits(job.from) then return job end
    if job then leave_queue(state, job) end
    state.first = state.first + 1
  end
end

local function dispatch(state)
  while state.free[1] do
    local job = first_in_queue(state)
    if not job then return end
    leave_queue(state, job)
    local slot = table.remove(state.free)
    slot.job, job.keeper = job, slot.keeper
    process.send(slot.keeper, "job")
    if job.lease then
      job.monitor = process.monitor(job.holder) -- by the pool, so that a checkin arrives before the notice
      state.leases[job.lease], state.leases[job.monitor] = job, job
      process.reply(job.from, slot.member)
    end
  end
end

local function enqueue(state, job)
  first_in_queue(state)
  if not state.free[1] and state.queued >= state.max_queue then
    local message = "all %d members of the pool are busy, and %d calls are queued (max_queue)"
    process.reply_error(
      job.from,
      { code = "overloaded", message = message:format(#state.slots, state.queued) }
    )
    return
  end
  state.last, state.queued = state.last + 1, state.queued + 1
  job.position, state.queue[state.last] = state.last, job
  if job.lease then state.leases[job.lease] = job end
  if not state.free[1] and state.options.queue_timeout_ms then
    job.timer = process.send_after(state.options.queue_timeout_ms, process.self(), { late = job.position })
  end
  dispatch(state)
end

local function on_late(state, job)
  if not job then return end
  leave_queue(state, job)
  local message = ("no pool member became available within %g ms"):format(state.options.queue_timeout_ms)
  process.reply_error(job.from, { code = "timeout", message = message })
end

-- ------------------------------------------------------------------------------------------------ members --

--- Tells the keeper that its member is no longer lent.
local function end_lease(state, job, how)
  if not state.leases[job.lease] then return end
  state.leases[job.lease], state.leases[job.monitor] = nil, nil
  process.demonitor(job.monitor)
  process.send(job.keeper, how)
end

local function end_job(state, slot)
  local job = slot.job
  slot.job = nil
  if job and job.lease then
    end_lease(state, job, "abandoned")
  elseif job then
    answer(job)
  end
end

local function on_free(state, slot)
  end_job(state, slot)
  table.insert(state.free, slot)
  dispatch(state)
end

--- A member that has ended in a call is replaced at once: the callers limit how often that happens. One that
--- cannot start, or ends by itself soon after, is tried again after a delay that doubles.
local function on_exit(state, slot, reason)
  local job, is_young = slot.job, process.now() - slot.started_ms < LAST_DELAY_MS
  if job and job.ok == nil then
    local message = "the pool member exited before replying"
    job.result = { code = "call_failed", message = message, reason = reason }
  end
  end_job(state, slot)
  for i, free in ipairs(state.free) do
    if free == slot then table.remove(state.free, i) end
  end
  state.slot_of[slot.keeper], state.restarts = nil, state.restarts + 1
  if not slot.member then
    log.warn("a pool member failed to start", { reason = errors.reason_text(reason) })
  end
  if slot.member and (job or not is_young) then
    slot.delay_ms = nil
    return start_keeper(state, slot)
  end
  slot.member, slot.delay_ms =
    nil, math.min(LAST_DELAY_MS, slot.delay_ms and 2 * slot.delay_ms or FIRST_DELAY_MS)
  process.send_after(slot.delay_ms, process.self(), { restart = slot.index })
end

-- ---------------------------------------------------------------------------------------------- callbacks --

local function count(name, value, least, default)
  if value == nil then return default end
  if type(value) ~= "number" or value % 1 ~= 0 or value < least then
    check.fail(name, "an integer >= " .. least, value)
  end
  return value
end

local function is_from_keeper(msg) return type(msg) == "table" and (msg.free or msg.type == "exit") end

function M.init(options)
  options = check.options("options", options, OPTIONS)
  if type(options.behavior) ~= "table" then check.text("behavior", options.behavior) end
  if options.queue_timeout_ms ~= nil then check.positive("queue_timeout_ms", options.queue_timeout_ms) end
  local state = { options = options, slots = {}, slot_of = {}, free = {}, leases = {}, restarts = 0 }
  state.queue, state.first, state.last, state.queued = {}, 1, 0, 0
  state.max_queue = count("max_queue", options.max_queue, 0, MAX_QUEUE)
  process.trap_exit(true)
  for index = 1, count("size", options.size, 1, SIZE) do
    state.slots[index] = { index = index }
    start_keeper(state, state.slots[index])
  end
  while #state.free < #state.slots do
    local msg = process.receive(nil, is_from_keeper)
    if msg.type == "exit" then error(msg.reason, 0) end
    table.insert(state.free, state.slots[msg.free])
  end
  return state
end

function M.handle_call(msg, state, from)
  local op = type(msg) == "table" and msg[OP]
  if op == "stats" then
    return { size = #state.slots, free = #state.free, queued = state.queued, restarts = state.restarts }
  end
  enqueue(state, op and { from = from, holder = msg.holder, lease = msg.lease } or { from = from, msg = msg })
  return process.NOREPLY
end

function M.handle_cast(msg, state)
  if type(msg) ~= "table" or msg[OP] ~= "checkin" then
    return log.warn(
      "a pool dropped a cast; use a call instead, so that the pool can tell when a member has finished the "
        .. "request"
    )
  end
  local job = state.leases[msg.lease]
  if job and job.keeper then
    end_lease(state, job, "checkin")
  elseif job then
    leave_queue(state, job)
  end
end

function M.handle_info(msg, state)
  if type(msg) ~= "table" then return end
  if msg.free then return on_free(state, state.slots[msg.free]) end
  if msg.late then return on_late(state, state.queue[msg.late]) end
  if msg.restart then return start_keeper(state, state.slots[msg.restart]) end
  if state.leases[msg.ref] then return end_lease(state, state.leases[msg.ref], "abandoned") end
  if msg.type ~= "exit" then return end
  if state.slot_of[msg.pid] then return on_exit(state, state.slot_of[msg.pid], msg.reason) end
  if msg.reason ~= "normal" then process.exit(msg.reason) end -- another link, as if exits were not trapped
end

--- Members finish their current call, whose reply is still delivered, and run their `terminate`.
function M.terminate(_, state)
  for _, slot in ipairs(state.slots) do
    if slot.member then process.stop(slot.member) end
    process.kill(slot.keeper)
    if slot.job and slot.job.ok then answer(slot.job) end
  end
end

-- ------------------------------------------------------------------------------------------------ clients --

local leases = 0

local function check_in(pool, lease, ok, ...)
  process.cast(pool, { [OP] = "checkin", lease = lease })
  if not ok then error((...), 0) end
  return ...
end

local function with_member(pool, lease, fn, timeout_ms)
  return fn(process.call(pool, { [OP] = "checkout", holder = process.self(), lease = lease }, timeout_ms))
end

--- Calls `fn(member)` in the calling process, which has that member to itself meanwhile, and returns its
--- results. If the caller ends inside `fn`, the member is killed and replaced. Waits. Raises `overloaded`,
--- `timeout` and the errors of `fn`.
---@param pool dozor.Dest
---@param fn fun(member: dozor.Pid): ...
---@param timeout_ms? number|"infinity" for a member to be free; default 5000
function M.with(pool, fn, timeout_ms)
  check.func("fn", fn)
  leases = leases + 1
  local lease = process.self() .. leases
  return check_in(pool, lease, pcall(with_member, pool, lease, fn, timeout_ms))
end

--- Waits.
---@param pool dozor.Dest
---@return { size: integer, free: integer, queued: integer, restarts: integer }
function M.stats(pool) return process.call(pool, { [OP] = "stats" }) end

return M
