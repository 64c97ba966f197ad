--- forecast.lua - predicts the effect of the weights in a reloaded config: which new children will find no
--- room, and which nodes will end up above their capacity. The actual placement may differ, because the
--- prediction only checks which nodes a child's `node_selector` allows, and does not run the selector to
--- choose among them.

local expected_nodes = require "dozor.routing.expected_nodes"
local loads = require "dozor.inspect.loads"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local ABOVE = "%s will carry %s of %s, because a new weight moves no child"

--- Adjusts a node's free room for a running child whose weight changes. If the change concerns a template,
--- adjusts the room of every node that runs children of that template.
---@param nodes table<string, dozor.inspect.Load>
---@param change dozor.planned.Change
---@param leaves? boolean the child gives up its room
local function count_running(nodes, change, leaves)
  local added = (leaves and 0 or change.weight) - change.old_weight
  for id, count in pairs(change.by_node or { [change.node or ""] = 1 }) do
    if nodes[id] then nodes[id].room = nodes[id].room - added * count end
  end
end

--- Assigns a child to its current node if the child fits there, and otherwise to the allowed node with the
--- most room. If the child fits on no allowed node, returns the reason why the child will be pending.
---@param nodes dozor.inspect.Load[]
---@param change dozor.planned.Change
---@return string?
local function place(nodes, change)
  local best
  for _, node in ipairs(nodes) do
    local is_allowed = node.status == "up" and expected_nodes.allows(change.selector, node)
    local stays = node.id == change.node and not change.moves and node.room >= change.weight
    if stays or is_allowed and (not best or node.room > best.room) then best = node end
    if stays then break end
  end

  if not best then return nil end -- no node may run the child, whatever its weight
  if best.room < change.weight then return ("no room for the weight %d"):format(change.weight) end
  best.room = best.room - change.weight
end

--- Sets `pending` in the changes whose children will not fit. Returns a message for the operator about each
--- node whose load will exceed its capacity.
---@param steps dozor.reload.Step[] of all nodes
---@return string[]
function M.predict(steps)
  local weighted = {}
  -- A child frees its room on its current node when it moves. A child also frees that room when it restarts,
  -- unless the child belongs to a shared supervisor.
  local gives_up_room = {}
  for _, step in ipairs(steps) do
    for _, change in ipairs(step.changes) do
      if change.weight then table.insert(weighted, change) end
      gives_up_room[change] = change.moves or change.action == "restart" and not step.is_shared
    end
  end
  if not weighted[1] then return {} end

  local by_id = loads.read()
  for _, change in ipairs(weighted) do
    count_running(by_id, change, change.action == "stop" or gives_up_room[change])
  end

  -- When a child of a shared supervisor starts, every node that runs the supervisor reports that start as a
  -- change. The changes are therefore grouped by path, so that each child is placed only once.
  local function path_if_placed(change)
    return (change.action == "start" or gives_up_room[change])
      and change.weight > 0
      and not change.pending
      and change.path
  end
  local nodes = util.sorted_values(by_id, "id")
  for _, same in ipairs(util.group_by(weighted, path_if_placed)) do
    local pending = place(nodes, same[1])
    for _, change in ipairs(same) do
      change.pending = pending
    end
  end

  local notes = {}
  for _, node in ipairs(nodes) do
    if node.room < 0 and node.capacity then
      table.insert(
        notes,
        ABOVE:format(node.name, text.number(node.capacity - node.room), text.number(node.capacity))
      )
    end
  end
  return notes
end

return M
