--- shared_update.lua - lets planned/update.lua update this node's share of a shared supervisor. The work is
--- split in two. The share compares the specs and adopts the new one, because a spec may contain functions,
--- which cannot be sent to the coordinator. The coordinator acts on the units (coordinator/updates.lua).
---
--- A reload calls `prepare` on all nodes before it calls `update` on any, so that no child starts on a node
--- that still has the old spec. It undoes an update in the same two rounds.

local core = require "dozor.core"
local cluster = require "dozor.cluster"
local coordinator = require "dozor.routing.coordinator"
local errors = require "dozor.runtime.errors"
local expected_nodes = require "dozor.routing.expected_nodes"
local paths = require "dozor.runtime.path"
local shared_supervisor = require "dozor.routing.shared_supervisor"
local update = require "dozor.planned.update"
local util = require "dozor.runtime.util"

local M = {}

local PEERS_MS = 1000 -- how long an added supervisor waits for the other nodes to add it too
local IS_STRATEGY = util.set_of { "one_for_one", "simple_one_for_one", "one_for_all", "rest_for_one" }
local KINDS = {
  units = "children that fail over one by one (one_for_one)",
  tree = "a tree that fails over as a whole (rest_for_one, one_for_all or auto_shutdown)",
}

--- The inherited field `reload` is the process that may undo the update.
---@class dozor.routing.SharedUpdate: dozor.planned.Update
---@field name string
---@field kind "units"|"tree"
---@field supervisor dozor.Pid the share

local function invalid(field, text) errors.raise("invalid_spec", field .. ": " .. text, { field = field }) end

---@param options dozor.planned.Update|{ spec_name: string? } its `spec` is the user's, not yet prepared
---@return dozor.routing.SharedUpdate
local function new_context(name, options)
  local own = coordinator.runs() and coordinator.call("status").registrations[name]
  if not own then
    local text = "this node has not called supervisor.start_shared for %s, so it has no share to update"
    errors.raise("supervisor_not_found", text:format(name), { supervisor = name })
  end

  local context = util.merge({ name = name, kind = own.kind, supervisor = own.supervisor }, options)
  context.reload = core.self()
  if not options.spec then return context end

  context.spec = shared_supervisor.prepare(options.spec, options.spec_name)
  local strategy = context.spec.strategy or "one_for_one" -- the share rejects an unknown strategy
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

--- Returns the changes that the update would make, without making them. Raises an error if the update must be
--- refused.
local function plan(context, kinds)
  local changes, added, removed = update.plan(context.supervisor, context, kinds), {}, {}
  for _, change in ipairs(changes) do
    local is_unit = context.kind == "units" and change.supervisor == paths.escape(context.name)
    if is_unit and change.action == "start" then table.insert(added, change.id) end
    if is_unit and change.action == "stop" then removed[change.id] = true end
  end

  local checked = coordinator.call("check_added", { name = context.name, ids = added })
  if checked.taken then
    local text = "a child with the id %s was added at run time; terminate it first, or use another id"
    invalid("children", text:format(checked.taken))
  end

  for _, id in ipairs(checked.unstarted) do
    local start = { action = "start", supervisor = paths.escape(context.name), id = id, fields = {} }
    start.path = paths.join(start.supervisor, id)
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

--- Installs the update's spec in the share and in the coordinator's registration. An undo installs the
--- previous spec instead. Returns the running units that are supervisors.
local function install_spec(context, options)
  local taken = { name = context.name, owner = context.reload, is_undo = options.undo }
  taken.fields = options.spec and fields_of(options.spec)
  taken.changes = update.send(context.supervisor, options)
  return coordinator.call("take_update", taken)
end

--- Runs `fn` in a process of its own, after the earlier updates of this share.
local function run_serialized(context, fn)
  local ok, result = pcall(update.apart, function()
    coordinator.call("begin_update", { name = context.name, updater = core.self() })
    local is_done, value = pcall(fn)
    coordinator.call("end_update", context.name)
    if not is_done then error(value, 0) end
  end)
  if ok then return end

  -- The user's code did not call the coordinator, so the error must not name the coordinator as its `dest`.
  if type(result) == "table" and result.dest == coordinator.NAME then result.dest = nil end
  error(result, 0)
end

---@param starts_all? boolean start every unit that the spec lists; see coordinator/updates.lua
---@return dozor.planned.Target
local function target_of(context, starts_all)
  local target, entered = { supervisor = context.supervisor }, {}
  local function ask(step, value) return coordinator.call("update_step", { context.name, step, value }) end

  function target.open(options)
    local nested = install_spec(context, options)
    if options.spec then shared_supervisor.warn_of_idle_timeout(options.spec) end
    -- `install_spec` lists only the nested supervisors that are running. One may still be starting, so wait
    -- for the starts in progress, and get the list again.
    if not options.undo then
      coordinator.call("await_starts", context.name)
      nested = install_spec(context, options)
    end

    local args =
      { name = context.name, owner = context.reload, is_undo = options.undo, starts_all = starts_all }
    args.purpose = context.is_public and "update" or "reload"
    return util.append(coordinator.call("open_update", args), nested)
  end

  function target.visit(visit)
    if not visit.is_nested then return ask("turn", visit.index) end
    table.insert(entered, visit.pid)
    return visit.pid
  end

  function target.start_added() return ask "start_added" end
  function target.check(wait_ms) return util.append(ask("check", wait_ms), entered) end
  function target.close(has_failed) ask("close", has_failed) end
  return target
end

--- See `supervisor.update`.
---@param name string
---@param spec table
---@param spec_name? string the name under which the spec is registered
function M.run(name, spec, spec_name)
  local context, own_path = new_context(name, { spec = spec, spec_name = spec_name }), core.own_path()
  local caller = core.self()
  context.is_public = true
  run_serialized(context, function()
    context.reload = core.self()
    local kinds = {}
    local changes = plan(context, kinds)
    update.check_caller(changes, own_path)
    update.announce(changes, caller)
    update.direct(target_of(context), context, kinds)
  end)
end

-- ----------------------------------------------------------------------------------------------- a reload --

--- The first round of a reload. Installs the new spec in the share, so that all later starts use it. Stops
--- the children that the spec no longer lists, and starts nothing.
---@param name string
---@param spec table
---@param spec_name? string
function M.prepare(name, spec, spec_name)
  local context = new_context(name, { spec = spec, spec_name = spec_name })
  run_serialized(context, function()
    install_spec(context, context)
    coordinator.call("stop_removed", { name = name, owner = context.reload })
  end)
end

--- The second round of a reload or of its undo: updates the running children, as `request` in
--- planned/update.lua does for an ordinary supervisor. Only the calling process may undo the update. If the
--- update fails, the new spec stays installed until that undo.
---@param name string
---@param options table see `new_context`
---@param watch? dozor.planned.Watch
---@return dozor.planned.Change[]? changes only of a dry run
function M.update(name, options, watch)
  local context = new_context(name, options)
  if options.dry_run then return plan(context, {}) end

  run_serialized(context, function()
    local kinds = {}
    if options.undo then -- an undo is never refused
      pcall(update.plan, context.supervisor, context, kinds)
    else
      plan(context, kinds)
    end
    update.direct(target_of(context), context, kinds, watch)
  end)
end

--- The first round of an undo. Reinstalls the spec that the share had before the calling process changed it.
---@param name string
function M.prepare_undo(name)
  local context = new_context(name, { undo = true })
  run_serialized(context, function() install_spec(context, context) end)
end

--- Like `supervisor.start_shared`, but raises if a listed child fails to start. The share keeps running after
--- such an error.
---@param spec table
---@param spec_name? string
---@param watch? dozor.planned.Watch
---@return string name
function M.add(spec, spec_name, watch)
  local name = shared_supervisor.start_shared(spec, spec_name, { waits_until = core.now() + PEERS_MS })
  local context = new_context(name, {})
  run_serialized(context, function() update.direct(target_of(context, true), context, {}, watch) end)
  return name
end

--- Stops a shared supervisor on all nodes, and marks the children that its spec lists as removed, so that
--- they are no longer always on. Does nothing if no connected node has started the supervisor.
---@param name string
function M.remove(name)
  local found = shared_supervisor.find(name)
  if not found then return end
  coordinator.call("remove_listed", name)
  shared_supervisor.stop(found)
end

return M
