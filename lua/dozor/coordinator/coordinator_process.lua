--- coordinator_process.lua - the coordinator's process, and the operations that it serves for this node and
--- for other coordinators. Each node has one coordinator. They have no leader: the store decides every
--- conflict.
---
--- At most one copy of a shared supervisor's child can take messages or save its state, although a stale copy
--- may still finish a running handler and its `terminate`. Three mechanisms ensure this. The store rejects
--- the saves of a copy whose token is out of date (claims.lua). A node stops trusting its lease before any
--- peer ends that lease (lease.lua). And without a valid lease, the core gives the copy no further turn
--- (core/proc/lease.h).
---
--- A message is { operation, argument }. The operations in `immediate` run in the coordinator's own process
--- and never wait. Each operation in `waiting` runs in its own *task* (tasks.lua).
---
--- The terms of this folder:
---   unit              what fails over as one piece: a single child of a shared supervisor, or its whole tree
---                     if its strategy or `auto_shutdown` ties the children together. A tree's id is false.
---   listed, dynamic   a listed unit is in the supervisor's spec, and a dynamic child is added at run time.
---   always on         a listed unit, or a child of `start_child`. It is started again whenever no node runs
---                     it, unless it is temporary.
---   on demand         any other child of a template. It starts for a message or an alarm, and sleeps when
---                     it is idle.
---   address           a supervisor's name and the ids that lead to a child. It outlives its processes.
---   durable           a process that saves its state in its record.
---   record            a unit's row in the store, with its state, its desired state, a lease and a token.
---   lease             a row in the store that a node keeps renewing (lease_driver.lua). That node owns the
---                     records that name the lease. A record that names no existing lease is *free*.
---   claim, token      a claim is the compare-and-set that writes a node's lease and a new token into a
---                     record (claims.lua). The store rejects the saves of a process that has an older token.
---   activation        a process that runs under the lease: a unit's, or another durable one.
---   grant             the claimed record and its token, as they are given to an activation.
---   fence             to stop all activations of this node, because it has lost its lease.
---   registration      a node's entry for a shared supervisor that it has started (registrations.lua).
---   share             the process that starts and restarts the units of one registration, on its node only.
---   selector          the `node_selector` in a unit's spec, which chooses a node for the unit.
---   router            a worker's process that queues the messages for an address until it has a *route*,
---                     which is the pid of the unit's process (routing/router.lua).
---   profile           what a node announces to its *peers*, the other coordinators (peers.lua).
---   unit operation    one task's exclusive use of a unit, such as its start or its move (lifecycle.lua).
---
--- How a unit is started:
---   1. A request (requests.lua) comes from a router that has a message for the unit (`waiting.route`), from
---      a function of `dozor.supervisor` (`waiting.unit`), from `start_shared` (registrations.lua), or
---      from scan.lua, which searches the store for units that should run, such as those of a lost node.
---   2. `directory.locate` looks the record up. If a node owns it, that node replies with the unit's pid.
---   3. If the record is free, the selector chooses a node. A peer is asked with `waiting.start`.
---   4. On that node, `units.start` claims the record, and asks the share for a process.
---   5. The process gets the record with its start or from `waiting.grant_unit`. The request gets its pid.
---
--- How a unit is moved:
---   1. On the unit's node, `waiting.drain`, `waiting.rebalance`, `waiting.restart`, an update or the
---      shutdown (`evacuate`) calls mover.lua.
---   2. The selector chooses a new node, which is asked whether it would accept the unit (`waiting.refusal`).
---   3. handover.lua waits until the process can stop without failing a call. The old node then stops it.
---   4. The old node keeps its claim, and sends the token with `waiting.start`. The new node claims the
---      record with that token, and goes on as in steps 4 and 5 of a start.
---   5. The messages to its address that the old process has not handled are sent again, on a new route.
---
--- The units of a lost node are not moved. Their records are free once its lease has ended. The scan then
--- starts those that are always on, or have a due alarm or a durable message. The others wait for a message.

local core = require "dozor.core"
local capacity = require "dozor.coordinator.capacity"
local claims = require "dozor.coordinator.claims"
local store = require "dozor.store.client"
local cluster = require "dozor.cluster"
local coordinator = require "dozor.routing.coordinator"
local core_request = require "dozor.runtime.request"
local delivery = require "dozor.coordinator.delivery"
local directory = require "dozor.coordinator.directory"
local eager_saves = require "dozor.coordinator.eager_saves"
local errors = require "dozor.runtime.errors"
local events = require "dozor.events"
local expiry = require "dozor.coordinator.expiry"
local failures = require "dozor.coordinator.failures"
local lease_driver = require "dozor.coordinator.lease_driver"
local log = require "dozor.log"
local losses = require "dozor.coordinator.losses"
local mover = require "dozor.coordinator.mover"
local ongoing = require "dozor.planned.ongoing"
local paths = require "dozor.runtime.path"
local pauses = require "dozor.coordinator.pauses"
local peers = require "dozor.coordinator.peers"
local process = require "dozor.process"
local process_claims = require "dozor.coordinator.process_claims"
local record_edits = require "dozor.coordinator.record_edits"
local registrations = require "dozor.coordinator.registrations"
local requests = require "dozor.coordinator.requests"
local restart_counts = require "dozor.coordinator.restart_counts"
local routes = require "dozor.coordinator.routes"
local scan = require "dozor.coordinator.scan"
local shutdown_saves = require "dozor.coordinator.shutdown_saves"
local start_order = require "dozor.routing.start_order"
local tasks = require "dozor.runtime.tasks"
local units = require "dozor.coordinator.units"
local updates = require "dozor.coordinator.updates"

local M = {}

local REQUEST_MS = 15000
local FLUSH_MS = 3000
local me = peers.me

local immediate, waiting = {}, {}
local has_greeted, greeted = false, {}

local function await_greeting()
  while not has_greeted do
    tasks.wait(greeted)
  end
end

--- Wraps an operation, so that it first waits until this node has greeted its peers.
local function after_greeting(operation)
  return function(argument)
    await_greeting()
    return operation(argument)
  end
end

-- ------------------------------------------------------------------------------------------------ routers --

local routers = {} -- pids

function immediate.add_router(pid) routers[#routers + 1] = pid end

immediate.watch_route = routes.watch
immediate.list_idle = routes.list_idle
waiting.probe_routes = routes.probe

local function notify_routers(message)
  for i = #routers, 1, -1 do
    if not core.alive_local(routers[i]) then table.remove(routers, i) end
  end

  for _, router in ipairs(routers) do
    process.send(router, message)
  end
end

local function call_routers(message)
  tasks.each(routers, function(router) pcall(process.call, router, message, FLUSH_MS) end)
end

--- Waits until this node's routers have delivered their queued messages. If a lease is given, waits until
--- every message that the routers sent to the units under that lease has been handled or returned.
---@param lease? integer
function waiting.flush(lease)
  local holder = lease and peers.holder_of(lease)
  if holder then core.drop_routes_to(holder.node) end

  local gateway = not lease and core.gateway()
  if gateway then pcall(process.call, gateway, { "flush" }, FLUSH_MS) end

  call_routers { flush = lease or true }
end

--- Waits until this node's routers have stopped sending to `node`, and have taken back the messages that
--- processes on `node` left unhandled when they exited.
---@param node string
function waiting.leaving(node)
  core.drop_routes_to(node)
  call_routers { leaving = node }
end

--- The start errors that a retry cannot fix. `noproc` means that the child is stopped.
local NO_SUCH_CHILD = { supervisor_not_found = true, child_not_found = true, noproc = true }

--- How long a node that is stopping may take to come back. The health check `node_left` allows the same time.
local RETURN_MS = 60000
local peer_stopped_at = -math.huge

--- Whether the failure to find a route is normal, so that the dropped messages must not affect health. It is
--- normal if this node is stopping, or if the address names a child of a template, for which a client can
--- make up any id. It is also normal if the supervisor was not found while a node is starting or restarting,
--- because a supervisor that is not shared does not exist until its node is back.
local function is_harmless(request, err)
  if core.is_stopping() or directory.has_failed_in_template(request) then return true end
  local is_restart = core.now() - peer_stopped_at < RETURN_MS or start_order.first_unstarted() ~= nil
  return is_restart and err.code == "supervisor_not_found"
end

--- Handles the request for a route that a router of this node has sent. See router.lua for the reply.
---@param route { address: string, router: dozor.Pid, is_only_wakeup: boolean? }
function waiting.route(route)
  local address, router = route.address, route.router
  local name, id, nested_ids = paths.parse_any_address(address) ---@type any, any, any validated by the router
  await_greeting()

  local asked =
    { name = name, id = id, origin = me.node, only_for_work = route.is_only_wakeup, needs_process = true }
  if nested_ids then asked.nested_ids = nested_ids end
  local request = requests.new(asked)
  local ok, outcome = pcall(directory.locate, "start", request) ---@type boolean, table
  if not ok then
    outcome = { kind = NO_SUCH_CHILD[outcome.code] and "no_child" or "failed", cause = outcome }
    local has_just_ended = outcome.kind == "no_child" and routes.note_ended(address)
    outcome.is_harmless = has_just_ended or is_harmless(request, outcome.cause)
  end

  if outcome.kind == "running" then
    failures.clear_start(units.key(name, id))
    routes.add(address, outcome)

    -- Remember the address, so that messages that arrive just after its child has ended count as harmless. A
    -- template's children are not remembered: there are many, and `is_harmless` covers them already.
    local registration = me.registrations[name]
    if nested_ids or not (registration and registration.template) then routes.note_reached(address) end
  elseif (outcome.kind == "unplaced" or outcome.kind == "failed") and not request.progress.starts_tree then
    -- If the request had to start a whole shared tree, any sibling may have failed instead of this child.
    -- `dozor status` reports that failure as `tree_down`.
    failures.note_start(units.key(name, id), outcome.cause)
  end

  outcome.type = "route"
  outcome.address = address
  process.send(router, outcome)
end

-- -------------------------------------------------------------------------------------------------- peers --

---@param profile dozor.coordinator.Profile
function immediate.profile(profile)
  if profile.is_stopping or profile.is_leaving then peer_stopped_at = core.now() end
  if profile.is_stopping then ongoing.note_stopping(profile.node, profile.is_leaving) end
  local before = peers.others[profile.node]
  peers.learn(profile)
  losses.note_profile(profile)
  registrations.compare_kinds()
  lease_driver.on_profile(profile)

  -- If the peer is new, or its readiness or one of its specs has changed, starts that failed so far may now
  -- succeed. They are retried at once.
  local may_allow_starts = not before
    or before.is_ready ~= profile.is_ready
    or before.is_closed ~= profile.is_closed
  for name, registration in pairs(profile.registrations) do
    local known = before and before.registrations[name]
    may_allow_starts = may_allow_starts or not known or known.updated_at ~= registration.updated_at
  end
  if may_allow_starts and me.lease then scan.wake() end
  if may_allow_starts and profile.is_ready then tasks.start(process_claims.retry_pending) end
end

---@param profile dozor.coordinator.Profile
---@return dozor.coordinator.Profile
function immediate.greet(profile)
  immediate.profile(profile)
  return peers.own_profile()
end

immediate.lease_ended = lease_driver.on_reported_end
immediate.found_abandoned = losses.found
waiting.report_loss = losses.report

immediate.forget_registration = registrations.forget

--- Answers a peer that is about to move a unit here. The reply has a `cause` if this node would refuse the
--- unit.
---@param request dozor.coordinator.Request
---@return { cause: dozor.Error? }
function waiting.refusal(request) return { cause = units.refusal_of_move(request) } end

-- `waiting.refusal` may reserve room for a unit that is to move here (capacity.lua), and
-- `cancel_reservations` frees that room. The cancellation runs as a task too, because tasks begin in the
-- order of their requests. As an immediate operation, the cancellation could run before the room was
-- reserved.
waiting.cancel_reservations = capacity.cancel
waiting.place_listed = directory.place_listed
waiting.start = directory.start_for_peer
waiting.change = units.change
waiting.restart = mover.restart
waiting.await_release = process_claims.await_release
waiting.stop_registration = registrations.stop

--- Serves a request that a peer has delegated to this node. `args` is { operation, request }.
---@param args { [1]: "start"|"restart"|"change", [2]: dozor.coordinator.Request }
---@return dozor.coordinator.Outcome
function waiting.locate(args)
  local operation, request = args[1], args[2]
  local outcome = directory.locate(operation, request)
  outcome.was_elsewhere = request.progress.was_elsewhere
  return outcome
end

--- Stops this node's processes of a tree's older copies, before a peer starts the tree again.
---@param older dozor.coordinator.OlderCopies
---@return true
function waiting.supersede(older)
  core_request.call(core.system(), core_request.SUPERSEDE, older)
  return true
end

--- core/supervisor/process.c calls this before it replaces the children of a lost node.
waiting.await_lost_leases = lease_driver.await_lost_leases

--- Waits until this node has a valid lease, if the store is shared. A child of another node's shared tree
--- calls this before it starts here, if this node has no lease yet.
function waiting.hold_lease()
  await_greeting()
  if store.shared() then process_claims.await_lease() end
end

-- -------------------------------------------------------------------------------------------- activations --

immediate.watch_activation = process_claims.watch
immediate.watch_supervisor = registrations.watch
immediate.save_eagerly = eager_saves.add

--- Handles the report of an activation that exits with alarms or messages to handle, or after `dozor.forget`.
---@param report dozor.durable.ExitReport
function immediate.activation_exits(report)
  pauses.note_report(report.key)
  if not (report.has_failed or report.is_forgetting) then return end
  if report.has_failed or report.has_work then pauses.note_failure(report.key, report.has_mail) end
  units.note_exit(report)
end

--- A claimed record, as it is given to its process.
---@class dozor.coordinator.Grant: dozor.coordinator.ClaimedRecord
---@field keep_ids_ms? number
---@field is_listed? boolean
---The unit was marked as stopped, and is being started by hand. Its durable messages that are waiting for a
---retry are then retried at once.
---@field was_stopped? boolean
---@field generation? integer the lease's generation, for `core.guard`; nil for a unit
---@field idle_ms? number an on-demand unit's idle timeout, which may be infinite
---@field pause_ms? number how long the alarms and the durable messages must wait; see pauses.lua
---@field eager_until? number see eager_saves.lua
---@field is_durable? boolean only in a grant that comes with the start; see `attach_grant` in units.lua

--- Gives a unit's process its record. A process that received the record with its start does not call this.
waiting.grant_unit = units.grant

--- Gives a durable process that is not a unit its record. Raises `store_unavailable` and `owned_elsewhere`.
function waiting.grant(claim)
  await_greeting()
  scan.wake()
  return process_claims.grant(claim)
end

--- Returns a record's value without claiming the record. Raises `store_unavailable`.
---@param key string
---@return string?
function waiting.peek(key)
  local record, err = store.try("read", key)
  if err then error(err, 0) end
  return record and record.value
end

--- Deletes the records at and below the path of a child that is not a unit. Their processes must have exited.
---@param args { path: string }
function waiting.erase(args)
  await_greeting()
  process_claims.erase_below(args.path)
  process_claims.erase(args.path)
end

-- -------------------------------------------------------------------------------------------- supervisors --

waiting.start_shared = after_greeting(registrations.start_shared)

waiting.begin_update = updates.begin
immediate.take_update = updates.take
waiting.await_starts = updates.await_starts
waiting.failed_starts = updates.failed_starts
waiting.stop_removed = updates.stop_removed
waiting.open_update = updates.open
waiting.update_step = updates.step
immediate.end_update = updates.finish
waiting.prepare_removal = updates.prepare_removal
waiting.remove_listed = updates.remove_listed
waiting.check_added = updates.check_added

waiting.is_registered = registrations.is_registered
immediate.is_starting_shared = registrations.is_starting_shared

waiting.describe = after_greeting(registrations.describe)

immediate.keep_ms = expiry.keep_ms
immediate.note_reload = expiry.note_reload
immediate.count_restarts = restart_counts.update
waiting.stop = registrations.stop_everywhere

--- Refuses a child spec with a weight while any node that shares the supervisor runs an older version of
--- dozor that does not support weights. Without this check, a failover could make the older node responsible
--- for children with weights. That node would reject their specs, so those children would stay down.
local function check_weight_is_known(asked)
  if not capacity.has_weights(asked.with) then return end
  local older = peers.nodes_with(asked.name, function(peer) return not peer.knows_weights end)[1]
  if older then units.fail(asked, "invalid_spec", "cannot have a weight until you upgrade " .. older) end
end

--- Runs an operation on a unit for a function of `dozor.supervisor`. `args` is { operation, asked }.
function waiting.unit(args)
  local operation, asked = args[1], args[2]
  check_weight_is_known(asked)
  asked.origin = core.node()
  return directory.locate_until(operation, requests.new(asked), REQUEST_MS)
end

--- Returns the pid of a child if it is running, and does not start it.
---@param asked dozor.coordinator.Asked
function waiting.whereis(asked)
  await_greeting()
  asked.only_if_running = true
  return directory.locate("start", requests.new(asked)).pid
end

-- ---------------------------------------------------------------------------------------------- operators --

--- Turns draining on or off. A draining node accepts no new units, and moves the units that can run
--- elsewhere.
---@param is_on boolean
---@return dozor.coordinator.Move[]
function waiting.drain(is_on)
  me.is_draining = is_on or nil
  peers.announce()
  if not is_on then return {} end
  return mover.drain()
end

waiting.rebalance = mover.rebalance
waiting.missing = scan.missing
waiting.failing = scan.failing
immediate.unmatched = scan.unmatched
immediate.retry_starts = record_edits.retry_starts

immediate.expect_messages = scan.expect_work
waiting.edit_messages_here = delivery.edit_here

function waiting.edit_messages(args)
  await_greeting()
  process_claims.await_lease()
  scan.expect_work()
  return delivery.edit(args)
end

waiting.move_record = after_greeting(record_edits.move)
waiting.create_record = after_greeting(record_edits.create)
waiting.adopt = after_greeting(record_edits.adopt)

--- Raises if an invariant of this node's units or routes does not hold. Simulations call it.
function waiting.check()
  claims.check()
  for _, router in ipairs { unpack(routers) } do
    local count_or_violation = process.call(router, { check = true }, "infinity")
    if type(count_or_violation) ~= "number" then error(count_or_violation, 0) end
  end
end

--- Whether a message to a new id creates a child of this supervisor. `status` and `describe_unit` report the
--- result as `has_template`.
local function starts_on_demand(registration)
  return registration.template ~= nil and not registration.template.must_be_added
end

---@class dozor.coordinator.Status
---@field lease dozor.coordinator.LeaseStatus
---@field registrations table<string, dozor.coordinator.RegistrationStatus> by the supervisor's name
---@field refused table<string, dozor.Error> why a supervisor cannot run on this node, by its name
---@field scan_outage? table see scan_outage.lua
---@field starting_ms? number see `registrations.starting_ms`
---@field starting_configured? string see `registrations.starting_configured`
---@field without_room? table<string, integer> only from `detailed_status`; see `scan.without_room`

---@class dozor.coordinator.RegistrationStatus
---@field kind string
---@field supervisor dozor.Pid the share
---@field has_template boolean
---@field is_first boolean
---@field units integer how many units this node has claimed
---@field starting? integer only from `detailed_status`
---@field queued? integer only from `detailed_status`

--- Returns the status of this node's lease and registrations. `is_first` is true if no connected node with a
--- lower id shares the supervisor. Every readiness probe calls this, so it must not visit the children.
---@return dozor.coordinator.Status
function immediate.status()
  local status = { lease = lease_driver.status(), registrations = {}, refused = registrations.refused }
  status.scan_outage = me.scan_outage
  status.starting_ms = registrations.starting_ms()
  status.starting_configured = registrations.starting_configured()

  for name, registration in pairs(me.registrations) do
    status.registrations[name] = {
      kind = registration.kind,
      supervisor = registration.supervisor,
      has_template = starts_on_demand(registration),
      is_first = peers.nodes_with(name)[1] == core.node(),
      units = claims.count_units(name),
    }
  end
  return status
end

--- Like `status`, and each registration also has `starting` and `queued`; see `units.count_starting`.
function immediate.detailed_status()
  local status, starting, queued = immediate.status(), units.count_starting()
  for name, registration in pairs(status.registrations) do
    registration.starting = starting[name] or 0
    registration.queued = queued[name] or 0
  end
  status.without_room = scan.without_room()
  return status
end

--- Describes a unit: its entry in this node's spec and its last failed start. `holders` maps each known lease
--- to its node.
function immediate.describe_unit(request)
  local registration = me.registrations[request.name]
    or units.fail(request, "supervisor_not_found", "has no supervisor on this node")

  local child, holders = registration.children[request.id], { [me.lease or 0] = core.node() }
  for node, peer in pairs(peers.others) do
    holders[peer.lease or 0] = node
  end

  return {
    name = request.name,
    id = request.id,
    kind = registration.kind,
    is_listed = not request.id or child ~= nil,
    is_temporary = child and child.is_temporary,
    has_template = starts_on_demand(registration),
    failure = scan.failure(units.key(request.name, request.id)),
    holders = holders,
  }
end

-- ----------------------------------------------------------------------------------------------- shutdown --

--- Runs `fn(deadline)` at a stage of the host's shutdown, which waits until `fn` returns. See
--- core/host/shutdown.h.
local function at_shutdown(stage, fn)
  tasks.start(function()
    if not pcall(core_request.call, core.system(), core_request.ON_SHUTDOWN, stage) then return end

    local time_left_ms = process.receive().time_left_ms or 0
    local ok, err = pcall(fn, core.now() + coordinator.WAIT_FRACTION * time_left_ms)
    if not ok then log.error("a shutdown step failed", { cause = tostring(err) }) end
    core.exit "normal" -- the host waits for this process to end
  end)
end

local function announce_stopping()
  me.is_stopping = true
  peers.announce()
end

waiting.save_live_state = shutdown_saves.save_here

--- The shutdown step that moves this node's units to other nodes, and stops the units that no node accepts.
local function evacuate(deadline)
  local closing_peers = shutdown_saves.save_before_closing(deadline)
  waiting.flush()
  me.is_stopping = true
  me.is_closed = true
  peers.announce()

  local count = claims.count_units()
  local began = core.now()
  local moves = mover.evacuate(deadline, closing_peers)
  if count > 0 then
    local fields = { ended = count, moved = #moves, ms = core.now() - began }
    log.debug("shutdown: stopped this node's children of shared supervisors", fields)
  end

  waiting.flush()
  if me.lease then
    tasks.each(peers.list(), function(peer) peers.call(peer, "flush", me.lease) end, nil, FLUSH_MS)
    log.debug "shutdown: no more messages are in flight to this node"
  end
end

--- The last shutdown step, which stops the routers and ends the lease. A durable process may still be
--- running, such as a remote child that its supervisor did not stop in time. The lease then stays in the
--- store, and the lease agent ends it after the host has exited.
local function end_lease()
  waiting.flush()
  me.is_leaving = true
  peers.announce()
  tasks.each(peers.list(), function(peer) peers.call(peer, "leaving", core.node()) end, nil, FLUSH_MS)

  call_routers { stop = true }
  if not process_claims.are_in_use() then lease_driver.stop() end
end

-- ------------------------------------------------------------------------------------------------ process --

function lease_driver.hooks.fence()
  units.fence()
  process_claims.fence()
end

function lease_driver.hooks.verified()
  peers.notify()
  if me.lease then scan.wake() end
  tasks.start(process_claims.retry_pending)
end

function lease_driver.hooks.copy_found(node)
  core.drop_routes_to(node)
  notify_routers { type = "copy_found", node = node }
end

function lease_driver.hooks.ended(lease, node)
  local peer = peers.others[node]
  if peer and peer.lease == lease then core.abandon_calls(peer.pid) end
  losses.on_ended(lease, node)

  core.drop_routes_to(node)
  notify_routers { type = "lease_ended", lease = lease, holder = peer and peer.pid }

  scan.wake()
  tasks.start(process_claims.retry_pending)
end

local function on_event(event)
  if event.type == "store_unavailable" then return lease_driver.on_store_unavailable() end
  if event.type == "node_up" then return tasks.start(peers.greet, event.node_id) end

  notify_routers { type = "node_down", node = event.node_id }
  lease_driver.on_node_down(event)

  -- The nodes divide the scan's rows among themselves, so the last scan may have left some rows to the lost
  -- node. Scan again now, unless that node still has a lease: the end of the lease will trigger a scan.
  if me.lease and not lease_driver.has_lease(event.node_id) then scan.wake() end
end

local function serve(operation, argument, from)
  local ok, result = pcall(operation, argument)
  if from and ok then return process.reply(from, result) end
  if from then return core.reply_error(from, errors.as_table(result)) end
  if not ok then log.error("a failover operation failed", { cause = tostring(result) }) end
end

local function dispatch(message, from)
  local name, argument = message[1], message[2]

  -- A grant whose record has been read already does not wait, so it needs no task.
  if name == "grant_unit" and units.has_record(argument[1]) then return serve(units.grant, argument, from) end

  if waiting[name] then return tasks.start(serve, waiting[name], argument, from) end
  serve(immediate[name] or function() error("unknown operation " .. tostring(name), 0) end, argument, from)
end

local function start()
  local node = cluster.node(core.node())
  if node and node.status == "draining" and not core.is_stopping() then me.is_draining = true end
  peers.announce()

  local types = { "node_up", "node_down", "store_unavailable" }
  events.on_event(function(event) errors.contain(on_event, event) end, { types = types })

  at_shutdown(nil, announce_stopping)
  at_shutdown("units", evacuate)
  at_shutdown("last", end_lease)

  tasks.start(function()
    peers.greet_all()
    has_greeted = true
    tasks.wake(greeted)
  end)
end

local function on_message(message)
  local kind = message.type
  if kind == "call" then
    dispatch(message.message, message.from)
  elseif kind == "unit" then
    units.on_report(message)
  elseif kind == "down" then
    process_claims.on_down(message.ref, message.reason)
    routes.on_down(message.ref, message.pid)
    peers.on_down(message.ref)
    registrations.on_down(message.ref)
  else
    dispatch(message)
  end
end

--- The body of the coordinator's process.
function M.run()
  start()
  while true do
    errors.contain(on_message, process.receive())
  end
end

return M
