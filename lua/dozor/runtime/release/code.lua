--- code.lua - replaces the code of a node. `read` compares the loaded files with the disk, and runs the new
--- code privately. `take` gives it to all workers at once, `undo` returns to the old code, and `settle` frees
--- that. If a loaded module has changed, all modules are loaded again, with the behaviours that require any.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local loading = require "dozor.runtime.loading"
local module_globals = require "dozor.runtime.release.module_globals"
local modules = require "dozor.runtime.release.modules"
local ports = require "dozor.runtime.ports"
local runtime_settings = require "dozor.runtime.settings"
local snapshots = require "dozor.runtime.release.snapshot"
local sources = require "dozor.runtime.release.sources"
local util = require "dozor.runtime.util"

local M = {}

---Files are named relative to the project.
---@class dozor.runtime.CodeReport
---@field errors string[]
---@field digests table<string, string> by file, of its contents on the disk
---@field changed string[] the files that differ from the running code
---@field unused string[] the Lua files that are new or differ, but that the running code has not used
---@field warning? string the snapshot is incomplete
---@field modules { name: string, file: string, reason: string }[] those that are loaded again
---@field kept { file: string, why: string }[] the files that stay loaded although the modules load again
---@field behaviors table<string, string> those that are loaded again, and the file that is the reason
---@field removed table<string, string> the loaded behaviours whose files are gone, and those files
---@field specs string[] the specs and functions among `behaviors`, or among those of an unfinished reload
---@field workflows string[] the workflows whose unfinished runs get other code
---@field obstacles { subject: string, message: string }[] the changes that need a restart of the node
---@field versions { behavior: string, old: number, new: number }[] the changed versions of saved states

---@class dozor.runtime.Reading
---@field report dozor.runtime.CodeReport
---@field release dozor.runtime.Release the candidate code
---@field reasons table<string, string> for MODULES and each behaviour that is loaded again, the changed file
---@field values table<string, any> what the candidate behaviours have returned
---@field copies table<string, dozor.runtime.Copy> of those behaviours
---@field get fun(name: string, path: string): any see `behaviors.get`
---@field taken? table<string, dozor.runtime.Revision> the revisions before `take`
---@field old_positions? table<string, integer> see `sources.positions`
---@field reloadable? string[] the keys of the loaded files that could load again before `take`
---@field old_snapshot? dozor.runtime.Snapshot from `take` until `undo`

local MODULES = sources.MODULES
local EVERYTHING = "the release" -- stands for the changed file under `dozor reload --all`

local function add_error(reading, err)
  local message = tostring(type(err) == "table" and err.message or err)
  if not util.contains(reading.report.errors, message) then table.insert(reading.report.errors, message) end
end

local function add_obstacle(report, subject, why)
  table.insert(report.obstacles, { subject = subject, message = why .. "; needs a restart of the node" })
end

--- Returns the path of a behaviour's file, unless it is built in or a table.
local function path_of(name)
  local kind, _, path = core.behavior_find(name)
  if kind ~= "file" then return nil end
  local is_built_in = path:sub(1, 1) == "="
  if is_built_in then return nil end
  return path
end

--- Lists the behaviours that the node has read from files.
local function file_behaviors()
  local names = {}
  for _, name in ipairs(core.behavior_names()) do
    if core.behavior_hash(name) then table.insert(names, name) end
  end
  table.sort(names)
  return names
end

--- Notes a file of code on which all nodes must agree, if it is in the project.
local function add_digest(report, path, source)
  local file, is_in_project = sources.file_of(path)
  if is_in_project then report.digests[file] = snapshots.digest(source) end
end

-- ----------------------------------------------------------------------------------------- candidate code --

--- Returns the candidate value of a behaviour's file, which runs only once; or nil if the running one stays.
local function candidate(reading, name, path)
  local source = reading.release.snapshot:read(path) or error("cannot read " .. sources.file_of(path), 0)
  local stays = sources.facts().paths[name] and not reading.reasons[name]
  if reading.values[name] or stays then return reading.values[name] end
  if reading.copies[name] then error(("loop or previous error loading module '%s'"):format(name), 0) end

  local copy = sources.new_copy(name, reading.release)
  local overrides = { require = modules.require_for(copy) }
  local function run() return behaviors.compile(name, source, path, overrides) end

  reading.copies[name] = copy
  local ok, value = pcall(loading.run, sources.track(run, copy))
  if not ok then
    reading.copies[name] = nil
    error(value, 0)
  end

  add_digest(reading.report, path, source)
  reading.values[name] = value
  return value
end

--- Adds the cause to an error that candidate code may have only because a check cannot set a metatype.
local function explain(release, err)
  local message = tostring(type(err) == "table" and err.message or err)
  local is_about_c_type = message:find "'struct " or message:find "'union "
  if not (release.lacks_metatype and is_about_c_type) then return err end

  local text = "'%s' needs a restart of the node, because a reload cannot check code that uses a new "
    .. "FFI metatype while it loads: %s"
  return text:format(sources.module_of(release.lacks_metatype) or release.lacks_metatype, message)
end

--- Calls `fn`, and returns its first result. Meanwhile, this process gets the candidate code.
---@param reading dozor.runtime.Reading
---@param fn function
function M.evaluate(reading, fn, ...)
  if reading.taken or sources.readings[core.current()] then return (fn(...)) end
  local release = reading.release
  local known_inputs = #release.inputs

  -- The worker is reused, so the globals of the candidate modules must last only for the call.
  sources.readings[core.current()] = reading
  local hidden = module_globals.show_only(release.globals)
  if not reading.reasons[MODULES] then module_globals.show(sources.release().globals) end
  local ok, value = pcall(fn, ...)
  module_globals.hide(release.globals)
  module_globals.restore(hidden)
  module_globals.show(sources.release().globals)
  sources.readings[core.current()] = nil
  if not ok then error(explain(release, value), 0) end

  for i = known_inputs + 1, #release.inputs do
    local input = release.inputs[i]
    if input.kind == "source" then add_digest(reading.report, release.snapshot:get_module(input.name)) end
  end
  return value
end

-- ---------------------------------------------------------------------------------------------- comparing --

--- True if the input is a `require` of a module that loads again with the others.
local function uses_modules(input, snapshot)
  if input.kind ~= "module" and input.kind ~= "lazy" then return false end
  local facts, key = sources.facts(), sources.module_key(input.name)
  return not facts.once[key] and (facts.paths[key] or snapshot:get_module(input.name)) ~= nil
end

--- Marks a file for loading again, or reports that it cannot be.
local function mark(reading, key, reason)
  local facts, revision_key = sources.facts(), sources.revision_key(key)
  if facts.once[key] then
    local file = facts.paths[key] and sources.file_of(facts.paths[key]) or sources.module_of(key)
    local cause = reason == file and "has changed" or ("depends on %s, which has changed"):format(reason)
    add_obstacle(reading.report, file, ("%s, but %s, so it cannot load twice"):format(cause, facts.once[key]))
  end
  reading.reasons[revision_key] = reading.reasons[revision_key] or reason
end

--- Marks the users of the marked behaviours, and those of any module if the modules are marked.
local function mark_users(reading)
  local reasons, inputs = reading.reasons, sources.inputs()
  repeat
    local is_complete = true
    for _, input in ipairs(inputs) do
      local reason = input.kind == "behavior" and reasons[input.name]
        or uses_modules(input, reading.release.snapshot) and reasons[MODULES]
      if
        reason
        and not reasons[sources.revision_key(input.key)]
        and not reading.report.removed[input.key]
      then
        mark(reading, input.key, reason)
        is_complete = false
      end
    end
  until is_complete
end

local function note_change(reading, key, path)
  local file, changed = sources.file_of(path), reading.report.changed
  if not util.contains(changed, file) then table.insert(changed, file) end
  mark(reading, key, file)
end

local function compare_behavior(reading, name)
  local old, path = sources.find(name)
  local new = reading.release.snapshot:read(path)
  if not new and core.file_size(path) then
    return add_error(reading, "cannot read " .. sources.file_of(path))
  end
  if not new then
    reading.report.removed[name] = sources.file_of(path)
    return
  end
  add_digest(reading.report, path, new)

  -- A file that returns counts as changed, because it was not loaded again with its modules meanwhile.
  local has_returned = (runtime_settings.get "removed_behaviors" or {})[name]
    and not sources.facts().once[name]
  if new ~= old or has_returned then note_change(reading, name, path) end
end

--- Adds a module to a new snapshot, and returns its path and its text, or nil. The module may have moved, as
--- from x.lua to x/init.lua.
local function read_module(snapshot, name, old_path)
  -- The worker that has loaded the module may have had another `package.path`.
  local is_off_path = old_path and not util.contains(snapshots.places_of(name), old_path)
  if is_off_path and snapshot:read(old_path) then return snapshot:add_module(name, old_path) end

  local path = snapshot:search(name)
  if path and snapshot:read(path) then return snapshot:add_module(name, path) end
end

--- By the kind of input, a function that notes its change.
---@type table<string, fun(reading: dozor.runtime.Reading, input: dozor.runtime.Input)>
local compare = {}

function compare.source(reading, input)
  local facts, snapshot = sources.facts(), reading.release.snapshot
  local old_path, old = sources.snapshot():get_module(input.name)
  if not old and input.is_undone then return end

  local path, new = read_module(snapshot, input.name, old_path)
  if new then
    add_digest(reading.report, path, new)
  elseif old and facts.once[input.key] then
    path, new = snapshot:add_module(input.name, old_path, old) -- a new worker may still have to load it
  end
  if new ~= old then note_change(reading, input.key, path or old_path) end
end

function compare.absence(reading, input)
  local path = not sources.facts().once[input.key] and read_module(reading.release.snapshot, input.name)
  if path then note_change(reading, input.key, path) end
end

function compare.file(reading, input)
  local snapshot = reading.release.snapshot
  local old, new = sources.snapshot():get(input.name), snapshot:read_data(input.name)
  local stays = sources.facts().once[input.key]
  if not new and stays then new = snapshot:add(input.name, old) end -- a new worker may still have to read it
  if new ~= old then note_change(reading, input.key, input.name) end
end

--- Compares the files that the running code has used with the new ones. Other files are no change.
local function compare_files(reading)
  for _, name in ipairs(file_behaviors()) do
    compare_behavior(reading, name)
  end
  for _, input in ipairs(sources.inputs()) do
    if compare[input.kind] and not reading.report.removed[input.key] then
      compare[input.kind](reading, input)
    end
  end

  mark_users(reading)
  table.sort(reading.report.changed)
end

--- Lists those of the project's files that differ from the running snapshot, but are not among the changes.
local function list_unused(reading, paths)
  local old, new, is_listed =
    sources.snapshot(), reading.release.snapshot, util.set_of(reading.report.changed)
  for _, path in ipairs(paths) do
    local file = sources.file_of(path)
    if not is_listed[file] and old:get(path) ~= new:get(path) then
      table.insert(reading.report.unused, file)
    end
    is_listed[file] = true
  end
end

local function compare_fixed_files(report, digests, what)
  for _, path in ipairs(util.sorted_keys(digests)) do
    local bytes = snapshots.read(path)
    if bytes and core.digest(bytes) ~= digests[path] then
      add_obstacle(report, (sources.file_of(path)), ("is a %s, and has changed"):format(what))
    end
  end
end

local function mark_everything(reading)
  for _, key in ipairs(util.append(file_behaviors(), { MODULES })) do
    if not sources.facts().once[key] and not reading.report.removed[key] then
      mark(reading, key, EVERYTHING)
    end
  end
end

-- ----------------------------------------------------------------------------------------------- checking --

local function try(reading, fn, ...)
  local ok, err = pcall(M.evaluate, reading, fn, ...)
  if not ok then add_error(reading, err) end
end

local function check_behaviors(reading)
  for _, name in ipairs(util.sorted_keys(reading.reasons)) do
    if name ~= MODULES then try(reading, candidate, reading, name, path_of(name)) end
  end
end

--- Returns the reason of a behaviour that no longer requires one of its modules, if there is one.
local function find_dropped_require(reading)
  for _, input in ipairs(sources.inputs()) do
    local copy = reading.copies[input.key]
    local is_dropped = input.kind == "module" and copy and not copy.required[input.name]
    if is_dropped and uses_modules(input, reading.release.snapshot) then return reading.reasons[input.key] end
  end
end

--- True if a candidate module requires, and so may change, another one that loads again with it.
local function may_change_others(release, name)
  local copy = release.copies[sources.module_key(name)]
  if copy then
    for other in pairs(copy.required or {}) do
      if uses_modules({ kind = "module", name = other }, release.snapshot) then return true end
    end
  end
  return false
end

--- Returns the modules that each behaviour has required while it loaded, in order.
---@param inputs dozor.runtime.Input[]
---@return table<string, string[]>
local function require_orders(inputs)
  local orders = {}
  for _, input in ipairs(inputs) do
    local position, name = input.name:match "^(%d+) (.*)$"
    if input.kind == "position" then
      orders[input.key] = orders[input.key] or {}
      orders[input.key][tonumber(position)] = name
    end
  end
  return orders
end

--- Returns the position of each of these modules among those that the other list has too.
local function shared_positions(names, others)
  local is_shared, positions, count = util.set_of(others), {}, 0
  for _, name in ipairs(names) do
    if is_shared[name] then
      count = count + 1
      positions[name] = count
    end
  end
  return positions
end

--- Returns the reason of a behaviour that has added the `require` of such a module, or has changed its order
--- relative to the other `require`s, if there is one.
local function find_added_require(reading)
  local running, candidates = require_orders(sources.inputs()), require_orders(reading.release.inputs)
  for _, key in ipairs(util.sorted_keys(candidates)) do
    local old, new = running[key] or {}, candidates[key]
    local old_positions, new_positions = shared_positions(old, new), shared_positions(new, old)
    if reading.reasons[key] then
      for _, name in ipairs(new) do
        local is_added_or_moved = not old_positions[name] or old_positions[name] ~= new_positions[name]
        if is_added_or_moved and may_change_others(reading.release, name) then return reading.reasons[key] end
      end
    end
  end
end

--- Runs the modules of dozor.compute, and those that an unchanged behaviour is known to require later. Other
--- modules are only compiled, because they may do a script's work.
local function check_modules(reading)
  local snapshot = reading.release.snapshot
  local require_new = modules.require_for(sources.new_copy(MODULES, reading.release))

  for _, input in ipairs(sources.inputs()) do
    local path, source = snapshot:get_module(input.name)
    if input.kind == "source" and path then
      local is_computed = sources.facts().computed[input.key]
      try(reading, is_computed and require_new or modules.compile, input.name, source, path)
    elseif input.kind == "lazy" and reading.copies[input.key] and uses_modules(input, snapshot) then
      local old, behavior_path = sources.find(input.key)
      local has_loaded = sources.snapshot():get_module(input.name)
      if has_loaded and old == snapshot:get(behavior_path) then try(reading, require_new, input.name) end
    end
  end
end

local function check_files(reading)
  local reasons = reading.reasons
  check_behaviors(reading)

  -- Load all modules again, because nothing else removes or reorders one module's additions to another.
  local reason = not reasons[MODULES] and (find_dropped_require(reading) or find_added_require(reading))
  if reason then
    mark(reading, MODULES, reason)
    mark_users(reading)
    check_behaviors(reading)
  end
  if reasons[MODULES] then check_modules(reading) end
end

-- ------------------------------------------------------------------------------------------------ reading --

--- Lists the modules that are loaded again, and the files that stay.
local function describe_modules(reading)
  local report, facts, reason = reading.report, sources.facts(), reading.reasons[MODULES]
  for _, key in ipairs(util.sorted_keys(facts.paths)) do
    local name = sources.module_of(key)
    local path = name and sources.snapshot():get_module(name) and reading.release.snapshot:get_module(name)
    if facts.once[key] then
      table.insert(report.kept, { file = sources.file_of(facts.paths[key]), why = facts.once[key] })
    elseif path then
      table.insert(report.modules, { name = name, file = sources.file_of(path), reason = reason })
    end
  end
end

--- Returns the value of the running code, or an empty table if the node has not been able to load it.
local function running_value(name)
  if not sources.facts().paths[name] then return {} end
  local ok, value = pcall(behaviors.get, name)
  return ok and value or {}
end

--- Adds what the reload must know about a behaviour that is loaded again, or that an unfinished reload has.
local function describe_behavior(report, name, new)
  local old = running_value(name)
  if type(new or old) == "function" or behaviors.is_spec(new or old) then
    table.insert(report.specs, name)
  elseif type(old) == "table" then
    if old[behaviors.WORKFLOW] then table.insert(report.workflows, name) end
    if new and old.durable and new.durable and (new.version or 1) ~= (old.version or 1) then
      table.insert(report.versions, { behavior = name, old = old.version or 1, new = new.version or 1 })
    end
  end
end

local function describe_behaviors(reading)
  for _, name in ipairs(file_behaviors()) do
    local new, revision =
      reading.reasons[name] and reading.values[name], sources.facts().reloads.current[name]
    local is_unsettled = revision and (revision.previous or revision.is_undone)
    reading.report.behaviors[name] = reading.reasons[name]
    if new or is_unsettled then describe_behavior(reading.report, name, new) end
  end
end

---@return dozor.runtime.Reading
local function new_reading(snapshot)
  local report = { digests = {}, behaviors = {}, removed = {} }
  for _, list in ipairs {
    "errors",
    "changed",
    "unused",
    "modules",
    "kept",
    "specs",
    "workflows",
    "obstacles",
    "versions",
  } do
    report[list] = {}
  end

  local reading = { report = report, reasons = {}, values = {}, copies = {} }
  reading.release = { snapshot = snapshot, modules = {}, globals = {}, inputs = {}, copies = {} }
  function reading.get(name, path) return candidate(reading, name, path) end
  return reading
end

--- Takes a new snapshot, compares the node's code with it, and checks the new code. Running processes see no
--- change. A bad file raises no error, but is listed in the report. May wait, as the files' code may.
---@param is_all? boolean loads the unchanged files again too
---@return dozor.runtime.Reading
function M.read(is_all)
  local reading = new_reading(snapshots.open())
  local report = reading.report
  local paths, warning = sources.add_project(reading.release.snapshot)
  report.warning = warning

  compare_files(reading)
  list_unused(reading, paths)
  compare_fixed_files(report, sources.facts().natives, "C module")
  compare_fixed_files(report, sources.facts().plugins, "plug-in")
  compare_fixed_files(report, sources.facts().scripts, "script")
  if is_all then mark_everything(reading) end

  if not report.obstacles[1] then check_files(reading) end
  if reading.reasons[MODULES] then describe_modules(reading) end
  describe_behaviors(reading)
  return reading
end

--- Returns a reading with which `evaluate` runs the code of a snapshot that the node still has.
---@param id integer
---@return dozor.runtime.Reading
function M.read_snapshot(id)
  local reading = new_reading(snapshots.open(id))
  mark_everything(reading)
  return reading
end

-- ------------------------------------------------------------------------------------------------- taking --

--- Gives files other revisions, on all workers at once. Only the process "$reload" does so.
local function publish(revisions)
  if not next(revisions) then return end
  local current = util.merge({}, sources.facts().reloads.current --[[@as table]])
  sources.publish("reloads", "current", util.merge(current, revisions))

  for key, revision in pairs(revisions) do
    if revision.source then core.behavior_replace(key, revision.source) end
  end
end

local function note_keep_ms(name, behavior)
  local keep_ms = behaviors.keep_ms_of(behavior)
  if keep_ms and ports.coordinator.runs() then
    ports.coordinator.call("note_reload", { behavior = name, keep_ms = keep_ms })
  end
end

--- Returns the revisions that make a reading's code that of the node. That of MODULES is always among them,
--- because it names the snapshot, but it keeps its number unless the modules are loaded again.
local function new_revisions(reading)
  local reloads, snapshot = sources.facts().reloads, reading.release.snapshot
  local number = (reloads.count or 0) + 1
  sources.publish("reloads", "count", number)

  local running = reloads.current[MODULES] or { number = 0 }
  local revisions = { [MODULES] = { number = running.number, time = running.time } }
  for key, reason in pairs(reading.reasons) do
    local source, path = sources.find(key)
    source = source and snapshot:get(path) or source
    revisions[key] = { number = number, source = source, reason = reason, time = core.now() }
  end
  revisions[MODULES].snapshot = snapshot.id
  return revisions
end

local function take(reading)
  reading.old_snapshot, reading.old_positions = sources.snapshot(), sources.positions()
  core.snapshot_use(reading.release.snapshot.handle)
  compare_files(reading) -- the node may have loaded more files since the reading

  reading.reloadable = {}
  for key in pairs(sources.facts().paths) do
    if not sources.facts().once[key] then table.insert(reading.reloadable, key) end
  end

  local revisions, before = new_revisions(reading), {}
  for key, revision in pairs(revisions) do
    local source, _, number = sources.find(key)
    before[key] = { number = number, source = source, reason = revision.reason }
    revision.previous = before[key]
  end
  before[MODULES].snapshot = reading.old_snapshot.id
  reading.taken = before
  publish(revisions)

  for name in pairs(reading.values) do
    sources.note_loaded(name, path_of(name))
  end
  sources.adopt(reading.release)
end

--- Returns a reading of the old snapshot. Beyond what the reload has replaced, it marks the code that has
--- first used a changed file since `take`. The files that the old snapshot lacks join it.
local function read_back(reading)
  local old, new = reading.old_snapshot, reading.release.snapshot
  local back = new_reading(old)
  util.merge(back.reasons, reading.reasons)

  local function add_to_old_snapshot(key, path, text)
    if old:add(path, text) ~= text then note_change(back, key, path) end
  end

  for _, name in ipairs(file_behaviors()) do
    local source, path = sources.find(name)
    if not reading.reasons[name] then add_to_old_snapshot(name, path, source) end
  end

  for _, input in ipairs(sources.inputs()) do
    local is_spared = not reading.reasons[sources.revision_key(input.key)]
    local path, source = new:get_module(input.name)
    if is_spared and input.kind == "file" then
      add_to_old_snapshot(input.key, input.name, new:get(input.name))
    end
    if is_spared and input.kind == "source" and path then
      add_to_old_snapshot(input.key, old:add_module(input.name, path, source), source)
    end
  end

  mark_users(back)
  return back
end

--- Returns the revisions before `take`, and new ones for the code that has mixed the two releases.
local function old_revisions(reading)
  sources.restore_positions(reading.old_positions, reading.taken)
  local back = read_back(reading)
  local revisions = new_revisions(back)
  local loses_old_modules = back.reasons[MODULES] and not reading.reasons[MODULES]
  for key, before in pairs(reading.taken) do
    revisions[key].source, revisions[key].is_undone = before.source, true
    if not loses_old_modules then revisions[key].number = before.number end
  end

  -- A module returns to its old code even if the undone code has made it stay loaded from now on.
  revisions[MODULES].returning = util.set_of(reading.reloadable)

  for _, key in ipairs(util.sorted_keys(revisions)) do
    local old = reading.taken[key] and reading.taken[key].number or sources.revision(key)
    if revisions[key].number ~= old then sources.carry_inputs(key, old, revisions[key].number) end
  end
  return revisions
end

--- Makes the reading's code that of the node. Processes that start from now on get it, on any worker. May
--- wait for the coordinator.
---@param reading dozor.runtime.Reading
function M.take(reading)
  local report = reading.report
  assert(not reading.taken and not report.errors[1] and not report.obstacles[1])

  take(reading)
  for _, name in ipairs(util.sorted_keys(report.behaviors)) do
    note_keep_ms(name, reading.values[name])
  end
end

--- Returns to the code before `take`, if that has been called. Each worker gets back the modules that it had
--- loaded, with their state. The processes that have started with the new code are outdated from now on.
---@param reading dozor.runtime.Reading
function M.undo(reading)
  if not reading.old_snapshot then return end

  core.snapshot_use(reading.old_snapshot.handle)
  module_globals.hide(reading.release.globals)
  publish(old_revisions(reading))
  reading.old_snapshot = nil

  for _, name in ipairs(reading.report.workflows) do
    note_keep_ms(name, running_value(name))
  end
end

--- Frees the old release, as soon as no process runs its code. No earlier `take` can be undone after this.
function M.settle()
  local settled = {}
  for key, revision in pairs(sources.facts().reloads.current) do
    if revision.previous or revision.is_undone then
      settled[key] = util.merge({}, revision)
      settled[key].previous, settled[key].is_undone = nil, nil
    end
  end

  publish(settled)
end

return M
