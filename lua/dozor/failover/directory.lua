--- directory.lua - finds the process of an address, and has it started if no node holds it.
---
--- The store says which node holds a unit, so a node with a valid lease looks that up itself. Any other node
--- asks the unit's directory node: the first by rendezvous hash among those that have ensured its supervisor.
--- A selector only advises where a unit should start. If two nodes choose differently, the claim decides.

local core = require "dozor.core"
local client = require "dozor.store.client"
local errors = require "dozor.runtime.errors"
local peers = require "dozor.failover.peers"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local tasks = require "dozor.failover.tasks"
local units = require "dozor.failover.units"

local M = {}

--- How long one request for a route waits before it tells its sender to ask again.
M.ROUND_MS = 1000
local RECHECK_MS = 250 -- a node that stops being suspect sends no news
local SUPERVISOR_RECHECK_MS = 5
local me = peers.me

--- The nodes of the latest leases, by lease, for the event `child_migrated`. A record can show that its lease
--- has ended before a renewal does, so a lease is noted as soon as its node announces it.
local holders, holder_order = {}, {}
local HOLDERS_KEPT = 256

---@param lease integer
---@param node string
function M.note_holder(lease, node)
  if holders[lease] then return end
  holders[lease], holder_order[#holder_order + 1] = node, lease
  if #holder_order > HOLDERS_KEPT then holders[table.remove(holder_order, 1)] = nil end
end

--- The operations that run on the node that holds a unit. mover.lua adds `restart`.
M.at_holder = { start = units.start, change = units.change }

local function ask(profile, operation, request)
  if profile == me then return M.at_holder[operation](request) end
  return peers.call(profile, operation, request) or {}
end

-- ---------------------------------------------------------------------------------------- choosing a node --

local function knows(registration, request)
  return not request.id or registration.template or registration.children[request.id] or request.is_dynamic
end

local function can_start(profile, registration, request, excluded)
  return profile.is_ready
    and not profile.is_closed
    and not excluded[profile.node]
    and knows(registration, request)
end

local function select_among(nodes, request)
  local registration = me.registrations[request.name]
  local child = request.id and (registration.children[request.id] or registration.template)
  if #nodes == 0 then return nil end
  if not request.id or child and child.is_hashed then
    return core.rendezvous(request.id or request.name, nodes)
  end
  local question =
    { id = request.id, with = not child and request.with or nil, nodes = nodes, origin = request.origin }
  local ok, node = pcall(core_request.call, registration.supervisor, core_request.SELECT_NODE, question)
  if ok then return node end
  if node.code == "invalid_spec" then error(node, 0) end
  return nil, node
end

--- Runs the unit's selector over the nodes that can take it. A node that is shutting down is chosen only if
--- no other one fits.
---@param request dozor.failover.Request
---@param excluded table<string, any> by node id
---@return string? node
---@return dozor.Error? cause
function M.choose(request, excluded)
  local function candidates(with_stopping)
    return peers.nodes_with(request.name, function(profile, registration)
      local is_open = not profile.is_draining and (with_stopping or not profile.is_stopping)
      return is_open
        and can_start(profile, registration, request, excluded)
        and (request.to or profile.node) == profile.node
    end)
  end
  local function pick(nodes)
    if request.to then return nodes[1] end
    return select_among(nodes, request)
  end
  local open = candidates(false)
  local node, cause = pick(open)
  request.is_last_resort = nil
  if node then return node end
  local all = candidates(true)
  if #all == #open then return nil, cause end
  request.is_last_resort = true
  return pick(all)
end

local function place(request)
  local declined, cause, load_error = {}, nil, nil
  while me.registrations[request.name] do
    local node, why = M.choose(request, declined)
    local profile = node and peers.get(node)
    if not profile then
      cause = cause or why
      break
    end
    local outcome = ask(profile, "start", request)
    if not outcome.declined then return outcome end
    declined[node], load_error = true, load_error or outcome.load_error
    request.token = nil -- it may have claimed the record before it declined
    if outcome.cause.code ~= "no_available_node" then cause = outcome.cause end
  end
  if cause and cause.code == "overloaded" then error(cause, 0) end
  if load_error then error(load_error, 0) end
  if me.is_closed and not next(peers.others) then
    units.fail(request, "noproc", "cannot start: the host is shutting down")
  end
  if cause then return { retry_in_ms = M.ROUND_MS, cause = cause, is_unplaced = true } end
  return { cause = { code = "no_available_node", message = "no connected node can start the child" } }
end

-- -------------------------------------------------------------------------------------------------- units --

local function delegate(operation, request, nodes)
  local node = not request.is_delegated and core.rendezvous(request.id or request.name, nodes)
  if not node then return {} end
  request.is_delegated = true
  local ok, outcome = pcall(peers.call, peers.get(node), "locate", { operation, request })
  request.is_delegated = nil
  if not ok then error(outcome, 0) end
  return outcome or {}
end

--- A child that is not in this node's spec: it may be in a newer one, or have been added by `start_child`.
--- Returns an outcome if another node has dealt with it.
local function locate_unlisted(operation, request)
  local listing = peers.nodes_with(
    request.name,
    function(_, registration) return registration.children[request.id] end
  )
  if #listing > 0 then return delegate(operation, request, listing) end
  local record = not request.with and client.call("read", units.key(request.name, request.id))
  request.with = request.with or record and record.args and core.unpack(record.args) or nil
  request.is_dynamic = request.with ~= nil
end

local function locate_unit(operation, request)
  local registration = me.registrations[request.name]
  if units.find(request) then return ask(me, operation, request) end
  if not registration or not me.is_ready then
    local function is_directory(profile) return profile ~= me and profile.is_ready end
    return delegate(operation, request, peers.nodes_with(request.name, is_directory))
  end
  local seen = client.call("look_up", units.key(request.name, request.id))
  request.token = nil
  if seen.lease then
    local holder = peers.holder_of(seen.lease)
    if not holder then return { is_absent = request.only_if_running } end
    local outcome = ask(holder, operation, request)
    return outcome.declined and {} or outcome
  end
  if request.only_if_running then return { is_absent = true } end
  local outcome = not knows(registration, request) and locate_unlisted(operation, request)
  if outcome then return outcome end
  local is_listed = not request.id or registration.children[request.id]
  local exists = is_listed or knows(registration, request) and (operation == "start" or seen.token > 0)
  local is_removable = request.change == "forget" or operation == "change" and seen.mark
  if not exists and not is_removable then
    units.fail(request, "child_not_found", "is not a child of its supervisor")
  end
  if operation == "change" then return ask(me, operation, request) end
  if seen.mark == "stopped" and not request.by_hand then units.fail(request, "noproc", "is stopped") end
  request.token = seen.token
  local lost_node = holders[seen.last_lease or false]
  if lost_node then
    request.from_node, request.cause = lost_node, "node_down"
  end
  return place(request)
end

-- -------------------------------------------------------------------------- children of other supervisors --

local function tree_registration(name)
  local nodes = peers.nodes_with(name, function() return true end)
  return nodes[1] and peers.get(nodes[1]).registrations[name]
end

local function route_to(pid)
  local is_answered, info = pcall(process.info, pid) -- its node may be frozen or cut off
  local is_leaving = (peers.others[core.node_of(pid)] or {}).is_leaving
  return is_answered and info and not is_leaving and { pid = pid, worker = info.worker or 0 }
end

--- A supervisor that has its name and is still starting replies `supervisor_not_found`.
local SUPERVISOR_GONE =
  { noproc = true, noconnection = true, call_failed = true, supervisor_not_found = true }

local function ask_supervisor(sup, request)
  local child, registration =
    core_request.call(sup, core_request.CHILD, request.id), tree_registration(request.name)
  if request.only_if_running then
    return child and child.pid and { pid = child.pid } or { is_absent = true }
  end
  if not child and registration and registration.template then
    local ok, reply =
      pcall(core_request.call, sup, core_request.START_CHILD, { ensure = request.id, with = { request.id } })
    if not ok and reply.code ~= "duplicate_child" then error(reply, 0) end
    return { has_moved = true }
  end
  if not child or child.status == "stopped" then
    if not core_request.call(sup, core_request.STAYS_STOPPED, request.id) then return {} end
    if not child then units.fail(request, "child_not_found", "is not a child of its supervisor") end
    units.fail(request, "noproc", "is stopped")
  end
  if child.status == "pending" then return { retry_in_ms = 0, cause = child.last_failure } end
  if child.retry_in_ms then
    return { retry_in_ms = child.retry_in_ms, cause = child.last_failure or child.last_exit }
  end
  return child.status == "running" and route_to(child.pid) or {}
end

local function locate_child(request)
  local sup = core.whereis_dest(request.name)
  if not sup and not peers.kinds[request.name] and not request.only_if_running then
    error({ code = "supervisor_not_found", message = "no such supervisor: " .. request.name }, 0)
  end
  if not sup and peers.kinds[request.name] == "tree" and not request.only_if_running then
    local is_started, tree = pcall(locate_unit, "start", { name = request.name, id = false })
    local lacks_node = not is_started and (tree.code == "no_available_node" or tree.code == "noconnection")
    if lacks_node then return { retry_in_ms = M.ROUND_MS, cause = tree } end -- for one of the tree's children
    if not is_started then error(tree, 0) end
    return tree.pid and {} or tree
  end
  if not sup then return { is_absent = request.only_if_running } end
  local ok, outcome = pcall(ask_supervisor, sup, request)
  if ok then return outcome end
  if outcome.code == "unhandled_call" then
    error({ code = "supervisor_not_found", message = request.name .. " is not a supervisor" }, 0)
  end
  if SUPERVISOR_GONE[outcome.code] and not outcome.child_id then
    return { is_absent = request.only_if_running }
  end
  error(outcome, 0)
end

-- ------------------------------------------------------------------------------------------------- rounds --

--- Tries for ROUND_MS to run an operation on the node that holds the unit. If no node does, "start" and
--- "restart" start it. An outcome without `pid`, `is_done` or `is_absent` means that the caller may ask
--- again. Raises `child_not_found`, `supervisor_not_found`, `noproc`, `overloaded` and the error of a failed
--- start.
---@param operation "start"|"change"|"restart"
---@param request dozor.failover.Request
---@return dozor.failover.Outcome
function M.locate(operation, request)
  local deadline, pause_ms = core.now() + M.ROUND_MS, SUPERVISOR_RECHECK_MS
  while true do
    local is_unit = not request.id or peers.kinds[request.name] == "units"
    local outcome = is_unit and locate_unit(operation, request) or locate_child(request)
    local is_paused = outcome.retry_in_ms and outcome.retry_in_ms > 0
    if outcome.pid or outcome.is_done or outcome.is_absent or is_paused or core.now() >= deadline then
      return outcome
    end
    if not outcome.has_moved then
      tasks.wait(peers.changed, is_unit and RECHECK_MS or pause_ms)
      pause_ms = math.min(2 * pause_ms, RECHECK_MS)
    end
  end
end

--- Repeats `locate` until it succeeds. After the timeout it raises `child_start_failed` if the cause is
--- known, else `timeout`.
---@param timeout_ms number
---@return dozor.failover.Outcome
function M.insist(operation, request, timeout_ms)
  local deadline = core.now() + timeout_ms
  while true do
    local outcome = M.locate(operation, request)
    if outcome.pid or outcome.is_done then return outcome end
    local pause_ms = outcome.retry_in_ms or 0
    if core.now() + pause_ms >= deadline then
      local cause = outcome.cause
      if not cause then units.fail(request, "timeout", "is owned by a node that is not connected") end
      local text = errors.reason_text(cause)
      units.fail(request, "child_start_failed", "is not running: " .. text, cause)
    end
    if pause_ms > 0 then tasks.wait(peers.changed, pause_ms) end
  end
end

return M
