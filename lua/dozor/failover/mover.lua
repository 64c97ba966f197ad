--- mover.lua - moves units to other nodes, for a shutdown, `drain`, `move` and `rebalance`. The new node is
--- chosen first, and the unit stops when it is ready (handover.lua). The messages that it has not handled go
--- back to their senders, which send them again.

local core = require "dozor.core"
local claims = require "dozor.failover.claims"
local directory = require "dozor.failover.directory"
local handover = require "dozor.failover.handover"
local log = require "dozor.log"
local peers = require "dozor.failover.peers"
local tasks = require "dozor.failover.tasks"
local units = require "dozor.failover.units"

local M = {}

local AT_ONCE = 1000
local SLOT_MS = 250 -- a move that takes longer no longer counts towards AT_ONCE
local STABLE_MS = 10000
local REBALANCE_PATIENCE_MS = 3000
local RECHECK_AFTER_MS = 100 -- the chosen node is asked again if the unit took this long to get ready
local me = peers.me

--- The reason for which a moving tree stops. It tells the other nodes that the tree has not finished.
local MOVED = { code = "shutdown", cause = "moved" }

--- Returns true if the peer would start the unit, or false and the cause.
local function accepts(peer, request)
  local reply = peer and peers.call(peer, "refusal", request)
  if not reply then return false end
  return reply.cause == nil, reply.cause
end

--- The node that the unit's selector picks among those that would start it; nil and the cause if there is
--- none.
local function destination(unit, request, excluded)
  if unit.mode == "temporary" then
    return nil, { code = "no_available_node", message = "a temporary child is never restarted" }
  end
  local cause
  while units.is_registered(unit) do
    local node, why = directory.choose(request, excluded)
    local peer = node and peers.get(node)
    if not peer then
      cause = cause or why
      break
    end
    if peer == me then return node end
    local is_accepted, refusal = accepts(peer, request)
    if is_accepted then return node end
    excluded[node] = true
    cause = refusal or cause
  end
  return nil, cause or { code = "no_available_node", message = "no other node can accept the child" }
end

--- Waits until a locked unit is ready to stop. It is unlocked meanwhile, so that calls can still find it,
--- and is locked again only if it is ready. "changed" means that the unit has restarted or ended, or that the
--- node no longer accepts it.
---@param how dozor.failover.MoveOptions
---@return "ready"|"busy"|"changed"
local function await_ready(unit, request, node, how)
  local pid, began = unit.pid, core.now()
  if not pid then return "ready" end
  units.end_job(unit)
  local deadline = how.deadline or began + REBALANCE_PATIENCE_MS
  local prepared, is_ready = handover.prepare(pid, deadline)
  local state = "changed"
  if not is_ready and not how.deadline then
    state = "busy"
  elseif core.now() - began < RECHECK_AFTER_MS or accepts(peers.get(node), request) then
    local is_locked = units.begin_job(unit, "move")
    if is_locked and (unit.pid == pid or core.now() >= deadline) then
      if not is_ready then handover.report_interruption { child = unit.key } end
      return "ready"
    end
    if is_locked then units.end_job(unit) end
  end
  handover.cancel(prepared)
  return state
end

--- Stops a locked unit, and lets the other node claim its record with the present token. The record is never
--- free in between, so no third node starts the unit.
local function hand_over(unit, request, node)
  request.token = units.stop(unit, not unit.id and MOVED or nil)
  local peer = peers.get(node)
  local ok, outcome = pcall(function() return peer and peers.call(peer, "start", request) end)
  claims.release(unit)
  if ok and outcome and outcome.kind == "running" then return outcome end
  request.to = nil
  return directory.locate_until("start", request, directory.ROUND_MS)
end

local function request_for(unit, cause, to)
  local request =
    { name = unit.registration.name, id = unit.id, with = unit.spec, is_dynamic = unit.spec ~= nil }
  request.from_node, request.cause, request.to = core.node(), cause, to
  return request
end

---@class dozor.failover.Move
---@field path string
---@field from string
---@field to? string nil: it has stayed, or its start has failed
---@field cause? dozor.Error why
---@field is_pinned? boolean it has stayed because its selector names this node
---@field is_busy? boolean it has stayed because it did not get ready
---@field has_failed? boolean it was stopped and does not run again yet

---@class dozor.failover.MoveOptions
---@field cause string for the event `child_migrated`
---When a unit that is still busy is interrupted, on the clock of `core.now`. Without a deadline, a unit that
---is busy for REBALANCE_PATIENCE_MS stays.
---@field deadline? number
---@field leaves? boolean this node is not a candidate
---@field must_stop? boolean a unit that no other node accepts is stopped
---@field dry_run? boolean

--- Moves one unit if its selector picks another node. Returns nil if the unit has ended or stays by choice.
---@param how dozor.failover.MoveOptions
---@return dozor.failover.Move?
local function move(unit, how)
  if not units.begin_job(unit, "move") then return end
  local request, result = request_for(unit, how.cause), { path = unit.key, from = core.node() }
  local ok, node, cause = pcall(destination, unit, request, { [core.node()] = how.leaves })
  if not ok then
    node, cause = nil, node
  end
  if not node and how.must_stop then
    units.stop(unit, not unit.id and MOVED or nil)
    return claims.release(unit)
  end
  result.to, result.cause, result.is_pinned = node, cause, not node and units.is_pinned(unit) or nil
  if not node or node == core.node() or how.dry_run then
    units.end_job(unit)
    return (how.leaves or node and node ~= core.node()) and result or nil
  end
  local state = await_ready(unit, request, node, how)
  if state == "changed" then return move(unit, how) end
  if state == "busy" then return { path = unit.key, from = core.node(), is_busy = true } end
  local is_started, outcome = pcall(hand_over, unit, request, node)
  if is_started then
    result.to = core.node_of(outcome.pid)
  else
    result.to, result.cause, result.has_failed = nil, outcome, true
  end
  return result
end

local function move_all(list, how)
  local moves, left, all_done = {}, #list, {}
  local function run(unit, done)
    local ok, result = pcall(move, unit, how)
    if ok then moves[#moves + 1] = result end
    left = left - 1
    tasks.wake(done)
    if left == 0 then tasks.wake(all_done) end
    if not ok then error(result, 0) end
  end
  tasks.each(list, function(unit)
    local done = {}
    tasks.start(run, unit, done)
    tasks.wait(done, SLOT_MS)
  end, AT_ONCE)
  if left > 0 then tasks.wait(all_done) end
  table.sort(moves, function(a, b) return a.path < b.path end)
  return moves
end

--- Moves every unit that can run elsewhere off this node. The others keep running.
---@return dozor.failover.Move[]
function M.drain()
  local deadline = core.now() + core.shutdown_timeout_ms
  return move_all(units.list(), { cause = "drain", deadline = deadline, leaves = true })
end

--- Ends every unit of this node, and starts it on another one where possible.
---@param deadline number when the units that are still busy are interrupted, on the clock of `core.now`
---@return dozor.failover.Move[]
function M.evacuate(deadline)
  return move_all(units.list(), { cause = "shutdown", deadline = deadline, leaves = true, must_stop = true })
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
---@param request dozor.failover.Request|{ to: string? }
---@return dozor.failover.Outcome
function directory.at_holder.restart(request)
  local unit = units.find(request)
  if not unit then return units.start(request) end
  if not units.begin_job(unit, "restart") then return { kind = "retry_now" } end
  local moving = request_for(unit, "restart_child", request.to)
  local ok, node, cause = pcall(destination, unit, moving, {})
  if ok and node and node ~= core.node() then
    local how = { cause = "restart_child", deadline = core.now() + core.shutdown_timeout_ms }
    if await_ready(unit, moving, node, how) == "changed" then return { kind = "retry_now" } end
    return hand_over(unit, moving, node)
  end
  local is_restarted, pid = false, ok and cause or node
  if ok and (node or not request.to and not me.is_draining) then
    is_restarted, pid = pcall(units.restart, unit)
  end
  units.end_job(unit)
  if not is_restarted then error(pid, 0) end
  return { kind = "running", pid = pid }
end

M.restart = directory.at_holder.restart

local function log_rebalanced(registration, moves)
  local busy = 0
  for _, one in ipairs(moves) do
    if one.is_busy then busy = busy + 1 end
  end
  log.info("rebalanced children", { supervisor = registration.name, moved = #moves - busy, too_busy = busy })
end

--- For `rebalance = true`: rebalances whenever the nodes that share the supervisor have changed, and have
--- then stayed the same for STABLE_MS.
---@param registration dozor.failover.Registration
function M.keep_balanced(registration)
  local function is_open(node) return node.is_ready and not (node.is_draining or node.is_stopping) end
  local seen, since, is_balanced = core.node(), core.now(), true
  while me.registrations[registration.name] == registration do
    local nodes = table.concat(peers.nodes_with(registration.name, is_open), " ")
    if nodes ~= seen then
      seen, since, is_balanced = nodes, core.now(), false
    end
    if not is_balanced and core.now() - since >= STABLE_MS then
      is_balanced = true
      local moves = is_open(me) and M.rebalance { name = registration.name } or {}
      if #moves > 0 then log_rebalanced(registration, moves) end
    else
      tasks.wait(peers.changed, not is_balanced and since + STABLE_MS - core.now() or nil)
    end
  end
end

return M
