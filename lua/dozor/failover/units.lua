--- units.lua - the units that this node holds. The coordinator claims a unit's record, asks its local
--- supervisor to run it, and releases the record when the unit has ended.
---
--- A unit is in `units` from before its claim until after its release. While it is busy, one task is
--- starting, changing or ending it, and other tasks wait.

local core = require "dozor.core"
local admission = require "dozor.failover.admission"
local behaviors = require "dozor.runtime.behaviors"
local claims = require "dozor.failover.claims"
local client = require "dozor.store.client"
local path = require "dozor.runtime.path"
local peers = require "dozor.failover.peers"
local core_request = require "dozor.runtime.request"
local tasks = require "dozor.failover.tasks"
local lease_driver = require "dozor.failover.lease_driver"

local table_new = require "table.new"

local M = {}

local MAX_CHILDREN = 100000
local OWNER_STAY = 4 -- enum owner_code
local me = peers.me

---@class dozor.failover.Request a request for a unit
---@field name string the supervisor
---@field id string|false the child; false: the whole tree
---@field token? integer the record's token, if the record is free or is being handed over
---@field always_on? boolean mark the record, so that the unit runs without being called
---@field with? any[]|dozor.ChildSpec what a dynamic child is started from
---@field by_hand? boolean start it even if it is marked as stopped
---@field is_last_resort? boolean no other node can take it
---@field only_if_running? boolean start nothing
---@field origin? string the node that asked
---@field from_node? string where it ran before
---@field cause? string why it left that node

---@class dozor.failover.Outcome
---@field pid? dozor.Pid the unit runs
---@field worker? integer
---@field lease? integer
---@field created? boolean this request started it
---@field declined? boolean this node cannot run it
---@field retry_in_ms? number it is paused for so long
---@field is_unplaced? boolean the pause is because no node accepts it
---@field cause? any why it is declined or paused
---@field load_error? dozor.Error the behaviour's file does not load; raised if no other node starts the unit
---@field is_absent? boolean it does not run, and was not to be started
---@field has_moved? boolean the record has changed hands: look again at once

local units = claims.units
local counts = {} -- by supervisor name

--- How many records have been released, and a condition that is signalled with each.
M.released, M.on_release = 0, {}

--- The key of a unit's record, which is its path.
---@param name string
---@param id string|false
---@return string
function M.key(name, id) return id and path.join(path.escape(name), id) or path.escape(name) end

---@return table? unit
function M.find(request) return units[M.key(request.name, request.id)] end

--- This node's units in the order of their keys, of one supervisor or of all.
---@param name? string
---@return table[]
function M.list(name)
  local list = {}
  for _, unit in pairs(units) do
    if not name or unit.name == name then list[#list + 1] = unit end
  end
  table.sort(list, function(a, b) return a.key < b.key end)
  return list
end

--- Raises an error about a child.
function M.fail(request, code, message, cause)
  local text = ("%s %s"):format(M.key(request.name, request.id), message)
  local id = request.id or nil
  error({ code = code, message = text, supervisor_id = request.name, child_id = id, cause = cause }, 0)
end

-- --------------------------------------------------------------------------------------------- the record --

local function add(request, registration)
  local key = M.key(request.name, request.id)
  local unit = table_new(0, 16)
  unit.key, unit.name, unit.id, unit.registration, unit.lease =
    key, request.name, request.id, registration, me.lease
  unit.is_busy, unit.changed = true, {}
  units[key], counts[request.name] = unit, (counts[request.name] or 0) + 1
  return unit
end

local function remove(unit)
  if unit.is_gone then return end
  unit.is_gone, unit.is_busy = true, false
  units[unit.key], counts[unit.name] = nil, counts[unit.name] - 1
  tasks.wake(unit.changed)
end

--- A restart gives the record a new token. This waits until the token is settled, and returns false if the
--- unit has no record to write to.
local function has_record(unit)
  while unit.is_reclaiming do
    tasks.wait(unit.changed)
  end
  return unit.token ~= nil and not unit.is_gone and unit.lease == me.lease
end

--- Writes the mark, unless the record has it. Returns false if this node has lost the record.
local function set_mark(unit, mark, args, clears_alarms)
  if unit.mark == mark and unit.args == args and not clears_alarms then return true end
  while has_record(unit) do
    local token = unit.token
    if client.call("mark", unit.key, unit.lease, token, mark, args, clears_alarms or false) then
      unit.mark, unit.args = mark, args
      return true
    end
    if has_record(unit) and unit.token == token then break end
  end
  return false
end

--- Releases the record of a unit without a process, and forgets the unit.
function M.release(unit)
  if has_record(unit) then
    local token = unit.token
    unit.token = nil -- a `grant` that is still waiting must not claim the record again
    client.call("release", unit.key, unit.lease, token)
  end
  remove(unit)
  M.released = M.released + 1
  tasks.wake(M.on_release)
end

--- Returns the record, or nil if another node has it.
local function claim(unit, token)
  local claimed, _, is_new = claims.acquire(unit.key, unit.lease, token)
  unit.token = claimed
  local record = is_new and { version = 0, value = false, alarms = false, mark = false, args = false }
    or has_record(unit) and client.call("read", unit.key)
  if not record or not has_record(unit) then return end
  unit.mark, unit.args = record.mark, record.args
  record.lease, record.token = unit.lease, unit.token
  return record
end

local function is_static(unit) return not unit.id or unit.registration.children[unit.id] ~= nil end

--- Gives a unit's process its record: the one that was read for its start, or after a crash a new claim, so
--- that a late save of the crashed process is refused.
---@param key string
---@return dozor.failover.Grant
function M.grant(key)
  local unit = units[key]
  local record = unit and unit.record
  if unit and not record and has_record(unit) then
    unit.is_reclaiming = true
    local token = claims.acquire(key, unit.lease, unit.token)
    unit.token, unit.is_reclaiming = token, false
    tasks.wake(unit.changed)
    record = token and client.call("read", key)
    if record then
      record.lease, record.token = unit.lease, token
    end
  end
  if not record then
    if unit then
      pcall(
        core_request.call,
        unit.registration.supervisor,
        core_request.TERMINATE_CHILD,
        { id = unit.id, reason = "superseded" }
      )
    end
    error({ code = "superseded", message = ("this node no longer owns %s"):format(key) }, 0)
  end
  unit.record, unit.is_wrapped = nil, true
  local sleeps = not is_static(unit) and unit.mark ~= "always" and not unit.args and not unit.is_always_on
  local idle_ms = sleeps and unit.registration.idle_timeout or nil
  return {
    lease = record.lease,
    token = record.token,
    version = record.version,
    value = record.value,
    alarms = record.alarms,
    idle_ms = idle_ms,
  }
end

-- ------------------------------------------------------------------------------------------------- ending --

local INTERRUPTED = { idle = true, fenced = true, superseded = true }
INTERRUPTED.saved_by_newer, INTERRUPTED.max_restarts_exceeded = true, true

--- Whether the unit ended because its work is done, so that it must not be started again. One that is
--- always on finishes only with a normal reason: any other means that its restart has failed.
local function has_finished(unit)
  local reason = unit.exit_reason
  local code = type(reason) == "table" and reason.code or reason
  if INTERRUPTED[code] then return false end
  if unit.mark == "always" and code ~= "normal" and code ~= "shutdown" then return false end
  local ok, runs = pcall(core_request.call, unit.registration.supervisor, core_request.IS_SUPERVISOR)
  return ok
    and runs
    and me.registrations[unit.name] == unit.registration
    and not unit.registration.is_stopping
end

local function clean_up(unit)
  local is_marked = is_static(unit) or unit.mark
  if is_marked and unit.token and has_finished(unit) then
    set_mark(unit, is_static(unit) and "stopped", false)
  end
  M.release(unit)
end

--- Ends a task's exclusive use of a unit.
function M.unlock(unit)
  if unit.is_gone then return end
  if unit.has_ended then return clean_up(unit) end
  unit.is_busy = false
  tasks.wake(unit.changed)
end

--- Waits for exclusive use of a unit. Returns false if it is gone by then.
function M.lock(unit)
  while unit.is_busy do
    tasks.wait(unit.changed)
  end
  unit.is_busy = not unit.is_gone
  return unit.is_busy
end

local function on_ended(unit, reason)
  if unit.has_ended then return end
  unit.has_ended, unit.exit_reason, unit.pid = true, reason, nil
  if unit.is_busy then return tasks.wake(unit.changed) end
  unit.is_busy = true
  tasks.start(clean_up, unit)
end

--- Takes a local supervisor's report about one of its children. It does not wait.
function M.on_report(report)
  local unit = units[M.key(report.name, report.id)] or units[M.key(report.name, false)]
  if not unit then return end
  if report.status == "ended" then return on_ended(unit, report.reason) end
  unit.pid, unit.cause = report.pid, report.reason
  unit.retry_at = report.status == "restarting" and core.now() + (report.retry_in_ms or 0) or nil
  tasks.wake(unit.changed)
end

--- A local supervisor has ended, and its children with it.
function M.on_supervisor_down(registration)
  for _, unit in ipairs(M.list(registration.name)) do
    if unit.registration == registration then on_ended(unit, "shutdown") end
  end
end

local function terminate(unit, reason)
  pcall(
    core_request.call,
    unit.registration.supervisor,
    core_request.TERMINATE_CHILD,
    { id = unit.id or unit.name, reason = reason }
  )
end

--- Stops the process of a locked unit, and waits until it has ended. The record stays claimed.
---@param reason? any default "shutdown"
---@return integer? token of the record
function M.stop(unit, reason)
  if unit.is_placed then terminate(unit, reason or "shutdown") end
  while unit.is_placed and not unit.has_ended and not unit.is_gone do
    tasks.wait(unit.changed)
  end
  return has_record(unit) and unit.token or nil
end

local function end_fenced(unit)
  if unit.is_placed and not unit.has_ended then terminate(unit, "fenced") end
  remove(unit)
end

--- Stops every unit that has a record, without touching the store. Does not wait. A unit stays in the table
--- until its process has ended, so that it is not started twice on this node.
function M.fence()
  for _, unit in ipairs(M.list()) do
    tasks.start(end_fenced, unit)
  end
end

-- ----------------------------------------------------------------------------------------------- starting --

local known_behaviors = {}

--- Remembers a yes, because looking a behaviour up copies its source.
local function has_behavior(name)
  known_behaviors[name] = known_behaviors[name] or behaviors.has(name)
  return known_behaviors[name]
end

local function refuse(code, text) return { code = code, message = ("%s %s"):format(core.node(), text) } end

--- Why this node cannot start the unit now; nil if it can.
---@param request dozor.failover.Request
---@return dozor.Error?
function M.refusal(request)
  local registration = me.registrations[request.name]
  if not registration then
    return refuse("supervisor_not_found", "has not called supervisor.ensure for " .. request.name)
  end
  if not me.is_ready then return refuse("no_available_node", "has no valid lease") end
  if peers.rival_of(registration) then
    return refuse("no_available_node", "disagrees with another node about the strategy of " .. request.name)
  end
  if me.is_closed or (me.is_draining or core.is_stopping()) and not request.is_last_resort then
    return refuse("no_available_node", "is draining")
  end
  local child = request.id and (registration.children[request.id] or registration.template)
  if child and child.behavior and not has_behavior(child.behavior) then
    return refuse("behavior_not_found", ("has no behaviour '%s'"):format(child.behavior))
  end
  local most = registration.template and request.id and (registration.max_children or MAX_CHILDREN)
  if most and (counts[request.name] or 0) >= most then
    return refuse(
      "overloaded",
      ("is already running %d children of %s (max_children)"):format(most, request.name)
    )
  end
end

--- The cause of a failed start, if it means that another node might succeed.
local function declining_cause(err)
  local cause = err
  while type(cause) == "table" do
    if cause.declined or cause.code == "behavior_not_found" or cause.code == "saved_by_newer" then
      return cause
    end
    cause = cause.cause or cause.reason
  end
end

--- A tree's children on other nodes may outlive its holder. Before the tree starts again, each node must have
--- stopped those children or lost its lease.
local function end_older_copies(unit)
  local older = { path = unit.key, token = unit.token }
  core_request.call(core.system(), core_request.SUPERSEDE, older)
  repeat
    lease_driver.await_lost_leases()
    local has_missed_one = false
    tasks.each(peers.list(), function(peer)
      if not peers.call(peer, "supersede", older) and peer.lease and lease_driver.exists(peer.lease) then
        has_missed_one = true
      end
    end)
  until not has_missed_one or not has_record(unit)
end

local function run_in_supervisor(unit, request, with)
  if not unit.id and unit.token then end_older_copies(unit) end
  admission.enter()
  if unit.is_gone or unit.token and not has_record(unit) then
    admission.leave()
    return {}
  end
  unit.is_placed = true
  local from_node = request.from_node ~= core.node() and request.from_node or nil
  local ok, reply = pcall(core_request.call, unit.registration.supervisor, core_request.START_CHILD, {
    ensure = unit.id or unit.name,
    with = with,
    token = unit.token,
    always_on = request.always_on or unit.mark == "always" or nil,
    from_node = from_node,
    cause = from_node and request.cause,
  })
  admission.leave()
  unit.record = nil
  if ok then
    if not unit.has_ended and not unit.retry_at then unit.pid = unit.pid or reply[1] end
    return { created = true }
  end
  unit.is_placed = false
  local cause = declining_cause(reply)
  if cause then return { declined = true, cause = cause, load_error = cause.is_load_error and reply } end
  if unit.is_gone or unit.lease ~= me.lease or me.registrations[unit.name] ~= unit.registration then
    return {}
  end
  if reply.code == "timeout" then
    M.fail(request, "child_start_failed", "failed to start: init did not return within start_timeout", reply)
  end
  error(reply, 0)
end

--- The mark and the saved arguments that a request asks for.
local function requested_mark(unit, request)
  local args = not is_static(unit) and request.always_on and request.with and core.pack(request.with)
    or unit.args
  local child = unit.id and (unit.registration.children[unit.id] or unit.registration.template)
  local is_temporary = child and child.is_temporary
    or not child and request.with and request.with.restart == "temporary"
  if is_temporary then return false, false end
  return (is_static(unit) or args) and "always" or false, args
end

local function claim_and_run(unit, request)
  local record = claim(unit, request.token)
  if not record then return { has_moved = true } end
  if record.mark == "stopped" and not request.by_hand then M.fail(request, "noproc", "is stopped") end
  local with
  if is_static(unit) then
    set_mark(unit, requested_mark(unit, request))
  else
    with = request.with
      or record.args and core.unpack(record.args)
      or unit.registration.template and { unit.id }
    if not with then M.fail(request, "child_not_found", "is not a child of its supervisor") end
    unit.is_always_on, unit.with = request.always_on, not unit.registration.template and with or nil
  end
  unit.record = record
  local outcome = run_in_supervisor(unit, request, with)
  if outcome.created and not is_static(unit) then
    if request.always_on then request.with = with end
    set_mark(unit, requested_mark(unit, request))
  end
  return outcome
end

local function begin(unit, request)
  local ok, result = pcall(claim_and_run, unit, request)
  if ok and unit.is_placed then return M.unlock(unit) end
  unit[ok and "outcome" or "failure"] = result
  if unit.is_placed then return M.unlock(unit) end
  M.release(unit)
end

--- Makes a running child of a template always on.
local function keep_on(unit, request)
  if not M.lock(unit) then return end
  request.with = request.with or { unit.id }
  set_mark(unit, requested_mark(unit, request))
  if unit.is_wrapped and unit.pid then core.notify_owner(unit.pid, OWNER_STAY) end
  M.unlock(unit)
end

local function route_to(unit)
  local is_fenced = unit.token and unit.lease ~= me.lease
  local worker = not unit.is_gone and not is_fenced and unit.pid and core.worker_of(unit.pid)
  return worker and { pid = unit.pid, worker = worker, lease = unit.token and unit.lease }
end

--- Waits until the unit runs, pauses or is gone.
local function await(unit, request)
  while true do
    local route = not unit.is_busy and route_to(unit)
    if
      route
      and request.always_on
      and not unit.mark
      and not unit.is_always_on
      and unit.registration.template
    then
      unit.is_always_on = true
      keep_on(unit, request)
    elseif route then
      return route
    elseif unit.is_gone then
      if unit.failure then error(unit.failure, 0) end
      return unit.outcome and not unit.outcome.created and unit.outcome or { has_moved = true }
    elseif request.only_if_running and not unit.pid then
      return { is_absent = true }
    elseif unit.retry_at and unit.retry_at > core.now() then
      return { retry_in_ms = unit.retry_at - core.now(), cause = unit.cause }
    else
      tasks.wait(unit.changed)
    end
  end
end

--- Returns the unit's process, and starts the unit on this node if no node holds it. Raises the error of a
--- failed start. An empty outcome means: try again after a change.
---@param request dozor.failover.Request
---@return dozor.failover.Outcome
function M.start(request)
  local unit = M.find(request)
  if unit then return await(unit, request) end
  if request.only_if_running then return { is_absent = true } end
  if claims.is_held(M.key(request.name, request.id)) then return {} end
  local refusal = M.refusal(request)
  if refusal then return { declined = true, cause = refusal } end
  unit = add(request, me.registrations[request.name])
  tasks.start(begin, unit, request) -- the store may hang, and a fence must still answer this request
  local outcome = await(unit, request)
  if outcome.pid then outcome.created = true end
  return outcome
end

-- ----------------------------------------------------------------------------------------------- changing --

local changes = {}

--- The alarms go too, or they would start the child again.
function changes.terminate(unit) return set_mark(unit, is_static(unit) and "stopped", false, true) end

function changes.stop(unit) return set_mark(unit, "stopped", unit.args) end

--- A static child stays stopped until it is started by hand, and then begins with `init`.
function changes.forget(unit)
  if not has_record(unit) or not client.call("erase", unit.key, unit.lease, unit.token) then return false end
  unit.token = nil
  return not is_static(unit) or claim(unit) and set_mark(unit, "stopped", false)
end

--- Stops a unit and changes its record. If no node holds the record, this node claims it for that.
---@param request dozor.failover.Request|{ change: "terminate"|"stop"|"forget" }
---@return dozor.failover.Outcome|{ is_done: true }
function M.change(request)
  local unit, registration = M.find(request), me.registrations[request.name]
  if
    not unit and (not registration or not me.is_ready or claims.is_held(M.key(request.name, request.id)))
  then
    return {}
  end
  if unit and not M.lock(unit) then return { has_moved = true } end
  unit = unit or add(request, registration)
  local is_done = (unit.is_placed or claim(unit)) and M.stop(unit) and changes[request.change](unit)
  M.release(unit)
  return is_done and { is_done = true } or { has_moved = true }
end

--- Restarts a locked unit in place. If that fails, its mark stays, as it does when a move fails.
---@return dozor.Pid
function M.restart(unit)
  return core_request.call(unit.registration.supervisor, core_request.RESTART_CHILD, unit.id or unit.name)
end

--- Whether the unit would be lost if it were stopped here: a temporary child is never started again.
function M.is_temporary(unit)
  return not unit.mark and (is_static(unit) and unit.token ~= nil or unit.is_always_on)
end

--- Raises if an invariant of the table of units does not hold.
function M.check()
  local counted = {}
  for key, unit in pairs(units) do
    assert(unit.key == key and not unit.is_gone, "a unit must be indexed by its key until it is removed")
    assert(not claims.is_held(key), "a record must not be owned by both a unit and another process")
    assert(
      unit.is_busy or unit.is_placed and not unit.has_ended,
      "a unit must be running or in use by a task"
    )
    assert(not (unit.has_ended and unit.pid), "a unit that has exited must have no pid")
    counted[unit.name] = (counted[unit.name] or 0) + 1
  end
  for name, count in pairs(counts) do
    assert(count == (counted[name] or 0), "a supervisor's count must equal its number of units")
  end
end

--- How many always-on units this node has claimed that have not run yet, and how many of those it has not
--- given to their local supervisor yet. Both are tables by supervisor name.
function M.count_starting()
  local starting, queued = {}, {}
  for _, unit in pairs(units) do
    if unit.mark == "always" and not (unit.pid or unit.retry_at or unit.has_ended) then
      starting[unit.name] = (starting[unit.name] or 0) + 1
      if not unit.is_placed then queued[unit.name] = (queued[unit.name] or 0) + 1 end
    end
  end
  return starting, queued
end

--- How many units of a supervisor this node holds.
function M.count(name) return counts[name] or 0 end

return M
