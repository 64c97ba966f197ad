--- director.lua - the functions of the stub "director", which run on the test's node, whoever calls them. The director knows the
--- labels of a run's pids and refs, and interrupts its work.

local cluster = require "restart.cluster"
local dozor = require "dozor"

local M = {}

---@class restart.Run
---@field labels table<string, string> by the text of each pid, ref and timer handle
---@field faults table<string, string> the fault that ends the first attempt of a piece of work, by the work's label
---@field has_passed table<string, true> the labels of the work whose first attempt has changed another entity
---@field requests table<string, fun(is_changed?: boolean): any> functions that repeat a request with an id, by the step's label
---@field is_restarting? boolean

---@type restart.Run
local run

--- Forgets the previous run. This function is not part of the stub.
---@return restart.Run
function M.new_run()
  run = { labels = {}, faults = {}, has_passed = {}, requests = {} }
  return run
end

M.stub = {}

function M.stub.label(value, label) run.labels[tostring(value)] = label end

local ECHO = { init = function() return {} end, handle_call = function(message) return message end }

--- Returns a process that outlives every disturbance.
function M.stub.spawn_echo() return dozor.spawn(ECHO) end

--- Calls a function of the API on the node of a child.
function M.stub.call_beside(address, name, ...) return cluster.call_on(cluster.node_of(address), name, ...) end

--- The process `pid` calls this in each attempt of some work, between its change to another entity and its own commit.
function M.stub.pass(label, pid)
  local fault = not run.has_passed[label] and run.faults[label]
  run.has_passed[label] = true

  if fault == "crash" then
    error "a planned crash"
  elseif fault == "kill" then
    dozor.kill(pid)
    dozor.receive(nil, { ref = dozor.monitor(pid) }) -- the reply must not arrive before the kill
  elseif fault == "restart" then
    run.is_restarting = true
    cluster.restart(dozor.node_of(pid))
    run.is_restarting = false
  end
end

return M
