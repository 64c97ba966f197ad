--- real.lua - the cells that need real time: the column of programs, and a crash during the sender's turn. run.sh runs this script
--- on the first of two nodes.

local cells = require "cells"
local conditions = require "conditions"
local dozor = require "dozor"
local run = require "run"
local senders = require "senders"
local wait = require "support.wait"

local nodes = { dozor.node() }
nodes[2] = wait.wait_until(function()
  for _, node in ipairs(dozor.cluster.nodes()) do
    if node.id ~= nodes[1] then return node.id end
  end
end)
local starter = dozor.spawn("starter", {}, { node = nodes[2] })

--- Each node's start waits for the other's, so both must begin together.
local function start_everywhere(spec)
  dozor.cast(starter, spec)
  dozor.supervisor.start_shared(spec)
  dozor.call(starter, "has_started", "infinity")
end

dozor.load_plugin(assert(os.getenv "PLUGIN"))
run.prepare(start_everywhere)

local list = {}
for _, condition in ipairs(conditions) do
  for _, cell in ipairs(condition.is_simulated and {} or cells.of(condition, { "program" }, nodes)) do table.insert(list, cell) end

  -- In a simulation, no other worker runs during a turn, so a sender never meets the pid of a process that has just exited.
  if condition.name == "crashing" then
    local cell = cells.new(senders[1], "address", condition, { nodes[1], nodes[1] })
    cell.outlasts_crash, cell.gap_ms, cell.restart_ms = true, nil, 0
    if cells.is_selected(cell) then table.insert(list, cell) end
  end
end
run.cells(list, start_everywhere)
print(#list .. " passed, 0 failed")
dozor.shutdown(0)
