--- routes.lua - keeps the node's table of routes (core/proc/addresses.h), which all workers read. The route
--- of a local process ends with that process, so only the processes of other nodes are monitored.

local core = require "dozor.core"
local peers = require "dozor.coordinator.peers"
local process = require "dozor.process"
local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

local me = peers.me

local watched = {} ---@type table<dozor.Monitor, dozor.Address>

local GRACE_MS = 2000 -- the time that senders have to learn that a child has ended
local MAX_REACHED = 10000

--- The addresses that have had a route, and when their grace ends. That is infinite while the child runs.
local grace_ends, reached_count = {}, 0

--- Notes that an address leads to a running child.
---@param address dozor.Address
function M.note_reached(address)
  if not grace_ends[address] then reached_count = reached_count + 1 end
  if reached_count > MAX_REACHED then
    grace_ends, reached_count = {}, 1
  end

  grace_ends[address] = math.huge
end

--- Notes that an address leads to no child. Returns true if it did before, and this node has only just found
--- that out.
---@param address dozor.Address
---@return boolean
function M.note_ended(address)
  if not grace_ends[address] then return false end
  grace_ends[address] = math.min(grace_ends[address], core.now() + GRACE_MS)
  return core.now() < grace_ends[address]
end

--- Adds the route that the directory has found. The lease of a node that is not connected may have ended.
---@param address dozor.Address
---@param outcome dozor.coordinator.Outcome
function M.add(address, outcome)
  local pid = assert(outcome.pid)
  if not core.is_connected(pid) then return end

  local must_watch = core.put_route(address, pid, outcome.worker, outcome.lease)
  if must_watch then process.cast(me.pid, { "watch_route", { address, pid } }) end
end

--- Must run in the coordinator's own process.
---@param route { [1]: dozor.Address, [2]: dozor.Pid }
function M.watch(route) watched[process.monitor(route[2])] = route[1] end

--- Handles a `down` message, if it is about the process of a route.
function M.on_down(ref, pid)
  if not watched[ref] then return end
  core.drop_route(watched[ref], pid)
  watched[ref] = nil
end

--- Returns those of this node's processes that have taken all their messages.
---@param pids dozor.Pid[]
---@return dozor.Pid[]
function M.list_idle(pids)
  local idle = {}
  for _, pid in ipairs(pids) do
    if core.has_taken_all(pid) then table.insert(idle, pid) end
  end
  return idle
end

--- Tells a router which of the processes have taken all the messages that it has sent. Those messages are in
--- the session with the process's node before this question is.
---@param probe { router: dozor.Pid, sweep: integer, pids: dozor.Pid[] }
function M.probe(probe)
  local by_node = {}
  for _, pid in ipairs(probe.pids) do
    local node = core.node_of(pid)
    by_node[node] = by_node[node] or {}
    table.insert(by_node[node], pid)
  end

  tasks.each(util.sorted_keys(by_node), function(node)
    local peer = peers.get(node)
    local idle = peer and peers.call(peer, "list_idle", by_node[node])
    if idle then process.send(probe.router, { type = "taken", sweep = probe.sweep, pids = idle }) end
  end)
end

return M
