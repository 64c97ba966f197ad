--- peers.lua - what the coordinators of a cluster know about each other. Each coordinator sends its profile
--- to all the others whenever it changes. The ids of a supervisor's children may be many, so they are sent
--- only in a greeting, and in the first announcement after the supervisor's start or an update.

local core = require "dozor.core"
local capacity = require "dozor.coordinator.capacity"
local cluster = require "dozor.cluster"
local coordinator = require "dozor.routing.coordinator"
local lease_rules = require "dozor.coordinator.lease"
local process = require "dozor.process"
local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

local GREETING_MS = 1000
local VERIFY_MS = 1000

---@class dozor.coordinator.Registration a supervisor, as one node has started it
---@field name string
---@field kind "units"|"tree" whether each child is a unit, or the whole tree is one unit
---@field supervisor dozor.Pid the supervisor that runs this node's units
---The listed children, by id. In a peer's registration, this is only a set of the ids.
---@field children table<string, dozor.coordinator.ChildInfo>
---@field order string[] the ids of the listed children, in start order; not sent to peers
---@field is_announced? boolean
---@field updated_at? number when an update last gave it a spec, in milliseconds since 1970
---@field removed? table<string, true> the ids that updates have removed; not sent to peers
---@field template? dozor.coordinator.ChildInfo
---@field idle_timeout_ms? number
---@field max_children? integer
---@field keep_ids_ms? integer
---@field first_placement? dozor.coordinator.FirstPlacement
---@field waits_until number when the first placement stops waiting, on the node's clock of `core.now`
---@field start_deadline? number only for a config's supervisor; see `start_deadline` in expected_nodes.lua
---Only for a supervisor from the config: true until each listed child is running or has failed once.
---@field is_starting? boolean
---@field strategy? string
---@field auto_shutdown? string
---@field rebalance? boolean
---@field selects_root boolean the selector of a tree also chooses the node of its root
---@field needs_match boolean none of a tree's children can start unless a node matches the root's `where`
---@field is_stopping? boolean the node is stopping its share
---The token of the last `supervisor.stop` that was saved before this registration (stops.lua). It is nil
---until the node has read it from the store.
---@field last_stop? integer
---The lease that the node had when it last checked the store for a `supervisor.stop` that it has missed, or
---false if it had no lease.
---@field checked_lease? integer|false
---@field has_shared_store boolean false for a host that started the supervisor before it joined a cluster
---@field since number when the node started the supervisor, in milliseconds since 1970

---@class dozor.coordinator.ChildInfo
---@field behavior? string
---@field is_durable? boolean the child saves its state; nil if this node cannot load the behaviour
---@field indexes? string[][]
---@field keep_ms? number only for a workflow; infinite if the workflow's definition has no `keep_ms`
---@field is_hashed boolean the child's node selector is "hash"
---@field needs_nodes boolean|string see `needed_by` in expected_nodes.lua
---@field is_temporary boolean
---@field weight? integer
---@field must_be_added? boolean only for a template: its supervisor has `on_demand = false`
---@field is_supervisor? boolean
---@field has_inline_spec? boolean the child is a supervisor whose spec is nested in its parent's spec
---@field excludes_node? boolean its `where` or `node` excludes this node; known only after an update

---@class dozor.coordinator.Profile what a node announces about itself
---@field node string
---@field pid dozor.Pid the node's coordinator
---@field monitor? dozor.Monitor this node's monitor of that coordinator
---@field serial integer is incremented by every change
---@field registrations table<string, dozor.coordinator.Registration> by name
---@field holder? string identifies the node in its lease, if the store is shared
---@field store? string the id of the shared store
---@field store_since? number when the node opened the store, in milliseconds since 1970
---@field timeline? integer the PostgreSQL timeline at the node's last renewal
---@field lease? integer
---@field is_ready? boolean the node's lease is valid
---@field knows_weights? true nil if the node's version of dozor does not support weights
---@field has_store_outage? boolean the node's connection for records does not work
---@field scan_outage? { cause: string, since: number } the node's scans keep failing; see scan_outage.lua
---@field is_draining? boolean the node accepts no new children, until `dozor undrain`
---A shutdown sets the next three flags, in this order.
---@field is_stopping? boolean the node accepts only children that no other node can accept
---@field is_closed? boolean the node starts no more children
---@field is_leaving? boolean the node is about to leave the cluster, so routers must not send to it

--- This node's profile. Call `announce` after changing it.
---@type dozor.coordinator.Profile
M.me = { serial = 0, registrations = {} } ---@diagnostic disable-line: missing-fields (set by `announce`)
M.me.knows_weights = true

--- The other coordinators, by node id.
---@type table<string, dozor.coordinator.Profile>
M.others = {}

--- A condition that is signalled when a profile changes, a peer is lost or a lease ends.
M.changed = {}
--- How often `changed` has been signalled. A task misses the signals while it waits for something else, and
--- can compare this count to detect them.
M.change_count = 0

--- The kind of every supervisor that some node has started, even if that node is currently down.
---@type table<string, string>
M.kinds = {}

--- The holders that are known to share this node's store, by node id; see lease.lua. It is nil while this
--- node does not read the cluster's leases, and so must trust every peer.
---@type table<string, string>?
M.verified = nil

local monitors = {} -- monitor -> node id

--- Wakes the tasks that wait for any change.
function M.notify()
  M.change_count = M.change_count + 1
  tasks.wake(M.changed)
end

local function note(profile)
  for name, registration in pairs(profile.registrations) do
    if not M.me.registrations[name] or profile == M.me then M.kinds[name] = registration.kind end
  end
  M.notify()
end

--- Returns the profiles of the other nodes, sorted by node id. Includes the nodes that the failure detector
--- suspects.
---@return dozor.coordinator.Profile[]
function M.list() return util.sorted_values(M.others, "node") end

--- Like `list`, followed by this node's own profile.
---@return dozor.coordinator.Profile[]
function M.list_with_me() return util.append(M.list(), { M.me }) end

--- Like `list_with_me`, without the nodes that are unverified.
---@return dozor.coordinator.Profile[]
function M.list_on_store()
  local function is_on_store(peer) return not M.is_unverified(peer) end
  return util.append(util.sorted_values(M.others, "node", is_on_store), { M.me })
end

--- Sends an operation to all other coordinators, and does not wait.
---@param accepts? fun(peer: dozor.coordinator.Profile): any selects the peers; by default all
function M.broadcast(operation, argument, accepts)
  for _, peer in ipairs(M.list()) do
    if not accepts or accepts(peer) then pcall(process.cast, peer.pid, { operation, argument }) end
  end
end

--- Returns this node's profile as it is sent to its peers.
local function outgoing_profile(is_greeting)
  local profile = util.merge({}, M.me)
  profile.registrations = {}
  for name, registration in pairs(M.me.registrations) do
    local sent = util.merge({}, registration)
    sent.order, sent.children, sent.removed = nil, nil, nil
    if is_greeting or not registration.is_announced then sent.children = util.set_of(registration.order) end
    profile.registrations[name] = sent
  end
  return profile
end

--- Publishes a change of `me`.
function M.announce()
  M.me.node = core.node()
  M.me.pid = coordinator.pid()
  M.me.serial = M.me.serial + 1
  note(M.me)

  M.broadcast("profile", outgoing_profile(false))
  for _, registration in pairs(M.me.registrations) do
    registration.is_announced = true
  end
end

--- Returns this node's profile for a greeting. The node id changes when a host joins a cluster.
---@return dozor.coordinator.Profile
function M.own_profile()
  if M.me.node ~= core.node() then M.announce() end
  return outgoing_profile(true)
end

--- Most announcements omit the ids of the children. Copies the missing ids into `profile` from `known`, the
--- peer's previous profile. Returns false if `known` does not have the ids for the same share and the same
--- spec.
local function inherit_children(profile, known)
  for name, registration in pairs(profile.registrations) do
    if not registration.children then
      local before = known and known.registrations[name]
      if not before or before.supervisor ~= registration.supervisor then return false end
      if before.updated_at ~= registration.updated_at then return false end
      registration.children = before.children
    end
  end
  return true
end

--- Stores a peer's profile and monitors the peer. Must run in the coordinator's own process.
---@param profile dozor.coordinator.Profile
function M.learn(profile)
  local known = M.others[profile.node]
  local is_same_peer = known and known.pid == profile.pid
  if is_same_peer and profile.serial <= known.serial then return end

  -- The ids of the children are unknown if this announcement overtook the greeting, or if the message with
  -- the ids was lost. Ignore the announcement, and ask for a full profile.
  if not inherit_children(profile, known) then return tasks.start(M.greet, profile.node) end

  if is_same_peer then
    profile.monitor = known.monitor
  else
    if known then monitors[known.monitor] = nil end
    capacity.cancel { from = profile.node } -- an earlier coordinator of that node may have left reservations
    profile.monitor = process.monitor(profile.pid)
    monitors[profile.monitor] = profile.node
  end

  M.others[profile.node] = profile
  note(profile)
end

--- Handles a `down` message, if it is about a peer.
function M.on_down(ref)
  local node = monitors[ref]
  if not node then return end

  monitors[ref] = nil
  M.others[node] = nil
  capacity.cancel { from = node }
  M.notify()
end

--- Exchanges profiles with a node. A node that has no coordinator yet greets this node when it starts one.
---@param node string
---@return boolean has_replied
function M.greet(node)
  local dest = { name = coordinator.NAME, node = node }
  local own = M.own_profile()
  local ok, profile = pcall(process.call, dest, { "greet", own }, "infinity")
  if not ok then return false end
  coordinator.call("profile", profile)

  -- This node's profile may have changed during the call. That change was announced only to the peers that
  -- were known at the time, so send the new peer the current profile.
  if M.me.serial ~= own.serial then pcall(process.cast, profile.pid, { "profile", M.own_profile() }) end
  return true
end

--- Greets every node, and waits up to GREETING_MS for the replies.
function M.greet_all()
  local nodes = {}
  for _, node in ipairs(cluster.nodes()) do
    if node.id ~= core.node() then nodes[#nodes + 1] = node.id end
  end
  tasks.each(nodes, M.greet, nil, GREETING_MS)
end

---@param profile dozor.coordinator.Profile
---@return boolean
function M.is_connected(profile) return profile == M.me or core.is_connected(profile.pid) end

--- Whether the node may be using a copy of this node's store. That is the case if its store has another
--- identity, or if it has a lease that this node has not seen appear or advance in its own store.
---@param profile? dozor.coordinator.Profile
---@return boolean
function M.is_unverified(profile)
  if not M.verified or not profile or profile == M.me then return false end
  if lease_rules.identities_differ(profile.holder, M.me.holder) then return true end
  local has_shared_lease = profile.lease ~= nil and profile.holder ~= nil
  return has_shared_lease and M.verified[profile.node] ~= profile.holder
end

--- Waits briefly for a node to be verified, because it may have just joined. Returns whether it is.
---@param node string
---@return boolean
function M.await_verified(node)
  local deadline = core.now() + VERIFY_MS
  while M.is_unverified(M.others[node]) do
    if core.now() >= deadline then return false end
    tasks.wait(M.changed, deadline - core.now())
  end
  return true
end

--- Returns an error if the process runs on a node that `is_unverified`.
---@param pid? dozor.Pid
---@return dozor.Error?
function M.store_error_of(pid)
  local node = pid and core.node_of(pid)
  if not M.is_unverified(M.others[node]) then return nil end
  local text = "the supervisor runs on %s, whose lease does not advance in the store of %s"
  return { code = "store_unavailable", message = text:format(node, core.node()) }
end

--- Whether the node accepts new children without any restriction.
---@param profile dozor.coordinator.Profile
---@return boolean?
function M.is_open(profile) return profile.is_ready and not (profile.is_draining or profile.is_stopping) end

--- Whether the node can do work in the store on behalf of the others.
---@param profile dozor.coordinator.Profile
---@return boolean?
function M.can_serve(profile)
  if profile.is_closed or profile.has_store_outage then return false end
  return profile.is_ready
end

--- Returns the profile of this node or of a peer.
---@param node string
---@return dozor.coordinator.Profile?
function M.get(node) return node == core.node() and M.me or M.others[node] end

--- Returns the connected node that holds the lease.
---@param lease integer
---@return dozor.coordinator.Profile?
function M.holder_of(lease)
  if M.me.lease == lease then return M.me end
  for _, peer in pairs(M.others) do
    if peer.lease == lease and M.is_connected(peer) and not M.is_unverified(peer) then return peer end
  end
end

local function is_wanted(profile, registration, accepts)
  return not accepts or not M.is_unverified(profile) and accepts(profile, registration)
end

--- Returns the sorted ids of the connected nodes, including this one, that have started the supervisor. With
--- `accepts`, returns only the nodes for which `accepts` returns true, and also omits the unverified nodes.
---@param name string
---@param accepts? fun(profile: dozor.coordinator.Profile, registration: dozor.coordinator.Registration): any
---@return string[]
function M.nodes_with(name, accepts)
  local nodes = {}
  if M.me.registrations[name] and is_wanted(M.me, M.me.registrations[name], accepts) then
    nodes[1] = core.node()
  end

  for node, peer in pairs(M.others) do
    local registration = peer.registrations[name]
    local is_same_kind = registration and registration.kind == M.kinds[name]
    if is_same_kind and is_wanted(peer, registration, accepts) and M.is_connected(peer) then
      nodes[#nodes + 1] = node
    end
  end

  if #nodes > 1 then table.sort(nodes) end
  return nodes
end

local function is_compatible(a, b) return a.kind == b.kind and a.has_shared_store and b.has_shared_store end

--- Returns a *rival*, or nil: a node that has started a supervisor of the same name, but would use different
--- records for its children. Either its supervisor is of another kind, or the two nodes do not share a store.
--- A node counts even while the failure detector suspects it. Of several rivals, the one that takes
--- precedence is returned.
---@param registration dozor.coordinator.Registration
---@return dozor.coordinator.Profile?
function M.rival_of(registration)
  local rival
  for _, peer in pairs(M.others) do
    local theirs = peer.registrations[registration.name]
    local is_rival = theirs and not is_compatible(theirs, registration)
    if is_rival and (not rival or M.takes_precedence(peer, rival, registration.name)) then rival = peer end
  end
  return rival
end

--- Whether node `a` takes precedence over its rival `b`. A node with a shared store wins, and otherwise the
--- node that started the supervisor first. All nodes compute the same result.
---@return boolean
function M.takes_precedence(a, b, name)
  local first, second = a.registrations[name], b.registrations[name]
  if first.has_shared_store ~= second.has_shared_store then return first.has_shared_store end
  if first.since ~= second.since then return first.since < second.since end
  return a.node < b.node
end

local IS_PEER_LOST = { timeout = true, noconnection = true, noproc = true, call_failed = true }

local function call(pid, message, timeout_ms, is_for_activation)
  local reply, has_reply = core.call_with(pid, message, timeout_ms, is_for_activation, true)
  if has_reply == nil then return core.result() end
  return reply
end

--- Sends a request to the wrapper of an activation (activation.lua), and waits for the reply. Raises like
--- `dozor.call`.
---@param pid dozor.Pid
---@param request table
---@param timeout_ms number
---@return any
function M.call_activation(pid, request, timeout_ms) return call(pid, request, timeout_ms, true) end

--- Runs an operation in a peer's coordinator. Raises the operation's error. Returns nil if the call times
--- out, if the peer is not connected, or if the peer loses its session or its lease before it replies.
---@param peer dozor.coordinator.Profile
---@param timeout_ms? number default infinity
---@return any
function M.call(peer, operation, argument, timeout_ms)
  local ok, reply = pcall(call, peer.pid, { operation, argument }, timeout_ms or "infinity", false)
  if ok then return reply end
  if core.is_refusal(reply) or not IS_PEER_LOST[reply.code] then error(reply, 0) end
end

return M
