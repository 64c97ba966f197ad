--- directory.lua - finds the process of an address, and has a node start it if necessary. The terms are
--- defined in coordinator_process.lua.
---
--- `locate` repeats these steps for a unit, until one of them gives a final outcome:
---   1. `locate_unit`: if this node has the unit, the operation runs here.
---   2. `delegate`: a node without the supervisor or a valid lease passes the request to the unit's
---      *directory node*, which is chosen by rendezvous hash among the nodes that have both.
---   3. `locate_unit` looks the record up in the store. If it names a lease, `run_on_holder` runs the
---      operation on the node that holds that lease.
---   4. Otherwise the record is *free*. `locate_free` checks that the unit exists and is not stopped.
---   5. `place` runs the unit's node selector (`choose`), and asks that node to start the unit
---      (`units.start`). If the node declines, the selector runs again without it.
---
--- A selector only proposes where a unit starts: if two nodes choose differently, the claim decides. So if
--- the selector is "hash" and chooses this node, this node can skip steps 3 and 4, and claim the record at
--- once (`start_blindly`). It looks the record up only if that *blind* claim fails.
---
--- The children of a shared tree or of an ordinary supervisor are not units. `locate_child` asks their
--- supervisor for them. If an address has further ids, `locate_nested` then asks each nested supervisor.

local core = require "dozor.core"
local capacity = require "dozor.coordinator.capacity"
local store = require "dozor.store.client"
local coordinator = require "dozor.routing.coordinator"
local core_request = require "dozor.runtime.request"
local errors = require "dozor.runtime.errors"
local failures = require "dozor.coordinator.failures"
local first_placement = require "dozor.coordinator.first_placement"
local losses = require "dozor.coordinator.losses"
local paths = require "dozor.runtime.path"
local peers = require "dozor.coordinator.peers"
local process = require "dozor.process"
local requests = require "dozor.coordinator.requests"
local shared_specs = require "dozor.routing.shared_specs"
local spelling = require "dozor.runtime.spelling"
local tasks = require "dozor.runtime.tasks"
local units = require "dozor.coordinator.units"
local util = require "dozor.runtime.util"

local M = {}

--- The length of a *round*: how long `locate` keeps trying before it returns to its caller.
M.ROUND_MS = 1000
--- The longest pause between two attempts. `locate` must poll, because no event reports that the failure
--- detector has stopped suspecting a node.
local RECHECK_MS = 250
local SUPERVISOR_RECHECK_MS = 5 -- the first pause before a supervisor is asked for a child again
--- The timeout of a request to a nested supervisor. If that supervisor's node is frozen, its subtree may be
--- replaced before the node is disconnected, so the request must not wait for the disconnection.
local NESTED_QUERY_MS = 5000
local NONE_EXCLUDED = {}
local me = peers.me

--- Whether a blind claim is likely to succeed. A blind claim fails if the record still names a lease, as most
--- records do after a restart or the loss of a node. The guess comes from the last look-up of a record that
--- this node could have claimed blindly: it is true if that record named no lease and was not stopped.
local expects_released = false
local placing = {} -- key -> a condition that is signalled when `place_listed` has finished with the unit

--- The operations that run on the node that owns a unit. mover.lua adds `restart` when it is loaded.
---@type table<string, fun(request: dozor.coordinator.Request): dozor.coordinator.Outcome>
M.at_holder = { start = units.start, change = units.change }

--- Runs the operation on this node or on a peer. A peer that is lost before it replies gives "retry_later".
---@return dozor.coordinator.Outcome
local function run_on(profile, operation, request)
  if request.to and request.to ~= profile.node then request.progress.was_elsewhere = true end

  if profile == me then return M.at_holder[operation](request) end
  return peers.call(profile, operation, request) or { kind = "retry_later" }
end

--- Returns the outcome for a child whose process cannot be found at the moment.
local function not_found(request)
  if request.only_if_running then return { kind = "absent" } end
  return { kind = "retry_later" }
end

local function fail_unknown(request)
  local text = "does not exist"
  if not peers.nodes_with(request.name)[1] then
    text = text .. "; only supervisor.start_shared with a child_template starts children on demand"
  end
  units.fail(request, "child_not_found", text)
end

-- ---------------------------------------------------------------------------------------- choosing a node --

--- Whether the node's spec lists the requested unit. A whole tree counts as listed.
local function is_listed(registration, request) return not request.id or registration.children[request.id] end

--- Returns the nodes whose specs list the unit. The specs differ while an update is in progress.
local function nodes_listing(request)
  return peers.nodes_with(request.name, function(_, registration) return is_listed(registration, request) end)
end

--- Whether a node with this registration has a spec from which it can start the unit.
local function has_spec(registration, request)
  return is_listed(registration, request) or registration.template or request.progress.is_dynamic
end

--- Returns the nodes that can start the unit.
local function candidates(request, excluded, includes_stopping)
  local has_weight = (request.weight or 0) > 0
    or capacity.requested_weight(me.registrations[request.name], request) > 0
  return peers.nodes_with(request.name, function(profile, registration)
    if has_weight and not profile.knows_weights then return false end
    if not profile.is_ready or profile.is_closed or profile.is_draining then return false end
    if profile.is_stopping and not includes_stopping then return false end
    if request.to and request.to ~= profile.node then return false end
    return not excluded[profile.node] and has_spec(registration, request)
  end)
end

--- Returns the nodes on which the unit's `init` has failed, or nil.
local function failed_nodes(request) return failures.nodes_of(units.key(request.name, request.id)) end

--- Has the share run a selector. Returns true and the node, or false and the error.
local function call_selector(request, query)
  local supervisor = me.registrations[request.name].supervisor
  query.failed = failed_nodes(request)
  return pcall(core_request.call, supervisor, core_request.SELECT_NODE, query)
end

--- Chooses a node by rendezvous hash. If the unit's `init` has failed on some nodes, the share makes the
--- choice instead, so that those nodes are avoided.
local function select_by_hash(nodes, request)
  local id = request.id or request.name
  if me.registrations[request.name] and failed_nodes(request) then
    local ok, node = call_selector(request, { id = id, nodes = nodes, by_hash = true })
    if ok then return node end
  end

  return core.rendezvous(id, nodes)
end

--- Chooses the node for a tree's root, which is the node on which the tree's selector would place the first
--- child.
local function select_root(registration, nodes, request)
  local query = { id = registration.order[1] or registration.name, nodes = nodes }
  local ok, result = call_selector(request, query)
  if ok then return result end

  -- The selector found no node, so the root normally falls back to the hash. If the reason is that no node
  -- matches the `where`, there are two exceptions. A drain does not move the root to a node that does not
  -- match. And if none of the children could start either (`needs_match`), the root waits for a matching
  -- node. It would gain nothing by running elsewhere, and the loss of that other node would restart the whole
  -- tree.
  local _, cause = requests.departure_of(request)
  local must_match = registration.needs_match or cause == "drain"
  if result.unmatched and must_match then return nil, result end
  return select_by_hash(nodes, request)
end

--- Returns the node that the unit's selector picks, or nil and the selector's error.
local function select_among(nodes, request)
  if request.to or #nodes == 0 then return nodes[1] end -- with `to`, there is no other candidate

  local registration = me.registrations[request.name]
  if not request.id then
    if registration.selects_root then return select_root(registration, nodes, request) end
    return select_by_hash(nodes, request)
  end

  local child = registration.children[request.id] or registration.template
  if child and child.is_hashed then return select_by_hash(nodes, request) end

  local query = { id = request.id, nodes = nodes, origin = request.origin }
  if not child then query.with = requests.with_of(request) end -- a dynamic child's spec has its selector
  local ok, result = call_selector(request, query)
  if ok then return result end
  if result.code == "invalid_spec" then error(result, 0) end
  return nil, result
end

--- Runs the unit's selector over the nodes that can take the unit. A node that is shutting down is chosen
--- only if no other node fits.
---@param request dozor.coordinator.Request
---@param excluded table<string, any> by node id
---@return string? node
---@return dozor.Error? cause
function M.choose(request, excluded)
  -- The chosen node compares this time with that of its own spec; see `start_for_peer`.
  local progress, updated_at = request.progress, me.registrations[request.name].updated_at
  if updated_at then progress.spec_updated_at = math.max(updated_at, progress.spec_updated_at or 0) end

  local staying = candidates(request, excluded, false)
  local node, cause = select_among(staying, request)
  progress.is_last_resort = nil
  if node then return node end

  -- The supervisor may have stopped while the selector ran.
  if not me.registrations[request.name] then return nil, cause end
  local with_stopping = candidates(request, excluded, true)
  if #with_stopping == #staying then return nil, cause end
  progress.is_last_resort = true
  return select_among(with_stopping, request)
end

--- Whether the child's selector is "hash" and chooses this node, which allows a blind claim. Other selectors
--- may have side effects, so they run only after a look-up has shown that the record is free.
local function is_hashed_here(registration, request)
  if registration.first_placement == "waiting" then return false end -- more nodes are expected

  local child = request.id and (registration.children[request.id] or registration.template)
  -- A blind claim creates a missing record, so it is not made for a child that the request may not create.
  if child and not requests.may_create(request, child) then return false end
  return child and child.is_hashed and M.choose(request, NONE_EXCLUDED) == me.node
end

--- Returns the outcome for a unit that no node has accepted, or raises the error that the requester must get.
---@param cause? dozor.Error why a node has declined the unit, or why the selector has found no node
---@param load_error? dozor.Error
---@param full_nodes? string[]
---@return dozor.coordinator.Outcome
local function outcome_without_node(request, cause, load_error, full_nodes)
  if cause and cause.code == "overloaded" then error(cause, 0) end
  if full_nodes and request.always_on then error(cause, 0) end -- `ensure_child` does not wait for room
  if load_error then error(load_error, 0) end
  local is_last_node_closing = me.is_closed and not next(peers.others)
  if is_last_node_closing then units.fail(request, "noproc", "cannot start: the host is shutting down") end

  if cause then
    return { kind = "unplaced", retry_in_ms = M.ROUND_MS, cause = cause, full_nodes = full_nodes }
  end
  cause = { code = "no_available_node", message = "no connected node can start the child" }
  return { kind = "retry_later", cause = cause }
end

--- Offers a free unit to one node after another, until a node does not decline it.
---@param own_refusal? dozor.coordinator.Outcome this node has already declined the unit
---@return dozor.coordinator.Outcome
local function place(request, own_refusal)
  local declined, expects_room = {}, false
  local cause, load_error, full_nodes
  while me.registrations[request.name] do -- the supervisor may stop during any wait
    local node, selector_error = M.choose(request, declined)
    local profile = node and peers.get(node)
    if not profile then
      cause = cause or selector_error
      break
    end

    local outcome = profile == me and own_refusal
    if not outcome then outcome = run_on(profile, "start", request) end
    if outcome.kind ~= "declined" then return outcome end

    declined[profile.node] = true
    request.progress.token = nil -- the node may have claimed the record before it declined
    load_error = load_error or outcome.load_error
    if outcome.expects_room then expects_room = true end

    -- Choose which node's refusal to report as the cause. A lack of room takes precedence over other
    -- refusals, because the unit can wait for room. A refusal from a node that is merely unavailable, such as
    -- a draining node, is never chosen.
    if errors.unplaced_weight(outcome.cause) then
      cause, full_nodes = outcome.cause, util.append(full_nodes or {}, { profile.node })
    elseif outcome.cause.code ~= "no_available_node" and not full_nodes then
      cause = outcome.cause
    end
  end

  if expects_room then return { kind = "retry_later" } end
  return outcome_without_node(request, cause, load_error, full_nodes)
end

--- Whether the request was sent here because of an outdated spec: an update has excluded this node for the
--- child, and the node that ran the selector did not have that update yet.
local function is_misplaced(request)
  local registration = me.registrations[request.name]
  local child = registration and (registration.children[request.id] or registration.template)
  if not child or not child.excludes_node then return false end
  return registration.updated_at > (request.progress.spec_updated_at or 0)
end

--- Starts a unit for another node. If the unit is misplaced here, it is placed again.
---@param request dozor.coordinator.Request
---@return dozor.coordinator.Outcome
function M.start_for_peer(request)
  if not is_misplaced(request) then return units.start(request) end
  local needs_no_selector = request.to or request.only_if_running or units.find(request)
  if needs_no_selector then return units.start(request) end

  -- A transfer is not placed again from here. The old node is waiting for this reply, and if the selector
  -- chose the old node, each of the two would wait for the other.
  if request.progress.stage == "transferring" then return { kind = "retry_now" } end
  return place(request)
end

--- Returns the *placer*, the one node that runs the selector during the first placement of the listed
--- children. Every node requests the start of every listed child. But a selector such as "round_robin"
--- spreads the children evenly only if one instance of it sees each child exactly once.
local function placer_of(request)
  local nodes = peers.nodes_with(
    request.name,
    function(profile, registration) return peers.can_serve(profile) and is_listed(registration, request) end
  )
  return nodes[1] and peers.get(nodes[1]) or me
end

--- Places the unit, unless some node has claimed the record since the requesting node saw it free. Every
--- claim changes the token, so it is enough to compare the tokens.
local function place_if_still_free(key, request)
  if store.call("look_up", key).token ~= request.progress.token then return { kind = "retry_now" } end
  return place(request)
end

--- Places a listed child whose record the requesting node has found free. Runs on the node of `placer_of`.
---@param request dozor.coordinator.Request
---@return dozor.coordinator.Outcome
function M.place_listed(request)
  local key, registration = units.key(request.name, request.id), me.registrations[request.name]
  if not registration or not is_listed(registration, request) then return { kind = "retry_later" } end
  local obstacle = first_placement.obstacle(registration, request.id)
  if obstacle then return { kind = "retry_later", cause = obstacle } end

  -- Another node's request is placing the child, and the selector must not see the child twice.
  if placing[key] then
    tasks.wait(placing[key], M.ROUND_MS)
    return { kind = "retry_now" }
  end

  placing[key] = {}
  local ok, outcome = pcall(place_if_still_free, key, request)
  tasks.wake(placing[key])
  placing[key] = nil

  if not ok then error(outcome, 0) end
  return outcome
end

--- Places a listed unit while the supervisor's first placement (first_placement.lua) is not over.
---@return dozor.coordinator.Outcome
local function place_for_first_time(registration, request)
  local obstacle = first_placement.obstacle(registration, request.id)
  if obstacle then return { kind = "retry_later", cause = obstacle } end

  -- The placer is not needed if the selector is a hash, names a node or picks the local node. Such a choice
  -- does not depend on where the other children have been placed.
  local child = request.id and registration.children[request.id]
  local needs_placer = child and not child.is_hashed and child.needs_nodes == true
  if not needs_placer then return place(request) end
  return peers.call(placer_of(request), "place_listed", request, M.ROUND_MS) or { kind = "retry_later" }
end

-- -------------------------------------------------------------------------------------------------- units --

--- Passes the request to the unit's directory node among `nodes`. A request is passed on only once.
local function delegate(operation, request, nodes)
  local progress = request.progress
  if progress.stage == "delegated" or #nodes == 0 then return { kind = "retry_later" } end

  -- Only the peer's copy stays "delegated", so that this node can delegate again in its next attempt.
  local peer = peers.get(assert(core.rendezvous(request.id or request.name, nodes)))
  progress.stage = "delegated"
  local ok, outcome = pcall(peers.call, peer, "locate", { operation, request })
  progress.stage = "direct"

  if not ok then error(outcome, 0) end
  if not outcome then return { kind = "retry_later" } end
  progress.was_elsewhere = outcome.was_elsewhere
  return outcome
end

--- Returns the peers to which this node can delegate a request that it cannot serve itself. If some node's
--- spec lists the child, the peers that have no spec for the child are left out. Such a peer has an older
--- spec, and may not have heard of the newer one yet, so it could reply that the child does not exist.
local function directory_nodes(request)
  local needs_spec = not request.only_if_running and nodes_listing(request)[1]
  return peers.nodes_with(request.name, function(profile, registration)
    if needs_spec and not has_spec(registration, request) then return false end
    return profile ~= me and profile.is_ready
  end)
end

--- Runs the operation on the node that holds `lease`.
local function run_on_holder(lease, operation, request)
  -- If the holder is not connected, it may still run the unit. No node can take over until the lease ends.
  local holder = peers.holder_of(lease)
  if not holder then return not_found(request) end

  local outcome = run_on(holder, operation, request)
  if outcome.kind == "declined" then return { kind = "retry_later" } end
  return outcome
end

--- Gives the request the spec that `start_child` has saved in the record, unless the request has a spec.
local function load_saved_spec(request)
  if not requests.with_of(request) then
    local record = store.call("read", units.key(request.name, request.id))
    local args = record and record.args
    if args and not shared_specs.is_mark(args) then request.progress.saved_spec = core.unpack(args) end
  end
  request.progress.is_dynamic = requests.with_of(request) ~= nil
end

--- Whether the operation has something to act on, given the result of `look_up` for a free record.
local function unit_exists(registration, operation, request, seen)
  if is_listed(registration, request) or request.change == "forget" then return true end
  if operation == "change" and seen.desired_state then return true end
  if not has_spec(registration, request) then return false end

  -- With `on_demand = false`, a child exists only if it was added, which the record's desired state shows.
  -- The record alone proves nothing, because a removed child keeps its saved state. In a failover, `seen` is
  -- a row of the scan for always-on units. Such a row has no field `desired_state`, but its record is marked
  -- "always".
  local template = registration.template
  local was_added = seen.desired_state or request.is_failover
  if template and not (was_added or requests.may_create(request, template)) then return false end

  -- A start creates a dynamic child. Any other operation needs one that has a record.
  local has_record = seen.token > 0
  return operation == "start" or has_record
end

--- Whether the request may start the child although its record is marked as stopped.
local function overrides_stop(request)
  if request.is_manual then return true end

  -- An update also marks a child as stopped when it removes the child. Such a child may start again if a spec
  -- lists it again, or if the request brings its own spec.
  if not (request.revives or requests.with_of(request)) then return false end
  local record = store.call("read", units.key(request.name, request.id))
  return record and shared_specs.is_removed(record.args)
end

--- Runs the operation for a unit whose record no node owns.
---@param seen table the result of `look_up` for that record
local function locate_free(registration, operation, request, seen)
  if request.only_if_running then return { kind = "absent" } end

  -- A child that this node's spec lacks may be in another node's spec, or may have been added at run time.
  if not has_spec(registration, request) then
    local listing = nodes_listing(request)
    if #listing > 0 then return delegate(operation, request, listing) end
    load_saved_spec(request)
  end
  if not unit_exists(registration, operation, request, seen) then fail_unknown(request) end

  if operation == "change" then return units.change(request) end -- it needs no process, so any node will do
  if seen.desired_state == "stopped" and not overrides_stop(request) then
    units.fail(request, "noproc", "is stopped")
  end

  -- The chosen node claims the record with this token, and needs no look-up of its own. A free record that
  -- still names a lease was left by a crash or by a lost node.
  local progress = request.progress
  progress.token = seen.token
  progress.was_released = not seen.last_lease
  local lost_node = seen.last_lease and losses.note_abandoned(seen.last_lease, request)
  if lost_node then progress.lost_node = lost_node end

  local is_first = is_listed(registration, request) and not first_placement.is_over(request.name)
  if is_first and not request.to then return place_for_first_time(registration, request) end
  return place(request)
end

--- Starts the unit on this node without looking up its record first. If the claim is refused, the outcome's
--- field `seen` holds the result of a look-up of the record. Returns nil if this node has no room for the
--- unit, and the caller then looks the record up. An earlier start probably found no room here either, and
--- placed the unit on another node.
---@return dozor.coordinator.Outcome?
local function start_blindly(request)
  request.progress.token = "blind"
  local outcome = units.start(request)
  request.progress.token = nil

  if outcome.kind ~= "declined" then return outcome end
  if not errors.unplaced_weight(outcome.cause) then return place(request, outcome) end
end

--- Whether this node has the unit. For a request with `only_if_running`, a unit whose record is still being
--- claimed does not count, because the claim may yet find that another node runs the unit.
local function is_here(request)
  local unit = units.find(request)
  return unit and not (request.only_if_running and unit.state == "claiming")
end

--- Makes one attempt to run the operation for a unit; see the steps at the top of this file.
---@return dozor.coordinator.Outcome
local function locate_unit(operation, request)
  local progress = request.progress
  local seen = progress.scanned
  if seen then progress.scanned = nil end -- it is out of date by the next attempt

  if is_here(request) then return run_on(me, operation, request) end

  local registration = me.registrations[request.name]
  if not registration or not me.is_ready then
    return delegate(operation, request, directory_nodes(request))
  end

  local may_start_unseen = operation == "start" and not (seen or request.only_if_running)
  local could_claim_blindly = may_start_unseen and is_hashed_here(registration, request)
  progress.token = nil -- an earlier attempt may have left one

  -- A node that would refuse the unit makes no blind claim. In particular, a node at `max_children` would put
  -- another child to sleep to make room, so it must first know that the record is free.
  if could_claim_blindly and expects_released and not units.refusal(request) then
    local outcome = start_blindly(request)
    if outcome and not outcome.seen then return outcome end
    seen = outcome and outcome.seen
  end

  seen = seen or store.call("look_up", units.key(request.name, request.id))
  if could_claim_blindly then expects_released = not seen.last_lease and seen.desired_state ~= "stopped" end

  if seen.lease then return run_on_holder(seen.lease, operation, request) end
  return locate_free(registration, operation, request, seen)
end

-- ---------------------------------------------------------------------------- children that are not units --

--- Returns the template of the shared supervisor with this name, or nil.
local function template_of(name)
  local node = peers.nodes_with(name)[1]
  return node and peers.get(node).registrations[name].template
end

--- Call this after `locate` has failed. Returns whether the missing or stopped child belongs to a supervisor
--- with a template. For a nested address, that child is the first one on the path that is missing or stopped.
---@param request dozor.coordinator.Request
function M.has_failed_in_template(request)
  local spec_kind = request.progress.spec_kind
  return spec_kind == "template" or not spec_kind and template_of(request.name) ~= nil
end

--- Returns the outcome for a child that its supervisor reports as running.
local function route_to(pid)
  local has_replied, info = pcall(process.info, pid) -- the node may be frozen or cut off
  if not has_replied or not info then return { kind = "retry_later" } end

  -- Make sure that the child's node runs a coordinator, and that the two coordinators know each other. Before
  -- a node leaves the cluster, its coordinator has the peers take back their messages in flight
  -- (`end_lease`). A node without a coordinator would leave without that step.
  local node = core.node_of(pid)
  if not peers.get(node) and pcall(coordinator.pid, node) then peers.greet(node) end

  local peer = peers.others[node]
  if peer and peer.is_leaving then return { kind = "retry_later" } end
  return { kind = "running", pid = pid, worker = info.worker or 0 }
end

--- Asks a tree's supervisor to start the child from its template. Returns "retry_now", and the next attempt
--- finds the child. It is no error if another request has started the child first.
local function start_from_template(supervisor, request)
  local start = { ensure = request.id, with = { request.id } }
  local ok, err = pcall(core_request.call, supervisor, core_request.START_CHILD, start)
  if not ok and err.code ~= "duplicate_child" then error(err, 0) end
  return { kind = "retry_now" }
end

--- Turns a supervisor's record of a child into an outcome. Returns nil if the child is unknown or stopped.
---@param is_ancestor boolean the request is for a process below this child
---@return dozor.coordinator.Outcome?
local function outcome_of_child(child, request, is_ancestor)
  local needs_only_pid = is_ancestor or request.only_if_running
  if needs_only_pid and child and child.pid then return { kind = "running", pid = child.pid } end
  if request.only_if_running then return { kind = "absent" } end
  if not child or child.status == "stopped" then return nil end

  if child.status == "running" then return route_to(child.pid) end
  if child.status == "pending" then return { kind = "retry_later", cause = child.last_failure } end
  if not child.retry_in_ms then return { kind = "retry_later" } end

  -- The child is waiting for its restart.
  local cause = child.last_failure or child.last_exit
  if child.retry_in_ms <= 0 then return { kind = "retry_later", cause = cause } end
  return { kind = "paused", retry_in_ms = child.retry_in_ms, cause = cause }
end

--- Asks the named supervisor for its child.
local function query_supervisor(supervisor, request)
  local child = core_request.call(supervisor, core_request.CHILD, request.id)
  local outcome = outcome_of_child(child, request, request.nested_ids ~= nil)
  if outcome then return outcome end

  local template = not child and template_of(request.name)
  if template and requests.may_create(request, template) then
    return start_from_template(supervisor, request)
  end

  request.progress.spec_kind = core_request.call(supervisor, core_request.STAYS_STOPPED, request.id)
  if not request.progress.spec_kind then return { kind = "retry_later" } end
  if not child then fail_unknown(request) end
  units.fail(request, "noproc", "is stopped")
end

--- The errors of a tree's start which mean that one of its children has no node at the moment.
local LACKS_NODE = { no_available_node = true, noconnection = true }

--- Starts a shared tree, because a request is for one of its children.
local function start_tree(name)
  local request = requests.new { name = name, id = false }
  local ok, outcome = pcall(locate_unit, "start", request) ---@type boolean, table
  -- The tree runs, but this node has not yet learnt the pid that is registered under the tree's name.
  if ok and outcome.kind == "running" then return { kind = "retry_later" } end
  if ok then return outcome end

  if not LACKS_NODE[outcome.code] then error(outcome, 0) end
  return { kind = "paused", retry_in_ms = M.ROUND_MS, cause = outcome }
end

--- Locates a child of a shared tree, or of a supervisor that `supervisor.start` has started.
---@return dozor.coordinator.Outcome
local function locate_child(request)
  local name = request.name
  local supervisor = core.whereis_dest(name)
  request.progress.starts_tree = not supervisor and peers.kinds[name] == "tree"
  if not supervisor then
    if request.only_if_running then return { kind = "absent" } end
    if request.progress.starts_tree then return start_tree(name) end
    local hint = spelling.hint(name, util.sorted_keys(peers.kinds))
    error({ code = "supervisor_not_found", message = "no such supervisor: " .. name .. hint }, 0)
  end

  local store_error = peers.kinds[name] == "tree" and peers.store_error_of(supervisor)
  if store_error then return util.merge(not_found(request), { cause = store_error }) end

  local ok, outcome = pcall(query_supervisor, supervisor, request)
  if ok then return outcome end

  local err = outcome --[[@as table]]
  if err.code == "unhandled_call" then
    error({ code = "supervisor_not_found", message = name .. " is not a supervisor" }, 0)
  end
  -- A supervisor that has registered its name but is still starting gives the same error as a supervisor that
  -- has exited. Neither case is final.
  if errors.is_gone(err) then return not_found(request) end
  error(err, 0)
end

--- Raises an error about the child at this depth of the request's `nested_ids`.
local function fail_nested(request, depth, code, text)
  local ids, child_path = request.nested_ids, units.key(request.name, request.id)
  for i = 1, depth do
    child_path = paths.join(child_path, ids[i])
  end
  local message, parent = child_path .. " " .. text, ids[depth - 1] or request.id
  error({ code = code, message = message, supervisor_id = parent, child_id = ids[depth] }, 0)
end

--- Asks a nested supervisor for the child at this depth of the request's `nested_ids`.
local function query_nested(supervisor, request, depth)
  local id = request.nested_ids[depth]
  local child = core_request.call(supervisor, core_request.CHILD, id, NESTED_QUERY_MS)
  local outcome = outcome_of_child(child, request, depth < #request.nested_ids)
  if outcome then return outcome end

  -- The child is unknown or stopped, but that may not last. For example, a stopping supervisor forgets its
  -- children one by one, and its successor starts them again. Fail only if the supervisor confirms that the
  -- child stays stopped.
  request.progress.spec_kind = core_request.call(supervisor, core_request.STAYS_STOPPED, id, NESTED_QUERY_MS)
  if not request.progress.spec_kind then return { kind = "retry_later" } end
  if not child then fail_nested(request, depth, "child_not_found", "does not exist") end
  fail_nested(request, depth, "noproc", "is stopped")
end

--- Returns the outcome after `query_nested` has raised `err`, or raises the error that the caller must get.
local function outcome_after_error(request, depth, err)
  if err.code == "unhandled_call" then
    if request.only_if_running then return { kind = "absent" } end
    request.progress.spec_kind = "list"
    fail_nested(request, depth, "child_not_found", "does not exist, because its parent is not a supervisor")
  end
  if errors.is_gone(err) or (err.code == "timeout" and not err.child_id) then return not_found(request) end
  error(err, 0)
end

--- Follows the request's `nested_ids` down from a running child. Starts nothing. Each attempt begins at the
--- top, because any ancestor may have been replaced.
---@param top dozor.coordinator.Outcome
---@return dozor.coordinator.Outcome
local function locate_nested(top, request)
  local outcome = top
  for depth = 1, #request.nested_ids do
    local ok, result = pcall(query_nested, outcome.pid, request, depth) ---@type boolean, any
    if not ok then return outcome_after_error(request, depth, result) end
    if result.kind ~= "running" then return result end
    outcome = result
  end

  -- If the process runs on the unit's node, its route gets the unit's lease. The route is then dropped when
  -- that lease ends, like the route to the unit itself.
  if core.node_of(outcome.pid) == core.node_of(top.pid) then outcome.lease = top.lease end
  return outcome
end

-- ------------------------------------------------------------------------------------------------- rounds --

--- The outcomes that `locate` does not retry.
local ENDS_ROUND = { running = true, done = true, absent = true, paused = true, unplaced = true }

--- Whether the name belongs to a shared supervisor whose children are separate units. `peers.kinds` keeps the
--- name after all nodes of that supervisor are lost, and an ordinary supervisor may have registered the name
--- since. The result is false in that case.
local function has_units(name)
  if peers.kinds[name] ~= "units" then return false end
  return me.registrations[name] ~= nil or not core.whereis_dest(name) or peers.nodes_with(name)[1] ~= nil
end

--- Finds or chooses the unit's node, and runs the operation there. Tries for ROUND_MS. If no node owns the
--- unit, "start" and "restart" start it, unless the request has `only_if_running`. Raises `child_not_found`,
--- `supervisor_not_found`, `noproc`, `overloaded` and the error of a failed start.
---@param operation "start"|"change"|"restart"
---@param request dozor.coordinator.Request
---@return dozor.coordinator.Outcome
function M.locate(operation, request)
  local deadline = core.now() + M.ROUND_MS
  local pause_ms = SUPERVISOR_RECHECK_MS
  while true do
    local is_unit = not request.id or has_units(request.name)
    local change_count = peers.change_count
    local outcome
    if is_unit then
      outcome = locate_unit(operation, request)
    else
      outcome = locate_child(request)
    end

    -- The node that has delegated a request follows the rest of the path itself.
    if request.nested_ids and outcome.kind == "running" and request.progress.stage ~= "delegated" then
      is_unit = false
      outcome = locate_nested(outcome, request)
    end
    if ENDS_ROUND[outcome.kind] or core.now() >= deadline then return outcome end

    -- If the cluster changed during the attempt, try again at once. `peers.changed` was signalled before this
    -- task could wait on it, so the wait would miss the change.
    local has_cluster_changed = change_count ~= peers.change_count
    if outcome.kind ~= "retry_now" and not has_cluster_changed then
      tasks.wait(peers.changed, is_unit and RECHECK_MS or pause_ms)
      pause_ms = math.min(2 * pause_ms, RECHECK_MS)
    end
  end
end

--- Explains why no node has replied about a unit. Waits briefly for the store's service.
local function describe_timeout(request)
  local store_error = store.current_error()
  if store_error then return "cannot be reached, because the store is unavailable: " .. store_error end
  if peers.nodes_with(request.name, peers.can_serve)[1] then
    return "is owned by a node that is not connected"
  end
  return "cannot be reached, because no node of its supervisor has a valid lease and can use the store"
end

--- Repeats `locate` until the outcome is "running" or "done". After the timeout it raises
--- `child_start_failed` if the cause is known, and `timeout` otherwise.
---@param operation "start"|"change"|"restart"
---@param request dozor.coordinator.Request
---@param timeout_ms number
---@return dozor.coordinator.Outcome
function M.locate_until(operation, request, timeout_ms)
  local deadline = core.now() + timeout_ms
  while true do
    local outcome = M.locate(operation, request)
    if outcome.kind == "running" or outcome.kind == "done" then return outcome end

    local pause_ms = outcome.retry_in_ms or 0
    if core.now() + pause_ms >= deadline then
      local cause = outcome.cause
      if not cause then units.fail(request, "timeout", describe_timeout(request)) end
      units.fail(request, "child_start_failed", "is not running: " .. errors.reason_text(cause), cause)
    end
    if pause_ms > 0 then tasks.wait(peers.changed, pause_ms) end
  end
end

return M
