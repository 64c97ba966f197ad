--- lease_driver.lua - acquires, renews and gives up this node's lease, by the rules of lease.lua. The lease's
--- id is `peers.me.lease`.
---
--- A *lease* is a row in the store that a node keeps renewing. Every record that the node claims names that
--- lease, so all of them become free at once when it ends. Its *holder* is a string that identifies one run
--- of the node. A lease has *lapsed* when no renewal has succeeded in time: the node's *activations*, the
--- processes that run under the lease, are paused until one does. It is *lost* when the node has given it up,
--- and has *ended* when its row is gone.
---
--- `run` repeats these steps, usually every `lease_rules.RENEW_MS`:
---   1. `renew` sends a renewal, whose reply lists all leases. A node without a lease only reads them.
---   2. `lease_rules.step` turns the reply into a decision, and `apply` carries it out. It passes the new
---      validity on (`publish`), ends the leases that have stopped advancing (`expire`), and may `give_up`
---      this one.
---   3. A node without a lease calls `try_to_acquire`, which adds one unless `find_obstacle` objects.
--- Two more tasks may give the lease up: `watch_for_isolation`, and for PostgreSQL `watch_timelines`.
---
--- A peer is *verified* once its lease has advanced in this node's store. Until then it may be using a copy
--- of the store, and the two nodes share no children.
---
--- While no other node can use the store, as with a host's own SQLite file, the lease is *exclusive*: it
--- needs no renewals and never expires.

local core = require "dozor.core"
local store = require "dozor.store.client"
local clock = require "dozor.store.clock"
local cluster = require "dozor.cluster"
local errors = require "dozor.runtime.errors"
local home_process = require "dozor.routing.home_process"
local lease_rules = require "dozor.coordinator.lease"
local location = require "dozor.store.location"
local log = require "dozor.log"
local store_operations = require "dozor.store.common.operations"
local peers = require "dozor.coordinator.peers"
local core_request = require "dozor.runtime.request"
local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

--- For up to WATCH_FOR_MS after the loss of a node, the leases are read more often, because that node's agent
--- is probably about to end its lease. The agent usually needs only a few milliseconds, so the pause between
--- two reads begins at SHORTEST_WATCH_MS and grows to LONGEST_WATCH_MS. The leases are read just as often
--- while a new peer is not verified yet.
local SHORTEST_WATCH_MS, LONGEST_WATCH_MS, WATCH_FOR_MS = 2, 20, 1000
local WARN_AFTER_MS = 1000 -- an obstacle to acquiring a lease is logged when it has lasted this long
local WARN_OF_COPY_MS = 5000 -- a peer that stays unverified this long is reported as being on a copy
local GREETING_MS = 1000
local TIMELINE_CHECK_MS = 2000

--- How long a node keeps its lease while it can renew the lease, but one of its connections for records does
--- not work. Each time the node gives up for that reason, the tolerance doubles, so that one very slow
--- statement does not make every node give up in turn. It is reset TOLERANCE_KEPT_MS after it last ran out.
local OUTAGE_TOLERANCE_MS, TOLERANCE_KEPT_MS = 10000, 3600000

--- No event reports that the failure detector has begun to suspect a peer. A node whose lease has lapsed
--- therefore checks its connections periodically, until the time at which its peers may revoke the lease.
local ISOLATION_CHECK_MS = 100
local ISOLATION_CHECKS = (lease_rules.EXPIRE_MS - lease_rules.VALID_MS) / ISOLATION_CHECK_MS

--- If the coordinator is late with a renewal, store/auxiliary_agent.lua repeats the last one in its place. It
--- does so STAND_IN_AFTER_MS after each reply, for at most STAND_IN_MS. If the coordinator is stuck for
--- longer, the lease lapses before any connected node would end it, and the other nodes can then take the
--- children over.
local STAND_IN_MS, STAND_IN_AFTER_MS = 5000, lease_rules.RENEW_MS + 100

local NO_RECORDS = "this node cannot reach the records in the store, although other nodes can"
local UNCONNECTED_HOLDER = "not connected to %s, which holds a lease in the same store"
local COPIED_LEASE = "the lease of %s was copied from another database; stop any replication into this one"
local OTHER_STORE = "this node and %s use different stores; restart this node with the other node's store"
local OTHER_FILE = "this node and %s use different stores; only nodes in one folder of one machine can share "
  .. "an SQLite file, so give all nodes one PostgreSQL database (--store postgresql://...)"
local OTHER_COPY = "this node and %s use different databases, and one is a copy, such as a restored dump; "
  .. "restart the node whose store is wrong"

local me = peers.me

---@alias dozor.coordinator.LeasePhase
---| "unused" `start` has not been called, because nothing on this node has needed a lease
---| "exclusive" no other node can use the store
---| "renewing" the driver renews its lease, or tries to acquire one
---| "retiring" the driver is about to end its lease for good
---| "retired" the driver has ended

---@type dozor.coordinator.LeasePhase
local phase = "unused"
local state = lease_rules.new()

local due = {} -- a condition that makes the driver act now
local renewed = {} -- a condition that is signalled when the store has replied to a renewal
local retired = {} -- a condition that is signalled when the driver has ended

local last_read_at = -math.huge -- the send time of the last renewal that got a reply
local watched_since = -math.huge -- when this node last lost a node, or met an unverified peer
local unverified = {} -- holder -> { since, is_logged }, for the ready peers that are unverified
local lost_at = {} -- node id -> when the node was lost, for the losses since `last_read_at`
local has_left = {} -- node id -> true, for the nodes that have said goodbye, but whose leases remain
local must_read = false -- a peer has reported the end of a lease since the last renewal was sent

local identity -- the identity of this node's store, if the store has one
local former_holder -- this node's holder before its node id changed
--- Set while the cluster uses another store than this node: the profile of a peer on the cluster's store. It
--- stays set after that peer has left; see `find_store_conflict`.
local foreign_peer

local obstacle -- { text, since, is_logged }: why this node has no lease
local outage -- { since, has_cost_the_lease }, while some connection for records does not work
local login_failure -- { cause, since }, while the store refuses new connections
local renewal_failure -- why the last renewal failed; nil if it succeeded
local is_lapse_logged = false
local last_valid_at -- when this node last saw its lease valid, in Unix ms
--- The current tolerance for an outage (see OUTAGE_TOLERANCE_MS), and when it last ran out.
local tolerance = { ms = OUTAGE_TOLERANCE_MS, at = -math.huge }

--- Set by coordinator_process.lua. `fence()` begins to stop all activations. `ended(id, node)` reports that
--- another node's lease has ended, and `verified()` that another node has been verified (lease.lua).
--- `copy_found(node)` reports that a node uses another copy of the store.
M.hooks = {}

--- Whether this node's lease is exclusive, so that no other node can be using the store.
---@return boolean
function M.is_exclusive() return phase == "exclusive" end

--- Whether the holder is known to use a copy of this node's store, such as a logical replica.
local function is_on_copy(holder) return lease_rules.identities_differ(holder, me.holder) end

--- Returns the connected peer that is this holder. A holder on a copy of the store does not count, because a
--- connection to it says nothing about this store.
local function connected_peer(holder)
  for _, peer in pairs(peers.others) do
    if peer.holder == holder and peers.is_connected(peer) and not is_on_copy(holder) then return peer end
  end
end

local function is_connected(holder) return connected_peer(holder) ~= nil end

--- Whether this node is connected to every other node that holds a lease.
local function sees_all_holders() return #lease_rules.unreachable(state, is_connected) == 0 end

--- Whether the peer has a store with the same id, which is not yet known to be the same store.
local function needs_verification(peer)
  return peer.store == me.store and peer.holder and not lease_rules.is_verified(state, peer.holder)
end

local function has_unverified_peer()
  for _, peer in pairs(peers.others) do
    if needs_verification(peer) then return true end
  end
  return false
end

--- Gives the core the time until which the lease is valid. The core pauses the activations after that time.
--- If the lease or its readiness has changed, also announces that to the other nodes.
local function publish()
  lease_rules.check(state)
  local is_ready = M.is_exclusive() or state.valid_until > core.boot_ms()
  core.set_lease(M.is_exclusive() and "infinity" or state.valid_until)
  if is_ready then last_valid_at = core.wall_ms() end

  if me.lease == state.id and me.is_ready == is_ready then return end
  me.lease = state.id
  me.is_ready = is_ready
  peers.announce()
end

--- Gives up the lease, and begins to stop all activations. A fenced activation can never run again, so the
--- driver goes on to end the lease and acquire a new one without waiting for the exits.
local function give_up(reason)
  local message = "this node has lost its lease; stopping its durable processes and shared children"
  log.warn(message, { cause = reason })

  core.fence()
  lease_rules.dropped(state)
  M.hooks.fence()
  publish()
  tasks.wake(due)
end

--- Makes a node that is not renewing a lease try to acquire one now.
local function retry_now()
  if not state.id or M.is_exclusive() then tasks.wake(due) end
end

local function report_ended(row)
  if row.holder == me.holder then return end
  M.hooks.ended(row.id, lease_rules.node_of(row.holder))
  peers.notify()
end

--- Whether the lease has been valid, and no longer is. `valid_until` is 0 before its first renewal.
local function has_lapsed() return state.valid_until > 0 and state.valid_until <= core.boot_ms() end

--- Handles a peer's report that a lease has ended.
---@param report { id: integer }
---@return nil
function M.on_reported_end(report)
  -- If the report is about this node's own lease, and that lease has lapsed, this node may be unable to read
  -- the store. It believes the report without a check.
  if report.id == state.id and has_lapsed() then return give_up "another node revoked the lease" end

  -- The lease may have ended only in a copy of the store, so this node reads the leases itself.
  must_read = true
  tasks.wake(due)
end

local function broadcast_end(id) peers.broadcast("lease_ended", { id = id }) end

--- Ends a lease, unless it has been renewed since `row` was read, and reports that to all nodes.
local function expire(row)
  if not store.lease("expire", row.id, row.renewals) then return end

  if row.holder ~= me.holder then
    log.warn("a node's lease has expired", { peer_node = lease_rules.node_of(row.holder) })
  end
  lease_rules.forget(state, row.id)
  report_ended(row)
  broadcast_end(row.id)
end

-- ------------------------------------------------------------------------------- reasons to hold no lease --

--- Whether two nodes are known to use different stores. A restored dump has the id of its original, but is
--- another store.
local function stores_differ(a, b)
  if not a.store or not b.store then return false end
  return a.store ~= b.store or lease_rules.identities_differ(a.holder, b.holder)
end

local function is_connected_holder(profile)
  return profile.store and profile.lease and peers.is_connected(profile)
end

--- Returns how many connected nodes hold a lease in the store that `profile` uses, and the earliest time at
--- which one of these nodes opened that store.
local function count_leases_in_store_of(profile)
  local count, since = 0, math.huge
  for _, other in ipairs(peers.list_with_me()) do
    if is_connected_holder(other) and not stores_differ(other, profile) then
      count = count + 1
      since = math.min(since, other.store_since)
    end
  end
  return count, since
end

--- Whether a peer's store takes precedence over this node's, from which it differs. The cluster's store is
--- the one in which most nodes hold leases, or else the one that was in use first.
local function takes_precedence(peer)
  local count, since = count_leases_in_store_of(peer)
  local own_count, own_since = count_leases_in_store_of(me)
  if count ~= own_count then return count > own_count end
  if since ~= own_since then return since < own_since end
  if peer.store ~= me.store then return peer.store < me.store end
  return lease_rules.identity_of(peer.holder) < identity
end

--- Returns why this node must not hold a lease, if the cluster uses another store. Otherwise returns nil.
---
--- The conflict remains after all nodes of the cluster's store have left. This node would otherwise start
--- their children without the saved records. The conflict ends only when a peer holds a lease in this node's
--- store.
local function find_store_conflict()
  if count_leases_in_store_of(me) > 0 then foreign_peer = nil end
  for _, peer in ipairs(peers.list()) do
    if stores_differ(peer, me) and is_connected_holder(peer) and takes_precedence(peer) then
      foreign_peer = peer
      break
    end
  end
  if not foreign_peer then return nil end

  -- Neither node knows which of two copies is the original, so the operator must choose.
  local text = foreign_peer.store == me.store and OTHER_COPY or OTHER_STORE
  if location.shared_file() then text = OTHER_FILE end
  return text:format(foreign_peer.node)
end

--- Returns the latest known *timeline*, a number that PostgreSQL increases when it promotes a standby. Gives
--- up the lease if it was last renewed on an earlier timeline.
---
--- After a failover of the database, the old primary may still accept writes. A node must stop using the old
--- primary as soon as it learns of a later timeline, either from one of its own connections or from a peer
--- that it has verified at some time.
local function follow_timeline()
  local latest = math.max(store.timeline(), me.timeline or 0)
  for _, peer in pairs(peers.others) do
    if peer.timeline and lease_rules.was_verified(state, peer.holder) then
      latest = math.max(latest, peer.timeline)
    end
  end

  store.require_timeline(latest)
  if state.id and me.timeline and me.timeline < latest then
    give_up(("the database has failed over from timeline %d to %d"):format(me.timeline, latest))
  end
  return latest
end

--- Records why the store refuses new connections, or with nil that it accepts them. Logs only the first of
--- consecutive failures, and nothing during an outage, which is logged elsewhere.
local function note_login(cause)
  local is_logged = login_failure or outage
  if cause and not is_logged then
    log.warn("this node cannot open new connections to the store", { cause = cause })
  end

  local since = login_failure and login_failure.since or core.wall_ms()
  login_failure = cause and { cause = cause, since = since }
end

--- Asks the servers in this node's store URL whether one of them has a later timeline. The peers' reports are
--- not enough. A peer that started on the promoted standby has never had a lease on the old primary, so this
--- node cannot verify that peer, and ignores its timeline.
local function probe_servers()
  local found = store.probe_servers()
  note_login(found.login_error)
  if me.timeline and found.timeline > me.timeline then
    store.require_timeline(found.timeline)
    follow_timeline()
  end
end

--- Whether it is this node's turn to probe the servers in this round. A probe needs a login, which is
--- expensive. This node therefore takes turns with the verified, ready and connected peers, any of which
--- would report a later timeline to it.
local function is_turn_to_probe(round)
  local nodes = { core.node() }
  for _, peer in pairs(peers.others) do
    local is_on_store = peer.holder and lease_rules.is_verified(state, peer.holder)
    if is_on_store and peer.is_ready and peers.is_connected(peer) then table.insert(nodes, peer.node) end
  end

  table.sort(nodes)
  return nodes[round % #nodes + 1] == core.node()
end

--- Probes the database's servers periodically. The rounds are numbered by the wall clock, which follows the
--- database's on every node, so the nodes agree on whose turn it is.
local function watch_timelines()
  while phase == "renewing" do
    local began, wall_ms = core.now(), core.wall_ms()
    local round = math.floor(wall_ms / TIMELINE_CHECK_MS + 0.5) -- the timer may be early or late
    if login_failure or is_turn_to_probe(round) then probe_servers() end

    local next_round_at = began + (round + 1) * TIMELINE_CHECK_MS - wall_ms
    tasks.wait({}, next_round_at - core.now())
  end
end

--- Whether another node could take over this node's children, and can reach their records.
local function has_healthy_peer()
  for _, peer in ipairs(peers.list_on_store()) do -- includes this node, which has `has_store_outage`
    if peers.is_open(peer) and not peer.has_store_outage and peers.is_connected(peer) then return true end
  end
  return false
end

--- Returns a reason to give up the lease, if a connection for records has been failing for longer than the
--- tolerance. The lease can still be renewed, but some of this node's children cannot save.
local function find_lasting_outage()
  if not outage then return end
  if core.now() - tolerance.at > TOLERANCE_KEPT_MS then tolerance.ms = OUTAGE_TOLERANCE_MS end
  if core.now() - outage.since < tolerance.ms then return end
  if not has_healthy_peer() then return end -- giving up helps only if another node can run the children

  outage.has_cost_the_lease = true -- no new lease is acquired until the outage is over
  tolerance = { ms = 2 * tolerance.ms, at = core.now() }
  return NO_RECORDS
end

--- Handles the event `store_unavailable`, and watches for the end of the outage. Does not wait.
function M.on_store_unavailable()
  if outage or phase ~= "renewing" then return end

  outage = { since = core.now() }
  me.has_store_outage = true
  peers.announce()

  tasks.start(function()
    pcall(store.await_available)
    outage = nil
    me.has_store_outage = nil
    peers.announce()
    retry_now()
  end)
end

--- Whether the lease has lapsed, and some node that could take over this node's children is not connected.
--- Every member of the cluster counts, and not only the known holders, because a node may have acquired a
--- lease since this node last read the leases.
local function is_isolated()
  if not has_lapsed() then return false end

  -- A node is missing if it is suspect, or was lost since the leases were last read and has not returned.
  local members = cluster.nodes()
  local missing = util.merge({}, lost_at)
  for _, node in ipairs(members) do
    missing[node.id] = node.status == "suspect" or nil
  end

  if not has_lapsed() then return false end -- it may have been renewed while `cluster.nodes` waited
  if next(missing) then return true end

  -- A node that leaves during an outage cannot delete its lease, but will never use it again.
  local function is_accounted_for(id) return is_connected(id) or has_left[lease_rules.node_of(id)] end
  return #lease_rules.unreachable(state, is_accounted_for) > 0
end

--- Logs that the lease has lapsed, or that it has been renewed since. `give_up` logs the loss of a lease.
local function log_lapse()
  if has_lapsed() == is_lapse_logged then return end

  is_lapse_logged = not is_lapse_logged
  if is_lapse_logged then
    local message = "this node cannot renew its lease; pausing its durable processes and shared children"
    log.warn(message, { cause = renewal_failure or "no renewal has completed in time" })
  elseif state.valid_until > 0 then
    log.info "this node has renewed its lease"
  end
end

--- Gives up the lease if this node stays isolated (see `is_isolated`). Runs as a task.
---
--- A lapsed lease only pauses the activations, and their helper processes keep running. Suppose that this
--- node can reach neither the store nor a certain peer. That peer ends the lease and takes the children over,
--- but this node never hears of it, so the helpers would go on running beside the new copies.
local function watch_for_isolation()
  -- Count the checks instead of measuring the time. If this node was frozen along with its peers, much time
  -- has passed, but no peer has had a chance to end the lease.
  local isolated_checks = 0
  while phase == "renewing" or phase == "exclusive" do
    log_lapse()
    if is_isolated() then
      isolated_checks = isolated_checks + 1
    else
      isolated_checks = 0
    end

    if not state.id or M.is_exclusive() then
      tasks.wait(peers.changed) -- there is no lease that could lapse
    elseif isolated_checks > ISOLATION_CHECKS then
      give_up "this node can reach neither the store nor all other nodes"
    else
      local valid_for_ms = math.ceil(state.valid_until - core.boot_ms())
      tasks.wait({}, math.max(valid_for_ms, ISOLATION_CHECK_MS))
    end
  end
end

-- --------------------------------------------------------------------------------- acquiring and renewing --

--- Records why this node has no lease, and logs the reason once it has lasted for a while.
local function note_obstacle(text)
  if not obstacle or obstacle.text ~= text then obstacle = { text = text, since = core.now() } end
  if obstacle.is_logged or core.now() - obstacle.since < WARN_AFTER_MS then return end

  obstacle.is_logged = true
  log.warn("this node cannot acquire a lease yet", { cause = text })
end

--- Connects to the holder of a lease. A host outside any cluster has the incarnation 0, and cannot be
--- dialled.
local function dial(holder)
  local id, incarnation = holder:match "^(%S+) (%d+)"
  if id and tonumber(incarnation) > 0 then
    core_request.call(
      core.system(),
      core_request.CLUSTER_DIAL,
      { id = id, incarnation = tonumber(incarnation) }
    )
  end
end

--- Exchanges profiles with the connected nodes that hold a lease, because a connection may have broken
--- unnoticed. Returns a node that has not replied in time, if there is one.
local function greet_holders()
  local nodes, has_replied = {}, {}
  for _, row in pairs(state.others) do
    local peer = connected_peer(row.holder)
    if peer then nodes[#nodes + 1] = peer.node end
  end
  table.sort(nodes)

  tasks.each(nodes, function(node) has_replied[node] = peers.greet(node) end, nil, GREETING_MS)
  for _, node in ipairs(nodes) do
    if not has_replied[node] then return node end
  end
end

--- Returns why this node may not acquire a lease now, or nil.
---@param unreachable dozor.coordinator.LeaseRow[] the leases whose holders are not connected
local function find_obstacle(unreachable)
  local store_conflict = find_store_conflict()
  if store_conflict then return store_conflict end
  if outage and outage.has_cost_the_lease then return NO_RECORDS end

  -- This node must be connected to every other holder, and must have exchanged profiles with it.
  for _, row in ipairs(unreachable) do
    if row.holder ~= me.holder and state.others[row.id] then -- it may have expired since it was read
      local text = is_on_copy(row.holder) and COPIED_LEASE or UNCONNECTED_HOLDER
      return text:format(lease_rules.node_of(row.holder))
    end
  end
  local silent_node = greet_holders()
  if silent_node then return silent_node .. " holds a lease in the same store, but does not reply" end

  -- Wait for each holder that seems to be renewing, because it will be verified soon. Only verified nodes are
  -- candidates for a child, so without this wait the first placement would miss some nodes.
  for _, row in ipairs(util.sorted_values(state.others, "id")) do
    local may_be_renewing = row.holder ~= me.holder and row.still_ms < lease_rules.FRESH_MS
    if may_be_renewing and not lease_rules.is_verified(state, row.holder) then
      return ("the lease of %s has not advanced yet"):format(lease_rules.node_of(row.holder))
    end
  end
end

--- Returns true if this node has a new lease. That lease is not valid before its first renewal.
local function try_to_acquire(unreachable)
  local text = find_obstacle(unreachable)
  if text then return note_obstacle(text) end

  local id = core.random_id()
  if not store.lease("enter", id, me.holder, false) then return end

  if obstacle and obstacle.is_logged then log.info "this node has acquired a lease" end
  obstacle = nil
  lease_rules.entered(state, id)
  return true
end

--- Creates this node's holder, and replaces it if the node id has changed, as when the host joins a cluster.
local function refresh_holder()
  local node = core.node()
  if me.holder and lease_rules.node_of(me.holder) == node then return end
  if me.holder and state.id then give_up "the node id has changed" end

  former_holder = me.holder
  local incarnation = (cluster.node(node) or {}).incarnation or 0
  me.holder = lease_rules.new_holder(node, incarnation, core.random_id(), identity)
  peers.announce()
end

--- Returns the store's reply to a renewal, or nil and the cause.
local function send_renewal(sent)
  -- These terms let store/auxiliary_agent.lua repeat this renewal, if the coordinator is late with the next.
  ---@type dozor.store.StandIn
  local terms = {
    generation = core.lease_generation(),
    after_ms = STAND_IN_AFTER_MS,
    valid_ms = lease_rules.VALID_MS,
    ends_at = sent.at + STAND_IN_MS,
  }
  local reply, cause = store.lease("renew", sent.id, sent.holder, sent.unreachable, terms)
  if reply and reply.wall_ms then clock.follow(reply.wall_ms, sent.at) end

  if not reply or not reply.timeline then return reply, cause end -- only PostgreSQL has timelines
  if reply.timeline ~= me.timeline then
    me.timeline = reply.timeline
    peers.announce()
  end

  -- A renewal on the old primary is worthless, so it counts as failed.
  local latest = follow_timeline()
  if reply.timeline < latest then
    return nil, store_operations.describe_old_timeline(reply.timeline, latest)
  end
  return reply
end

--- Finds the connected peers that seem to use a copy of the store: their store has another identity, or they
--- have a valid lease that does not advance in this node's store. Reports such a peer once, after
--- WARN_OF_COPY_MS.
local function report_copies()
  local before = unverified
  unverified = {}
  for _, peer in pairs(peers.others) do
    local is_candidate = peer.is_ready or is_on_copy(peer.holder)
    if is_candidate and needs_verification(peer) and peers.is_connected(peer) then
      -- This node trusted every peer before it began to read the leases, so it may have routes to this one.
      if not before[peer.holder] then core.drop_routes_to(peer.node) end

      local seen = before[peer.holder] or { since = core.now() }
      unverified[peer.holder] = seen
      if not seen.is_logged and core.now() - seen.since >= WARN_OF_COPY_MS then
        seen.is_logged = true
        M.hooks.copy_found(peer.node)
        local text = "this node and a peer use different copies of the store, so they share no children"
        log.warn(text, { peer_node = peer.node })
      end
    end
  end
end

--- Carries out what `lease_rules.step` has decided.
---@param decision dozor.coordinator.LeaseDecision
local function apply(decision)
  -- This node's lease comes first, because the steps for the other leases wait for the store.
  local reason = decision.give_up
  if state.id and not reason then reason = find_store_conflict() or find_lasting_outage() end
  if reason then give_up(reason) end
  publish()

  if decision.has_verified then M.hooks.verified() end
  report_copies()

  for _, row in ipairs(decision.ended) do
    report_ended(row)
  end
  for _, row in ipairs(decision.expire) do
    if row.holder ~= me.holder then expire(row) end -- the next loop ends this node's old leases
  end

  for _, row in ipairs(decision.unreachable) do
    local was_given_up_here = row.holder == me.holder or row.holder == former_holder
    local has_just_renewed = row.still_ms == 0
    if was_given_up_here then
      expire(row)
    elseif has_just_renewed and lease_rules.is_verified(state, row.holder) then
      dial(row.holder) -- it is alive and uses this store, so it should be connected
    end
  end
end

--- Shuts down a node that has become too old for its store. Its activations must not save again.
local function leave_store(cause)
  log.error("this node may no longer use its store; shutting down", { cause = cause })
  phase = "retiring"
  if state.id then give_up(cause) end
  core.shutdown(1)
end

--- Renews the lease, or tries to acquire one. Returns true if the next renewal is due at once.
local function renew()
  refresh_holder()
  follow_timeline()

  must_read = false -- a report that arrives from now on needs another read
  local unreachable = lease_rules.unreachable(state, is_connected)
  local sent = { id = state.id or false, holder = me.holder, unreachable = unreachable, at = core.boot_ms() }
  local reply, cause = send_renewal(sent)
  renewal_failure = cause
  if not reply then
    lease_rules.failed(state)
    -- The whole database is down, so this time does not count towards the tolerance of an outage.
    if outage then outage.since = core.now() end
    if not state.id then note_obstacle("the store is unavailable: " .. cause) end
    return publish()
  end

  local conflict = store_operations.version_conflict(reply.oldest_version)
  if conflict then return leave_store(conflict) end

  local decision = lease_rules.step(state, sent, reply, core.boot_ms(), is_connected)
  apply(decision)

  -- Forget the nodes that were lost before this renewal was sent. If such a node has a lease, the reply
  -- listed it, and `is_isolated` finds the node by that lease.
  last_read_at = sent.at
  for node, at in pairs(lost_at) do
    if at < last_read_at then lost_at[node] = nil end
  end
  for node in pairs(has_left) do
    if not M.has_lease(node) then has_left[node] = nil end
  end
  tasks.wake(renewed)

  if not state.id and phase == "renewing" then return try_to_acquire(decision.unreachable) end
end

--- Returns the pause after the renewal that started at `began`.
local function time_to_next_renewal_ms(began)
  -- Just after the loss of a node, or while a new peer is unverified, a lease is about to end or to appear.
  -- The pause is then short, and grows with the time since `watched_since`.
  local watched_ms = core.now() - watched_since
  if watched_ms < WATCH_FOR_MS and (not sees_all_holders() or has_unverified_peer()) then
    return math.min(math.max(math.floor(watched_ms / 2), SHORTEST_WATCH_MS), LONGEST_WATCH_MS)
  end

  local until_renewal_ms = began + lease_rules.RENEW_MS - core.now()
  local until_decision_ms = math.ceil(state.decide_at - core.boot_ms())
  return math.min(until_renewal_ms, until_decision_ms)
end

--- Prepares for the first renewal, and starts the tasks that watch the lease.
local function begin_renewing()
  -- While this host was the store's only user, its lease needed no renewals. From now on, the lease is valid
  -- only after a renewal.
  core.set_lease(0)
  me.store, identity = store.store_id()
  me.store_since = core.wall_ms()
  watched_since = core.now()

  tasks.start_essential(watch_for_isolation)
  if store.has_timelines() then tasks.start_essential(watch_timelines) end
end

--- Makes one renewal, and waits until the next one is due.
local function hold_renewed_lease()
  if not me.store then begin_renewing() end

  local began = core.now()
  local is_due_at_once = renew() or must_read
  if not is_due_at_once then tasks.wait(due, time_to_next_renewal_ms(began)) end
end

--- Acquires an exclusive lease if this node has none, which also deletes the leases that earlier hosts left
--- in the store. Then waits until the driver is woken.
local function hold_exclusive_lease()
  if not state.id then
    local id = core.random_id()
    if not store.lease("enter", id, core.node(), true) then return tasks.wait(due, lease_rules.RENEW_MS) end
    lease_rules.entered(state, id)
  end

  publish()
  tasks.wake(renewed)
  if store.is_exclusive() then tasks.wait(due) end
end

--- Chooses between an exclusive and a renewed lease. The choice changes only in the simulator, where
--- a shared store is exclusive while its node is alone.
local function choose_phase()
  local is_alone = store.is_exclusive() and not next(state.others)
  phase = is_alone and "exclusive" or "renewing"

  -- A node that is alone, or whose store is unrelated to the cluster's, does not read the cluster's leases.
  -- It cannot verify its peers, so it trusts them all. A node that has yielded to another copy of its own
  -- store must not do that: it may be the node with the original, and its calls must not go to a restored
  -- dump.
  local has_unrelated_store = foreign_peer and foreign_peer.store ~= me.store
  if is_alone or has_unrelated_store then
    peers.verified = nil
  else
    peers.verified = state.verified
  end
end

--- The driver's task.
local function run()
  while phase == "exclusive" or phase == "renewing" do
    choose_phase()
    if M.is_exclusive() then
      hold_exclusive_lease()
    else
      hold_renewed_lease()
    end
  end

  -- The driver is retiring. It stops trusting the lease before it removes the lease from the store.
  local id = state.id
  if not id then return end
  lease_rules.dropped(state)
  publish()
  if store.lease("leave", id) then broadcast_end(id) end
end

-- ----------------------------------------------------------------------------- for the rest of the folder --

--- Begins to hold a lease. Later calls have no effect. Does not wait.
function M.start()
  if phase ~= "unused" then return end

  choose_phase()
  tasks.start_essential(function()
    local ok, err = pcall(run)
    phase = "retired"
    tasks.wake(retired)
    if not ok then error("this node cannot hold a lease: " .. errors.reason_text(err), 0) end
  end)
end

--- Ends the lease for good, so that other nodes need not wait for it to expire, and waits briefly for the
--- store. All activations must have exited.
function M.stop()
  if phase ~= "renewing" then return end

  phase = "retiring"
  tasks.wake(due)
  peers.notify()
  tasks.wait(retired, lease_rules.RENEW_MS)
end

--- Reads the leases again, and waits until every other node that has a lease is connected. Any node that was
--- lost before this call has then either returned or lost its lease. A node without a lease cannot run the
--- processes that a lease guards (core/proc/lease.h), which include the children of shared trees.
function M.await_lost_leases()
  if phase == "unused" then return end

  local began = core.boot_ms()
  tasks.wake(due)
  while not M.is_exclusive() and (last_read_at < began or not sees_all_holders()) do
    tasks.wait(renewed)
  end
end

--- Waits until this node has exchanged profiles with every other node that holds a lease. Returns at once if
--- this node has no lease, because it will exchange the profiles before it acquires one (`find_obstacle`).
---@param timeout_ms number
function M.await_holders(timeout_ms)
  local deadline = core.now() + timeout_ms
  while state.id and not M.is_exclusive() and core.now() < deadline do
    local is_valid = state.valid_until > core.boot_ms()
    if is_valid and sees_all_holders() and not greet_holders() then return end
    tasks.wait(renewed, deadline - core.now())
  end
end

--- Whether another node's lease existed when this node last read the leases.
---@param id integer
---@return boolean
function M.exists(id) return state.others[id] ~= nil end

--- Whether another node had a lease when this node last read the leases.
---@param node string
---@return boolean
function M.has_lease(node)
  for _, row in pairs(state.others) do
    if lease_rules.node_of(row.holder) == node then return true end
  end
  return false
end

--- Handles the event `node_down`, and reads the leases often for a while.
---@param event dozor.Event
function M.on_node_down(event)
  if phase == "renewing" then
    local may_be_running = event.reason ~= "goodbye"
    lost_at[event.node_id] = may_be_running and core.boot_ms() or nil
    has_left[event.node_id] = not may_be_running or nil
  end

  watched_since = core.now()
  tasks.wake(due)
end

--- Handles a peer's new profile. If the peer is not verified yet, this node renews at once and then often for
--- a while, so that each node soon sees the other's lease advance.
---@param profile dozor.coordinator.Profile
function M.on_profile(profile)
  if me.timeline then follow_timeline() end
  if not needs_verification(profile) then return retry_now() end
  watched_since = core.now()
  tasks.wake(due)
end

local function validity()
  if phase == "unused" then return "none" end
  if not me.lease then return "waiting" end

  local has_time_left = M.is_exclusive() or state.valid_until > core.boot_ms()
  if me.is_ready and has_time_left then return "valid" end
  return "lapsed"
end

--- Returns the ids of the nodes that use another store, or another copy of this node's store.
local function nodes_on_other_stores()
  local ids = {}
  for _, peer in ipairs(peers.list()) do
    local is_copy = unverified[peer.holder] and unverified[peer.holder].is_logged
    if stores_differ(peer, me) or is_copy then table.insert(ids, peer.node) end
  end

  -- A peer on PostgreSQL that has no lease yet would start this node's children without their records.
  for _, node in ipairs(me.store and home_process.postgres_peers() or {}) do
    if not util.contains(ids, node) then table.insert(ids, node) end
  end

  if #ids == 0 and foreign_peer then return { foreign_peer.node } end -- that peer may have left
  return ids
end

---@class dozor.coordinator.LeaseStatus
---@field state "none"|"waiting"|"valid"|"lapsed"
---@field id? integer
---@field is_shared boolean
---@field cause? string why the node has no lease
---@field last_valid_at? number Unix ms
---@field login_failure? { cause: string, since: number }
---@field other_stores? string[] node ids
---@field is_file? boolean the store is an SQLite file that other nodes can share

--- Returns the state of the lease, for operators.
---@return dozor.coordinator.LeaseStatus
function M.status()
  local status = { state = validity(), id = me.lease, is_shared = store.shared() }
  status.last_valid_at = last_valid_at
  status.login_failure = login_failure
  status.other_stores = nodes_on_other_stores()
  status.is_file = location.shared_file() ~= nil
  if obstacle and not me.lease then status.cause = obstacle.text end
  return status
end

return M
