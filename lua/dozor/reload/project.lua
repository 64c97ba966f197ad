--- project.lua - the part of `dozor reload` that changes one node's supervisors. An *entry* is a root
--- supervisor in the config. This module matches the new config's entries with the running entries, evaluates
--- the specs that have changed, and turns the differences into *steps*. The node's "@reload" process calls
--- all of these functions except `review`.
---
--- Each step publishes its entry before it changes the supervisor, and a removal does so afterwards. If a
--- reload is cut short, the next reload can therefore finish the work.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local cluster = require "dozor.cluster"
local code = require "dozor.runtime.release.code"
local core_request = require "dozor.runtime.request"
local expected_nodes = require "dozor.routing.expected_nodes"
local find = require "dozor.inspect.find"
local handover = require "dozor.planned.handover"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local reload_config = require "dozor.reload.config"
local runtime_settings = require "dozor.runtime.settings"
local shared_supervisor = require "dozor.routing.shared_supervisor"
local shared_update = require "dozor.routing.shared_update"
local shared_view = require "dozor.inspect.shared_view"
local specs = require "dozor.runtime.spec"
local start_order = require "dozor.routing.start_order"
local supervisor = require "dozor.supervisor"
local supervisor_queries = require "dozor.inspect.queries.supervisors"
local text = require "dozor.control.text"
local update = require "dozor.planned.update"
local util = require "dozor.runtime.util"

local M = {}

---@class dozor.reload.Target a supervisor that a reload may change
---@field entry? dozor.routing.ConfiguredSupervisor the supervisor's entry in the new config
---@field old? dozor.routing.ConfiguredSupervisor its entry in the running config
---@field started? dozor.routing.StartedSupervisor the supervisor that `old` had started before the reload
---@field name? string
---@field spec? table nil if the supervisor keeps its own
---@field spec_name? string
---@field is_modified? boolean its entry or the code of its spec has changed
---@field root? dozor.Pid|string while it runs: its pid, or the name of a shared supervisor
---@field path? string
---@field is_shared? boolean
---@field is_joined? boolean a new shared supervisor that other nodes run already
---@field bad_args? table<string, string> by path below the supervisor, why a child of `spec` cannot start
---@field is_begun? boolean a step has been applied to it
--- Why the supervisor is not running: it is waiting for a node, or has run and exited. The field is nil if
--- the supervisor is running, or if the reload starts it.
---@field state? "waiting"|"ended"

---@class dozor.reload.Nested: dozor.reload.Target a nested supervisor whose named spec has changed
---@field parent dozor.Pid
---@field given table the name of its spec, and the arguments
---@field keeps? "temporary" set if the supervisor keeps its old spec; see inspect/outdated.lua
---@field failure? string why it cannot take the new spec

---@class dozor.reload.Step
---@field index integer
---@field action "add"|"prepare"|"update"|"remove" "prepare" gives a share its spec before any node updates it
---@field order integer the sort key. The steps of all nodes for one entry of the config have the same order.
---@field path string
---@field field? string
---@field label? string for the text of the plan: the path that an unnamed supervisor had when it was added
---@field is_shared? boolean
---@field state? "waiting"|"ended" the supervisor does not run, and only its entry changes
---@field changes table[] see planned/update.lua
---@field is_modified? boolean for a shared supervisor: every node must run the step, even without changes
---@field has_template? boolean for "prepare": the new spec has a `child_template`
---@field failure? string the error from planning the step; `review` removes the steps that have one

---@class dozor.reload.Project
---@field errors string[]
---@field obstacles dozor.reload.Remark[]
---@field notes dozor.reload.Remark[]
---@field digests table<string, string>
---@field nodes string[] the nodes that the new config lists
---@field release any see planned/update.lua
---@field nested dozor.reload.Nested[]
---@field known table<dozor.Pid, true> the supervisors in `nested`, and those that `find_unstaged` has found
--- The nested supervisors whose spec has changed, but that have not been sent the new spec in advance (see
--- `stage`). Each is a dozor.inspect.Outdated.
---@field outdated table[]
---@field shared string[] the shared supervisors of the config that this node runs, or will start
---@field changed_specs table<string, string> spec name -> the changed file for which the spec is loaded again
---@field removed? table<string, string> see runtime/release/code.lua
---@field config? dozor.reload.NewConfig
---@field targets dozor.reload.Target[] the new config's supervisors, in its order, and then all other roots
---@field steps { step: dozor.reload.Step, target: dozor.reload.Target }[]
---@field entries table<string, dozor.routing.ConfiguredSupervisor> the entries now in effect, by key
---@field old_entries dozor.routing.ConfiguredSupervisor[]

-- A step's order is its rank times RANK, plus its position among the steps of that rank.
local RANKS = { shared_supervisors = 1, supervisors = 2, own_supervisors = 3, others = 4, removed = 8 }
local RANK = 1e9

local START_MS = 15000 -- how long to wait for a node that is still starting its supervisors

local function message_of(err)
  return type(err) == "table" and (err.message or text.reason(err)) or tostring(err)
end

local unless_gone = update.unless_gone

local function is_shared(entry) return entry.list == "shared_supervisors" end
local function spec_name_of(entry) return (start_order.spec_name_of(entry.given)) end
local function path_of(target)
  local entry = target.entry or target.old
  return target.path or spec_name_of(entry) or entry.field
end

local function error_location(target)
  return target.entry and start_order.config.path .. ": " .. target.entry.field or target.path
end

-- --------------------------------------------------------------------------------------------- evaluating --

--- Returns a child's path below the root of its spec.
---@param entry dozor.runtime.SpecEntry
local function relative_path(entry)
  local id = tostring(entry.child.id)
  return entry.parent and paths.join(relative_path(entry.parent), id) or paths.escape(id)
end

local BUILT_IN_SELECTORS =
  util.set_of { "local_first", "local", "round_robin", "least_loaded", "random", "hash" }

--- True if a user's selector places the child or an ancestor. It may choose no node, so that nothing starts.
---@param entry dozor.runtime.SpecEntry
local function has_custom_selector(entry)
  local selector = entry.child.node_selector or entry.spec.node_selector
  if type(selector) == "table" then selector = selector.by end

  if selector and not BUILT_IN_SELECTORS[selector] then return true end
  return entry.parent ~= nil and has_custom_selector(entry.parent)
end

--- Loads the behaviours that this node may have to run for a spec, and raises the first error. Returns the
--- value of `bad_args` for the spec's target.
local function load_behaviors(spec)
  local node, loaded, bad_args = cluster.nodes()[1], {}, {}

  local function get(name)
    loaded[name] = loaded[name] or behaviors.get(name) or true
    return loaded[name]
  end

  local function may_run_here(entry)
    local selector = entry.child.node_selector or entry.spec.node_selector
    if node and not expected_nodes.allows(selector, node) then return false end
    return not entry.parent or may_run_here(entry.parent)
  end

  specs.each_child(spec, function(entry)
    if not may_run_here(entry) then return end

    local name = entry.child.behavior or entry.child.supervisor
    if not entry.definition and type(name) == "string" then
      get(name) -- raises the error that `each_child` has ignored
    end

    if entry.is_template or has_custom_selector(entry) then return end
    local problem = specs.check_args(entry.child, get)
    if problem and problem.is_certain and not problem.is_in_handler then
      bad_args[relative_path(entry)] = ("%s.%s: %s"):format(entry.field, problem.field, problem.text)
    end
  end, get)
  return bad_args
end

--- Evaluates the spec `given` with the candidate code, and stores the result in the target. Returns an error
--- message if that fails.
local function evaluate(reading, target, given)
  local ok, err = pcall(code.evaluate, reading, function()
    local spec, spec_name = start_order.spec_of(given)
    specs.prepare(spec, spec_name)
    target.bad_args = load_behaviors(spec)
    target.spec, target.spec_name, target.name = spec, spec_name, specs.flatten(spec).name
  end)
  if not ok then return ("%s: %s"):format(error_location(target), message_of(err)) end
end

-- ----------------------------------------------------------------------------------------------- matching --

--- Returns the name of the supervisor of an entry in the running config, or nil. If the entry has not started
--- yet, evaluates its spec to find the name.
local function name_of(entry)
  local started = start_order.started(entry)
  if started then return started.name end
  local ok, spec = pcall(start_order.spec_of, entry.given)
  return ok and spec.name or nil
end

--- Pairs each target that has no `old` yet with the first entry in `free` that has the same key, and removes
--- that entry from `free`. A shared supervisor is never paired with an ordinary one.
---@param key_of fun(entry: dozor.routing.ConfiguredSupervisor, name: string?): any nil matches nothing
local function match_by(targets, free, key_of)
  for _, target in ipairs(targets) do
    local key = not target.old and key_of(target.entry, target.name) or nil
    if key then
      for i, old in ipairs(free) do
        local is_same_kind = is_shared(old.entry) == is_shared(target.entry)
        if is_same_kind and reload_config.is_same(key, key_of(old.entry, old.name)) then
          target.old, target.name = old.entry, target.name or old.name
          table.remove(free, i)
          break
        end
      end
    end
  end
end

--- For each item without a name, stores a key in `positions`, and returns that table. The key consists of the
--- entry's list and its position among the unnamed entries of that list, such as "supervisors2".
local function unnamed_positions(items, positions)
  local counts = {}
  for _, item in ipairs(items) do
    if not item.name then
      counts[item.entry.list] = (counts[item.entry.list] or 0) + 1
      positions[item.entry] = item.entry.list .. counts[item.entry.list]
    end
  end
  return positions
end

--- Fills `p.targets` with a target for each entry of the new config, paired with its running entry if there
--- is one. Then adds a target for each running entry that the new config removes.
---@param p dozor.reload.Project
local function match_entries(p, reading, entries)
  local free = {}
  for i, entry in ipairs(p.old_entries) do
    free[i] = { entry = entry, name = name_of(entry) }
  end
  local olds = util.append({}, free)

  for i, entry in ipairs(entries) do
    p.targets[i] = { entry = util.merge({}, entry), is_shared = is_shared(entry) or nil }
  end

  -- First match the entries that are identical in both configs, which need no evaluation. If such an entry
  -- has an inline spec, the spec is still sent to the supervisor for comparison.
  match_by(p.targets, free, function(entry)
    if not p.changed_specs[spec_name_of(entry)] and not entry.is_uncommitted then return entry.given end
  end)
  for _, target in ipairs(p.targets) do
    if not target.old then
      target.is_modified = true
      p.errors[#p.errors + 1] = evaluate(reading, target, target.entry.given)
    elseif p.config and not spec_name_of(target.entry) then
      target.spec = target.entry.given --[[@as table]]
    end
  end

  -- Match the remaining entries by name. An update cannot rename a supervisor, so the other criteria apply
  -- only to unnamed supervisors: an identical entry, then the spec's name, and then the position.
  local positions = unnamed_positions(olds, unnamed_positions(p.targets, {}))
  match_by(p.targets, free, function(_, name) return name end)
  match_by(p.targets, free, function(entry, name) return not name and entry.given or nil end)
  match_by(p.targets, free, function(entry, name) return not name and spec_name_of(entry) or nil end)
  match_by(p.targets, free, function(entry) return positions[entry] end)

  for _, target in ipairs(p.targets) do
    target.entry.key = target.old and target.old.key or ("%.0f"):format(core.random_id())
    target.entry.is_uncommitted = nil
  end
  for _, old in ipairs(free) do
    p.targets[#p.targets + 1] = { old = old.entry, name = old.name, is_shared = is_shared(old.entry) or nil }
  end
end

--- Returns a target for each of this node's root supervisors, and a list of the nested ones.
---@return dozor.reload.Target[], dozor.reload.Target[]
local function running_supervisors()
  local roots, nested, registrations = {}, {}, shared_view.registrations()
  for _, name in ipairs(util.sorted_keys(registrations)) do
    roots[#roots + 1] = { root = name, name = name, path = paths.escape(name), is_shared = true }
  end

  for _, pid in ipairs(supervisor.list()) do
    local stats = unless_gone(supervisor.stats, pid)
    if stats and paths.root_of(stats.path) ~= stats.path then
      nested[#nested + 1] = { root = pid, path = stats.path }
    elseif stats and not registrations[stats.id] then
      roots[#roots + 1] =
        { root = pid, name = paths.is_named(stats.path) and stats.id or nil, path = stats.path }
    end
  end
  return roots, nested
end

--- Sets `root` in each target whose supervisor is running. Then appends the remaining running roots, which
--- are in no config, as further targets.
local function find_roots(p, roots)
  for _, target in ipairs(p.targets) do
    target.started = target.old and start_order.started(target.old)
    local named_path = target.name and paths.escape(target.name)
    target.path = target.started and target.started.path or named_path

    for i, running in ipairs(roots) do
      if running.path == target.path and running.is_shared == target.is_shared then
        target.root = table.remove(roots, i).root
        break
      end
    end
  end
  util.append(p.targets, roots)
end

--- Reports an error if a new entry has the name of a running supervisor that the reload removes. That happens
--- if a supervisor changes between shared and ordinary. Removals come last, so the name would still be taken
--- when the new supervisor starts.
local function check_kinds(p)
  local by_name = {}
  for _, target in ipairs(p.targets) do
    local new = not target.entry and target.old and target.root and by_name[target.name]
    if new then
      local form = "%s: %s cannot change between a shared and an ordinary supervisor while it runs; "
        .. "remove it from the config, reload, add it back, and reload again"
      table.insert(p.errors, form:format(error_location(new), new.name))
    end
    if target.entry and target.name then by_name[target.name] = target end
  end
end

--- Decides whether the reload starts an entry whose supervisor is not running. Returns nil if the reload
--- starts it. Returns "ended" if the supervisor has run and exited, and "waiting" if the entry must wait for
--- a node.
---@param is_held_up table<string, any> the config's lists in which an earlier entry is waiting for a node
---@return "ended"|"waiting"|nil
local function state_of_absent(p, target, is_held_up)
  -- An entry may be marked as started although its supervisor never ran, because an earlier reload was cut
  -- short while adding it. Such an entry is uncommitted and has no exit record, and this reload starts it.
  local has_exit_record = target.started and not target.is_shared and supervisor_queries.ended(target.path)
  local was_committed = target.started and not target.old.is_uncommitted
  if has_exit_record or was_committed then return "ended" end

  -- A new entry does not wait for missing nodes, but starts with pending children. An entry that has been
  -- waiting since the node started keeps waiting, and so delays the later entries of its list.
  target.spec = target.spec or start_order.spec_of(target.entry.given)
  local has_waited, list = target.old and not target.started and not target.is_shared, target.entry.list
  if has_waited and not is_held_up[list] then
    is_held_up[list] = expected_nodes.missing_pinned(target.spec, p.nodes)
  end
  return is_held_up[list] and "waiting" or nil
end

--- True if the target has given up, and is waiting to start again.
local function is_retried(target)
  local retry = target.state == "ended" and start_order.retry(target.entry.key)
  return retry and retry.state == "waiting"
end

local function note_absent(p, target)
  local note = "waits for a node, and will then start with its new spec"
  if is_retried(target) then
    note = "has given up, so the reload leaves it untried; it will start again right after the reload"
  elseif target.state == "ended" then
    local command = target.is_shared and "restart a node"
      or "run dozor start " .. text.quoted(path_of(target))
    note = "is not running; to start it with its new spec, " .. command
  end
  table.insert(p.notes, { subject = path_of(target), text = note })
end

--- Returns the running nested supervisors whose parents refer to a changed spec by its name. Skips the
--- supervisors in `p.known`, and adds the new ones to that set.
---@return dozor.reload.Nested[]
local function find_nested(p)
  local found, lineage_of = {}, find.lineage_finder(START_MS)
  if next(p.changed_specs) then
    for _, target in ipairs(select(2, running_supervisors())) do
      local id = paths.last(target.path)
      local parent = not p.known[target.root] and (process.info(target.root) or {}).supervisor
      local child = parent and unless_gone(supervisor.child, parent, id)
      local name = child and (child.spec.supervisor or child.spec.behavior)

      local details = p.changed_specs[name]
        and unless_gone(core_request.call, parent, core_request.CHILD_DETAILS, id)
      if details then
        local given = table.move(details.args, 1, table.maxn(details.args), 2, { name })
        local keeps = lineage_of(target.root).is_temporary and "temporary" or nil
        table.insert(found, util.merge(target, { parent = parent, given = given, keeps = keeps }))
        p.known[target.root] = true
      end
    end
  end
  return found
end

local function note_outdated(p, nested)
  local name = nested.given[1]
  table.insert(p.outdated, {
    pid = nested.root,
    supervisor = nested.parent,
    behavior = name,
    file = p.changed_specs[name],
    keeps = nested.keeps,
  })
end

--- Stages the new spec in a nested supervisor. The parent knows only the spec's name, and so cannot pass the
--- spec down. The nested supervisor applies the staged spec when the parent's update reaches it. Returns an
--- error message if staging fails.
local function stage(p, nested)
  local fields = { stage = true, release = p.release, spec = specs.prepare(nested.spec, nested.spec_name) }
  local ok, err = pcall(unless_gone, update.send, nested.root, fields)
  if not ok then return ("%s: %s"):format(nested.path, message_of(err)) end
end

--- Completes the targets: those of the entries, the other roots, and the nested supervisors.
local function find_targets(p, reading)
  match_entries(p, reading, p.config and p.config.entries or p.old_entries)
  if p.errors[1] then return end

  find_roots(p, (running_supervisors()))
  check_kinds(p)

  local is_held_up = {}
  for _, target in ipairs(p.targets) do
    if target.entry and not target.root then target.state = state_of_absent(p, target, is_held_up) end
    if target.is_shared and target.entry and not target.state then table.insert(p.shared, target.name) end
  end

  p.nested = find_nested(p)
  for _, nested in ipairs(p.nested) do
    if nested.keeps then
      note_outdated(p, nested)
    else
      nested.failure = evaluate(reading, nested, nested.given) or stage(p, nested)
    end
  end
end

--- Plans to restart each share that has ended on this node while another node still runs or adds the same
--- shared supervisor. An operator's stop would have ended the shares of all nodes, so this share was not
--- stopped on purpose. Returns the project's notes, which are complete only after this call.
---@param p dozor.reload.Project
---@param names string[] the `shared` lists of all nodes, concatenated
---@return dozor.reload.Remark[]
function M.join_peers(p, names)
  for _, target in ipairs(p.targets) do
    if target.is_shared and target.state == "ended" and util.contains(names, target.name) then
      target.state = nil
      if not target.spec then
        target.spec, target.spec_name = start_order.spec_of(target.entry.given)
      end
    end
    if (target.state and target.is_modified) or is_retried(target) then note_absent(p, target) end
  end
  return p.notes
end

--- True if the new config removes the supervisor at `path`, or may give it another spec. A dry run cannot
--- answer this question for a shared tree that runs on another node.
---@param p dozor.reload.Project
---@param path string
function M.has_new_spec(p, path)
  for _, target in ipairs(p.targets) do
    if target.path == path and target.old and (target.is_modified or not target.entry) then
      -- If the spec is a function that is loaded again, assume that its result changes. Calling the old
      -- function now would read the new data files too, so a comparison could miss the change.
      local name = target.spec_name
      if name and p.changed_specs[name] and type(behaviors.get(name)) == "function" then return true end
      local _, old = pcall(start_order.spec_of, target.old.given)
      return not reload_config.is_same(old, target.spec)
    end
  end
end

--- Reads the config and the changed specs. Changes nothing.
---@param reading table the result of `code.read`
---@param release any the same value on all nodes
---@return dozor.reload.Project
function M.read(reading, release)
  local p = { errors = {}, obstacles = {}, notes = {}, digests = {}, nodes = expected_nodes.listed() }
  p.outdated, p.targets, p.steps, p.entries, p.old_entries = {}, {}, {}, {}, start_order.entries()
  p.release, p.nested, p.known = release, {}, {}

  local busy, retried = start_order.pause(START_MS)
  if busy then
    local remedy = retried and ", or abort that retry with dozor stop " .. text.quoted(retried) or ""
    p.errors[1] = ("the node is still starting %s; try again later%s"):format(busy, remedy)
    return p
  end

  local report, unchanged = reading.report, {}
  p.changed_specs, p.shared = {}, {}
  for _, name in ipairs(report.specs) do
    p.changed_specs[name] = report.behaviors[name] or name
  end
  for _, name in ipairs(core.behavior_names()) do
    if not (p.changed_specs[name] or report.behaviors[name] or report.removed[name]) then
      table.insert(unchanged, name)
    end
  end

  -- If the set of removed files differs from the last reload's, check all specs again. Even an unchanged spec
  -- may name a behaviour whose file is now gone.
  p.removed = report.removed
  if not reload_config.is_same(p.removed, runtime_settings.get "removed_behaviors" or {}) then
    unchanged = {}
  end

  local ok, config = pcall(reload_config.read, unchanged, util.sorted_keys(p.removed)) ---@type boolean, any
  if not ok then
    p.errors = util.words(message_of(config), "[^\n]+")
    return p
  end

  p.config = config
  if p.config then
    p.obstacles, p.nodes = p.config.obstacles, p.config.nodes
    p.digests[p.config.file] = p.config.digest
  end

  for _, entry in ipairs(p.old_entries) do
    p.entries[entry.key] = entry
  end
  find_targets(p, reading)

  for _, name in ipairs(report.specs) do
    if runtime_settings.get("script_spec:" .. name) then
      local note =
        "the spec has changed, but is not applied to the supervisors that a script has started with it"
      table.insert(p.notes, { subject = name, text = note })
    end
  end
  return p
end

-- ----------------------------------------------------------------------------------------------- planning --

--- Sends an update to a running supervisor, and returns its changes.
local function request(target, fields, watch)
  fields.reload = core.self()
  if target.is_shared then
    fields.spec_name = target.spec_name
    return unless_gone(shared_update.update, target.root, fields, watch) or {}
  end

  fields.spec = fields.spec and specs.prepare(fields.spec, target.spec_name)
  return unless_gone(update.request, target.root, fields, watch) or {}
end

local function change_of(action, path, id)
  return {
    action = action,
    supervisor = path,
    id = id,
    path = id and paths.join(path, id) or path,
    fields = {},
  }
end

local function starts_of(path, spec)
  local changes, nodes = { change_of("start", path) }, cluster.nodes()
  for _, child in ipairs(spec.children or {}) do
    local change = change_of("start", path, tostring(child.id))
    change.behavior, change.pending = child.behavior, nodes[1] and "no available node matches its selector"
    for _, node in ipairs(nodes) do
      if expected_nodes.allows(child.node_selector or spec.node_selector, node) then change.pending = nil end
    end
    if type(change.behavior) ~= "string" then change.behavior = nil end
    if child.weight then
      local selector = child.node_selector or spec.node_selector
      change.weight, change.old_weight, change.selector =
        child.weight, 0, type(selector) == "table" and selector or nil
    end
    changes[#changes + 1] = change
  end
  return changes
end

local function stops_of(path, root)
  local changes = { change_of("stop", path) }
  if root then
    for _, child in ipairs(unless_gone(supervisor.children, root) or {}) do
      local change, spec = change_of("stop", path, child.id), child.spec or {}
      change.node, change.behavior = child.pid and child.node_id, spec.behavior
      change.is_job = child.pid and spec.restart == "temporary" or nil
      change.weight, change.old_weight = spec.weight and 0, spec.weight
      changes[#changes + 1] = change
    end
  end
  return changes
end

--- Raises if the changes would start a child whose `args` are invalid. A child that the reload does not start
--- is no obstacle, because the rest of the cluster can run without it.
---@param path string the path of the target's supervisor
local function refuse_bad_args(target, path, changes)
  if not next(target.bad_args or {}) then return end

  local is_started = {}
  for _, change in ipairs(changes) do
    local is_start = change.action == "start" or change.action == "restart"
    if is_start and change.id and not change.pending then is_started[change.path] = true end
  end

  for _, child in ipairs(util.sorted_keys(target.bad_args)) do
    local ancestor = path .. "/" .. child ---@type string?
    while ancestor do
      if is_started[ancestor] then error(target.bad_args[child], 0) end
      ancestor = paths.parent_of(ancestor)
    end
  end
end

local function plan_target(p, target, step, outdated)
  if target.old and not target.entry then
    step.action, step.changes = "remove", stops_of(step.path, target.root)
  elseif target.state then
    step.state = target.is_modified and target.state or nil
  elseif not target.root then
    target.is_joined = target.is_shared and shared_supervisor.find(target.name) ~= nil
    step.action, step.changes = "add", starts_of(step.path, target.spec)
  else
    step.changes =
      request(target, { spec = target.spec, outdated = outdated, release = p.release, dry_run = true })
  end

  refuse_bad_args(target, step.path, step.changes)
  for _, nested in ipairs(p.nested) do
    refuse_bad_args(nested, nested.path, step.changes)
  end
end

--- Returns this node's steps, from dry runs. `review` must see them together with those of the other nodes.
---@param p dozor.reload.Project
---@param outdated dozor.planned.Outdated the outdated children of all nodes
---@return dozor.reload.Step[]
function M.plan(p, outdated)
  local steps, counts = {}, {}

  local function add(step, target)
    step.index = #steps + 1
    steps[step.index], p.steps[step.index] = step, { step = step, target = target }
  end

  for _, target in ipairs(p.targets) do
    local entry = target.entry or target.old or { list = "others" }
    local is_removed = target.old and not target.entry
    local rank = RANKS[is_removed and "removed" or entry.list]
    counts[rank] = (counts[rank] or 0) + 1

    local step = { action = "update", changes = {}, is_shared = target.is_shared }
    step.field, step.path = entry.field, path_of(target)
    if entry.field and not paths.is_named(step.path) then step.label = spec_name_of(entry) or entry.field end
    step.order = rank * RANK + counts[rank]
    -- Removals come last, in the reverse of the order in which the supervisors start.
    if rank == RANKS.removed then step.order = (rank - RANKS[entry.list]) * RANK - counts[rank] end

    local ok, err = pcall(plan_target, p, target, step, outdated)
    if not ok then step.failure = ("%s: %s"):format(error_location(target), message_of(err)) end

    if target.is_shared and target.spec and target.root and step.action == "update" then
      local prepare =
        { action = "prepare", path = step.path, order = step.order, changes = {}, is_shared = true }
      prepare.has_template = target.spec.child_template ~= nil
      add(prepare, target)
      step.is_modified = target.is_modified
    end
    add(step, target)
  end

  for _, nested in ipairs(p.nested) do
    if nested.failure then add({ path = nested.path, changes = {}, failure = nested.failure }, nested) end
  end
  return steps
end

--- Takes the steps of all nodes, and returns those that have something to do, in order. Also returns the
--- errors of the dry runs. A nested supervisor's error is ignored if the reload restarts or stops that
--- supervisor, or an ancestor, anyway. Does not wait.
---@param steps dozor.reload.Step[]
---@return dozor.reload.Step[] steps
---@return string[] errors
function M.review(steps)
  local is_replaced, is_needed = {}, {}
  for _, step in ipairs(steps) do
    if step.is_shared and (step.is_modified or step.changes[1]) then is_needed[step.path] = true end
    for _, change in ipairs(step.changes) do
      if change.action == "restart" or change.action == "stop" then is_replaced[change.path] = true end
    end
  end

  local function is_in_replaced_tree(path)
    local parent = paths.parent_of(path)
    return parent and (is_replaced[path] or is_replaced[parent] or is_in_replaced_tree(parent))
  end

  local kept, errors = {}, {}
  for _, step in ipairs(steps) do
    local is_needed_elsewhere = step.is_shared and is_needed[step.path]
    if step.failure then
      if not is_in_replaced_tree(step.path) and not util.contains(errors, step.failure) then
        table.insert(errors, step.failure)
      end
    elseif step.changes[1] or step.state or is_needed_elsewhere then
      kept[#kept + 1] = step
    end
  end

  util.stable_sort(kept, function(step) return step.order end)
  return kept, errors
end

-- ----------------------------------------------------------------------------------------------- applying --

--- Publishes `p.entries` as the node's running entries. They are sorted as in the new config, followed by the
--- entries that only the old config has. With `is_undone`, the order of the old config comes first.
local function publish(p, is_undone)
  local new, list, is_listed = {}, {}, {}
  for _, target in ipairs(p.targets) do
    new[#new + 1] = target.entry
  end

  for _, entries in ipairs(is_undone and { p.old_entries, new } or { new, p.old_entries }) do
    for _, entry in ipairs(entries) do
      if not is_listed[entry.key] then list[#list + 1] = p.entries[entry.key] end
      is_listed[entry.key] = true
    end
  end

  start_order.set_entries(list)
end

--- Records the target's entry as started, unless it is already recorded. The entry's supervisor is either
--- new, or was started by a script and now belongs to the entry.
local function note_started(target)
  if start_order.started(target.entry) then return end
  start_order.set_started(target.entry, { name = target.name, path = target.path })
end

local function add(target, watch)
  if target.is_shared then
    target.root = target.name
    shared_update.add(target.spec, target.spec_name, watch)
    return
  end

  start_order.add_paused_keeper(target.entry)

  -- Start the supervisor without children, and add them with an update. Unlike a normal start, an update
  -- watches the children for crashes, and does not wait for missing nodes.
  local empty = util.merge({}, specs.flatten(target.spec))
  empty.children = empty.children and {}
  target.root = start_order.start_root(supervisor, target.entry, empty)
  request(target, { spec = target.spec }, watch)
end

local function stop(target)
  if target.root and target.is_shared then return unless_gone(shared_update.remove, target.root) end

  if target.root then
    handover.prepare_removal(target.root)
    unless_gone(supervisor.stop, target.root)
  end

  -- The root may have failed before the reload, or since the plan was made, so stop reporting that exit as a
  -- problem.
  if target.path then supervisor_queries.dismiss_root(target.path) end
end

--- False if the step only restarts children with new code.
local function changes_spec(target, step)
  for _, change in ipairs(step.changes) do
    if change.action == "start" or change.fields[1] then return true end
  end
  return target.is_modified
end

--- Applies one step, after `code.take`. Raises the supervisor's error; the step must then be undone too.
---@param p dozor.reload.Project
---@param index integer
---@param outdated dozor.planned.Outdated
---@param watch dozor.planned.Watch
function M.apply(p, index, outdated, watch)
  local step, target = p.steps[index].step, p.steps[index].target
  target.is_begun = true

  if step.action == "remove" then
    stop(target)
    p.entries[target.old.key] = nil
    publish(p)
    start_order.set_started(target.old, nil)
    return
  end

  if target.entry then
    if not step.state then note_started(target) end
    p.entries[target.entry.key] = util.merge({ is_uncommitted = true }, target.entry)
    publish(p)
  end

  watch.scope = changes_spec(target, step) and tostring(step.order) or ""
  if step.action == "add" then
    add(target, watch)
  elseif step.action == "prepare" then
    unless_gone(shared_update.prepare, target.root, target.spec, target.spec_name)
  elseif not step.state then
    request(target, { spec = target.spec, outdated = outdated, release = p.release }, watch)
  end
end

--- Undoes a step, after `code.undo`. Does nothing if the reload has not applied any step to that supervisor.
--- Raises if a child fails to start again.
---@param p dozor.reload.Project
---@param index integer
---@param outdated dozor.planned.Outdated
function M.undo(p, index, outdated)
  local step, target = p.steps[index].step, p.steps[index].target
  if not target.is_begun then return end
  -- Keep a share that has joined a running shared supervisor. Stopping it would end the shares of the other
  -- nodes too.
  if step.action == "add" and target.is_joined then return end

  if target.entry then
    p.entries[target.entry.key] = target.old
    publish(p, true)
  end

  if step.action == "add" then
    start_order.set_started(target.entry, target.started)
    stop(target)
  elseif step.action == "prepare" then
    unless_gone(shared_update.prepare_undo, target.root)
  elseif not step.state then
    request(target, { undo = true, outdated = outdated })
  end
end

--- Adds to `p.outdated` the nested supervisors that have started from a changed spec since the last call of
--- `find_nested`. Call it directly after `code.take` or `code.undo`. Those supervisors run the version of the
--- spec that the node has just replaced, and `stage` has not sent them another one, so only a restart can
--- correct them.
---
--- An undo does not clear `p.outdated`. The call after `code.take` may have added a supervisor that started
--- during that call. Such a supervisor has the new spec, so the undo must restart it.
---@param p dozor.reload.Project
function M.find_unstaged(p)
  for _, nested in ipairs(find_nested(p)) do
    note_outdated(p, nested)
  end
end

--- Restarts the outdated children of all of this node's supervisors, which keep their specs.
---@param outdated dozor.planned.Outdated
function M.refresh(outdated)
  if not next(outdated) then return end
  for _, target in ipairs(running_supervisors()) do
    request(target, { outdated = outdated })
  end
end

--- Makes the new config the running one. Nothing can be undone afterwards.
---@param p dozor.reload.Project
function M.commit(p)
  for _, target in ipairs(p.targets) do
    if target.entry then p.entries[target.entry.key] = target.entry end
    if target.entry and target.root then note_started(target) end
  end

  for _, planned in ipairs(p.steps) do
    local started = planned.step.state == "ended" and start_order.started(planned.target.entry)
    if started then
      start_order.set_started(planned.target.entry, util.merge({ has_old_spec = true }, started))
    end
  end
  publish(p)

  for _, target in ipairs(p.targets) do
    if target.entry and not target.is_shared then start_order.note_reloaded(target.entry, target.root) end
  end

  runtime_settings.set("removed_behaviors", p.removed)
  if p.config then reload_config.commit(p.config) end
end

return M
