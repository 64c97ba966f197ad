--- units.lua - runs the units of shared supervisors on this node. A *unit* is what fails over as one piece: a
--- single child of a shared supervisor, or the supervisor's whole tree. lifecycle.lua defines a unit's states
--- and operations, and coordinator_process.lua the other terms.
---
--- The life of a unit on the node that directory.lua or mover.lua has chosen:
---   1. `start` checks that this node can take the unit (`refusal`), and adds it with the operation "start".
---      Later requests for the unit find it, and wait for the same outcome (`await_outcome`).
---   2. `claim_and_start` claims the record in the store. From then on, no other node can start the unit.
---   3. `submit` asks the share for a process.
---   4. A behaviour's process gets its *grant*: the claimed record, with the token that a save needs. It
---      comes with the start (`attach_grant`), or the process asks for it (`grant`).
---   5. The share restarts the process after a crash, and reports that (`on_report`). The record
---      stays with this node.
---   6. When the process has exited for good, `clean_up` releases the record. A move or a `change` calls
---      `stop` and releases the record itself. After the loss of the lease, `fence` releases nothing.
---
--- To *mark* a record is to write its desired state. The scan starts a unit that is marked "always" whenever
--- its record is free. A unit that is marked "stopped" starts only by hand. The exception is a child that an
--- update has removed, which starts when a spec lists it again (`revive`). An on-demand unit runs and sleeps
--- without a mark.

local core = require "dozor.core"
local admission = require "dozor.coordinator.admission"
local behaviors = require "dozor.runtime.behaviors"
local capacity = require "dozor.coordinator.capacity"
local claims = require "dozor.coordinator.claims"
local store = require "dozor.store.client"
local core_request = require "dozor.runtime.request"
local eager_saves = require "dozor.coordinator.eager_saves"
local errors = require "dozor.runtime.errors"
local eviction = require "dozor.coordinator.eviction"
local lease_driver = require "dozor.coordinator.lease_driver"
local lifecycle = require "dozor.coordinator.lifecycle"
local paths = require "dozor.runtime.path"
local pauses = require "dozor.coordinator.pauses"
local peers = require "dozor.coordinator.peers"
local process = require "dozor.process"
local process_claims = require "dozor.coordinator.process_claims"
local requests = require "dozor.coordinator.requests"
local shared_specs = require "dozor.routing.shared_specs"
local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local table_new = require "table.new"

local M = {}

local DEFAULT_MAX_CHILDREN = 100000
--- A larger record is not sent along with the start, because thousands could fill the supervisor's mailbox.
local MAX_ATTACHED_BYTES = 4096
local ACTIVATION_STAY = core.constants().ACTIVATION_STAY
local REMOVED, REMOVED_WHILE_STOPPED = shared_specs.REMOVED, shared_specs.REMOVED_WHILE_STOPPED
local me = peers.me

---@class dozor.coordinator.Unit: dozor.coordinator.Claim this node's entry for a unit
---@field id string|false the child's id, or false for a whole tree
---@field registration dozor.coordinator.Registration of the unit's supervisor
---A unit that is on demand starts for a message or an alarm, and *sleeps* when it is idle: its process exits,
---and its record is released. "temporary" is an always-on unit whose `restart` is temporary: it runs once.
---@field mode? "on_demand"|"always_on"|"temporary"
---@field desired_state? dozor.store.DesiredState the record's desired state
---@field args? string the record's saved arguments
---@field spec? dozor.ChildSpec of a child that was added at run time to a supervisor without a template
---@field weight? integer what the unit adds to this node's load; nil if the unit has never had a weight
---@field record? dozor.store.Record read for the start, and kept until it is given to the first process
---@field is_durable? boolean the process saves its state in the record
---@field has_finished? true the last process finished its work by itself, perhaps while it was being stopped
---Why the unit's next process has failed to start, in a requested restart or in a move. Such a failure ends
---the unit.
---@field restart_error? dozor.Error
---@field next_pid? dozor.Pid after a move, the unit's process on the new node
---@field was_handed_over? true a handover has begun, so the processes may have set messages aside
---@field has_work? boolean the last process has left alarms or messages that are due
---@field is_forgotten? boolean the last process has called `dozor.forget`, and the unit is on demand
---@field used_at? number a time at which an on-demand unit is known to have been used; see eviction.lua
---@field outcome? dozor.coordinator.Outcome the outcome of a failed start, which every waiting request gets

--- A unit's process sends this with its request for the record.
---@alias dozor.coordinator.Traits { is_durable: boolean }

--- Returns the key of a unit's record, which is the unit's path.
---@param name string
---@param id string|false
---@return string
function M.key(name, id)
  if not id then return paths.escape(name) end
  return paths.join(paths.escape(name), id)
end

---@return dozor.coordinator.Unit?
local function get(key)
  local claim = claims.get(key) --[[@as dozor.coordinator.Unit?]]
  if claim and claim.kind == "unit" then return claim end
end

--- Returns the requested unit, if this node has it.
---@param request dozor.coordinator.UnitName
---@return dozor.coordinator.Unit?
function M.find(request) return get(M.key(request.name, request.id)) end

--- Returns this node's units, sorted by key.
---@param name? string only the units of this supervisor
---@return dozor.coordinator.Unit[]
function M.list(name)
  return claims.list(function(claim)
    if claim.kind ~= "unit" then return false end
    return not name or claim.registration.name == name
  end)
end

--- Raises an error about the requested unit.
---@param request dozor.coordinator.UnitName
function M.fail(request, code, message, cause)
  local text = ("%s %s"):format(M.key(request.name, request.id), message)
  local id = request.id or nil
  error({ code = code, message = text, supervisor_id = request.name, child_id = id, cause = cause }, 0)
end

--- Whether the registration under which the unit was started is still current. False after the supervisor has
--- stopped on this node, even if it has been started again since.
---@param unit dozor.coordinator.Unit
---@return boolean
function M.is_registered(unit) return me.registrations[unit.registration.name] == unit.registration end

--- Whether the unit is listed in its supervisor's spec, or is a whole tree. Any other unit is *dynamic*.
local function is_listed(unit) return not unit.id or unit.registration.children[unit.id] ~= nil end

local function call_supervisor(unit, code, value)
  return core_request.call(unit.registration.supervisor, code, value)
end

--- Returns the id under which the share knows the unit.
local function child_id(unit) return unit.id or unit.registration.name end

-- --------------------------------------------------------------------------------------------- the record --

--- Adds a unit in the state "claiming". The caller must run the operation.
---@return dozor.coordinator.Unit
local function add(key, request, operation)
  local unit = lifecycle.new(key, "unit", me.lease, operation) --[[@as dozor.coordinator.Unit]]
  unit.id = request.id
  unit.registration = me.registrations[request.name]
  claims.add(unit)
  return unit
end

--- Copies the record's desired state and arguments to the unit. An assignment of nil would make the table
--- grow, so a field that stays absent is not written.
local function note_desired_state(unit, desired_state, args)
  if unit.desired_state or desired_state then unit.desired_state = desired_state or nil end
  if unit.args or args then unit.args = args or nil end
end

--- Claims the record like `claims.acquire`, and notes its desired state in the unit.
local function acquire(unit, seen_token, was_released)
  local record, seen = claims.acquire(unit, seen_token, was_released)
  if not record then return nil, seen end
  note_desired_state(unit, record.desired_state, record.args)
  return record
end

--- Writes the desired state and the arguments, unless the record already has these values. Returns false if
--- this node has lost the record.
local function set_desired_state(unit, desired_state, args, clears_alarms)
  local is_unchanged = unit.desired_state == (desired_state or nil) and unit.args == (args or nil)
  if is_unchanged and not clears_alarms then return true end

  if not claims.set_desired_state(unit, desired_state, args or false, clears_alarms or false) then
    return false
  end
  note_desired_state(unit, desired_state, args)
  return true
end

--- Marks the record so that the unit is not started again automatically. A listed unit is marked "stopped",
--- because every node that starts the supervisor requests the start of all listed units. For a dynamic child,
--- it is enough to clear the desired state.
local function mark_finished(unit, clears_alarms)
  local desired_state = is_listed(unit) and "stopped"
  return set_desired_state(unit, desired_state, false, clears_alarms)
end

--- Whether the unit is a listed temporary child, which must run only once. Its record is marked as stopped
--- before it starts. If the mark were written at its exit, the loss of its node would leave the record
--- unmarked, and the child could run again.
local function is_listed_temporary(unit) return unit.mode == "temporary" and is_listed(unit) end

--- Asks the share to stop the process. `on_report` learns of the exit.
local function terminate(unit, reason)
  pcall(call_supervisor, unit, core_request.TERMINATE_CHILD, { id = child_id(unit), reason = reason })
end

--- Returns the record for a new process, or nil if this node has lost it.
local function record_for_process(unit)
  -- The first process gets the record that was read for the start.
  local record = unit.record
  if record then
    unit.record = nil
    return record
  end

  -- After a crash the record is claimed again, so that the store rejects a late save of the crashed process.
  if claims.owns(unit) and lifecycle.has_process(unit) then return claims.acquire(unit, unit.token) end
end

--- Whether `grant` can reply without waiting for the store.
---@param key string
---@return boolean
function M.has_record(key)
  local unit = get(key)
  return unit ~= nil and unit.record ~= nil
end

--- Prepares the unit for a new process, and turns the record into that process's grant.
---@param traits dozor.coordinator.Traits
---@return dozor.coordinator.Grant
local function new_grant(unit, record, traits)
  -- The optional fields are written only if they change, because even a nil would make the table grow.
  unit.has_activation = true
  unit.is_durable = traits.is_durable
  if unit.has_work then unit.has_work = nil end
  if unit.is_forgotten then unit.is_forgotten = nil end

  local grant = record --[[@as dozor.coordinator.Grant]]
  local registration, pause_ms = unit.registration, pauses.before_work(unit.key, unit.has_run)
  if unit.mode == "on_demand" then grant.idle_ms = registration.idle_timeout_ms or math.huge end
  if registration.keep_ids_ms then grant.keep_ids_ms = registration.keep_ids_ms end
  if pause_ms then grant.pause_ms = pause_ms end
  if is_listed(unit) then grant.is_listed = true end
  if record.desired_state == "stopped" and unit.is_durable then grant.was_stopped = true end
  eager_saves.apply(grant, unit.key, registration.supervisor)
  return grant
end

local known_traits = {} -- by the behaviour's name: the traits that its last process has reported

--- Returns the name of the unit's behaviour, if its supervisor's spec has one.
local function behavior_of(unit)
  local child = unit.id and (unit.registration.children[unit.id] or unit.registration.template)
  return child and child.behavior
end

--- Gives a unit's process its record. Raises `superseded` if this node has lost the record.
---@param request { [1]: string, [2]: dozor.coordinator.Traits } the unit's key, and its behaviour's traits
---@return dozor.coordinator.Grant
function M.grant(request)
  local key, traits = request[1], request[2]
  local unit = get(key)
  local record = unit and record_for_process(unit)
  if not unit or not record then
    if unit then terminate(unit, "superseded") end
    error({ code = "superseded", message = ("this node no longer owns %s"):format(key) }, 0)
  end

  local behavior = behavior_of(unit)
  if behavior then known_traits[behavior] = traits end
  return new_grant(unit, record, traits)
end

--- Returns the packed grant to send along with the start, which saves the first process a call of `grant`.
--- Returns nil if the record is too large, or if no process of this behaviour has reported its traits yet.
---
--- The grant assumes the traits that were reported last, but a reload may have changed them. The process then
--- ignores this grant and calls `grant`, which claims the record again, as it does after a crash.
---@return string?
local function attach_grant(unit)
  local record, traits = unit.record, known_traits[behavior_of(unit)]
  if not record or not traits then return nil end
  local bytes = #(record.value or "") + #(record.alarms or "") + #(record.args or "")
  if bytes > MAX_ATTACHED_BYTES then return nil end

  unit.record = nil
  local grant = new_grant(unit, record, traits)
  grant.is_durable = traits.is_durable
  return core.pack(grant)
end

-- ----------------------------------------------------------------------------------------------- stopping --

--- The exit reasons that only interrupt a unit. After such an exit, the unit has not finished its work.
local INTERRUPTIONS =
  { idle = true, fenced = true, superseded = true, saved_by_newer = true, max_restarts_exceeded = true }
local NORMAL_EXITS = { normal = true, shutdown = true }

--- Whether the process exited because its work is done, so that the unit must not be started again. An
--- always-on unit finishes only with a normal reason; any other reason means that its restart has failed.
local function has_finished(unit)
  if unit.has_finished then return true end
  local code = type(unit.reason) == "table" and unit.reason.code or unit.reason
  if INTERRUPTIONS[code] then return false end
  if unit.desired_state == "always" and not NORMAL_EXITS[code] then return false end

  -- A share that is stopping ends its children with a normal reason, although they have not finished. The
  -- exit therefore counts only if the share is still running.
  local has_replied, is_running = pcall(call_supervisor, unit, core_request.IS_SUPERVISOR)
  if not (has_replied and is_running) then return false end
  return M.is_registered(unit) and not unit.registration.is_stopping
end

--- Whether the unit is itself a supervisor, and has given up after too many restarts. When the share gives
--- up, all its units also exit with `max_restarts_exceeded`, but that reason has the share's `supervisor_id`.
local function has_given_up(unit)
  local reason = type(unit.reason) == "table" and unit.reason or {}
  return reason.code == "max_restarts_exceeded" and reason.supervisor_id ~= unit.registration.name
end

--- Notes from the report of an exiting process whether it leaves due work, and whether it called
--- `dozor.forget`.
---@param report dozor.durable.ExitReport
function M.note_exit(report)
  local unit = get(report.key)
  if not unit or unit.mode == "temporary" then return end

  unit.has_work = report.has_work
  if report.is_forgetting and unit.mode == "on_demand" then unit.is_forgotten = true end
end

--- The operation "clean_up". It runs when the process has exited without being stopped by another operation,
--- for example when the child goes to sleep. It marks the record if the exit affects later starts, and then
--- releases the record.
local function clean_up(unit)
  local has_desired_state = is_listed(unit) or unit.desired_state
  if has_desired_state and has_finished(unit) then
    mark_finished(unit)
  elseif is_listed_temporary(unit) and unit.registration.is_stopping then
    set_desired_state(unit, false, false) -- so that the child runs again after the next `start_shared`
  elseif is_listed_temporary(unit) and has_given_up(unit) then
    -- The mark is in the store, so health can report that the child has given up even if this node is down.
    set_desired_state(unit, "stopped", shared_specs.GAVE_UP)
  end

  claims.release(unit)

  -- If the process left alarms or messages that are due, start the child again at once. If that start fails,
  -- the scan retries it and reports the failure.
  if unit.has_work then
    pcall(M.start, requests.new { name = unit.registration.name, id = unit.id, only_for_work = true })
  end
end

--- Notes that the process has exited for good. If the unit has an operation, that operation deals with the
--- record.
local function on_exit(unit, reason)
  local _, must_clean_up = claims.step(unit, "exit", reason)
  if must_clean_up then tasks.start(clean_up, unit) end
end

--- Waits until the unit has no operation, and then begins this one. Returns false if the unit is gone by
--- then.
---@param unit dozor.coordinator.Unit
---@param operation dozor.coordinator.Operation
---@return boolean
function M.begin_operation(unit, operation)
  while not lifecycle.begin_operation(unit, operation) do
    if unit.state == "gone" then return false end
    tasks.wait(claims.changed(unit))
  end
  return true
end

--- Ends an operation that leaves the unit on this node. Any other operation ends with `claims.release`.
---@param unit dozor.coordinator.Unit
function M.end_operation(unit)
  if lifecycle.end_operation(unit) then tasks.start(clean_up, unit) end
  claims.notify(unit)
end

--- Handles a share's report about one of its children. Does not wait.
---@param report table see core/supervisor/info_events.h
function M.on_report(report)
  local unit = get(M.key(report.name, report.id)) or get(M.key(report.name, false)) -- a child, or a tree
  if not unit then return end

  if report.status == "running" then
    claims.step(unit, "restart", report.pid)
  elseif report.status == "restarting" then
    claims.step(unit, "crash", { reason = report.reason, retry_at = core.now() + report.retry_in_ms })
  else
    if report.has_finished then unit.has_finished = true end
    on_exit(unit, report.reason)
  end
end

--- Handles the exit of a share, whose children have exited with it. Does not wait.
---@param registration dozor.coordinator.Registration
function M.on_supervisor_down(registration)
  for _, unit in ipairs(M.list(registration.name)) do
    if unit.registration == registration then on_exit(unit, "shutdown") end
  end
end

--- Stops the unit's process during an operation, and waits until it has exited. The record stays claimed.
---@param unit dozor.coordinator.Unit
---@param reason? any default "shutdown"
---@return integer? token nil if this node has lost the record
function M.stop(unit, reason)
  if claims.step(unit, "stop") then terminate(unit, reason or "shutdown") end
  while lifecycle.has_process(unit) do
    tasks.wait(claims.changed(unit))
  end
  if claims.owns(unit) then return unit.token end
end

--- Call this after an operation has stopped the unit. If the process had finished its work by then, runs
--- `clean_up`, which also ends the operation, and returns true. Otherwise does nothing and returns false.
---@param unit dozor.coordinator.Unit
---@return boolean
function M.release_if_finished(unit)
  if unit.has_finished then clean_up(unit) end
  return unit.has_finished == true
end

--- Returns the description that handover.lua needs for a handover of the unit and of all processes below it.
---@param unit dozor.coordinator.Unit
---@param deadline? number
---@return dozor.planned.Handover
function M.handover_of(unit, deadline)
  return { supervisor = unit.registration.supervisor, ids = { child_id(unit) }, deadline = deadline }
end

local function terminate_fenced(unit)
  terminate(unit, "fenced")
  on_exit(unit, "fenced")
end

--- Stops every unit without using the store, because this node has lost its lease. Does not wait.
function M.fence()
  for _, unit in ipairs(M.list()) do
    local is_newly_fenced = claims.step(unit, "fence")
    if is_newly_fenced and lifecycle.has_process(unit) then tasks.start(terminate_fenced, unit) end
  end
end

-- ----------------------------------------------------------------------------------------------- starting --

local known_behaviors = {}

--- Whether this node has the behaviour. A positive result is cached, because each look-up copies the source.
local function has_behavior(name)
  known_behaviors[name] = known_behaviors[name] or behaviors.has(name)
  return known_behaviors[name]
end

--- Whether this node refuses the request because it is draining or shutting down.
local function is_draining_for(request)
  if me.is_closed then return true end
  if request.progress.is_last_resort then return false end
  return me.is_draining or core.is_stopping()
end

local function new_refusal(code, text, ...)
  return { code = code, message = ("%s %s"):format(core.node(), text:format(...)) }
end

--- Returns why this node cannot start the unit now, or nil if it can.
---@param request dozor.coordinator.Request
---@return dozor.Error?
function M.refusal(request)
  local name = request.name
  local registration = me.registrations[name]
  if not registration then
    return new_refusal("supervisor_not_found", "has not called supervisor.start_shared for %s", name)
  end

  if not me.is_ready then return new_refusal("no_available_node", "has no valid lease") end
  if peers.rival_of(registration) then
    return new_refusal("no_available_node", "disagrees with another node about the strategy of %s", name)
  end
  if is_draining_for(request) then return new_refusal("no_available_node", "is draining") end

  -- A tree must not start here while it runs on a node that may be using a copy of the store.
  if not request.id then return peers.store_error_of((core.whereis_dest(name))) end

  local child = registration.children[request.id] or registration.template
  if child and child.behavior and not has_behavior(child.behavior) then
    return new_refusal("behavior_not_found", "has no behaviour '%s'", child.behavior)
  end

  local limit = registration.max_children or DEFAULT_MAX_CHILDREN
  if registration.template and claims.count_units(name) >= limit then
    return new_refusal(
      "overloaded",
      "is already running %d children of %s (max_children), and none can sleep",
      limit,
      name
    )
  end
end

--- Like `refusal`, for a unit that is about to move here. If this node is at `max_children`, this function
--- tries to put an idle child to sleep, and waits for the result. No child is put to sleep for a rebalance.
--- Room for the unit's weight must be reserved before the wait, because the unit's old node may be lost
--- during the wait. The loss cancels only the reservations that exist at that moment, so a later reservation
--- would never be cancelled.
---@param request dozor.coordinator.Request
---@return dozor.Error?
function M.refusal_of_move(request)
  local refusal = M.refusal(request)
  local may_evict = refusal and refusal.code == "overloaded" and request.cause ~= "rebalance"
  if refusal and not may_evict then return refusal end

  if request.weight then
    -- The old node may have been lost since it sent this request. Nothing would then cancel a reservation, so
    -- the move is refused.
    local from = assert(request.from_node)
    if not peers.others[from] then return new_refusal("no_available_node", "has lost %s", from) end
    local lack_of_room = capacity.reserve(M.key(request.name, request.id), request.weight, from)
    if lack_of_room then return lack_of_room end
  end
  if refusal and not eviction.make_room(request.name) then return refusal end
end

--- Returns the cause of a failed start, if that cause means that another node might succeed.
local function declining_cause(err)
  while type(err) == "table" do
    if err.declined or err.code == "behavior_not_found" or err.code == "saved_by_newer" then return err end
    err = err.cause or err.reason
  end
end

---@class dozor.coordinator.OlderCopies the copies of a tree that began with a lower token
---@field path string
---@field token integer

--- Stops what remains of a tree's earlier copies, before the tree starts again. A tree may have children on
--- other nodes, and these can outlive the root. Every node is asked to stop them. The requests are repeated
--- until each node has either replied or lost its lease, or until this node has lost the record.
local function stop_older_copies(unit)
  local older = { path = unit.key, token = unit.token } ---@type dozor.coordinator.OlderCopies
  core_request.call(core.system(), core_request.SUPERSEDE, older)

  repeat
    lease_driver.await_lost_leases()
    local has_missed_peer = false
    tasks.each(peers.list(), function(peer)
      local has_stopped_them = not peers.is_unverified(peer) and peers.call(peer, "supersede", older)
      if not has_stopped_them and peer.lease and lease_driver.exists(peer.lease) then
        has_missed_peer = true
      end
    end)
  until not has_missed_peer or not claims.owns(unit)
end

--- Returns the outcome for a tree that failed to start because its name is taken. A tree takes the name over
--- from any older copy of itself, so the owner is either a newer copy or an unrelated process. Raises `err`
--- if the owner is an unrelated process that is still running. In all other cases the start is retried.
local function outcome_of_taken_name(unit, err)
  local has_lost_record = store.call("look_up", unit.key).token ~= unit.token
  if has_lost_record then return { kind = "retry_now" } end -- a newer copy has the name

  -- The names of a node that is not connected are released when the node is declared down.
  if not core.is_connected(err.owner) then return { kind = "retry_later", cause = err } end

  local has_replied, is_alive = pcall(process.alive, err.owner)
  if not has_replied then return { kind = "retry_later", cause = err } end
  if not is_alive then return { kind = "retry_now" } end
  error(err, 0)
end

--- Returns the outcome of a start that the share has refused or failed, or raises its error.
local function outcome_of_error(unit, request, err)
  local cause = declining_cause(err)
  if cause then return { kind = "declined", cause = cause, load_error = cause.is_load_error and err } end

  -- The child is not at fault if this node has lost its lease or its supervisor during the start.
  if not claims.has_lease(unit) or not M.is_registered(unit) then return { kind = "retry_later" } end

  local is_tree_name_taken = not unit.id and err.code == "name_taken" and err.name == request.name
  if is_tree_name_taken then return outcome_of_taken_name(unit, err) end
  if err.code == "timeout" then
    M.fail(request, "child_start_failed", "failed to start: init did not return within start_timeout_ms", err)
  end
  error(err, 0)
end

--- Returns the argument of START_CHILD; see core/supervisor/machine/units.h.
local function start_argument(unit, request, with)
  local start = table_new(0, 8)
  start.ensure = child_id(unit)
  start.with = with
  start.token = unit.token
  start.grant = attach_grant(unit)
  if request.always_on or unit.desired_state == "always" then start.always_on = true end
  if request.to then start.by_hand = true end

  local from_node, cause = requests.departure_of(request)
  if from_node and from_node ~= core.node() then -- for the event `child_migrated`
    start.from_node = from_node
    start.cause = cause
  end
  return start
end

--- Asks the share for a process, and waits until its `init` has returned.
---@param with? any[]|dozor.ChildSpec the arguments or the spec of a dynamic child
---@return dozor.coordinator.Outcome? failure nil if the start has succeeded
---@return dozor.Pid? pid
local function submit(unit, request, with)
  if not unit.id then stop_older_copies(unit) end

  local gate = request.has_no_caller and admission.for_scans or admission.for_callers
  gate:enter()
  if not claims.owns(unit) then -- the record may have been lost during the waits above
    gate:leave()
    return { kind = "retry_later" }
  end

  claims.step(unit, "submit")
  local start = start_argument(unit, request, with)
  local ok, reply = pcall(call_supervisor, unit, core_request.START_CHILD, start)
  gate:leave()
  -- If the unit is a plain function or a tree, its process never calls `grant`, so the record is still here.
  -- Drop it, because it is no longer needed.
  unit.record = nil

  if not ok then
    claims.step(unit, "exit", reply)
    return outcome_of_error(unit, request, reply)
  end
  local pid = reply[1]
  claims.step(unit, "start", pid)
  return nil, pid
end

local function is_temporary(unit)
  if unit.spec then return unit.spec.restart == "temporary" end
  local child = unit.id and (unit.registration.children[unit.id] or unit.registration.template)
  return child and child.is_temporary
end
M.is_temporary = is_temporary

--- Returns the unit's `mode`. A dynamic child has saved arguments only if a request has made it always on.
local function mode_of(unit, request)
  if not (is_listed(unit) or request.always_on or unit.args) then return "on_demand" end
  if is_temporary(unit) then return "temporary" end
  return "always_on"
end

--- Writes the unit's mode into its record. `with` is saved if the request makes a dynamic child always on.
--- Returns false if the record is lost.
local function save_mode(unit, request, with)
  if is_listed_temporary(unit) then return mark_finished(unit) end
  if unit.mode ~= "always_on" then return set_desired_state(unit, false, false) end

  local args = unit.args
  if request.always_on and with then args = core.pack(with) end
  return set_desired_state(unit, "always", args)
end

--- Returns the arguments or the spec from which a child that is not in its supervisor's spec is started.
local function dynamic_args_or_spec(unit, request)
  local with = requests.with_of(request)
  local replaces_saved = request.always_on and with -- only in `start_child` and `ensure_child`
  if unit.args and not replaces_saved then return core.unpack(unit.args) end
  if with then return with end

  local template = unit.registration.template
  if template and requests.may_create(request, template) then return { unit.id } end
  M.fail(request, "child_not_found", "does not exist")
end

--- Whether the start is needless: the request has `only_for_work`, but the claimed record has no durable
--- message, no due alarm and no desired state. The wakeup or the scan's row behind the request may be out of
--- date, because a turn has handled the work in the meantime. A needless start is not harmless: if that turn
--- called `dozor.forget`, a new `init` could set an alarm, and so bring the forgotten child back.
local function is_needless(request, record)
  if not request.only_for_work or record.desired_state or record.has_messages then return false end
  local has_due_alarm = (record.alarm_at or math.huge) <= core.wall_ms()
  return not has_due_alarm
end

--- Waits until this node knows that it has not missed a `supervisor.stop` (stops.lua). Returns false if the
--- supervisor has stopped, or the lease is lost.
local function await_stop_check(unit)
  while unit.registration.checked_lease ~= unit.lease do
    if not (M.is_registered(unit) and claims.has_lease(unit)) then return false end
    tasks.wait(peers.changed)
  end
  return true
end

--- Clears the mark of a child that an update has removed, if the request brings the child back.
local function revive(unit, request, record)
  if not (request.revives or requests.with_of(request) or request.is_manual) then return end

  local stays_stopped = request.revives == "undo" and record.args == REMOVED_WHILE_STOPPED
  record.desired_state = stays_stopped and "stopped"
  record.args = false
  set_desired_state(unit, record.desired_state, false)
end

--- Starts a listed unit. It is marked before its start, so that the scan retries a start that has failed.
local function start_listed(unit, request)
  unit.mode = mode_of(unit, request)
  save_mode(unit, request)
  return submit(unit, request)
end

--- Starts a dynamic child. It is marked after its start, so that a failed start leaves no trace.
local function start_dynamic(unit, request, record)
  if is_needless(request, record) then return { kind = "absent" } end

  local with = dynamic_args_or_spec(unit, request)
  if not unit.registration.template then
    -- So far, the node's load includes the weight from the request's spec. The unit may start with the spec
    -- from its record instead, and that spec may have a different weight.
    local refusal = capacity.reweigh(unit, capacity.weight_of(unit.registration, unit.id, with))
    if refusal then return { kind = "declined", cause = refusal } end
    unit.spec = with
  end

  unit.mode = mode_of(unit, request)
  local failure, pid = submit(unit, request, with)
  if failure then return failure end

  -- If this node loses the record before it is marked, no other node will take the child over. In that case
  -- return neither a failure nor the pid, so that the request does not count the start as a success.
  if save_mode(unit, request, with) then return nil, pid end
end

--- Claims the record, and starts the unit's process unless the record forbids that.
---@return dozor.coordinator.Outcome? failure nil if a process has started
---@return dozor.Pid? pid
local function claim_and_start(unit, request)
  if not await_stop_check(unit) then return { kind = "retry_later" } end

  local progress = request.progress
  local record, seen = acquire(unit, progress.token, progress.was_released)
  if not record then return { kind = "retry_now", seen = seen } end

  -- In a transfer, the record passes directly from the old node to this one. If it has been free in between,
  -- the old node has lost its lease, and the child may have been removed since. The request then counts as an
  -- ordinary start, which `requests.may_create` does not exempt.
  if record.was_found_free and progress.stage == "transferring" then progress.stage = "direct" end

  -- The directory's look-up may be out of date or missing, so only the claimed record decides.
  if shared_specs.is_removed(record.args) then revive(unit, request, record) end
  if record.desired_state == "stopped" and not request.is_manual then
    M.fail(request, "noproc", "is stopped")
  end
  -- GAVE_UP makes health report that the child has given up. This is a start by hand, so clear that mark.
  if record.args == shared_specs.GAVE_UP then
    record.args = false
    set_desired_state(unit, record.desired_state, false)
  end

  unit.record = record
  if is_listed(unit) then return start_listed(unit, request) end
  return start_dynamic(unit, request, record)
end

--- The operation "start". If it succeeds, it sets `started.pid` to the first process. If it fails, it
--- releases the record, and leaves the failure in `unit.outcome` for the waiting requests.
---@param started? { pid: dozor.Pid? }
local function run_start(unit, request, started)
  local ok, failure, pid = pcall(claim_and_start, unit, request) ---@type boolean, any, dozor.Pid?
  if not ok then
    local err = failure
    if err.code == "child_start_failed" then err.node_id = core.node() end -- selectors then avoid this node
    failure = { kind = "failed", cause = err }
  end
  if started then started.pid = pid end

  if not failure and unit.mode == "on_demand" then eviction.add(unit) end
  -- A record is never released while it has a process. The clean-up releases it after the exit.
  if not failure or lifecycle.has_process(unit) then return M.end_operation(unit) end

  unit.outcome = failure
  -- A listed temporary child is marked as stopped before its start. It has not run, so clear that mark to
  -- allow another start.
  if is_listed_temporary(unit) then set_desired_state(unit, false, false) end
  claims.release(unit)
end

--- Runs the operation "set_desired_state", which makes a child always on and saves the arguments or the spec
--- for the child's next start. Raises if the share rejects those arguments or that spec, or if a new weight
--- does not fit. Returns false if the child is gone, or if this node has lost the record.
local function make_always_on(unit, request)
  if not M.begin_operation(unit, "set_desired_state") then return false end

  local with = requests.with_of(request) or { unit.id }
  local old_weight = unit.weight or 0
  local weight = unit.spec and capacity.weight_of(unit.registration, unit.id, with) or old_weight

  -- The share may reject the new spec, so the larger of the old and new weights counts towards the node's
  -- load until the share has replied.
  local refusal = capacity.reweigh(unit, math.max(weight, old_weight))
  if refusal then
    M.end_operation(unit)
    error(refusal, 0)
  end

  local ok, err =
    pcall(call_supervisor, unit, core_request.START_CHILD, { ensure = unit.id, next_with = with })
  if unit.spec then capacity.reweigh(unit, ok and weight or old_weight) end

  local is_saved = false
  if ok then
    if unit.spec then unit.spec = with end
    unit.mode = mode_of(unit, request)
    is_saved = save_mode(unit, request, with)
  end

  -- The running process was granted an idle timeout, and must no longer go to sleep.
  if is_saved and unit.has_activation and unit.pid then core.notify_activation(unit.pid, ACTIVATION_STAY) end
  M.end_operation(unit)

  if not ok and not errors.is_gone(err) and err.code ~= "child_not_found" then error(err, 0) end
  return is_saved
end

--- Recomputes the node's load after an update, using the new weights of the listed children and of the
--- template. The new weights apply even if the load then exceeds the node's capacity. A child that the update
--- removes still counts towards the load until that child has stopped.
---@param registration dozor.coordinator.Registration
function M.refresh_weights(registration)
  for _, unit in claims.each() do
    local has_place = unit.registration == registration and (unit.operation ~= "change" or unit.weight)
    if has_place and not unit.spec and (is_listed(unit) or registration.template) then
      capacity.reweigh(unit, capacity.weight_of(registration, unit.id), true)
    end
  end
end

--- Brings the record of a listed child in line with its spec, if an update has made the child temporary, or
--- no longer temporary.
---@param unit dozor.coordinator.Unit
function M.refresh_mode(unit)
  local no_request = {}
  local function is_current() return not is_listed(unit) or unit.mode == mode_of(unit, no_request) end
  if is_current() or not M.begin_operation(unit, "set_desired_state") then return end

  if not is_current() then -- `begin_operation` may have waited
    unit.mode = mode_of(unit, no_request)
    save_mode(unit, no_request)
  end
  M.end_operation(unit)
end

--- Returns the outcome "running" for a unit whose process is alive, and nil otherwise. Also returns nil while
--- the unit has an operation, which may be about to stop the process, unless `ignores_operation` is true.
local function route_to(unit, ignores_operation)
  if unit.state ~= "running" or unit.operation and not ignores_operation then return nil end
  local worker = core.worker_of(unit.pid) -- nil if the report of an exit is still on its way
  if not worker then return nil end

  return {
    kind = "running",
    pid = unit.pid,
    worker = worker,
    lease = unit.lease,
    is_durable = unit.is_durable,
  }
end

--- Whether the request makes an on-demand child always on, or is an `ensure_child` with new arguments.
local function needs_desired_state(unit, request)
  if not request.always_on or unit.operation or is_listed(unit) then return false end
  if unit.mode == "on_demand" then return unit.registration.template ~= nil end

  local with = requests.with_of(request)
  if not (unit.args and with) or request.is_manual then return false end
  return core.digest(core.unpack(unit.args)) ~= core.digest(with)
end

--- Waits until the unit is running, paused or gone. Makes it always on first, if the request asks for that.
--- Raises the error of a failed start.
---@return dozor.coordinator.Outcome
local function await_outcome(unit, request)
  local is_marked = false
  while unit.state ~= "gone" do
    -- A request for a process below the unit waits for no operation except the start. Otherwise a move could
    -- deadlock: the move waits for a busy process of the subtree, that process calls another one by its
    -- address, and the route for the call waits for the move.
    local route = route_to(unit, request.nested_ids ~= nil and unit.operation ~= "start")
    local has_started = route or unit.state == "restarting"
    if has_started and not is_marked and needs_desired_state(unit, request) then
      is_marked = make_always_on(unit, request)
      if not is_marked then return { kind = "retry_later" } end
    elseif route then
      return route
    elseif request.only_if_running and not unit.pid then
      return { kind = "absent" }
    elseif unit.state == "restarting" and unit.retry_at > core.now() then
      return { kind = "paused", retry_in_ms = unit.retry_at - core.now(), cause = unit.reason }
    else
      tasks.wait(claims.changed(unit))
    end
  end

  -- Without an outcome, the unit has left this node in another way, such as a move or going to sleep.
  local outcome = unit.outcome or { kind = "retry_now" }
  if outcome.kind == "failed" then error(outcome.cause, 0) end
  return outcome
end

--- Like `await_outcome`, for the request that began the start. If the start produced a process, the outcome
--- is "running" even if that process has exited already. In that case this function first waits for the
--- clean-up, so that the record reflects the exit when the caller gets the reply.
---@return dozor.coordinator.Outcome
local function await_start(unit, request, started)
  while unit.operation == "start" or unit.operation == "clean_up" do
    tasks.wait(claims.changed(unit))
  end

  if not (started and started.pid) then return await_outcome(unit, request) end
  return route_to(unit) or { kind = "running", pid = started.pid, exit_reason = unit.reason }
end

--- Serves a request for a unit that this node already has, and may still be starting for an earlier request.
---@return dozor.coordinator.Outcome
local function join(unit, request)
  local outcome = await_outcome(unit, request)

  -- The store refused the earlier request's claim. If this request has its own token, as a transfer does, its
  -- claim may still succeed, so start again.
  local was_claim_refused = outcome.seen
  if was_claim_refused and request.progress.token then return M.start(request) end

  -- The earlier request had `only_for_work` and found no durable message or due alarm, so it started nothing.
  -- This request may need the unit anyway.
  local was_needless = outcome == unit.outcome and outcome.kind == "absent"
  if was_needless then return { kind = "retry_now" } end
  return outcome
end

--- Adds the unit if its weight fits, runs its operation "start", and waits for the outcome.
---@return dozor.coordinator.Outcome
local function start_new(key, request)
  local weight = capacity.requested_weight(me.registrations[request.name], request)
  local refusal = capacity.take(key, weight, request.progress.token == "blind")
  if refusal then return { kind = "declined", cause = refusal } end

  eviction.note_start(request.name)
  local unit = add(key, request, "start")
  if weight > 0 then unit.weight = weight end

  -- `started` receives the pid of the first process, which is returned even if that process has exited. A
  -- request that needs a live process goes without `started`, and gets the unit's current state instead.
  local started
  if not request.needs_process then started = {} end

  -- If a caller is waiting, the operation runs in a separate task. The operation may hang in the store, and
  -- this task must still be able to reply when the lease is lost and the unit is fenced.
  if request.has_no_caller then
    run_start(unit, request, started)
  else
    tasks.start(run_start, unit, request, started)
  end

  local outcome = await_start(unit, request, started)
  if outcome.kind == "running" then outcome.created = true end
  return outcome
end

---@param request dozor.coordinator.Request
---@param has_room? boolean whether another child has gone to sleep for this one; nil if that was not tried
---@return dozor.coordinator.Outcome
local function start_or_join(request, has_room)
  local key = M.key(request.name, request.id)
  local unit = get(key)
  if unit then return join(unit, request) end
  if request.only_if_running then return { kind = "absent" } end
  if claims.get(key) then return { kind = "retry_later" } end -- process_claims.lua has the record

  -- `make_room` may wait, and anything can change meanwhile. The recursive call repeats all the checks.
  local refusal = M.refusal(request)
  local is_full = refusal and refusal.code == "overloaded"
  if is_full and has_room == nil then return start_or_join(request, eviction.make_room(request.name)) end

  -- The child that is going to sleep may still be counted, so a node that has made room can look full.
  if refusal and not (is_full and has_room) then
    local expects_room = is_full and eviction.expects_room(request.name)
    return { kind = "declined", cause = refusal, expects_room = expects_room }
  end

  return start_new(key, request)
end

--- Starts the unit on this node, unless this node already has it, and waits for the outcome. Raises the error
--- of a failed start.
---@param request dozor.coordinator.Request
---@return dozor.coordinator.Outcome
function M.start(request)
  local is_wake = request.only_for_work and not request.is_failover and not M.find(request)
  if is_wake and not admission.await_memory(request.name) then
    local cause =
      new_refusal("overloaded", "has a worker that is near worker_memory_mb or short of free memory")
    return { kind = "declined", cause = cause } -- a later scan finds the child again
  end
  return start_or_join(request)
end

-- ----------------------------------------------------------------------------------------------- changing --

--- Each function changes the record of a unit without a process, and returns false if the record is lost.
local changes = {}

--- Marks the unit as finished. Also deletes its alarms, which would otherwise start the child again.
function changes.terminate(unit) return mark_finished(unit, true) end

function changes.stop(unit) return set_desired_state(unit, "stopped", unit.args) end

--- Marks the child as removed by an update. The record keeps its state and its alarms, and the child stays
--- stopped until a spec lists it again.
function changes.remove(unit)
  if shared_specs.is_removed(unit.args) then return true end
  local mark = unit.desired_state == "stopped" and REMOVED_WHILE_STOPPED or REMOVED
  return set_desired_state(unit, "stopped", mark)
end

M.mark_removed = changes.remove

--- Deletes the unit's record and all records below it. A listed child then gets a new record that is marked
--- as stopped. It stays stopped until it is started by hand, and then begins with `init`.
function changes.forget(unit)
  -- The unit's own record is deleted last. While this node has claimed it, no message can start the subtree
  -- again.
  process_claims.erase_below(unit.key, unit.lease)
  if not claims.erase(unit) then return false end
  if not is_listed(unit) then return true end

  if not acquire(unit) then return false end -- creates a new record for the mark
  return mark_finished(unit)
end

--- Prepares a unit for a change: claims its record if this node does not own it yet, and stops its process.
--- Returns false if the record is lost.
local function stop_for_change(unit)
  if unit.state == "claiming" and not acquire(unit) then return false end

  -- An earlier handover may have made the process set messages aside for a successor. After this change there
  -- will be no successor, so tell the process to handle those messages itself.
  if unit.was_handed_over and unit.pid then
    pcall(core_request.call, unit.pid, core_request.HAND_OVER, { mode = "final" }, 0)
  end
  return M.stop(unit) ~= nil
end

--- Stops a unit and changes its record. If no node has the record, this node claims it for the change.
---@param request dozor.coordinator.Request
---@return dozor.coordinator.Outcome
function M.change(request)
  local key = M.key(request.name, request.id)
  local unit = get(key)
  if unit then
    if not M.begin_operation(unit, "change") then return { kind = "retry_now" } end
  elseif me.registrations[request.name] and me.is_ready and not claims.get(key) then
    unit = add(key, request, "change")
  else
    return { kind = "retry_later" }
  end

  if not stop_for_change(unit) then
    claims.release(unit)
    return { kind = "retry_now" }
  end

  local ok, result = pcall(changes[request.change], unit)
  claims.release(unit)

  -- If the lease was lost during the change, an error is probably a result of that loss. It is not raised,
  -- and the caller repeats the change.
  if not ok and claims.has_lease(unit) then error(result, 0) end
  if ok and result then return { kind = "done" } end
  return { kind = "retry_now" }
end

--- Called when no node has room for a listed unit. Marks the unit's record as always on, so that the scan
--- retries the unit. Returns whether the record is marked. The record of a temporary unit is never marked.
---@param request dozor.coordinator.Request
---@param full_nodes string[] the nodes that had no room for the unit
---@return boolean
function M.leave_to_scan(request, full_nodes)
  local key, registration = M.key(request.name, request.id), me.registrations[request.name]
  local child = registration and registration.children[request.id]
  if not child or child.is_temporary then return false end

  if (store.try("look_up", key) or {}).desired_state == "always" then return true end

  -- To mark the record, this node must claim it, and requests to start the unit then come here, bypassing the
  -- selector. This node therefore claims the record only if it is in `full_nodes`, which lists the nodes that
  -- the selector has chosen and that had no room.
  local can_claim = me.registrations[request.name] == registration and me.is_ready and not claims.get(key)
  if not (can_claim and util.contains(full_nodes, core.node())) then return false end

  local unit = add(key, request, "change")
  local ok, is_marked = pcall(function()
    local record = acquire(unit)
    if not record then return false end
    if shared_specs.is_removed(record.args) then revive(unit, request, record) end
    return unit.desired_state ~= nil or set_desired_state(unit, "always", unit.args)
  end)
  claims.release(unit)
  return ok and is_marked
end

--- Restarts the unit on this node, during an operation, and returns the new pid. If the restart fails, the
--- record keeps its desired state. If `purpose` is given and the unit finishes its work before it is stopped,
--- the unit is not restarted, and the result is nil.
---@param unit dozor.coordinator.Unit
---@param purpose? "reload"|"update"|"undo"
---@return dozor.Pid
function M.restart(unit, purpose)
  return call_supervisor(unit, core_request.RESTART_CHILD, { id = child_id(unit), purpose = purpose })
end

--- Whether the unit's selector names this node.
---@param unit dozor.coordinator.Unit
---@return boolean
function M.is_pinned(unit)
  if not unit.id then return false end -- a tree's root can run on any node
  local ok, pinned_to = pcall(call_supervisor, unit, core_request.PIN_OF, unit.id)
  return ok and pinned_to == "node"
end

--- Counts the always-on units that this node has claimed and not started yet.
---@return table<string, integer> starting all of them, by supervisor name
---@return table<string, integer> queued those that the share does not know of yet
function M.count_starting()
  local starting, queued = {}, {}
  for _, claim in claims.each() do
    local state = claim.desired_state == "always" and claim.state
    if state == "claimed" or state == "starting" then
      local name = claim.registration.name
      starting[name] = (starting[name] or 0) + 1
      if state == "claimed" then queued[name] = (queued[name] or 0) + 1 end
    end
  end
  return starting, queued
end

return M
