--- mover.lua - moves units to other nodes, for a shutdown, `drain`, `move` and `rebalance`. The new node is
--- chosen before the unit stops. Messages that arrive meanwhile go back to their senders, which send them
--- again.

local core = require "dozor.core"
local directory = require "dozor.failover.directory"
local log = require "dozor.log"
local peers = require "dozor.failover.peers"
local tasks = require "dozor.failover.tasks"
local units = require "dozor.failover.units"

local M = {}

local AT_ONCE = 1000
local STABLE_MS = 10000
local me = peers.me

--- The reason for which a moving tree stops. It tells the other nodes that the tree has not finished.
local MOVED = { code = "shutdown", cause = "moved" }

--- The node that the unit's selector picks among those that would start it; nil and the cause if there is
--- none.
local function destination(unit, want, excluded)
  if units.is_temporary(unit) then
    return nil, { code = "no_available_node", message = "a temporary child is never restarted" }
  end
  local cause
  while me.shares[unit.name] == unit.share do
    local node, why = directory.choose(want, excluded)
    local peer = node and peers.get(node)
    if not peer then
      cause = cause or why
      break
    end
    if peer == me then return node end
    local reply = peers.ask(peer, "refusal", want)
    if reply and not reply.cause then return node end
    excluded[node], cause = true, reply and reply.cause or cause
  end
  return nil, cause or { code = "no_available_node", message = "no other node can accept the child" }
end

--- Stops a locked unit, and lets the other node claim its record with the present token. The record is never
--- free in between, so no third node starts the unit.
local function hand_over(unit, want, node)
  want.token = units.stop(unit, not unit.id and MOVED or nil)
  local peer = peers.get(node)
  local ok, outcome = pcall(function() return peer and peers.ask(peer, "start", want) end)
  units.release(unit)
  if ok and outcome and outcome.pid then return outcome end
  want.to = nil
  return directory.insist("start", want, directory.ROUND_MS)
end

local function want_of(unit, cause, to)
  local want = { name = unit.name, id = unit.id, with = unit.with, is_dynamic = unit.with ~= nil }
  want.from_node, want.cause, want.to = core.node(), cause, to
  return want
end

--- Whether the unit's selector names this node.
local function is_pinned(unit)
  local share, selector = unit.share, unit.with and unit.with.node_selector
  if selector then return type(selector) == "table" and selector.node == core.node() end
  return unit.id and (share.children[unit.id] or share.template or share).pinned_to == core.node()
end

---@class dozor.failover.Move
---@field path string
---@field from string
---@field to? string nil: it has stayed, or its start has failed
---@field cause? dozor.Error why
---@field is_pinned? boolean it has stayed because its selector names this node
---@field has_failed? boolean it was stopped and does not run again yet

--- Moves one unit if its selector picks another node. Returns nil if the unit has ended or stays by choice.
---@param how { cause: string, leaves: boolean?, must_stop: boolean?, dry_run: boolean? }
---@return dozor.failover.Move?
local function move(unit, how)
  if not units.lock(unit) then return end
  local want, result = want_of(unit, how.cause), { path = unit.key, from = core.node() }
  local ok, node, cause = pcall(destination, unit, want, { [core.node()] = how.leaves })
  if not ok then
    node, cause = nil, node
  end
  if not node and how.must_stop then
    units.stop(unit, not unit.id and MOVED or nil)
    return units.release(unit)
  end
  result.to, result.cause, result.is_pinned = node, cause, not node and is_pinned(unit) or nil
  if not node or node == core.node() or how.dry_run then
    units.unlock(unit)
    return (how.leaves or node and node ~= core.node()) and result or nil
  end
  local is_started, outcome = pcall(hand_over, unit, want, node)
  if is_started then
    result.to = core.node_of(outcome.pid)
  else
    result.to, result.cause, result.has_failed = nil, outcome, true
  end
  return result
end

local function move_all(list, how)
  local moves = {}
  tasks.each(list, function(unit)
    local result = move(unit, how) -- it waits, and other tasks add to the list meanwhile
    moves[#moves + 1] = result
  end, AT_ONCE)
  table.sort(moves, function(a, b) return a.path < b.path end)
  return moves
end

--- Moves every unit that can run elsewhere off this node. The others keep running.
---@return dozor.failover.Move[]
function M.drain() return move_all(units.list(), { cause = "drain", leaves = true }) end

--- Ends every unit of this node, and starts it on another one where possible.
---@return dozor.failover.Move[]
function M.evacuate()
  local how = { cause = "shutdown", leaves = true, must_stop = true }
  return move_all(units.list(), how)
end

--- Asks the selector of each unit again, and moves those for which it picks another node.
--- `except` has the paths of units that have just been moved here.
---@param options { name: string?, dry_run: boolean?, except: table<string, boolean>? }
---@return dozor.failover.Move[]
function M.rebalance(options)
  local list, except = {}, options.except or {}
  for _, unit in ipairs(units.list(options.name)) do
    if not except[unit.key] then list[#list + 1] = unit end
  end
  return move_all(list, { cause = "rebalance", dry_run = options.dry_run })
end

--- `restart_child` on the node that holds the unit.
---@param want dozor.failover.Want|{ to: string? }
---@return dozor.failover.Outcome
function directory.at_holder.restart(want)
  local unit = units.find(want)
  if not unit then return units.start(want) end
  if not units.lock(unit) then return { has_moved = true } end
  local moving = want_of(unit, "restart_child", want.to)
  local ok, node, cause = pcall(destination, unit, moving, {})
  if ok and node and node ~= core.node() then return hand_over(unit, moving, node) end
  local is_restarted, pid = false, ok and cause or node
  if ok and (node or not want.to and not me.is_draining) then
    is_restarted, pid = pcall(units.restart, unit)
  end
  units.unlock(unit)
  if not is_restarted then error(pid, 0) end
  return { pid = pid }
end

M.restart = directory.at_holder.restart

--- For `rebalance = true`: rebalances whenever the nodes that share the supervisor have changed, and have
--- then stayed the same for STABLE_MS.
---@param share dozor.failover.Share
function M.keep_balanced(share)
  local function is_open(node) return node.is_ready and not (node.is_draining or node.is_stopping) end
  local seen, since, is_balanced = core.node(), core.now(), true
  while me.shares[share.name] == share do
    local nodes = table.concat(peers.nodes_with(share.name, is_open), " ")
    if nodes ~= seen then
      seen, since, is_balanced = nodes, core.now(), false
    end
    if not is_balanced and core.now() - since >= STABLE_MS then
      is_balanced = true
      local moves = is_open(me) and M.rebalance { name = share.name } or {}
      if #moves > 0 then log.info("rebalanced children", { supervisor = share.name, moved = #moves }) end
    else
      tasks.wait(peers.changed, not is_balanced and since + STABLE_MS - core.now() or nil)
    end
  end
end

return M
