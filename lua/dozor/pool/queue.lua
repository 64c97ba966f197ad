--- queue.lua - the requests that wait for a pool's member, their order and their metrics.
---
--- The oldest request is served first. Under overload, though, a call reaches the front only just before its
--- timeout, so serving in order would finish none, and each would cost a member. The queue therefore learns
--- two times. *Patience* is the age at which callers give up, and *need* is how long a call runs. While the
--- oldest call is too old to finish in time, the newest is served instead. The old one stays queued, and
--- times out at no cost.

local core = require "dozor.core"
local io = require "dozor.runtime.io"
local metrics = require "dozor.runtime.metrics"
local pool_names = require "dozor.runtime.pool_names"
local pool_requests = require "dozor.pool.requests"
local process = require "dozor.process"

local M = {}

local NEED_DECAY = 0.9 -- with each call
local ALWAYS_LATE = 0.95 -- of the patience: a call of this age is passed over, however small the need
local MORE_PATIENT = 1.25 -- of the patience: a call of this age has a longer timeout, and must not starve

---@class dozor.pool.Queue
---@field oldest? dozor.pool.Request
---@field newest? dozor.pool.Request
---@field length integer
---@field patience_ms? number nil until callers give up
---@field need_ms number the longest recent run of a call that had to wait
---@field has_lost_oldest boolean an oldest call has lost its caller since the last answer in order
---@field labels { pool: string } of the metrics

-- ------------------------------------------------------------------------------------------------ metrics --

--- Only the calls that find no free member are measured, so the others pay nothing.
local waits, queue_length, refusals

local function define_metrics()
  local labels, max_series = { "pool" }, pool_names.MAX_POOLS
  waits = metrics.define("histogram", "dozor_pool_wait_duration_seconds", {
    help = "Time in a pool's queue, of the calls that have found no free member.",
    labels = labels,
    max_series = max_series,
  })
  queue_length = metrics.define("gauge", "dozor_pool_queued_calls", {
    help = "Calls that are waiting for a member of a pool.",
    labels = labels,
    max_series = max_series,
  })
  refusals = metrics.define("counter", "dozor_pool_refusals_total", {
    help = "Calls that have found a pool's queue full, or have waited in it for too long.",
    labels = labels,
    max_series = max_series,
  })
end

local function end_wait(queue, request)
  if not request.queued_ms then return end
  queue_length:dec(1, queue.labels)
  waits:observe((process.now() - request.queued_ms) / 1000, queue.labels)
  request.queued_ms = nil
end

local function end_all_waits(queue)
  local request = queue.oldest
  while request do
    end_wait(queue, request)
    request = request.newer
  end
end

--- Returns an empty queue for the running process.
---@return dozor.pool.Queue
function M.new()
  if not refusals then define_metrics() end -- `refusals` is defined last
  local labels = { pool = pool_names.of(process.self(), process.info(process.self())) }
  local queue = { length = 0, need_ms = 0, has_lost_oldest = false, labels = labels }

  queue_length:inc(0, labels)
  refusals:inc(0, labels)
  io.resources()[queue] = end_all_waits -- also if the pool is killed
  return queue
end

-- ----------------------------------------------------------------------------------------------- patience --

--- Returns the age of a call that had to wait, or nil. A lease has none, because its timeout ends when it
--- gets a member, so it is never too late to serve it.
local function age_of(request)
  if request.lease or not request.first_queued_ms then return nil end
  return process.now() - request.first_queued_ms
end

--- Learns from a request, queued or running, whose caller has left. Only the oldest call counts, because a
--- younger one may have had an unusually short timeout. It takes two in a row, because a single caller may
--- just have been killed.
---@param queue dozor.pool.Queue
---@param request dozor.pool.Request
function M.note_caller_gone(queue, request)
  local age_ms, oldest_ms = age_of(request), queue.oldest and queue.oldest.first_queued_ms
  if not age_ms or oldest_ms and oldest_ms < request.first_queued_ms then return end

  if queue.has_lost_oldest then queue.patience_ms = age_ms end
  queue.has_lost_oldest = true
end

--- Learns from a call that had to wait, and that a member has just finished. Call it before the reply is
--- sent.
---@param queue dozor.pool.Queue
---@param request dozor.pool.Request
function M.note_finished(queue, request)
  queue.need_ms = math.max(process.now() - request.began_ms, NEED_DECAY * queue.need_ms)
  if not (request.is_in_order and process.is_waiting(request.from)) then return end

  queue.has_lost_oldest = false
  if queue.patience_ms and age_of(request) > queue.patience_ms then queue.patience_ms = nil end
end

--- True if the caller of a call of this age will probably give up before a member could finish it.
local function is_too_late(queue, age_ms)
  local patience_ms = queue.patience_ms
  if not patience_ms then return false end

  local late_ms = math.min(patience_ms - queue.need_ms, ALWAYS_LATE * patience_ms)
  return age_ms >= late_ms and age_ms < MORE_PATIENT * patience_ms
end

-- --------------------------------------------------------------------------------------------------- list --

local function link(queue, older, newer)
  if older then
    older.newer = newer
  else
    queue.oldest = newer
  end

  if newer then
    newer.older = older
  else
    queue.newest = older
  end
end

local function insert(queue, older, request, newer)
  link(queue, older, request)
  link(queue, request, newer)
  queue.length = queue.length + 1
end

local function remove(queue, request)
  link(queue, request.older, request.newer)
  request.older, request.newer = nil, nil
  queue.length = queue.length - 1
  if not request.queued_ms then return end

  core.set_backlog(queue.length > 0)
  end_wait(queue, request)
  if request.queue_timer then process.cancel_timer(request.queue_timer) end
end

--- Removes a queued request, and forgets it.
---@param state dozor.pool.State
---@param request dozor.pool.Request
function M.drop(state, request)
  remove(state.queue, request)
  pool_requests.forget(state, request)
end

--- Returns the request at one end of the queue, after dropping those there whose callers have left. The pool
--- may not have handled their "abandoned" notices yet.
---@param side "oldest"|"newest"
local function peek(state, side)
  local queue = state.queue
  while queue[side] and not process.is_waiting(queue[side].from) do
    M.note_caller_gone(queue, queue[side])
    M.drop(state, queue[side])
  end
  return queue[side]
end

--- Removes and returns the request to serve next, or nil if no caller is waiting.
---@param state dozor.pool.State
---@return dozor.pool.Request?
function M.take(state)
  local queue, request = state.queue, peek(state, "oldest")
  if not request then return nil end

  local age_ms = age_of(request)
  if age_ms and is_too_late(queue, age_ms) then
    request = peek(state, "newest")
  elseif age_ms then
    request.is_in_order = age_ms < (queue.patience_ms or math.huge)
  end

  remove(queue, request)
  if request.first_queued_ms and not request.lease then request.began_ms = process.now() end
  return request
end

-- ---------------------------------------------------------------------------------------------- admission --

--- Returns why the queue cannot take another request, or nil.
local function refusal_of(state)
  local length = state.queue.length
  if state.free[1] then return nil end
  if length >= state.kind.max_queue then return state.kind.overloaded:format(state.size, length) end
  if length > 0 and core.is_worker_full(true) then
    local form = "%d calls are queued, and the pool's worker is near worker_memory_mb or short of free memory"
    return form:format(length)
  end
end

--- Appends a new request. If there is no room, replies with `overloaded` and returns false.
---@param state dozor.pool.State
---@param request dozor.pool.Request
---@return boolean
function M.add(state, request)
  peek(state, "oldest") -- the abandoned requests at the front must not count towards max_queue
  local refusal = refusal_of(state)
  if refusal then
    refusals:inc(1, state.queue.labels)
    process.reply_error(request.from, { code = "overloaded", message = refusal })
    return false
  end

  insert(state.queue, state.queue.newest, request, nil)
  pool_requests.remember(state, request)
  return true
end

--- Returns a call that its member has not seen to the front, even if the queue is full.
---@param queue dozor.pool.Queue
---@param request dozor.pool.Request
function M.add_again(queue, request)
  request.slot, request.is_in_order = nil, nil
  insert(queue, nil, request, queue.oldest)
end

--- Notes that a request which has just been added has found no free member.
---@param state dozor.pool.State
---@param request dozor.pool.Request
function M.begin_wait(state, request)
  request.queued_ms = process.now()
  request.first_queued_ms = request.first_queued_ms or request.queued_ms
  core.set_backlog(true)
  queue_length:inc(1, state.queue.labels)

  if state.kind.queue_timeout_ms then
    local notice = { [pool_requests.OP] = "pool.queue_timeout", from = request.from }
    request.queue_timer = process.send_after(state.kind.queue_timeout_ms, process.self(), notice)
  end
end

--- Fails a request that has waited for `queue_timeout_ms`, unless it has left the queue meanwhile.
---@param state dozor.pool.State
---@param request? dozor.pool.Request
function M.on_timeout(state, request)
  if not request or request.slot then return end
  M.drop(state, request)
  refusals:inc(1, state.queue.labels)
  core.end_work "a call has timed out in a pool's queue"

  local timeout_ms = core.format_number(state.kind.queue_timeout_ms)
  local message = ("no pool member became available within %s ms"):format(timeout_ms)
  process.reply_error(request.from, { code = "timeout", message = message })
end

--- Returns the queued calls to the mailbox of the exiting pool, in their order. No member has seen them, so
--- the exit treats them like any unhandled call: those to an address or a name go to the pool's successor.
---@param queue dozor.pool.Queue
function M.put_back(queue)
  local request = queue.newest
  while request do
    core.put_back_call(request.from)
    request = request.older
  end
end

return M
