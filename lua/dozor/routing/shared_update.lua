--- shared_update.lua - updates this node's share of a shared supervisor. The local supervisor compares the
--- specs and takes the new one, the coordinator acts on the units (coordinator/updates.lua), and a unit that
--- is a supervisor, such as a shared tree, then updates itself. A spec may contain functions, which cannot be
--- sent to the coordinator, so the requests to the supervisors come from the caller's worker.
---
--- A reload calls `prepare` on all nodes before it calls `update` on any, so that no child starts on a node
--- that still has the old spec. It undoes an update in the same two rounds.

local core = require "dozor.core"
local cluster = require "dozor.cluster"
local coordinator = require "dozor.routing.coordinator"
local errors = require "dozor.runtime.errors"
local expected_nodes = require "dozor.routing.expected_nodes"
local path = require "dozor.runtime.path"
local process = require "dozor.process"
local request = require "dozor.runtime.request"
local shared_supervisor = require "dozor.routing.shared_supervisor"
local spawn = require "dozor.runtime.spawn"
local update = require "dozor.planned.update"
local util = require "dozor.runtime.util"
local waves = require "dozor.planned.waves"

local M = {}

local WATCH_MS = 500
local PEERS_MS = 1000 -- how long an added supervisor waits for the other nodes to add it too
local IS_STRATEGY = util.set_of { "one_for_one", "simple_one_for_one", "one_for_all", "rest_for_one" }
local KINDS = {
  units = "children that fail over one by one (one_for_one)",
  tree = "a tree that fails over as a whole (rest_for_one, one_for_all or auto_shutdown)",
}

---@class dozor.routing.SharedUpdateOptions
---@field spec? table as the user has written it; by default the share keeps its own
---@field spec_name? string the name under which the spec is registered
---@field outdated? dozor.Pid[] the processes to restart, on any node
---@field release? any see planned/update.lua
---@field dry_run? boolean
---@field watch_ms? number

---@class dozor.routing.SharedUpdate
---@field name string
---@field kind "units"|"tree"
---@field supervisor dozor.Pid the local supervisor
---@field owner dozor.Pid the process that may undo the update
---@field is_public? boolean the update is `supervisor.update`, and not part of a reload
---@field spec? table prepared
---@field outdated? dozor.Pid[]
---@field release? any
---@field watch_ms? number

local function invalid(field, text) errors.raise("invalid_spec", field .. ": " .. text, { field = field }) end

---@param options dozor.routing.SharedUpdateOptions
---@return dozor.routing.SharedUpdate
local function new_context(name, options)
  local own = coordinator.runs() and coordinator.call("status").registrations[name]
  if not own then
    local text = "this node has not called supervisor.start_shared for %s, so it has no share to update"
    errors.raise("supervisor_not_found", text:format(name), { supervisor = name })
  end
  local context = { name = name, kind = own.kind, supervisor = own.supervisor, owner = core.self() }
  context.outdated, context.release, context.watch_ms = options.outdated, options.release, options.watch_ms
  if not options.spec then return context end

  context.spec = shared_supervisor.prepare(options.spec, options.spec_name)
  local strategy = context.spec.strategy or "one_for_one" -- the local supervisor reports an unknown one
  if IS_STRATEGY[strategy] and shared_supervisor.kind_of(context.spec) ~= own.kind then
    local field = strategy == "one_for_one" and context.spec.auto_shutdown and "auto_shutdown" or "strategy"
    local kinds = own.kind == "tree" and { KINDS.tree, KINDS.units } or { KINDS.units, KINDS.tree }
    local text = "the shared supervisor %s cannot change from %s to %s while it runs; remove it from the "
      .. "config, reload, add it back, and reload again (in a script, stop it and call start_shared)"
    invalid(field, text:format(name, unpack(kinds)))
  end
  shared_supervisor.check_spec(options.spec)
  return context
end

--- Sends a request to a supervisor, which keeps its old spec for an undo by the update's owner.
local function send(context, sup, options)
  options.reload, options.is_public = context.owner, context.is_public
  options.outdated, options.release = context.outdated, context.release
  return update.request(sup, options)
end

--- Sends the request to a unit that is a supervisor, with its part of the spec. Returns its changes. If it
--- has exited meanwhile, it starts again with the local supervisor's spec.
local function update_nested(context, id, pid, options)
  if context.kind == "tree" then
    options.spec = context.spec
  elseif context.spec then
    for _, child in ipairs(context.spec.children or { context.spec.child_template }) do
      if (child.id or id) == id and type(child.supervisor) == "table" then options.spec = child.supervisor end
    end
  end
  local ok, changes = pcall(send, context, pid, options) ---@type boolean, any
  if not ok and not errors.is_gone(changes) then error(changes, 0) end
  return ok and changes or {}
end

--- Returns the changes without making them, and raises every refusal.
local function plan(context)
  local changes, added, removed = {}, {}, {}
  for _, change in ipairs(send(context, context.supervisor, { spec = context.spec, dry_run = true })) do
    if change.action == "start" then table.insert(added, change.id) end
    if change.action == "stop" then removed[change.id] = true end
    if change.action == "nested" then
      local child = request.call(context.supervisor, request.CHILD, change.id)
      util.append(
        changes,
        child and child.pid and update_nested(context, change.id, child.pid, { dry_run = true }) or {}
      )
    else
      table.insert(changes, change)
    end
  end

  local checked = coordinator.call("check_added", { name = context.name, ids = added })
  if checked.taken then
    local text = "a child with the id %s was added at run time; terminate it first, or use another id"
    invalid("children", text:format(checked.taken))
  end
  for _, id in ipairs(checked.unstarted) do
    local start = { action = "start", supervisor = path.escape(context.name), id = id, fields = {} }
    start.path = path.join(start.supervisor, id)
    if not removed[id] then table.insert(changes, start) end
  end
  return changes
end

--- Returns the fields that the registration takes from the spec.
local function fields_of(spec)
  local fields = shared_supervisor.registration_of(spec)
  if fields.kind == "tree" then return fields end
  local node = cluster.node(core.node()) or { id = core.node() }
  for _, child in ipairs(spec.children or { spec.child_template }) do
    local info = fields.template or fields.children[child.id]
    info.excludes_node = not expected_nodes.allows(child.node_selector or spec.node_selector, node)
  end
  return fields
end

--- Gives the local supervisor and the registration the update's spec, or the one before it. Returns the
--- running units that are supervisors.
local function take(context, is_undo)
  local spec = context.spec
  local fields = spec and fields_of(spec)
  local changes = send(context, context.supervisor, { spec = spec, undo = is_undo })
  local taken =
    { name = context.name, owner = context.owner, fields = fields, is_undo = is_undo, changes = changes }
  return coordinator.call("take_update", taken)
end

local function apply(context, options)
  options.name, options.owner = context.name, context.owner
  options.watch_ms = options.is_undo and 0 or context.watch_ms or WATCH_MS
  coordinator.call("apply_update", options)
end

--- Runs `fn` after the earlier updates of this share, in a process of its own, so that it is finished even if
--- the caller exits. Returns its result.
local function in_turn(context, fn)
  local ok, result
  local updater = spawn.hidden(function()
    local call = process.receive()
    ok, result = pcall(coordinator.call, "begin_update", { name = context.name, updater = core.self() })
    if ok then
      ok, result = pcall(fn)
      local is_running, err = pcall(coordinator.call, "end_update", context.name)
      if not is_running then
        ok, result = false, err
      end
    end
    process.reply(call.from, true)
  end)
  process.call(assert(updater), true, "infinity")
  if ok then return result end

  -- The caller has sent nothing to the coordinator, so the error must not name it.
  if type(result) == "table" and result.dest == coordinator.NAME then result.dest = nil end
  error(result, 0)
end

--- Returns the behaviours that the changes start, as one string; nil if they start nothing.
local function kind_of(changes)
  local names = {}
  for _, change in ipairs(changes) do
    if change.action == "start" or change.action == "restart" then names[change.behavior or ""] = true end
  end
  return next(names) and table.concat(util.sorted_keys(names), " ")
end

--- Updates the units that are supervisors, in waves, and raises the first error. An undo goes on after one.
local function update_all_nested(context, nested, is_undo)
  local watch_ms = is_undo and 0 or context.watch_ms or WATCH_MS
  if context.kind == "tree" then -- like any root, it watches itself, and its removed children's messages wait
    return nested[1] and update_nested(context, false, nested[1].pid, { undo = is_undo, watch_ms = watch_ms })
  end

  local inner_watch_ms = watch_ms -- only the first subtree of a kind has to try its own first children
  local failure, watched, watch_end = nil, {}, 0

  local function update_one(unit)
    if failure and not is_undo then return end
    local options = { undo = is_undo, leaves_watch = true, watch_ms = inner_watch_ms }
    local ok, result = pcall(update_nested, context, unit.id, unit.pid, options)
    if not ok then failure = failure or result end
    table.insert(watched, unit)
    if not (ok and kind_of(result)) then return false end
    watch_end = core.now() + watch_ms
    return true
  end

  local function watch()
    if not failure and watch_end > core.now() then process.sleep(math.ceil(watch_end - core.now())) end
    for _, unit in ipairs(watched) do
      local ok, err = pcall(update.request, unit.pid, { confirm = true }) ---@type boolean, any
      if not ok and err.code == "child_start_failed" then failure = failure or err end
    end
    watched, inner_watch_ms = {}, 0
  end

  local restarting = {}
  for _, unit in ipairs(nested) do
    local ok, changes = pcall(update_nested, context, unit.id, unit.pid, { undo = is_undo, dry_run = true })
    unit.kind = ok and kind_of(changes)
    if unit.kind then
      table.insert(restarting, unit)
    else
      update_one(unit)
    end
  end
  waves.run(restarting, function(unit) return unit.kind end, update_one, watch)
  watch()
  if failure then error(failure, 0) end
end

local function make_changes(context)
  take(context)
  if context.spec then shared_supervisor.warn_of_idle_timeout(context.spec) end

  -- A supervisor that was starting meanwhile has the old spec, and is listed only once it runs.
  coordinator.call("await_starts", context.name)
  local nested = take(context)
  apply(context, {})
  update_all_nested(context, nested)
end

--- Returns to the old spec. Goes on after a failure, and then raises the first error.
local function undo_changes(context)
  context.spec = nil
  local nested = take(context, true)
  local is_applied, apply_error = pcall(apply, context, { is_undo = true })
  local is_updated, nested_error = pcall(update_all_nested, context, nested, true)
  if not (is_applied and is_updated) then error(apply_error or nested_error, 0) end
end

--- See `supervisor.update`.
---@param name string
---@param spec table
---@param spec_name? string the name under which the spec is registered
function M.run(name, spec, spec_name)
  local context, own_path = new_context(name, { spec = spec, spec_name = spec_name }), core.own_path()
  context.is_public = true
  in_turn(context, function()
    context.owner = core.self()
    update.check_caller(plan(context), own_path)

    local ok, err = pcall(make_changes, context)
    if ok then return end
    pcall(undo_changes, context) -- a child that fails with the old spec too is retried as after any crash
    error(err, 0)
  end)
end

-- ----------------------------------------------------------------------------------------------- a reload --

--- Gives the share a spec for the starts from now on. Stops the removed children, and starts nothing.
---@param name string
---@param spec table
---@param spec_name? string
function M.prepare(name, spec, spec_name)
  local context = new_context(name, { spec = spec, spec_name = spec_name })
  in_turn(context, function()
    take(context)
    coordinator.call("stop_removed", { name = name, owner = context.owner })
  end)
end

--- Like `request` in planned/update.lua, with the calling process as the reload. After a failure the new spec
--- stays until `undo`. The result lacks what `prepare` has taken already.
---@param name string
---@param options dozor.routing.SharedUpdateOptions
---@return table[] changes
function M.update(name, options)
  local context = new_context(name, options)
  if options.dry_run then return plan(context) end
  return in_turn(context, function()
    local changes = plan(context)
    make_changes(context)
    return changes
  end)
end

--- Like `prepare`, for the spec from before the calling process changed it.
---@param name string
function M.prepare_undo(name)
  local context = new_context(name, {})
  in_turn(context, function() take(context, true) end)
end

--- Returns to the spec from before the calling process changed it, and restarts the children that have the
--- new spec or are `outdated`. If one fails to start, raises that error after it has started the others.
---@param name string
---@param options? { outdated: dozor.Pid[]? }
function M.undo(name, options)
  local context = new_context(name, { outdated = options and options.outdated })
  in_turn(context, function() undo_changes(context) end)
end

--- Like `supervisor.start_shared`, but raises if a listed child fails to start. The share then remains.
---@param spec table
---@param spec_name? string
---@param watch_ms? number
---@return string name
function M.add(spec, spec_name, watch_ms)
  local name = shared_supervisor.start_shared(spec, spec_name, nil, core.now() + PEERS_MS)
  local context = new_context(name, { watch_ms = watch_ms })
  in_turn(context, function() apply(context, { starts_all = true }) end)
  return name
end

--- Stops a shared supervisor on all nodes, if any has it. Its listed children are no longer always on.
---@param name string
function M.remove(name)
  local found = shared_supervisor.find(name)
  if not found then return end
  coordinator.call("remove_listed", name)
  shared_supervisor.stop(found)
end

return M
