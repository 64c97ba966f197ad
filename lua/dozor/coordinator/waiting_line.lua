--- waiting_line.lua - a queue of tasks that wait for a limited resource, and are woken one at a time, oldest
--- first. A single condition variable (runtime/tasks.lua) would wake all waiting tasks at once, so admitting
--- n tasks in small groups would take O(n^2) wakeups.

local tasks = require "dozor.runtime.tasks"

local M = {}

---@class dozor.coordinator.WaitingLine
---@field private waiters table<integer, { condition: table, value: any }>
---@field private first integer
---@field private last integer
local Line = {}
Line.__index = Line

---@return dozor.coordinator.WaitingLine
function M.new() return setmetatable({ waiters = {}, first = 1, last = 0 }, Line) end

---@return boolean
function Line:is_empty() return self.first > self.last end

--- Waits at the end of the line, without a timeout.
---@return any value the argument of the `wake_first` that has ended the wait
function Line:wait()
  local waiter = { condition = {} }
  self.last = self.last + 1
  self.waiters[self.last] = waiter

  tasks.wait(waiter.condition)
  return waiter.value
end

--- Wakes the task that has waited longest. The line must not be empty.
---@param value? any
function Line:wake_first(value)
  local waiter = self.waiters[self.first]
  self.waiters[self.first] = nil
  self.first = self.first + 1

  waiter.value = value
  tasks.wake(waiter.condition)
end

return M
