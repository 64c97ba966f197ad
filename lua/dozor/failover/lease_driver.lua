--- lease_driver.lua - takes, renews and gives up this node's lease, by the rules of lease.lua. The lease's id
--- is `peers.me.lease`. With a store that is not shared, the lock on its file is the lease, and it is always
--- valid.

local core = require "dozor.core"
local client = require "dozor.store.client"
local cluster = require "dozor.cluster"
local lease = require "dozor.failover.lease"
local log = require "dozor.log"
local peers = require "dozor.failover.peers"
local request = require "dozor.runtime.request"
local tasks = require "dozor.failover.tasks"

local M = {}

local WATCH_EVERY_MS, WATCH_FOR_MS = 20, 1000 -- after a node is lost, whose agent is about to end its lease
local COMPLAIN_AFTER_MS = 1000
local GREETING_MS = 1000
--- How long a node keeps its lease while only its connection for records fails. The time doubles whenever it
--- has run out within the last hour, so that a very slow statement does not make every node give up in turn.
local OUTAGE_TOLERANCE_MS, TOLERANCE_KEPT_MS = 10000, 3600000
--- While the lease has lapsed, until its peers may revoke it. A node that becomes suspect causes no event.
local ISOLATION_CHECK_MS = 100
local ISOLATION_CHECKS = (lease.EXPIRE_MS - lease.VALID_MS) / ISOLATION_CHECK_MS
local me = peers.me

local state = lease.new()
local due = {} -- a condition: renew now
local watch_until = 0
local renewed = {} -- a condition: the store has replied to a renewal
local last_read_at = -math.huge -- when that renewal was sent
local is_started, is_retired = false, false
local foreign_node -- one that has used the cluster's store, if that is not this node's
local obstacle -- { text, since, is_logged }: why this node has no lease
local outage -- { since, has_cost_the_lease }, from the store's failure until it answers a read of the records
local tolerance = { ms = OUTAGE_TOLERANCE_MS, at = -math.huge }

--- Set by coordinator_process.lua. `fence()` begins to stop all owners. `ended(id, node)` reports another
--- node's lease.
M.hooks = {}

--- Under `dozor test`, a node without peers has the store to itself and need not renew its lease.
local IS_TEST = core.simulated and not core.sim_phase()

--- Whether no other node can be using the store.
---@return boolean
function M.is_alone()
  return not client.shared() or IS_TEST and not next(peers.others) and not next(state.others)
end

local function connected_peer(holder)
  for _, peer in pairs(peers.others) do
    if peer.holder == holder and peers.is_connected(peer) then return peer end
  end
end

local function is_connected(holder) return connected_peer(holder) ~= nil end

local function publish()
  lease.check(state)
  local is_ready = state.valid_until > core.boot_ms()
  core.set_lease(is_ready and M.is_alone() and "infinity" or state.valid_until)
  if me.lease == state.id and me.is_ready == is_ready then return end
  me.lease, me.is_ready = state.id, is_ready
  peers.announce()
end

--- Stops all owners. They can never run again, so the renewal loop ends the lease and takes a new one without
--- waiting for them.
local function give_up(reason)
  log.warn(
    "this node has lost its lease; stopping its durable processes and shared children",
    { cause = reason }
  )
  core.fence()
  lease.dropped(state)
  M.hooks.fence()
  publish()
  tasks.wake(due)
end

local function report_ended(row)
  if row.holder == me.holder then return end
  M.hooks.ended(row.id, lease.node_of(row.holder))
  peers.notify()
end

--- Takes the news that a lease has ended: this node's, or another's.
---@param id integer
function M.on_ended(id)
  if id == state.id then return give_up "another node revoked the lease" end
  local row = lease.forget(state, id)
  if row then report_ended(row) end
  M.retry()
end

local function expire(row)
  if not client.lease("expire", row.id, row.beat) then return end
  if row.holder ~= me.holder then
    log.warn("a node's lease has expired", { node = lease.node_of(row.holder) })
  end
  M.on_ended(row.id)
  peers.broadcast("lease_ended", row.id)
end

--- How many connected nodes hold a lease in the store, and since when the earliest of them has used it.
local function support_of(store)
  local count, since, profiles = 0, math.huge, peers.list()
  profiles[#profiles + 1] = me
  for _, profile in ipairs(profiles) do
    if profile.store == store and profile.lease and peers.is_connected(profile) then
      count, since = count + 1, math.min(since, profile.store_since)
    end
  end
  return count, since
end

--- Why this node must not hold a lease, if the cluster uses another store. The cluster's store is the one in
--- which most nodes hold leases, or else the one that was in use first. The verdict stands when those nodes
--- are gone, or their children would start here without their records. A peer's lease in this store lifts it.
local function check_store()
  if support_of(me.store) > 0 then foreign_node = nil end
  for _, peer in ipairs(peers.list()) do
    if peer.store and peer.store ~= me.store and peer.lease and peers.is_connected(peer) then
      local ours, our_since = support_of(me.store)
      local theirs, their_since = support_of(peer.store)
      local is_older = their_since < our_since or their_since == our_since and peer.store < me.store
      if theirs > ours or theirs == ours and is_older then
        foreign_node = peer.node
        break
      end
    end
  end
  local text = "this node and %s use different stores; restart this node with the other node's store"
  return foreign_node and text:format(foreign_node)
end

--- After a failover, the old primary may still accept writes. A node that learns of a later timeline, from a
--- peer or from one of its two connections, must not use the old primary any more.
local function follow_timeline()
  local latest = math.max(client.timeline(), me.timeline or 0)
  for _, peer in pairs(peers.others) do
    if peer.store == me.store and peer.timeline then latest = math.max(latest, peer.timeline) end
  end
  client.require_timeline(latest)
  if state.id and me.timeline and me.timeline < latest then
    give_up(("the database has failed over from timeline %d to %d"):format(me.timeline, latest))
  end
  return latest
end

local NO_RECORDS = "this node cannot reach the records in the store, although other nodes can"

local function has_healthy_peer()
  for _, peer in pairs(peers.others) do
    local is_open = peer.is_ready and not (peer.is_draining or peer.is_stopping or peer.has_store_outage)
    if is_open and peers.is_connected(peer) then return true end
  end
  return false
end

--- Why this node must give up a lease that it can still renew: its children cannot save anything.
local function check_records()
  if not outage then return end
  if core.now() - tolerance.at > TOLERANCE_KEPT_MS then tolerance.ms = OUTAGE_TOLERANCE_MS end
  if core.now() - outage.since < tolerance.ms or not has_healthy_peer() then return end
  outage.has_cost_the_lease = true
  tolerance = { ms = 2 * tolerance.ms, at = core.now() }
  return NO_RECORDS
end

--- Takes the event `store_unavailable`, and watches for the end of the outage. Does not wait.
function M.on_store_unavailable()
  if outage or not is_started or not client.shared() then return end
  outage = { since = core.now() }
  me.has_store_outage = true
  peers.announce()
  tasks.start(function()
    pcall(client.call, "look_up", "")
    outage = nil
    me.has_store_outage = nil
    peers.announce()
    M.retry()
  end)
end

local function wait_for(text)
  if not obstacle or obstacle.text ~= text then obstacle = { text = text, since = core.now() } end
  if obstacle.is_logged or core.now() - obstacle.since < COMPLAIN_AFTER_MS then return end
  obstacle.is_logged = true
  log.warn("this node cannot acquire a lease yet", { cause = text })
end

--- A host outside any cluster has the incarnation 0, and cannot be dialled.
local function dial(holder)
  local id, incarnation = holder:match "^(%S+) (%d+)"
  if id and tonumber(incarnation) > 0 then
    request.call(core.system(), request.CLUSTER_DIAL, { id = id, incarnation = tonumber(incarnation) })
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

--- Returns true if this node has a new lease, which must be renewed at once.
local function try_to_enter(unreachable)
  local problem = check_store() or outage and outage.has_cost_the_lease and NO_RECORDS
  for _, row in ipairs(unreachable) do
    if row.holder ~= me.holder and state.others[row.id] then -- it may have expired since it was read
      local node = lease.node_of(row.holder)
      problem = problem or ("not connected to %s, which holds a lease in the same store"):format(node)
    end
  end
  if problem then return wait_for(problem) end
  local silent = greet_holders()
  if silent then return wait_for(silent .. " holds a lease in the same store, but does not reply") end
  local id = core.random_id()
  if not client.lease("enter", id, me.holder, false) then return end
  if obstacle and obstacle.is_logged then log.info "this node has acquired a lease" end
  obstacle = nil
  lease.entered(state, id)
  return true
end

--- The holder names this life of the host, and the incarnation under which other nodes can dial it. The
--- node of a test keeps its lease, and so its processes, when `test.start_node` makes it join a cluster.
local function refresh_holder()
  local node = core.node()
  if IS_TEST and state.id and me.node ~= node then peers.announce() end
  if IS_TEST and state.id then return end
  if me.holder and lease.node_of(me.holder) == node then return end
  if state.id then give_up "the node id has changed" end
  me.former_holder = me.holder
  local incarnation = (cluster.node(node) or {}).incarnation or 0
  me.holder = ("%s %.0f %.0f"):format(node, incarnation, core.random_id())
  peers.announce()
end

--- One renewal, and what follows from it. Returns true if the next one is due at once.
local function renew()
  refresh_holder()
  local timeline = follow_timeline()
  local cut = lease.cut(state, is_connected)
  local sent = { id = state.id or false, holder = me.holder, cut = cut, at = core.boot_ms() }
  local reply, cause = client.lease("renew", sent.id, cut, timeline)
  if reply and reply.timeline and reply.timeline ~= me.timeline then
    me.timeline = reply.timeline
    peers.announce()
  end
  if reply and reply.timeline and reply.timeline < follow_timeline() then
    reply = nil
    cause = "the server is on an earlier timeline than the cluster"
  end
  if not reply then
    lease.failed(state)
    if outage then outage.since = core.now() end -- the whole database is down
    if not state.id then wait_for("the store is unavailable: " .. cause) end
    return publish()
  end
  local decision = lease.step(state, sent, reply, core.boot_ms(), is_connected)
  local reason = decision.give_up or state.id and (check_store() or check_records())
  if reason then give_up(reason) end
  publish()
  for _, row in ipairs(decision.ended) do
    report_ended(row)
  end
  for _, row in ipairs(decision.expire) do
    if row.holder ~= me.holder then expire(row) end
  end
  for _, row in ipairs(decision.unreachable) do
    local is_own = row.holder == me.holder or row.holder == me.former_holder
    if not is_own and row.still_ms == 0 then dial(row.holder) end
    if is_own then expire(row) end
  end
  last_read_at = sent.at
  tasks.wake(renewed)
  return not state.id and not is_retired and try_to_enter(decision.unreachable)
end

local function pause_ms(began)
  if core.now() < watch_until then return WATCH_EVERY_MS end
  return math.min(began + lease.RENEW_MS - core.now(), math.ceil(state.decide_at - core.boot_ms()))
end

--- A lapsed lease only pauses the owners, and their helpers go on. A node that cannot hear from the store or
--- from some peer would never learn that the peer has taken its children over, so it assumes the worst.
--- Checks are counted instead of time, because this node may have been frozen together with its peers.
local function watch_for_isolation()
  local checks = 0
  while not is_retired do
    local left_ms = state.valid_until - core.boot_ms()
    local is_isolated = state.valid_until > 0 and left_ms <= 0 and #lease.cut(state, is_connected) > 0
    checks = is_isolated and checks + 1 or 0
    if not state.id or M.is_alone() then
      tasks.wait(peers.changed)
    elseif checks > ISOLATION_CHECKS then
      give_up "this node can reach neither the store nor all other nodes"
    else
      tasks.wait({}, math.max(math.ceil(left_ms), ISOLATION_CHECK_MS))
    end
  end
end

local function hold_shared_lease()
  core.set_lease(0)
  me.store, me.store_since = client.store_id(), core.wall_ms()
  tasks.start(watch_for_isolation)
  while not is_retired do
    local began = core.now()
    if not renew() then
      if me.is_ready and M.is_alone() then
        tasks.wait(peers.changed)
      else
        tasks.wait(due, pause_ms(began))
      end
    end
  end
  if state.id then
    local id = state.id
    lease.dropped(state)
    publish()
    if client.lease("leave", id) then peers.broadcast("lease_ended", id) end
  end
end

local function hold_private_lease()
  local id = core.random_id()
  while not client.lease("enter", id, core.node(), true) do
    tasks.wait(due, lease.RENEW_MS)
    id = core.random_id()
  end
  me.lease, me.is_ready = id, true
  peers.announce()
end

local stopped = {}

--- Begins to hold a lease, unless that has begun. Does not wait.
function M.start()
  if is_started then return end
  is_started = true
  tasks.start(function()
    local ok, err = pcall(client.shared() and hold_shared_lease or hold_private_lease)
    if not ok and not core.is_stopping() then
      log.error("this node cannot hold a lease", { cause = tostring(err) })
      core.shutdown(1)
    end
    tasks.wake(stopped)
    stopped = nil
  end)
end

--- Ends the lease for good, and waits a moment for the store. All owners have ended.
function M.stop()
  if not is_started or not stopped then return end
  is_retired = true
  tasks.wake(due)
  peers.notify()
  tasks.wait(stopped, lease.RENEW_MS)
end

--- Waits until the store shows that every other node with a lease is connected. A node that was lost before
--- this call can then no longer run guarded processes.
function M.await_lost_leases()
  if not is_started then return end
  local began = core.boot_ms()
  tasks.wake(due)
  while not M.is_alone() and (last_read_at < began or #lease.cut(state, is_connected) > 0) do
    tasks.wait(renewed)
  end
end

--- Waits until this node has exchanged profiles with every other node that holds a lease. Returns at once
--- without a lease, because the exchange then comes before the next lease.
---@param timeout_ms number
function M.await_holders(timeout_ms)
  local deadline = core.now() + timeout_ms
  while state.id and not M.is_alone() and core.now() < deadline do
    local sees_all = state.valid_until > core.boot_ms() and #lease.cut(state, is_connected) == 0
    if sees_all and not greet_holders() then return end
    tasks.wait(renewed, deadline - core.now())
  end
end

--- Whether another node's lease existed when this node last read the leases.
---@param id integer
---@return boolean
function M.exists(id) return state.others[id] ~= nil end

--- Reads the leases often for a while, because a node has come or gone.
function M.watch()
  watch_until = core.now() + WATCH_FOR_MS
  tasks.wake(due)
end

--- Takes the news that a peer or a lease has changed. Reads the leases now, if this node is waiting for one.
function M.retry()
  if me.timeline then follow_timeline() end
  if not state.id then tasks.wake(due) end
end

--- The state of the lease, for operators.
---@return { state: "none"|"waiting"|"valid"|"lapsed", id: integer?, cause: string?, is_shared: boolean }
function M.status()
  local is_valid = me.is_ready and (M.is_alone() or state.valid_until > core.boot_ms())
  return {
    state = is_valid and "valid" or me.lease and "lapsed" or is_started and "waiting" or "none",
    id = me.lease,
    cause = not me.lease and obstacle and obstacle.text or nil,
    is_shared = client.shared(),
  }
end

return M
