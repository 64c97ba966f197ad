--- room.lua - limits the bytes of checkpoints that wait in a worker's batches (client.lua).

local core = require "dozor.core"
local process = require "dozor.process"
local tasks = require "dozor.runtime.tasks"

local M = {}

local self, result, describe_wait = core.self, core.result, core.describe_wait
local await_token, await_park, await_wake = core.await_token, core.await_park, core.await_wake

--- A wait that takes longer shows that the store was unavailable, not merely busy.
M.OUTAGE_MS = 250

--- Only checkpoints count towards this limit, so that a steady load of other saves cannot starve them.
local CHECKPOINT_BYTES = 2 * 1024 * 1024 -- two full batches
local WAKE_COUNT = 32 -- the waiters that are woken together; their sizes are unknown until they encode
local MAX_START_DELAY_MS = 2000 -- well below the default `start_timeout_ms`

local waiters, first_ticket, last_ticket = {}, 1, 0 -- a ticket -> { pid =, token = } in `await_room`
local room_freed = {} -- the condition on which admit_waiters waits
local admitted -- the process whose next operation is a checkpoint
local queues = {} -- all queues of client.lua

--- Makes a queue's batches count.
---@param queue table see `new_queue` in client.lua
function M.watch(queue) table.insert(queues, queue) end

--- Returns the sum of a field over a queue's waiting and sent batches.
---@param queue table
---@param field string
---@return integer
function M.total(queue, field)
  local total = 0
  for _, batch in ipairs(queue.waiting) do
    total = total + batch[field]
  end
  for _, batch in ipairs(queue.sent) do
    total = total + batch[field]
  end
  return total
end

local function has_late_batch()
  for _, queue in ipairs(queues) do
    if queue.late > 0 and not queue.fails_fast then return true end
  end
  return false
end

local function has_spare_memory()
  local limit_mb = core.worker_memory_mb
  return limit_mb == 0 or collectgarbage "count" / 1024 < limit_mb / 2
end

--- Whether the caller's checkpoint may exceed CHECKPOINT_BYTES. A stop or an outage may end the child, and
--- then only a checkpoint that is queued can still be committed. A well-filled worker keeps the limit,
--- because its children would be killed for memory if they all encoded their states at once.
local function is_urgent() return (core.expects_stop() or has_late_batch()) and has_spare_memory() end

local function has_checkpoint_room()
  if is_urgent() then return true end

  local bytes = 0
  for _, queue in ipairs(queues) do
    bytes = bytes + M.total(queue, "checkpoint_bytes")
  end
  return bytes < CHECKPOINT_BYTES
end

local function has_waiters() return first_ticket <= last_ticket end

--- Wakes and removes the first waiters. One that finds no room returns to its place.
local function wake_waiters(count)
  for ticket = first_ticket, math.min(first_ticket + count - 1, last_ticket) do
    local waiter = waiters[ticket]
    waiters[ticket] = nil
    first_ticket = ticket + 1
    if waiter then await_wake(waiter.pid, waiter.token) end
  end
end

--- The body of a process that wakes waiters while there is room. They do not wake each other, because any of
--- them may be killed.
function M.admit_waiters()
  while true do
    while has_waiters() and has_checkpoint_room() do
      wake_waiters(WAKE_COUNT)
      process.sleep(0) -- lets them queue their checkpoints
    end
    tasks.wait(room_freed)
  end
end

--- Call this just before a batch becomes late, so that the waiters can make themselves interruptible.
function M.note_late_batch()
  if not has_late_batch() then wake_waiters(math.huge) end
end

--- Call this after a batch has left its queue.
function M.note_finished_batch()
  if has_waiters() then tasks.wake(room_freed) end
end

--- Whether the caller's operation is the checkpoint for which it has waited. Is true only once.
---@return boolean
function M.take_admission()
  if not admitted or admitted ~= self() then return false end
  admitted = nil
  return true
end

--- Lets a stop end the caller's next wait, because the store is late.
---
--- The exception is a child with `checkpoint_ms` that has a stop in its mailbox already. Its saves keep
--- waiting until that stop's own time limit. An interruption would drop the messages ahead of the stop, and
--- would seldom gain time, because the exit of such a child waits for the store too.
---@param has_checkpoints? boolean the caller is a child with `checkpoint_ms`, and is waiting for any save
function M.allow_interruption(has_checkpoints)
  if has_checkpoints and core.has_stop_request() then return end
  core.set_interruptible(true)
end

--- Waits until the caller may encode a checkpoint, which must be its next operation. A checkpoint needs twice
--- the memory of its state, so a full worker cannot afford many at once.
---
--- While the store is late, a stop that arrives during the wait interrupts the wait. A stop that was already
--- queued interrupts the wait only when the stop's time limit expires.
function M.await_room()
  local token = await_token() -- first, because it may wait (runtime/gate.lua)
  local is_behind_others = has_waiters() and not is_urgent()
  if is_behind_others or not has_checkpoint_room() then
    local waiter, ticket, began = { pid = self(), token = token }, last_ticket + 1, core.now()
    last_ticket = ticket

    repeat
      waiters[ticket] = waiter
      first_ticket = math.min(first_ticket, ticket)
      if has_late_batch() then M.allow_interruption(true) end
      describe_wait "store"
      await_park(token, "infinity")
      result()
      core.set_interruptible(false)
    until has_checkpoint_room()

    if core.now() - began > M.OUTAGE_MS then core.excuse_delay() end
  end
  admitted = self()
end

--- Makes a starting child with `checkpoint_ms` wait behind the checkpoints that are waiting for room, unless
--- the worker has spare memory. A child must save a checkpoint before it sleeps. If children woke faster than
--- others can sleep, the worker would fill up, and would kill children that have unsaved turns.
---
--- The wait is limited, because it uses up the child's `start_timeout_ms`, and a slow store is not the
--- child's fault.
function M.await_earlier_checkpoints()
  if not has_waiters() or has_spare_memory() then return end

  local token = await_token()
  last_ticket = last_ticket + 1
  waiters[last_ticket] = { pid = self(), token = token }

  describe_wait "store"
  await_park(token, MAX_START_DELAY_MS)
  pcall(result) -- raises only `timeout`
end

return M
