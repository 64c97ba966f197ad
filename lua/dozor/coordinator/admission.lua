--- admission.lua - limits how many units start at once, so that each `init` gets its turn within its
--- start_timeout_ms when thousands of children wake together. The scan's starts have a *gate* of their own,
--- so that a call does not wait behind all the children of a lost node.
---
--- An admitted start may depend on a start that is still waiting at the gate, for example when `init` calls a
--- sleeping child. To break such a deadlock, a full gate doubles its limit whenever no start has finished for
--- STALL_MS. The usual limit returns once no start is waiting.

local core = require "dozor.core"
local tasks = require "dozor.runtime.tasks"
local waiting_line = require "dozor.coordinator.waiting_line"

local M = {}

local STALL_MS = 200
local LONGEST_WAIT_MS = 2000
local PROBE_EVERY_MS = 500
--- For SLOW_WAKES_MS after a worker was at its memory limit, only one child is woken every WAKE_EVERY_MS.
local SLOW_WAKES_MS, WAKE_EVERY_MS = 10000, 10

---@class dozor.coordinator.Gate
---@field usual_limit integer
---@field limit integer
---@field running integer
---@field finished integer
---@field line dozor.coordinator.WaitingLine
---@field is_watched? boolean
local Gate = {}
Gate.__index = Gate

---@return dozor.coordinator.Gate
local function new_gate(limit)
  local gate = { usual_limit = limit, limit = limit, running = 0, finished = 0, line = waiting_line.new() }
  return setmetatable(gate, Gate)
end

M.for_callers = new_gate(1000)
M.for_scans = new_gate(500)

--- Wakes the starts that are waiting at the gate, until the gate's limit is reached. Each start counts as
--- running as soon as it is woken.
local function admit(gate)
  while gate.running < gate.limit and not gate.line:is_empty() do
    gate.running = gate.running + 1
    gate.line:wake_first()
  end
end

local function watch_for_stalls(gate)
  while not gate.line:is_empty() do
    local before = gate.finished
    tasks.wait({}, STALL_MS)
    if gate.finished == before and gate.running >= gate.limit then gate.limit = 2 * gate.limit end
    admit(gate)
  end

  gate.limit = gate.usual_limit
  gate.is_watched = false
end

--- Waits until another start may begin. Call `leave` when the start has finished.
function Gate:enter()
  if self.running < self.limit then
    self.running = self.running + 1
    return
  end

  if not self.is_watched then tasks.start(watch_for_stalls, self) end
  self.is_watched = true
  self.line:wait()
end

function Gate:leave()
  self.running = self.running - 1
  self.finished = self.finished + 1
  if self.running < self.limit / 2 then admit(self) end
end

local next_wake_at = 0
local probed_at = {} -- by supervisor: when it last woke a child although a worker was full

--- Waits until a child may be woken for an alarm or a durable message. Returns false if a worker is *full*,
--- that is, at its memory limit, or if the wait would exceed LONGEST_WAIT_MS.
---
--- After a worker was full, children are woken one by one for a while. If hundreds woke at once, they would
--- fill the worker again before it could refuse any of them, or save what they have done.
---@param supervisor string
---@return boolean
function M.await_memory(supervisor)
  if not core.has_full_worker(SLOW_WAKES_MS) then return true end

  -- Each supervisor may wake one child every PROBE_EVERY_MS even if a worker is full, because the turns that
  -- fill the worker may be waiting for that supervisor's children.
  if core.now() >= (probed_at[supervisor] or -math.huge) + PROBE_EVERY_MS then
    probed_at[supervisor] = core.now()
    return true
  end
  if core.has_full_worker(0) or next_wake_at > core.now() + LONGEST_WAIT_MS then return false end

  next_wake_at = math.max(next_wake_at + WAKE_EVERY_MS, core.now())
  tasks.wait({}, next_wake_at - core.now())
  return not core.has_full_worker(0)
end

return M
