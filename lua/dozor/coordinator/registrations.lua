--- registrations.lua - the shared supervisors of this node, from `supervisor.start_shared` to
--- `supervisor.stop`.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local claims = require "dozor.coordinator.claims"
local store = require "dozor.store.client"
local directory = require "dozor.coordinator.directory"
local errors = require "dozor.runtime.errors"
local expiry = require "dozor.coordinator.expiry"
local failures = require "dozor.coordinator.failures"
local first_placement = require "dozor.coordinator.first_placement"
local indexes = require "dozor.coordinator.indexes"
local lease_driver = require "dozor.coordinator.lease_driver"
local log = require "dozor.log"
local mover = require "dozor.coordinator.mover"
local peers = require "dozor.coordinator.peers"
local process = require "dozor.process"
local restart_counts = require "dozor.coordinator.restart_counts"
local requests = require "dozor.coordinator.requests"
local scan = require "dozor.coordinator.scan"
local shared_specs = require "dozor.routing.shared_specs"
local stops = require "dozor.coordinator.stops"
local tasks = require "dozor.runtime.tasks"
local units = require "dozor.coordinator.units"
local util = require "dozor.runtime.util"

local M = {}

local START_MS = 10000
local FIRST_SCAN_MS = 2000 -- see `await_scan`
local NEXT_START_MS = 2000
local me = peers.me

--- The registration of each share that the coordinator monitors.
local by_monitor = {}
local starting, started_at = 0, -math.huge
local began_at = 0 -- when `is_starting_shared` last became true

--- The errors of the supervisors that this node has stopped because of a conflict with another node, by name.
M.refused = {}

--- Removes the registration from this node's profile.
local function withdraw(registration)
  if me.registrations[registration.name] ~= registration then return end

  me.registrations[registration.name] = nil
  shared_specs.withdraw(registration.name)

  -- If a peer still has the supervisor, that peer's kind now applies.
  peers.kinds[registration.name] = nil
  for _, peer in ipairs(peers.list()) do
    local theirs = peer.registrations[registration.name]
    if theirs then peers.kinds[registration.name] = theirs.kind end
  end

  peers.announce()
end

local function stop_supervisor(registration)
  registration.is_stopping = true
  process.stop(registration.supervisor, "normal", "infinity")
  units.on_supervisor_down(registration)

  tasks.each(units.list(registration.name), function(unit)
    while unit.registration == registration and unit.state ~= "gone" do
      tasks.wait(claims.changed(unit))
    end
  end)
end

--- Forgets the kind of a stopped supervisor, unless some node has started it again.
---@param stop dozor.coordinator.Stop
function M.forget(stop)
  for _, profile in ipairs(peers.list_with_me()) do
    local registration = profile.registrations[stop.name]
    if registration and (profile == me or not stops.applies(stop, registration)) then return end
  end

  peers.kinds[stop.name] = nil
end

--- Stops this node's share, and waits until the records of its units are released. The records keep their
--- desired states. Does nothing if the share was started after the stop was saved.
---@param stop dozor.coordinator.Stop
---@return true
function M.stop(stop)
  local name, registration = stop.name, me.registrations[stop.name]
  if registration then
    if not stops.applies(stop, registration) then return true end
    withdraw(registration)
    stop_supervisor(registration)
  end

  M.refused[name] = nil
  restart_counts.forget(name)
  failures.clear_supervisor(units.key(name, false))
  M.forget(stop)
  return true
end

--- Saves a stop in the store, and returns it. A node that has not started the supervisor may be using another
--- store, so it asks a node that has started the supervisor to run `stop_everywhere` instead. If there is no
--- such node, the stop is not saved.
local function save_stop(name)
  while not me.registrations[name] do
    local node = peers.nodes_with(name, function() return true end)[1] -- the first verified node
    if not node then return stops.unsaved(name) end
    local stop = peers.call(peers.others[node], "stop", name)
    if stop then return stop end
  end

  return stops.save(me.registrations[name])
end

--- Applies a stop on each node that is not in the set `done` yet, and adds that node's coordinator to the
--- set. Skips the nodes that use a copy of the store. Returns false if some node that has a lease is still
--- not done.
local function stop_on_nodes(stop, done)
  local is_complete = true
  tasks.each(peers.list_with_me(), function(profile)
    if done[profile.pid] then return end
    if profile == me then
      done[profile.pid] = M.stop(stop)
    elseif peers.await_verified(profile.node) then
      done[profile.pid] = peers.call(profile, "stop_registration", stop)
    elseif not lease_driver.has_lease(profile.node) then
      local text = "a supervisor was not stopped on a node whose lease does not advance in this store"
      log.warn(text, { supervisor = stop.name, peer_node = profile.node })
      done[profile.pid] = true
    end

    if not done[profile.pid] and lease_driver.has_lease(profile.node) then is_complete = false end
  end)
  return is_complete
end

--- Stops a supervisor, and waits until every node has either stopped it or lost its lease. A node without a
--- lease finds the saved stop before it starts a unit.
---@param name string
---@return dozor.coordinator.Stop
function M.stop_everywhere(name)
  -- A host outside a cluster can reach no other node, so it stops only its own share, and saves nothing.
  if not core.is_clustered() then
    local own = stops.unsaved(name)
    M.stop(own)
    return own
  end

  local stop, done = save_stop(name), {}
  stop_on_nodes(stop, done)
  repeat
    lease_driver.await_lost_leases()
  until stop_on_nodes(stop, done)

  peers.broadcast("forget_registration", stop)
  return stop
end

--- Handles the last saved stop, which was just read from the store. The first stop that is read for a
--- registration counts as older than the registration, so only its token is noted. If a later read finds a
--- greater token, this node has missed a stop, and applies it now.
local function check_stop(registration, stop)
  if not registration.last_stop then
    registration.last_stop = stop.token
    if stop.token > 0 then peers.announce() end
  elseif stops.applies(stop, registration) and me.registrations[stop.name] == registration then
    log.info(
      "stopping a shared supervisor that was stopped while this node was away",
      { supervisor = stop.name }
    )
    M.stop(stop)
    peers.broadcast("forget_registration", stop)
  end
end

--- Looks for a saved stop now, and whenever the lease changes, until the registration is withdrawn.
local function watch_stops(registration)
  repeat
    local lease = me.lease or false
    if registration.checked_lease == lease then
      tasks.wait(peers.changed)
    else
      check_stop(registration, stops.read(registration, store.call))
      registration.checked_lease = lease
      peers.notify()
    end
  until me.registrations[registration.name] ~= registration
end

--- Whether this node has started the supervisor. First applies any saved stop that this node has missed.
--- Without that step, a new `start_shared` would find the old registration and do nothing. The missed stop
--- would be found later, and would end the supervisor although it came before that `start_shared`.
---@param name string
---@return boolean
function M.is_registered(name)
  local registration = me.registrations[name]
  if not registration or not registration.last_stop then return registration ~= nil end

  local stop = stops.read(registration, store.try)
  if stop then
    check_stop(registration, stop)
  else
    -- The store is down. Treat the registration as new, so that the next stop that `watch_stops` reads counts
    -- as older than this `start_shared`.
    registration.last_stop, registration.checked_lease = nil, nil
    peers.notify()
  end

  return me.registrations[name] ~= nil
end

--- Monitors a share. Must run in the coordinator's own process.
function M.watch(name)
  local registration = me.registrations[name]
  if registration then by_monitor[process.monitor(registration.supervisor)] = registration end
end

--- Handles a `down` message, if it is about a share.
function M.on_down(ref)
  local registration = by_monitor[ref]
  if not registration then return end

  by_monitor[ref] = nil
  withdraw(registration)
  units.on_supervisor_down(registration)
end

--- Waits for FIRST_SCAN_MS, which gives a scan (scan.lua) time to try to start the unit. Meanwhile the unit
--- stays in `scan.unstarted`, so it is reported as pending.
local function await_scan(key, registration)
  local deadline = core.now() + FIRST_SCAN_MS
  while core.now() < deadline and me.registrations[registration.name] == registration do
    if not scan.unstarted[key] then return end -- an update has removed the unit
    tasks.wait(peers.changed, deadline - core.now())
  end
end

--- Repeatedly requests the start of a unit. Stops when the unit is running, when no node has room for it, or
--- when a start fails. If a start fails, returns the error. Later attempts are left to scan.lua, which finds
--- the unit by the desired state in the unit's record.
---@param registration dozor.coordinator.Registration
---@param id string|false
---@param revives? true|"undo" see dozor.coordinator.Asked
---@param on_pause fun(cause: any) is called whenever the unit has to wait for a node or for its restart
---@return dozor.Error? failure
function M.await_first_start(registration, id, revives, on_pause)
  local key, failure = units.key(registration.name, id), nil
  while me.registrations[registration.name] == registration and not me.is_closed do
    if id and not registration.children[id] then break end -- an update has removed it

    local request = requests.new { name = registration.name, id = id, origin = me.node, revives = revives }
    local ok, outcome = pcall(directory.locate, "start", request) ---@type boolean, table
    if not ok and outcome.code ~= "noproc" then failure = outcome end
    if not ok or outcome.kind == "running" then break end

    scan.unstarted[key] = { cause = outcome.cause }
    if outcome.retry_in_ms then
      on_pause(outcome.cause)
      if outcome.full_nodes and units.leave_to_scan(request, outcome.full_nodes) then
        await_scan(key, registration)
        break
      end
      tasks.wait(peers.changed, outcome.retry_in_ms)
    end
  end

  scan.unstarted[key] = nil
  return failure
end

local function name_taken(name, text)
  local message = ("the name %s is already in use: %s"):format(name, text)
  return { code = "name_taken", name = name, message = message }
end

local KINDS = { units = "with per-child failover", tree = "as a single tree" }

--- Greets the node that has registered the name, because a name can arrive before that node's profile.
local function greet_owner(name)
  local owner = core.whereis_dest(name)
  local node = owner and core.node_of(owner)
  if node and node ~= core.node() then tasks.each({ node }, peers.greet, nil, START_MS) end
end

local function kind_conflict(registration, rival)
  local theirs = rival.registrations[registration.name]
  if theirs.kind == registration.kind then
    return name_taken(registration.name, rival.node .. " runs this supervisor, and the nodes share no store")
  end
  local text = "%s runs this supervisor %s, but this node would run it %s"
  return name_taken(registration.name, text:format(rival.node, KINDS[theirs.kind], KINDS[registration.kind]))
end

local function check_rivals(registration)
  local rival = peers.rival_of(registration)
  if rival then error(kind_conflict(registration, rival), 0) end
end

local function check_name(registration)
  check_rivals(registration)

  local owner = core.whereis_dest(registration.name)
  local is_shared_tree = registration.kind ~= "units" and peers.nodes_with(registration.name)[1]
  if owner and core.is_connected(owner) and not is_shared_tree then
    local text = "a process on %s registered it without using supervisor.start_shared"
    error(name_taken(registration.name, text:format(core.node_of(owner))), 0)
  end
end

--- Stops a supervisor that conflicts with the supervisor of the same name on a *rival* node
--- (`peers.rival_of`). The registration stays in this node's profile until its children have exited, so that
--- the rival does not start its own copies in the meantime.
local function yield_to_rival(registration)
  log.error("a shared supervisor cannot run on this node", { cause = M.refused[registration.name].message })
  stop_supervisor(registration)
  withdraw(registration)
end

--- Compares this node's supervisors with those of its peers. A node can start a supervisor before it has met
--- the other nodes, so call this whenever a profile arrives. Does not wait.
function M.compare_kinds()
  for name, registration in pairs(me.registrations) do
    local rival = peers.rival_of(registration)
    if rival and peers.takes_precedence(rival, me, name) and not M.refused[name] then
      M.refused[name] = kind_conflict(registration, rival)
      tasks.start(yield_to_rival, registration)
    end
  end
end

--- Logs a warning for each behaviour in the spec that this node lacks. That is not an error, because another
--- node may have the behaviour.
local function warn_of_missing_behaviors(registration)
  local seen = {}

  local function check(child)
    local name = child and child.behavior
    if not name or seen[name] then return end
    seen[name] = true

    if behaviors.has(name) then return end
    local text = "this node has no behaviour '%s'; children that use it can start only on other nodes%s"
    log.warn(text:format(name, behaviors.hint(name)), { supervisor = registration.name })
  end

  check(registration.template)
  for _, id in ipairs(registration.order) do
    check(registration.children[id])
  end
end

local function spec_error_in(err)
  while type(err) == "table" do
    if err.code == "invalid_spec" then return err end
    err = err.cause or err.reason
  end
end

--- Starts the listed units, and waits until each runs, has failed once, or must wait for a node or a
--- restart, but not beyond the deadline. If a start has raised `invalid_spec`, returns that error.
local function start_listed_units(registration, deadline)
  local ids = registration.kind == "units" and registration.order or { false } -- false is the whole tree
  local left, done, spec_error = #ids, {}, nil
  for _, id in ipairs(ids) do
    tasks.start(function()
      local is_counted = false

      local function count(failure)
        if is_counted then return end
        is_counted = true
        left = left - 1

        spec_error = spec_error or spec_error_in(failure)
        if failure and not spec_error then failures.note_start(units.key(registration.name, id), failure) end
        if left == 0 then tasks.wake(done) end
      end

      count(M.await_first_start(registration, id, true, count))
    end)
  end

  if left > 0 then tasks.wait(done, deadline - core.now()) end
  first_placement.finish(registration)

  while not (me.is_ready and registration.last_stop) and core.now() < deadline do
    if me.registrations[registration.name] ~= registration then break end
    tasks.wait(peers.changed, deadline - core.now())
  end

  return spec_error
end

--- Runs `start_listed_units`. If a start shows that the spec is invalid, stops the supervisor and raises
--- `invalid_spec`. Raises `name_taken` if this node has yielded the name to another node in the meantime.
local function start_children(registration, deadline)
  if not M.is_starting_shared() then began_at = core.now() end
  starting = starting + 1
  local spec_error = start_listed_units(registration, deadline)
  starting = starting - 1
  started_at = core.now()

  if M.refused[registration.name] then error(M.refused[registration.name], 0) end
  if not spec_error then return end
  M.stop(stops.unsaved(registration.name))
  error(spec_error, 0)
end

--- Starts the children of a supervisor from the config, and waits for them however long they take. The wait
--- ends early only if `start_deadline` has passed and this node cannot use the store. The start then
--- continues in the background once the store works. If it fails there, no caller is left to get the error,
--- so the node shuts down, as it does when a config's supervisor fails to start in time.
local function start_configured(registration)
  local is_awaited, failure = true, nil
  registration.is_starting = true
  tasks.start(function()
    while not me.is_ready and me.registrations[registration.name] == registration do
      tasks.wait(peers.changed)
    end

    local ok, err = pcall(start_children, registration, math.huge) ---@type boolean, any
    registration.is_starting = nil
    peers.notify()

    if not ok and not is_awaited and not core.is_stopping() then
      core.shutdown(1, ("shared supervisor %s: %s"):format(registration.name, errors.text(err)))
    end
    failure = not ok and err
  end)

  while registration.is_starting do
    local left_ms = registration.start_deadline - core.now()
    if left_ms <= 0 and not peers.can_serve(me) then break end
    tasks.wait(peers.changed, left_ms > 0 and left_ms or nil)
  end
  is_awaited = false

  if failure then error(failure, 0) end
end

--- Starts the background work that the registration's spec needs.
---@param registration dozor.coordinator.Registration
---@param before table the previous spec's fields; the tasks that were started for that spec keep running
function M.start_services(registration, before)
  local function has_workflows(fields) return fields.template and fields.template.keep_ms end

  if registration.kind == "units" then tasks.start(indexes.build, registration) end
  if has_workflows(registration) and not has_workflows(before) then
    tasks.start(expiry.watch, registration)
  end
  if registration.rebalance and not before.rebalance then tasks.start(mover.keep_balanced, registration) end
end

--- Adds a supervisor to this node's profile, and starts its listed units. Returns false if the node has
--- started that name already. Raises `name_taken` and `invalid_spec`.
---@param registration dozor.coordinator.Registration
---@return boolean
function M.start_shared(registration)
  first_placement.begin(registration)
  if me.registrations[registration.name] then return false end

  -- Another `start_shared` may register the name during either wait, so the check is repeated after each.
  local holders_ms = registration.start_deadline and registration.start_deadline - core.now() or START_MS
  lease_driver.await_holders(holders_ms) -- another node may have a conflicting registration
  if me.registrations[registration.name] then return false end

  -- Look for a conflicting registration on another node now, although `check_name` does so after
  -- `greet_owner`. If a partition cuts that node off during the greeting, this node forgets its registration,
  -- although it keeps running the supervisor.
  check_rivals(registration)
  greet_owner(registration.name)
  if me.registrations[registration.name] then return false end

  check_name(registration)
  warn_of_missing_behaviors(registration)

  M.refused[registration.name] = nil
  me.registrations[registration.name] = registration
  shared_specs.publish(registration)
  peers.announce()
  process.cast(me.pid, { "watch_supervisor", registration.name })

  lease_driver.start()
  tasks.start(watch_stops, registration)
  scan.wake()
  M.start_services(registration, {})
  tasks.start(first_placement.watch, registration)

  if registration.start_deadline then
    start_configured(registration)
  else
    start_children(registration, math.max(core.now(), registration.waits_until) + START_MS)
  end
  return true
end

--- Returns the name of a config's supervisor whose children have not started yet, or nil.
---@return string?
function M.starting_configured()
  for _, name in ipairs(util.sorted_keys(me.registrations)) do
    if me.registrations[name].is_starting then return name end
  end
end

--- Whether a `start_shared` is in progress, or has finished so recently that the script may go on to another
--- one.
---@return boolean
function M.is_starting_shared() return starting > 0 or core.now() - started_at < NEXT_START_MS end

--- Returns for how long `is_starting_shared` has been true, or nil if it is false.
---@return number?
function M.starting_ms() return M.is_starting_shared() and core.now() - began_at or nil end

--- Returns the kind of a shared supervisor and its shares on the connected nodes, or nil if no
--- connected node has started it.
---@param name string
---@return dozor.routing.Shared?
function M.describe(name)
  local supervisors, registration = {}, nil
  for i, node in ipairs(peers.nodes_with(name)) do
    registration = peers.get(node).registrations[name]
    supervisors[i] = registration.supervisor
  end
  if not registration then return nil end

  return {
    name = name,
    kind = registration.kind,
    supervisors = supervisors,
    has_template = registration.template ~= nil,
    strategy = registration.strategy,
    auto_shutdown = registration.auto_shutdown,
  }
end

return M
