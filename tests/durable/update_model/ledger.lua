--- ledger.lua - what the processes of behaviors/probe.lua have reported. The ledger does not depend on any
--- supervisor's records, so it also knows the processes that a supervisor has forgotten.
local dozor = require "dozor"

local M = {}
M.__index = M

--- These reasons mean that a process has lost its supervisor, so that nobody could wait for its end.
local ORPHANED = { noconnection = true, superseded = true, fenced = true }

function M:on_start(pid, path, version)
  local process = { pid = pid, path = path, version = version, started = self:tick() }
  self.processes[pid], self.latest[path] = process, process
  self.log[#self.log + 1] = ("%d: %s v%d starts as %s"):format(dozor.now(), path, version, pid)

  local plan, trap = { start_ms = self.random(0, 20), stop_ms = self.random(0, 20) }, self.trap
  if not trap then return plan end
  trap.skip = trap.skip - 1
  if trap.skip == -1 or (path == trap.path and trap.fails_again) then
    trap.fails_again = trap.fails_again and not trap.path
    trap.path, plan.fails, plan.crash_ms = path, not trap.crash_ms, trap.crash_ms
  end
  return plan
end

function M:on_stop(pid, reason)
  local process = self.processes[pid]
  process.stopped = self:tick()
  self.log[#self.log + 1] = ("%d: %s stops: %s"):format(dozor.now(), process.path, reason)

  if reason == "planted in init" or reason == "planted after init" then table.insert(self.failed_starts, process) end
  local is_replaced = self.latest[process.path] ~= process
  if is_replaced and not ORPHANED[reason] and dozor.node_of(pid) ~= self.lost_node then
    self.overlap = self.overlap or process
  end
  return true
end

--- Returns the next number in the order of all reports.
function M:tick()
  self.clock = self.clock + 1
  return self.clock
end

--- Makes the start after the next `skip` ones fail: in `init`, or by a crash `crash_ms` after it. With
--- `fails_again`, the next start of the same child fails too.
---@param trap? { skip: integer, crash_ms?: integer, fails_again?: boolean }
function M:set_trap(trap) self.trap = trap end

--- Returns the processes that are alive. One that was killed, or lost with its node, has reported no end.
function M:living()
  local living = {}
  for _, process in pairs(self.processes) do
    if not process.stopped then living[#living + 1] = process end
  end
  table.sort(living, function(a, b) return a.started < b.started end)
  for i = #living, 1, -1 do
    local ok, info = pcall(dozor.info, living[i].pid)
    if not (ok and info) then table.remove(living, i) end
  end
  return living
end

function M.new(random)
  local self = { random = random, clock = 0, processes = {}, latest = {}, failed_starts = {}, log = {} }
  setmetatable(self, M)
  self.pid = dozor.spawn {
    init = function() return {} end,
    handle_call = function(msg) return self["on_" .. msg[1]](self, unpack(msg, 2, 4)) end,
  }
  return self
end

return M
