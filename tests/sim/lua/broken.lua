--- A simulation with a check that fails on one node.

local dozor = require "dozor"

dozor.sim.check("the node is not n2", function()
  return dozor.node() ~= "n2@127.0.0.1:4002", "planted failure"
end)
