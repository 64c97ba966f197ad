--- tasks.lua - concurrency inside one worker. A *task* is a hidden process on the caller's worker,
--- so all tasks share the caller's tables, and another task can run only during a wait. A *condition* is
--- a plain table that lists the tasks waiting for it.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"

local M = {}

local MAX_IDLE = 1024
local await_token, await_park, await_wake, result =
  core.await_token, core.await_park, core.await_wake, core.result

local queue, first, last = {}, 1, 0 -- four slots for each task
local idle = {} -- processes that have finished a task, each { pid, token }

--- Runs `fn(a, b, c)` in a task. Does not wait. An error is logged.
function M.start(fn, a, b, c)
  queue[last + 1] = fn
  queue[last + 2] = a
  queue[last + 3] = b
  queue[last + 4] = c
  last = last + 4

  local runner = idle[#idle]
  if not runner then return core.launch("@task", true) end
  idle[#idle] = nil
  await_wake(runner.pid, runner.token)
end

local function run_essential(fn)
  local ok, err = pcall(fn)
  if not ok and not core.is_stopping() then core.exit(errors.as_table(err)) end
end

--- Like `start`, for a loop without which the node cannot work. An error stops the node.
function M.start_essential(fn) M.start(run_essential, fn) end

local function log_failure(err)
  core.log("error", "an internal task failed", { "cause" }, { errors.reason_text(err) })
end

local function run_next()
  local fn, a, b, c = queue[first], queue[first + 1], queue[first + 2], queue[first + 3]
  queue[first] = nil
  queue[first + 1] = nil
  queue[first + 2] = nil
  queue[first + 3] = nil
  first = first + 4
  if first > last then
    first, last = 1, 0
  end

  local ok, err = pcall(fn, a, b, c)
  if not ok and not core.is_stopping() then log_failure(err) end
end

--- The body of a task's process. After each task the process waits for another one, because reuse is cheaper
--- than a spawn.
function M.run()
  local runner = { pid = core.self(), token = 0 }
  run_next()

  while #idle < MAX_IDLE do
    runner.token = await_token()
    idle[#idle + 1] = runner
    await_park(runner.token)
    result()
    run_next()
  end
end

--- Waits until `wake` is called on the condition. Returns false after the timeout.
---@param condition table
---@param timeout_ms? number default infinity
---@return boolean
function M.wait(condition, timeout_ms)
  local waiter = { pid = core.self(), token = core.await_token() }
  local n = #condition + 1
  condition[n] = waiter

  core.await_park(waiter.token, timeout_ms and math.max(timeout_ms, 0))
  if pcall(core.result) then return true end

  -- Leave `false` in the slot, because the other waiters rely on their positions.
  if condition[n] == waiter then
    condition[n] = false
    while condition[#condition] == false do
      condition[#condition] = nil
    end
  end
  return false
end

--- Wakes every task that waits on the condition, in the order in which they began to wait.
function M.wake(condition)
  for i = 1, #condition do
    local waiter = condition[i]
    condition[i] = nil
    if waiter then core.await_wake(waiter.pid, waiter.token) end
  end
end

--- Calls `fn(item)` for every item of the list, at most `limit` at a time, and waits for all of them. Returns
--- false if the timeout came first; the remaining calls then continue in the background.
---@param list any[]
---@param fn fun(item: any)
---@param limit? integer default: all at once
---@param timeout_ms? number default infinity
---@return boolean
function M.each(list, fn, limit, timeout_ms)
  list = table.move(list, 1, #list, 1, {}) -- the caller's list may change meanwhile
  local taken, left, done = 0, #list, {}

  local function work()
    while taken < #list do
      taken = taken + 1
      local ok, err = pcall(fn, list[taken])
      if not ok then log_failure(err) end
      left = left - 1
    end
    if left == 0 then M.wake(done) end
  end

  for _ = 1, math.min(limit or left, left) do
    M.start(work)
  end
  return left == 0 or M.wait(done, timeout_ms)
end

return M
