--- loads.lua - reads the loads of all nodes, for a command that plans to move or start several children. A
--- node's *load* is the sum of its children's weights, and its *room* is its capacity minus its load.
---
--- A node reserves no room for a child of an ordinary supervisor, or for a move that is only planned. If a
--- command asked a node separately whether each child fits, the node would accept every child that fits by
--- itself, even if the children do not fit together. The command must therefore add up the weights that it
--- has assigned to each node.

local cluster = require "dozor.cluster"
local nodes = require "dozor.control.nodes"
local util = require "dozor.runtime.util"

local M = {}

---@class dozor.inspect.Load: dozor.NodeRecord
---@field capacity? integer
---@field room number the capacity minus the load, or infinite; a command updates it as it plans

--- Asks the nodes for their loads, because the load that `cluster.nodes` reports is only an estimate. A node
--- that runs an older version of dozor, or that does not reply, counts as having no room.
---@return table<string, dozor.inspect.Load> by node id
function M.read()
  local loads = {}
  for _, node in ipairs(cluster.nodes()) do
    loads[node.id] = util.merge(node, { room = 0 })
  end

  for _, reply in ipairs((nodes.query "load")) do
    local node, found = loads[reply.node], reply.value
    if node then
      node.capacity, node.room = found.capacity, (found.capacity or math.huge) - found.load
    end
  end
  return loads
end

return M
