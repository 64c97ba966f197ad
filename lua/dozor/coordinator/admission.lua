--- admission.lua - limits how many units start at once, so that each `init` gets its turn within its
--- start_timeout_ms when thousands of children wake together. The scan's starts have a *gate* of their own,
--- so that a call does not wait behind all the children of a lost node.
---
--- A start may depend on one that has not been admitted yet, for example when `init` calls a sleeping child.
--- So a gate's limit doubles whenever no start has finished for STALL_MS, until no start is waiting.

local tasks = require "dozor.coordinator.tasks"

local M = {}

local STALL_MS = 200

---@class dozor.coordinator.Gate
---@field usual_limit integer
---@field limit integer
---@field running integer
---@field finished integer
---@field waiting integer
---@field room table a condition that is signalled when more starts may begin
---@field is_watched? boolean
local Gate = {}
Gate.__index = Gate

---@return dozor.coordinator.Gate
local function new_gate(limit)
  local gate = { usual_limit = limit, limit = limit, running = 0, finished = 0, waiting = 0, room = {} }
  return setmetatable(gate, Gate)
end

M.for_callers = new_gate(1000)
M.for_scans = new_gate(500)

local function watch_for_stalls(gate)
  while gate.waiting > 0 do
    local before = gate.finished
    tasks.wait({}, STALL_MS)
    if gate.finished == before and gate.running >= gate.limit then gate.limit = 2 * gate.limit end
    if gate.running < gate.limit then tasks.wake(gate.room) end
  end
  gate.limit = gate.usual_limit
  gate.is_watched = false
end

--- Waits until another start may begin. Call `leave` when the start has finished.
function Gate:enter()
  while self.running >= self.limit do
    self.waiting = self.waiting + 1
    if not self.is_watched then tasks.start(watch_for_stalls, self) end
    self.is_watched = true
    tasks.wait(self.room)
    self.waiting = self.waiting - 1
  end
  self.running = self.running + 1
end

function Gate:leave()
  self.running = self.running - 1
  self.finished = self.finished + 1
  if self.running < self.limit / 2 then tasks.wake(self.room) end
end

return M
