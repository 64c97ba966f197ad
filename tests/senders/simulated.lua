--- simulated.lua - the table of senders and destinations, on the simulated clock. real.lua has the column of programs.

local cells = require "cells"
local conditions = require "conditions"
local dozor = require "dozor"
local losses = require "losses"
local run = require "run"
local test = require "dozor.test"

dozor.load_plugin(assert(os.getenv "PLUGIN"))
test.expect_crash "the receiver"

test("every loss that the table allows is in guarantees.md", function() losses.check_quotations(os.getenv "GUARANTEES") end)

for _, condition in ipairs(conditions) do
  test("no sender loses or reorders messages to a receiver that is " .. condition.name, function()
    local nodes = { test.start_node(), test.start_node() }
    table.insert(nodes, 1, dozor.node()) -- the node has its id only now
    run.prepare(dozor.supervisor.start_shared)
    run.cells(cells.of(condition, { "pid", "name", "address", "group" }, nodes), dozor.supervisor.start_shared)
  end)
end
