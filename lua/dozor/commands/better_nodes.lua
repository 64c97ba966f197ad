--- better_nodes.lua - decides where `dozor rebalance` moves the independent children of a supervisor that is
--- not shared. This module asks the supervisor about each child, but does not move any child.
---
--- | selector                          | a child goes to                                                  |
--- |-----------------------------------|------------------------------------------------------------------|
--- | hash, { node }, a function        | the node that the selector names                                 |
--- | local_first, local                | its supervisor's node                                            |
--- | round_robin, least_loaded, random | the emptiest allowed node, until the counts differ by at most 1  |
---
--- A child with a weight moves only to a node with room. If such a child has the selector `least_loaded`, it
--- moves to the node that the selector names, and the last row of the table above does not apply.

local cluster = require "dozor.cluster"
local core_request = require "dozor.runtime.request"
local handover = require "dozor.planned.handover"
local loads = require "dozor.inspect.loads"
local paths = require "dozor.runtime.path"
local restart = require "dozor.commands.restart"
local util = require "dozor.runtime.util"

local M = {}

local SPREADING = util.set_of { "round_robin", "least_loaded", "random" }
local LOCAL = util.set_of { "local_first", "local" }

---@class dozor.commands.Movable a running child that has a selector
---@field id string
---@field node string
---@field weight? integer
---@field room_needed? integer see `room_needed`
---@field selector dozor.Selector the child's own selector, or else its supervisor's

--- Returns the name of the selector that makes the final choice, or nil for `{ node }` and a function value.
local function name_of(selector)
  if type(selector) == "string" then return selector end
  if type(selector) == "table" and selector.where then return selector.by or "local_first" end
end

--- Calls `fn(...)`, and returns true and its result. Returns false and the error if no node is available for
--- the child, or if the child has been removed meanwhile. Raises any other error.
local function try(fn, ...)
  local ok, result = pcall(fn, ...) ---@type boolean, any
  if ok or result.code == "no_available_node" or result.code == "child_not_found" then return ok, result end
  error(result, 0)
end

--- Runs the child's selector, including its `where`, on the nodes in `offered`. Returns like `try`.
local function select_node(sup, child, offered)
  local query = { id = child.id, nodes = offered, origin = sup.node }
  return try(core_request.call, sup.pid, core_request.SELECT_NODE, query)
end

--- Whether the child could start on the node. It cannot if it is pinned, or if the node lacks its behaviour.
local function can_start(sup, child, node) return try(restart.check_node, sup.pid, child.id, node) end

--- Whether the node matches the child's `where`, if it has one, and the child could start there.
local function is_allowed(sup, child, node)
  local has_where = type(child.selector) == "table"
  if has_where and not select_node(sup, child, { node }) then return false end
  return (can_start(sup, child, node))
end

--- Returns the node that the selector chooses, or nil if the child is pinned. If the child cannot start on
--- the chosen node, the selector runs again without that node, as in a real start. Returns nil and an error
--- if the selector fails.
local function named_node(sup, child, up)
  -- A drain leaves a child with `{ node }` on its node, which is then not in `up`.
  local is_fixed = type(child.selector) == "table" and child.selector.node
  if is_fixed and not util.contains(up, child.node) then return nil end

  local offered = util.append({}, up)
  while true do
    local has_node, node = select_node(sup, child, offered)
    if not has_node then return nil, node.code ~= "child_not_found" and node or nil end
    if node == child.node then return node end

    local ok, err = can_start(sup, child, node)
    if ok then return node end
    if err.pinned then return nil end

    for i = #offered, 1, -1 do
      if offered[i] == node then table.remove(offered, i) end
    end
  end
end

local function has_any_load()
  for _, node in ipairs(cluster.nodes()) do
    if node.load > 0 then return true end
  end
  return false
end

--- Returns the child's weight plus the weights of its descendants that run on the child's node. Also stores
--- the sum in `child.room_needed`.
---@param plan table see `node_with_room`
---@param child { id: string, node: string, weight: integer?, room_needed: integer? }
---@return integer
function M.room_needed(plan, sup, child)
  if plan.has_any_load == nil then plan.has_any_load = has_any_load() end
  local below = plan.has_any_load and handover.weight_below(sup.pid, child.id, child.node) or 0
  child.room_needed = (child.weight or 0) + below
  return child.room_needed
end

--- Returns the nodes in `up` that have room for the child. The child's current node always counts as having
--- room.
---@param plan { loads: table<string, dozor.inspect.Load>? } tracks each node's room after the planned moves
local function with_room(plan, child, up)
  if child.room_needed == 0 then return up end
  plan.loads = plan.loads or loads.read()

  local fitting = {}
  for _, id in ipairs(up) do
    local node = plan.loads[id]
    if id == child.node or node and node.room >= child.room_needed then table.insert(fitting, id) end
  end
  return fitting
end

--- Updates the plan for a move: subtracts the room that the child needs from the free room of `node`. The
--- room that the child frees on its old node is not added, because the moves may not happen in the order in
--- which they were planned.
local function take_room(plan, child, node)
  if child.room_needed > 0 then plan.loads[node].room = plan.loads[node].room - child.room_needed end
end

--- Chooses the node to which `dozor drain` moves a child that has a weight. Returns nil if the child must
--- stay on its node, for example because no other node has room for it.
---@param plan table empty before the first call, and the same for all children of the supervisor
---@param child { id: string, node: string, room_needed: integer }
---@return string?
function M.node_with_room(plan, sup, child)
  local node = named_node(sup, child, with_room(plan, child, M.accepting_nodes()))
  if not node or node == child.node then return nil end
  take_room(plan, child, node)
  return node
end

--- Returns the ids of the nodes that accept children.
---@return string[]
function M.accepting_nodes()
  local up = {}
  for _, node in ipairs(cluster.nodes()) do
    if node.status == "up" then table.insert(up, node.id) end
  end
  return up
end

--- Returns the emptiest allowed node that has at least two children fewer than the child's node, or nil.
local function emptier_node(sup, child, up, counts)
  for _, node in ipairs(util.stable_sort(util.append({}, up), function(id) return counts[id] end)) do
    if counts[node] + 1 >= counts[child.node] then return nil end
    if is_allowed(sup, child, node) then return node end
  end
end

--- Removes and returns a child of the fullest node that still has one in `groups`. Moving those children
--- first reaches a balance with the fewest moves.
---@param groups dozor.commands.Movable[][] the children, grouped by node
local function take_from_fullest(groups, counts)
  local fullest
  for _, group in ipairs(groups) do
    local is_fuller = group[1] and (not fullest or counts[group[1].node] > counts[fullest[1].node])
    if is_fuller then fullest = group end
  end
  return fullest and table.remove(fullest)
end

--- Returns the moves that would balance a supervisor. A move has the kind "moved" and a node `to`, or the
--- kind "no_node" and the error of a selector as its `cause`. Waits, and raises if the supervisor has exited.
---@param sup { pid: dozor.Pid, path: string, node: string, by_node: table<string, integer> }
---@param children dozor.commands.Movable[]
---@return dozor.coordinator.Move[]
function M.plan(sup, children)
  local counts = setmetatable(util.merge({}, sup.by_node), { __index = function() return 0 end })
  local moves, spread, plan, up = {}, {}, {}, M.accepting_nodes()

  local function add_move(child, to, cause)
    if not cause and (not to or to == child.node) then return end

    local move =
      { kind = to and "moved" or "no_node", id = child.id, from = child.node, to = to, cause = cause }
    move.supervisor, move.path = sup.path, paths.join(sup.path, child.id)
    table.insert(moves, move)
    if to then
      counts[child.node], counts[to] = counts[child.node] - 1, counts[to] + 1
      take_room(plan, child, to)
    end
  end

  for _, child in ipairs(children) do
    M.room_needed(plan, sup, child)
    local name = name_of(child.selector)
    local knows_loads = name == "least_loaded" and (child.weight or 0) > 0
    if SPREADING[name] and not knows_loads then
      table.insert(spread, child)
    elseif not LOCAL[name] then
      add_move(child, named_node(sup, child, with_room(plan, child, up)))
    elseif child.node ~= sup.node and is_allowed(sup, child, sup.node) then
      add_move(child, with_room(plan, child, { sup.node })[1])
    end
  end

  -- The children with a spreading selector come last, so that they even out any imbalance that the other
  -- moves leave.
  local groups = util.group_by(spread, function(child) return child.node end)
  for _ = 1, #spread do
    local child = take_from_fullest(groups, counts)
    add_move(child, emptier_node(sup, child, with_room(plan, child, up), counts))
  end
  return moves
end

return M
