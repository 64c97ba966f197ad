--- updates.lua - the coordinator's part of an update of this node's share (routing/shared_update.lua).
---
--- The share has already compared the specs, and has taken the new one. `take` copies the new spec to the
--- registration, and notes the work that is *due*: the children to add and to remove, and the *stale* units,
--- whose processes have an old spec or old code. `open` and `step` then stop, restart, move and start the
--- units. The notes outlive the process that directs the update, so if an update is cut short, the next one
--- finishes its work.

local core = require "dozor.core"
local claims = require "dozor.coordinator.claims"
local store = require "dozor.store.client"
local core_request = require "dozor.runtime.request"
local directory = require "dozor.coordinator.directory"
local errors = require "dozor.runtime.errors"
local failures = require "dozor.coordinator.failures"
local handover = require "dozor.planned.handover"
local mover = require "dozor.coordinator.mover"
local peers = require "dozor.coordinator.peers"
local process = require "dozor.process"
local registrations = require "dozor.coordinator.registrations"
local requests = require "dozor.coordinator.requests"
local scan = require "dozor.coordinator.scan"
local shared_specs = require "dozor.routing.shared_specs"
local spawn = require "dozor.runtime.spawn"
local tasks = require "dozor.runtime.tasks"
local units = require "dozor.coordinator.units"
local util = require "dozor.runtime.util"

local M = {}

local AT_ONCE = 500
local SPEC_FIELDS = util.words [[children order template idle_timeout_ms max_children keep_ids_ms strategy
  auto_shutdown rebalance selects_root needs_match]]
local IS_NO_CRASH = util.set_of { "normal", "shutdown", "idle", "fenced", "superseded", "noconnection" }
--- The errors of a start whose child has been stopped or removed.
local IS_NOT_WANTED = util.set_of { "noproc", "child_not_found", "supervisor_not_found" }
local LACKS_NODE = util.set_of { "no_available_node", "noconnection" }
local me = peers.me

---@class dozor.coordinator.UpdateState the state of the updates of one registration
---@field registration dozor.coordinator.Registration
---@field updater? dozor.Pid the process that is updating the share; other updates wait
---@field turn table a condition that is signalled when the updater has finished
---The work that is still to be done, by child id. "restore" is a start that an undo has to make.
---@field due table<string|false, "start"|"restore"|"remove">
---@field stale table<dozor.coordinator.Unit, dozor.coordinator.Stale> the units that must restart
---@field is_undoing? boolean `stale` comes from an undo
---The units whose restart has failed. Their operations stay open, which keeps their callers waiting.
---@field failed dozor.coordinator.Unit[]
---The removed units that have been stopped. Their operations stay open, which keeps their callers waiting,
---until it is known whether the update succeeds.
---@field removed dozor.coordinator.Unit[]
---@field removal? table a condition that is signalled when `prepare_removal` ends
---@field crashed any[] the ids of the units that have crashed while the last update watched them
---For an undo: the fields of the old spec, and the process that may undo the update.
---@field before? { owner: dozor.Pid, fields: table }
---@field run? dozor.coordinator.UpdateRun

---@class dozor.coordinator.Stale
---@field pid? dozor.Pid the process with the old spec or code; a later process needs no restart
---@field behavior? string
---@field moves? boolean the spec excludes this node

---@type table<dozor.coordinator.Registration, dozor.coordinator.UpdateState>
local update_states = {}

local function update_state_of(name)
  for registration in pairs(update_states) do
    if me.registrations[registration.name] ~= registration then update_states[registration] = nil end
  end

  local registration = me.registrations[name]
    or units.fail({ name = name, id = false }, "supervisor_not_found", "has no supervisor on this node")
  update_states[registration] = update_states[registration]
    or {
      registration = registration,
      turn = {},
      due = {},
      stale = {},
      failed = {},
      crashed = {},
      removed = {},
    }
  return update_states[registration]
end

--- Returns the ids of the units that the spec lists; false is a whole tree.
---@return any[]
local function listed_ids(registration)
  return registration.kind == "units" and registration.order or { false }
end

local function code_of(reason) return type(reason) == "table" and reason.code or reason end

--- Waits until the unit is no longer starting. With `is_supervisor`, also waits until its operation is over.
local function await_start(unit, is_supervisor)
  if unit.state == "restarting" and unit.retry_at <= core.now() then tasks.wait(claims.changed(unit)) end

  local function has_operation() return unit.operation and unit.state ~= "stopped" end
  while unit.state == "starting" or (is_supervisor and has_operation()) do
    tasks.wait(claims.changed(unit))
  end
end

--- Waits for the starts that are in progress. For the units that are trees or nested supervisors, also waits
--- for their operations. An update needs this because it can inspect a unit's code or nested spec only while
--- the unit is running.
---@param name string
function M.await_starts(name)
  local registration = update_state_of(name).registration
  for _, unit in ipairs(units.list(name)) do
    await_start(unit, not unit.id or (registration.children[unit.id] or {}).has_inline_spec)
  end
end

--- Returns the errors of the listed units that have failed to start, by path. Considers only the units that
--- are supervisors, or whose behaviour is in `args.behaviors`. With `args.waits`, first waits for each such
--- unit's operation, unless the store is unavailable.
---@param args { behaviors: table<string, any>, waits: boolean? }
function M.failed_starts(args)
  local failed = {}
  for _, registration in ipairs(util.sorted_values(me.registrations, "name")) do
    for _, id in ipairs(listed_ids(registration)) do
      local info = registration.children[id] or { is_supervisor = not id }
      if info.is_supervisor or args.behaviors[info.behavior] then
        local key, unit = units.key(registration.name, id), units.find { name = registration.name, id = id }
        if unit and args.waits and not store.current_error() then await_start(unit, true) end

        local cause = (scan.failure(key) or {}).cause
        failed[key] = code_of(cause) == "child_start_failed" and cause or nil
      end
    end
  end
  return failed
end

--- Waits until no other update of the supervisor is running on this node, and makes `args.updater` the
--- current updater. Then calls `await_starts`.
---@param args { name: string, updater: dozor.Pid }
function M.begin(args)
  local state = update_state_of(args.name)
  while state.updater and core.alive_local(state.updater) do
    tasks.wait(state.turn, directory.ROUND_MS) -- the timeout is for an updater whose worker has died
  end

  state.updater = args.updater
  M.await_starts(args.name)
end

local function fail_as_stopped(name)
  units.fail({ name = name, id = false }, "supervisor_not_found", "has stopped during the update")
end

--- Lets the next update begin. Raises `supervisor_not_found` if the supervisor has stopped meanwhile. Also
--- raises it if this node has begun to move its children away for a shutdown, because those children start
--- with the spec of their new node, and not with the updated one.
---@param name string
function M.finish(name)
  local state = update_state_of(name)
  state.updater = nil
  tasks.wake(state.turn)
  if state.registration.is_stopping or me.is_closed then fail_as_stopped(name) end
end

--- Checks the ids that an update adds. In the result, `taken` is an id that is already used by a child that
--- was added at run time, on any node. `unstarted` lists the ids that an earlier update added but never
--- started.
---@param args { name: string, ids: string[] }
---@return { taken: string?, unstarted: string[] }
function M.check_added(args)
  local result = { unstarted = {} }
  for id, due in pairs(update_state_of(args.name).due) do
    if id and due ~= "remove" then table.insert(result.unstarted, id) end
  end
  table.sort(result.unstarted)

  tasks.each(args.ids, function(id)
    local record = store.try("read", units.key(args.name, id))
    if record and record.args and not shared_specs.is_mark(record.args) then result.taken = id end
  end, AT_ONCE)
  return result
end

-- ------------------------------------------------------------------------------------------ taking a spec --

local function copy_spec_fields(target, source)
  for _, field in ipairs(SPEC_FIELDS) do
    target[field] = source[field]
  end
  return target
end

--- Gives the registration the fields of another spec, and notifies the peers.
local function replace_fields(state, fields, start)
  local registration = state.registration
  local before = copy_spec_fields({}, registration)
  copy_spec_fields(registration, fields)

  -- A greater `updated_at` means a newer spec (`is_misplaced` in directory.lua). A peer's clock may be ahead
  -- of this node's, so the new value must exceed the peers' values too.
  registration.updated_at = math.max(core.wall_ms(), (registration.updated_at or 0) + 1)
  for _, peer in ipairs(peers.list()) do
    local theirs = peer.registrations[registration.name]
    registration.updated_at = math.max(registration.updated_at, (theirs and theirs.updated_at or 0) + 1)
  end

  registration.is_announced = nil
  registration.removed = registration.removed or {}

  if registration.kind == "units" then
    for id in pairs(before.children) do
      if not fields.children[id] then
        state.due[id], registration.removed[id] = "remove", true
      end
    end
    for id in pairs(fields.children) do
      if not before.children[id] then
        state.due[id], registration.removed[id] = start, nil
      end
    end
  end

  shared_specs.publish(registration)
  peers.announce()
  registrations.start_services(registration, before)
end

--- Ends the operations of the units whose restart has failed, so that any node may start them again.
local function release_failed(state)
  for _, unit in ipairs(state.failed) do
    units.end_operation(unit)
  end
  state.failed = {}
end

--- Releases the removed units. Marks their records first, unless the spec lists them again.
local function release_removed(state)
  local removed = state.removed
  state.removed = {}
  tasks.each(removed, function(unit)
    if state.due[unit.id] == "remove" then units.mark_removed(unit) end
    claims.release(unit)
  end, AT_ONCE)
end

--- Applies an update, or its undo, to the registration, and notes which units must restart. `changes` is the
--- share's reply to the update, and `owner` is the process that may undo it. Returns the running units that
--- are supervisors and need an update of their own. Does not wait.
---@param args { name: string, owner: dozor.Pid, fields: table?, is_undo: boolean?, changes: table[] }
---@return dozor.planned.Visit[]
function M.take(args)
  local state = update_state_of(args.name)
  local registration = state.registration
  local before = state.before and state.before.owner == args.owner and state.before ---@type any
  local is_first, restores_old_spec = args.fields and not before, args.is_undo and before
  if is_first then
    before = { owner = args.owner, fields = copy_spec_fields({}, registration) }
    state.before = before
  end

  if args.fields then replace_fields(state, args.fields, "start") end
  if restores_old_spec then
    replace_fields(state, before.fields, "restore")
    state.before = nil
    tasks.start(release_removed, state) -- so that any node's undo can start the removed units again
  end
  if args.fields or restores_old_spec then units.refresh_weights(registration) end

  -- Forget the stale units if there is a new spec, because `changes` then lists every process that differs
  -- from that spec. Also forget them when an undo follows an update, or the reverse. The undo of a reload
  -- calls `take` twice, and the second call only adds processes with outdated code to the existing set.
  if args.fields or args.is_undo ~= state.is_undoing then state.stale = {} end
  state.is_undoing = args.is_undo

  local nested = {}
  for _, change in ipairs(args.changes) do
    local unit = change.id
      and units.find { name = args.name, id = registration.kind == "units" and change.id }
    if unit and change.action == "restart" then
      local moves = change.moves or (state.stale[unit] or {}).moves
      state.stale[unit] = { pid = unit.pid, behavior = change.behavior, moves = moves }
    elseif unit and change.action == "nested" and unit.pid then
      local visit = { pid = unit.pid, is_nested = true, is_root = not unit.id, may_wait = true }
      table.insert(nested, util.merge(visit, change))
    end
  end
  return nested
end

-- ----------------------------------------------------------------------------------------------- applying --

---@class dozor.coordinator.ApplyArgs
---@field name string
---@field owner dozor.Pid the process that may undo the update
---@field is_undo? boolean
---@field purpose "reload"|"update"
---@field starts_all? boolean start every listed unit

---One update or undo. It is kept after the step "close", because a reload may still run the step "check".
---@class dozor.coordinator.UpdateRun
---@field state dozor.coordinator.UpdateState
---@field is_undo? boolean go on after a failure
---@field purpose "reload"|"update"
---@field watcher dozor.Pid
---@field owner dozor.Pid
---@field stale dozor.coordinator.Unit[]
---@field failed_before dozor.coordinator.Unit[]
---@field started { id: string|false, pid: dozor.Pid }[]
---@field failure? dozor.Error the first failure
---@field has_failed table a condition that is signalled when `failure` is set

local function note_failure(run, id, cause, has_crashed)
  if run.failure then return end

  run.failure = cause
  if code_of(cause) ~= "child_start_failed" then
    local request = { name = run.state.registration.name, id = id }
    local text = "failed to start: " .. errors.reason_text(cause)
    run.failure = select(2, pcall(units.fail, request, "child_start_failed", text, cause))
    run.failure.has_crashed = has_crashed
  end

  tasks.wake(run.has_failed)
end

--- Given the exit of a monitored process, returns the reason if the exit was a crash. Returns nil for any
--- other exit, and for a crash that does not count towards the restart limit.
local function crash_of(name, id, pid, reason)
  if IS_NO_CRASH[code_of(reason)] then return nil end

  local profile = peers.get(core.node_of(pid))
  local registration = profile and profile.registrations[name]

  local function ask(operation)
    if not registration then return {} end
    local ok, reply = pcall(core_request.call, registration.supervisor, operation, id or name)
    return ok and reply or {}
  end

  -- The share is notified of an exit just after the monitors are, so this request may reach the share first.
  -- Ask again until the share no longer lists the old pid.
  local child
  repeat
    child = ask(core_request.CHILD)
  until child.pid ~= pid

  if reason == "noproc" then reason = child.last_exit end -- it exited before it was monitored
  if IS_NO_CRASH[code_of(reason)] or ask(core_request.CHILD_DETAILS).is_exit_ignored then return nil end
  return reason
end

--- The body of a process that monitors the started children, until it receives "stop" or the owner exits.
local function watch_children(run)
  local ids, owner_ref = {}, process.monitor(run.owner)
  while true do
    local message = process.receive()
    if message == "stop" or message.ref == owner_ref then return end

    if message.type == "down" then
      local id = ids[message.ref]
      local reason = crash_of(run.state.registration.name, id, message.pid, message.reason)
      if reason then
        table.insert(run.state.crashed, id)
        note_failure(run, id, reason, true)
      end
    else
      ids[process.monitor(message.pid)] = message.id
    end
  end
end

local function watch(run, id, pid)
  table.insert(run.started, { id = id, pid = pid })
  process.send(run.watcher, run.started[#run.started])
  return true
end

--- Stops a removed child if it runs here, and marks its record unless another node owns the record.
local function remove(run, id)
  local request = requests.new { name = run.state.registration.name, id = id, change = "remove" }
  local key = units.key(request.name, id)
  repeat
    local seen = not units.find(request) and (store.try("look_up", key) or { token = 0 })
    local is_not_ours = seen and (seen.token == 0 or seen.lease and seen.lease ~= me.lease)
  until is_not_ours or units.change(request).kind ~= "retry_now"

  scan.unstarted[key] = nil
  failures.clear_start(key)
end

local function keep_starting(registration, id, revives)
  local key = units.key(registration.name, id)
  local failure = registrations.await_first_start(registration, id, revives, function() end)
  if failure then failures.note_start(key, failure) end
end

--- Starts a child on any node, unless it is running or stopped, and watches its process. If no node can take
--- the child, the update does not fail: the child becomes pending, and a task keeps trying to start it.
local function start(run, id, revives)
  local registration = run.state.registration
  local request = requests.new { name = registration.name, id = id, origin = me.node, revives = revives }
  local ok, outcome = pcall(directory.locate, "start", request) ---@type boolean, table
  if not ok then return IS_NOT_WANTED[outcome.code] or note_failure(run, id, outcome) end

  -- The process may have crashed already. Only the outcome can show that for a temporary child, because no
  -- supervisor remembers its exit.
  local reason = outcome.exit_reason
  if reason and not IS_NO_CRASH[code_of(reason)] then return note_failure(run, id, reason, true) end
  if outcome.kind == "running" then return watch(run, id, outcome.pid) end
  if outcome.cause and not LACKS_NODE[code_of(outcome.cause)] then
    return note_failure(run, id, outcome.cause)
  end

  local key = units.key(registration.name, id)
  if scan.unstarted[key] then return end
  scan.unstarted[key] = { cause = outcome.cause }
  if outcome.cause then failures.note_start(key, outcome.cause) end
  tasks.start(keep_starting, registration, id, revives)
end

--- Handles a stale unit that was restarted or moved by something other than this update. That start already
--- used the new code, so its failure fails the update, and otherwise its process is watched like any other.
local function watch_earlier_restart(run, unit)
  local err = unit.restart_error
  if err then return not IS_NOT_WANTED[err.code] and note_failure(run, unit.id, err) end
  if unit.pid then return watch(run, unit.id, unit.pid) end
  return unit.next_pid and watch(run, unit.id, unit.next_pid)
end

local function restart(run, unit, stale_pid)
  local function is_due() return not (unit.pid and stale_pid) or unit.pid == stale_pid end
  if not mover.prepare_restart(unit, is_due) then return watch_earlier_restart(run, unit) end

  local ok, result = pcall(units.restart, unit, run.is_undo and "undo" or run.purpose) ---@type boolean, any
  if ok or IS_NOT_WANTED[result.code] or not claims.has_lease(unit) then
    units.end_operation(unit)
    return ok and result and watch(run, unit.id, result)
  end

  table.insert(run.state.failed, unit)
  note_failure(run, unit.id, result)
end

local function move(run, unit)
  local result = mover.displace(unit) or {}
  local is_moved, cause = result.kind == "moved", result.kind == "failed" and result.cause
  if unit.has_finished then return end

  if cause and not LACKS_NODE[code_of(cause.cause)] then return note_failure(run, unit.id, cause) end

  -- `start` finds and watches a unit that has moved. An always-on unit that found no node becomes pending.
  if is_moved or unit.mode == "always_on" then start(run, unit.id) end
  return is_moved
end

--- Calls `fn(id, due)` for the entries of `state.due`: for the removals if `is_removal` is true, and
--- otherwise for the starts. An entry is deleted just before its call. After a failure, an update skips the
--- remaining entries, which stay due, but an undo goes on.
local function for_each_due(run, is_removal, fn)
  local entries = run.state.due
  tasks.each(util.sorted_keys(entries), function(id)
    local due = entries[id]
    if (due == "remove") ~= is_removal or run.failure and not run.is_undo then return end
    entries[id] = nil
    fn(id, due)
  end, AT_ONCE)
end

--- Stops the removed children that run on this node. Their operations are left open, so that messages to
--- these children wait until the update has succeeded or has been undone.
local function stop_removed(state)
  local is_stopped = util.set_of(state.removed)
  tasks.each(units.list(state.registration.name), function(unit)
    if state.due[unit.id] ~= "remove" or is_stopped[unit] or not units.begin_operation(unit, "change") then
      return
    end

    mover.prepare_stop(unit, core.now() + core.shutdown_timeout_ms)
    units.stop(unit)
    table.insert(state.removed, unit)
  end, AT_ONCE)
end

local function remove_due(run)
  release_removed(run.state)
  for_each_due(run, true, function(id) remove(run, id) end)
end

--- Tries to start the listed units that this node knows to be down, because the new spec may have fixed them.
--- These units were down before the update, so the update does not fail if they fail again.
local function retry_down(registration, failed)
  local ids = {}
  for _, id in ipairs(listed_ids(registration)) do
    if scan.failure(units.key(registration.name, id)) then table.insert(ids, id) end
  end
  for _, unit in ipairs(failed) do
    if unit.mode == "always_on" then table.insert(ids, unit.id) end
  end

  tasks.each(ids, function(id)
    local ok, outcome =
      pcall(directory.locate, "start", requests.new { name = registration.name, id = id, origin = me.node })
    if ok and outcome.pid then failures.clear_start(units.key(registration.name, id)) end
  end, AT_ONCE)

  scan.wake()
end

--- Spawns a process that releases the failed and the removed units when `owner` exits. `owner` is the process
--- that could undo the update. Until it exits, calls to these units keep waiting, because an undo may still
--- restore them. If an undo or a later update has released the units first, the spawned process does nothing.
local function release_when_owner_exits(state, owner)
  local failed = state.failed
  spawn.hidden(function()
    process.monitor(owner)
    process.receive()
    if state.failed ~= failed then return end

    for _, unit in ipairs(failed) do -- there was no undo, so the next update must try them
      if unit.mode == "always_on" then state.due[unit.id] = state.due[unit.id] or "start" end
    end
    release_failed(state)
    release_removed(state)
  end)
end

--- Stops the removed children ahead of `open`. A reload does this on all nodes first. Otherwise one node
--- could start the added children while the removed ones still run on another node.
---@param args { name: string, owner: dozor.Pid }
function M.stop_removed(args)
  local state = update_state_of(args.name)
  stop_removed(state)
  if state.removed[1] then release_when_owner_exits(state, args.owner) end
end

--- Stops the removed units. Returns a visit for each stale unit, which the step "turn" then restarts or
--- moves.
---@param args dozor.coordinator.ApplyArgs
---@return dozor.planned.Visit[]
function M.open(args)
  local state = update_state_of(args.name)
  local registration = state.registration
  if state.run then process.send(state.run.watcher, "stop") end

  if args.starts_all then
    for _, id in ipairs(listed_ids(registration)) do
      state.due[id] = "start"
    end
  end

  -- If a child crashed during the update and is waiting for its restart, the undo restarts it at once.
  if args.is_undo then
    for _, id in ipairs(state.crashed or {}) do
      local unit = state.due[id] ~= "remove" and units.find { name = args.name, id = id }
      if unit and not unit.pid then state.stale[unit] = state.stale[unit] or {} end
    end
  end
  state.crashed = {}

  local run = { state = state, is_undo = args.is_undo, owner = args.owner, started = {}, has_failed = {} }
  run.purpose = args.purpose
  state.run, run.failed_before, run.stale = run, state.failed, {}
  run.watcher = spawn.hidden(function()
    watch_children(run)
    -- Drop the list of the started children, because `state` keeps the run until the next update.
    run.started = {}
  end)

  release_failed(state)
  if args.is_undo then release_removed(state) end
  stop_removed(state)

  tasks.each(registration.kind == "units" and registration.order or {}, function(id)
    local unit = units.find { name = args.name, id = id }
    if unit then units.refresh_mode(unit) end
  end, AT_ONCE)

  for unit in pairs(state.stale) do
    table.insert(run.stale, unit)
  end
  table.sort(run.stale, function(a, b) return a.key < b.key end)

  local visits = {}
  for i, unit in ipairs(run.stale) do
    visits[i] = { index = i, kind = state.stale[unit].behavior or "", may_wait = true }
  end
  return visits
end

local steps = {} -- see dozor.planned.Target

function steps.turn(run, index)
  if run.failure and not run.is_undo then return end

  local unit = run.stale[index]
  local stale = run.state.stale[unit]
  run.state.stale[unit] = nil

  if stale.moves then return move(run, unit) end
  return restart(run, unit, stale.pid)
end

function steps.start_added(run)
  local count = #run.started

  -- An undo must start the units that the update failed to restart, or report that it could not.
  if run.is_undo then
    for _, unit in ipairs(run.failed_before or {}) do
      if unit.mode == "always_on" then run.state.due[unit.id] = run.state.due[unit.id] or "restore" end
    end
  end

  for_each_due(run, false, function(id, due) start(run, id, due == "restore" and "undo" or true) end)
  if run.is_undo or not run.failure then retry_down(run.state.registration, run.failed_before) end
  return #run.started > count
end

function steps.check(run, wait_ms)
  if not run.failure then tasks.wait(run.has_failed, wait_ms) end

  local supervisors = {}
  tasks.each(run.started, function(child)
    if pcall(core_request.call, child.pid, core_request.IS_SUPERVISOR) then
      table.insert(supervisors, child.pid)
    end
  end, AT_ONCE)
  return supervisors
end

function steps.close(run, has_failed)
  local state = run.state
  run.stale = {}

  if run.is_undo then release_failed(state) end
  if run.is_undo or not has_failed then remove_due(run) end
  if state.failed[1] or state.removed[1] then release_when_owner_exits(state, run.owner) end
end

--- Runs one step of the open update. Once a child has failed to start or has crashed, every step except
--- "close" raises `child_start_failed`. An undo must go on after a failure, so it raises only in the step
--- "close".
---@param args { [1]: string, [2]: string, [3]: any } the supervisor, the step and its argument
function M.step(args)
  local name, step, value = unpack(args, 1, 3)
  local run = update_state_of(name).run
  if not run then return fail_as_stopped(name) end

  local result = steps[step](run, value)

  local reports_failure = step ~= "close"
  if run.is_undo then reports_failure = step == "close" end
  if run.failure and reports_failure then error(run.failure, 0) end
  return result
end

--- Runs the handover of all this node's children of a supervisor that is about to be removed. Every node
--- requests this handover, so a request that arrives while it is in progress only waits for its end.
---@param name string
---@return true
function M.prepare_removal(name)
  local state = me.registrations[name] and update_state_of(name)
  if state and state.removal then
    tasks.wait(state.removal)
  elseif state then
    state.removal = {}
    local ok, err = pcall(handover.prepare_removal, state.registration.supervisor)
    tasks.wake(state.removal)
    state.removal = nil
    if not ok then error(err, 0) end
  end
  return true
end

--- Prepares all children on all connected nodes for their supervisor's removal. Then stops the listed ones,
--- and marks them as removed.
---@param name string
function M.remove_listed(name)
  tasks.each(peers.list_with_me(), function(profile)
    if profile == me then
      M.prepare_removal(name)
    elseif profile.registrations[name] then
      peers.call(profile, "prepare_removal", name)
    end
  end)

  local registration = me.registrations[name]
  tasks.each(registration and registration.kind == "units" and registration.order or {}, function(id)
    -- Errors are ignored. The change fails if a peer has already stopped the supervisor, and that peer has
    -- then marked the record itself.
    pcall(directory.locate, "change", requests.new { name = name, id = id, change = "remove" })
  end, AT_ONCE)
end

return M
