--- sources.lua - tracks the releases of a node's code, and the files on which that code depends. A *release*
--- is a snapshot of the files, with the modules that a worker has loaded from that snapshot.
--- release/modules.lua loads the modules, and code.lua replaces the release.
---
--- A file's *key* is the name of its behaviour, or "@module:NAME". Each behaviour has a *revision*, and all
--- modules share one revision, under the key MODULES. A revision's number is 0 until a reload replaces the
--- code. Each worker runs a file's source for itself, and so has its own *copy* of the file. An *input* is
--- anything that a file depends on, such as a module or a data file. *Candidate* code is new code that a
--- reload is checking, and that the node has not taken yet.

local core = require "dozor.core"
local globals = require "dozor.runtime.globals"
local loading = require "dozor.runtime.loading"
local module_globals = require "dozor.runtime.release.module_globals"
local paths = require "dozor.runtime.path"
local runtime_settings = require "dozor.runtime.settings"
local snapshots = require "dozor.runtime.release.snapshot"
local util = require "dozor.runtime.util"

local M = {}

local loaded = package.loaded
local MODULE = "@module:"
local MODULES = MODULE .. "*"
local EVERY_WORKER = "@every_worker" -- the key of the functions of dozor.every_worker
-- `facts.inputs` maps each input to the latest revision that has used it. This value means that none has.
local NEVER_USED = -1

M.MODULES = MODULES

---@class dozor.runtime.Revision
---@field number integer
---@field source? string for a behaviour: the text of its file
---@field snapshot? integer for MODULES: the id of the node's snapshot
---@field reason? string the changed file that has caused the revision
---@field time? number the `core.now()` at which the node switched to this revision
---@field is_undone? boolean an undo has returned to this revision, and has not finished yet
--- Only for MODULES, in an undo: the keys of the modules whose old copies are restored even if they are now
--- marked to load only once.
---@field returning? table<string, true>
---@field previous? dozor.runtime.Revision the replaced revision, until the reload is settled

---@class dozor.runtime.Copy
---@field key string
---@field revision? integer nil for candidate code, which only a reload's checks run
---@field release? dozor.runtime.Release nil if the copy belongs to the worker's current release, or is a
---   module whose release has been collected
---@field environment? table the environment of the copy's functions
---@field require_count? integer how many modules a behaviour has required while loading
---@field required table<string, true> the names of the modules that it has required
---@field is_from_searcher? boolean the copy represents a module that a user's searcher or loader provides
---@field is_call? boolean the copy represents a function call (see `call_for`), not a file's top level

---@class dozor.runtime.Release
---@field snapshot dozor.runtime.Snapshot
---@field modules table<string, any> by name; the current release has them in `package.loaded` instead
---@field globals dozor.runtime.Globals
--- Set when the release is undone: the metatable for the environments of its files, through which they still
--- find the release's globals.
---@field fallback? table
---@field inputs? dozor.runtime.Input[] only for candidate code: its inputs, which are not published yet
---@field copies? table<string, dozor.runtime.Copy> only for candidate code: by key, the copies that have
---   required a module
---@field lacks_metatype? string the key of a candidate file whose `ffi.metatype` has had no effect
---@field loads? table see modules.lua

---Something that the file `key` depends on.
---@class dozor.runtime.Input
---@field key string
---@field kind dozor.runtime.InputKind
---@field name string
---@field is_undone? boolean the input was last used by a release that has been undone

---@alias dozor.runtime.InputKind
---| "source" # the module's own file
---| "position" # the order of a `require`: "2 NAME" means that NAME was required second while the file loaded
---| "absence" # the module had no Lua file, but a release may add one
---| "module" # a module that the behaviour has required while it loaded
---| "lazy" # a module that the behaviour has required later
---| "behavior" # a result of `behaviors.get`
---| "file" # a file that the code has read

--- The facts about the code that all workers of the node share. This is the worker's own replica, which
--- `M.facts` brings up to date.
local facts = {
  paths = {}, ---@type table<string, string> by key, of the files that some worker has loaded
  inputs = {}, ---@type table<string, integer> "KEY\nKIND\nNAME" -> the latest revision that has used it
  once = {}, ---@type table<string, string> by key, why the file cannot load twice
  computed = {}, ---@type table<string, true> by key, the modules that dozor.compute has run
  times = {}, ---@type table<string, number> by key, the `core.now()` of the first load
  natives = {}, ---@type table<string, number> by path, the `core.digest` of a C module
  -- See behaviors_note_plugin in core/vm/state/behavior.h.
  plugins = {}, ---@type table<string, number> by path, the digest of a plug-in
  scripts = {}, ---@type table<string, number> by path, the digest of the node's script
  others = {}, ---@type table<string, { digest: string, time: number }> see M.note_file
  ---@type { current: table<string, dozor.runtime.Revision>, count: integer?, [string]: string }
  reloads = { current = {} },
}

--- Maps a function given to `track` to its copy. Both the keys and the values are weak. LuaJIT has no
--- ephemerons, so with strong values a dead release would survive one more collection. It would count as live
--- memory, and raise the collector's threshold with each reload.
local copies = setmetatable({}, { __mode = "kv" }) ---@type table<function, dozor.runtime.Copy>
local live_copies = setmetatable({}, { __mode = "k" }) ---@type table<dozor.runtime.Copy, true>

--- For each module that this worker has loaded from a file, by name: the set of modules that its latest copy
--- has required.
M.file_modules = {} ---@type table<string, table<string, true>>

--- By process, the dozor.runtime.Reading whose code it is evaluating.
M.readings = setmetatable({}, { __mode = "v" })

--- The values of this worker's copies of the behaviours' files, by name.
M.compiled = {}

-- --------------------------------------------------------------------------------------------------- keys --

---@param name string
function M.module_key(name) return MODULE .. name end

--- Returns the name of the module, or nil for the key of a behaviour.
---@param key string
---@return string?
function M.module_of(key) return key:sub(1, #MODULE) == MODULE and key:sub(#MODULE + 1) or nil end

--- Returns the key under which a file has its revision.
---@param key string
function M.revision_key(key) return M.module_of(key) and MODULES or key end

local function relative_path(directory, path)
  local prefix = directory and directory:gsub("/$", "") .. "/"
  return prefix and path:sub(1, #prefix) == prefix and path:sub(#prefix + 1) or nil
end

--- Returns a file's name for messages, which is the same on all nodes, and whether it is in the project.
---@param path string
---@return string, boolean
function M.file_of(path)
  local file = relative_path(core.script_dir, path)
  if not file then
    for _, directory in ipairs(core.behavior_directories()) do
      local rest = relative_path(directory, path)
      file = file or rest and paths.last((directory:gsub("/$", ""))) .. "/" .. rest
    end
  end

  file = (file or path):gsub("^%./", "")
  return file, not (file:find "^/" or file:find "^%.%./" or file:find "%f[^/%z]lua_modules/")
end

-- ----------------------------------------------------------------------------------------------- releases --

---@type dozor.runtime.Release
local current = { snapshot = snapshots.open(0), modules = {}, globals = {} }

--- The release with which this worker starts processes.
function M.release() return current end

--- The snapshot of the node's running release.
function M.snapshot()
  runtime_settings.apply_data()
  return current.snapshot
end

--- Adds the project's files to a snapshot. Adds nothing on a node without a config. Such a node has no
--- project, because its script may be in any folder.
---@param snapshot dozor.runtime.Snapshot
---@return string[] paths
---@return string? warning if the project is too large
function M.add_project(snapshot)
  local config_folder = M.facts().reloads.config_folder
  if not config_folder then return {} end
  return snapshot:add_folders(util.append(core.behavior_directories(), { config_folder, core.script_dir }))
end

--- Takes the first snapshot of a node that has a config.
---@param config_path string
function M.begin_project(config_path)
  local uv, folder = require "luv", config_path:match "^(.+)/" or "."
  M.publish("reloads", "config_folder", folder)

  -- The config's path may lead through a symbolic link that a deployment later switches. The working
  -- directory would stay in the old folder, so resolve relative paths through the link instead.
  local is_through_link = folder:find "^/" and folder ~= uv.cwd() and uv.fs_realpath(folder) == uv.cwd()
  if is_through_link then M.publish("reloads", "relative_base", folder) end

  local _, warning = M.add_project(current.snapshot)
  if warning then core.log("warn", warning, {}, {}) end
end

local function number_of(revision) return revision and revision.number or 0 end

--- The revision of a file with which this worker starts processes.
---@param key string
function M.revision(key) return number_of(facts.reloads.current[M.revision_key(key)]) end

local function is_outdated(copy) return copy.revision ~= M.revision(copy.key) and not facts.once[copy.key] end

local saved_for_undo = {} -- key -> this worker's value for the previous revision, saved for an undo

--- Switches a key from the revision `old` to `new`. `value` is this worker's value for `old`. Returns the
--- value that this worker already has for `new`, or nil if the file must be loaded again. If `new` can be
--- undone, saves the value for `new.previous` in `saved_for_undo`.
local function switch_revision(key, value, old, new)
  -- This worker may have missed several revisions between `old` and `new`, so look the values up by revision
  -- number.
  local own = {}
  if old and old.previous then own[old.previous.number] = saved_for_undo[key] end
  own[number_of(old)] = value

  saved_for_undo[key] = new.previous and own[new.previous.number]
  return own[new.number]
end

--- Lets the code of an undone release still find the globals that the restored release lacks. The undone
--- release's processes keep handling messages until the undo restarts them, and must then be able to save
--- their state.
---@param undone dozor.runtime.Release
local function install_fallback_globals(undone)
  local methods
  undone.fallback, methods = module_globals.fallback(undone.globals)
  for copy in pairs(live_copies) do
    local environment = copy.release == undone and copy.environment
    if environment then setmetatable(environment, undone.fallback) end
  end

  -- An environment cannot supply string methods, because all strings share one metatable. The undone
  -- release's methods are therefore visible to all code until the undo has finished.
  if not methods then return end
  globals.set_string_fallback(function(name)
    if methods[name] and M.facts().reloads.current[MODULES].is_undone then return methods[name] end
  end)
end

local restored = {} -- name -> the module that an undo has put back, until the modules are next replaced

--- True if `package.loaded` has the module because an undo has put it back. An undo may come at any time
--- during a `require`, which must then not run the module a second time.
---@param name string
function M.is_restored(name) return loaded[name] ~= nil and loaded[name] == restored[name] end

local function switch_modules(old, new)
  for name in pairs(M.file_modules) do
    current.modules[name] = loaded[name]
  end

  local undone = new.number < number_of(old) and current
  if undone then module_globals.hide(undone.globals) end

  local known = switch_revision(MODULES, current, old, new) or { modules = {}, globals = {} }
  if new.number ~= number_of(old) then restored = known.modules end
  current = { snapshot = snapshots.open(new.snapshot), modules = {}, globals = known.globals }
  for name in pairs(M.file_modules) do
    local stays = facts.once[MODULE .. name] and not (new.returning and new.returning[MODULE .. name])
    if not stays then loaded[name] = known.modules[name] end
  end

  module_globals.show(current.globals)
  if undone then install_fallback_globals(undone) end
  if not new.is_undone then globals.set_string_fallback() end
end

--- Applies a change of the node's revisions to this worker. The worker drops the values that a reload has
--- replaced or, in an undo, restores the values that it had before the reload.
local function switch(olds, news)
  -- An outdated copy is tied to the release that it has used so far, so that its `require` keeps finding the
  -- old modules. A copy that is up to date uses the current release.
  for copy in pairs(live_copies) do
    if copy.revision then copy.release = is_outdated(copy) and (copy.release or current) or nil end
  end

  for key, new in pairs(news) do
    if key == MODULES then
      switch_modules(olds[key], new)
    else
      M.compiled[key] = switch_revision(key, M.compiled[key], olds[key], new)
      if new.number ~= number_of(olds[key]) then core.behavior_forget(key) end
    end
  end

  -- Discard the compiled code. A trace that has inlined an old function keeps all its modules alive.
  jit.flush()
end

-- -------------------------------------------------------------------------------------------------- facts --

runtime_settings.on_code(function(name, value)
  local kind, key = name:match "^(%a+):(.*)$"
  local old = facts[kind][key]
  facts[kind][key] = value

  if kind == "reloads" and key == "current" then switch(old, value) end
  if kind == "reloads" and key == "relative_base" then snapshots.relative_base = value end
  if kind == "once" then module_globals.forget(key) end
end)

--- Returns the up-to-date facts, which the caller must not change. Does not wait.
function M.facts()
  runtime_settings.apply_data()
  return facts
end

--- Sets one of the facts on all workers.
---@param kind string a field of `facts`
---@param key string
function M.publish(kind, key, value)
  if facts[kind][key] == value then return end
  core.set_everywhere(("code:%s:%s"):format(kind, key), value)
  runtime_settings.apply_data()
end

--- Records that a worker is loading a file.
function M.note_loaded(key, path)
  if facts.paths[key] == path then return end
  M.publish("times", key, core.now())
  M.publish("paths", key, path)
end

--- Records the node's version of a file that is neither a behaviour nor a module, for `dozor status`.
---@param file string
---@param digest string
function M.note_file(file, digest)
  local known = M.facts().others[file]
  if not known or known.digest ~= digest then
    M.publish("others", file, { digest = digest, time = core.now() })
  end
end

--- Records the version of the node's script, unless that is a pipe, which can be read only once.
---@param path string
function M.note_script(path)
  local source = core.file_size(path) and snapshots.read(path)
  if source then M.publish("scripts", path, core.digest(source)) end
end

--- Returns the node's source of a behaviour, its path and its revision; or nil if the node has none.
---@param key string
---@return string?, string, integer
function M.find(key)
  -- A reload publishes its revisions before it changes the core's registry of behaviours. Read the two in the
  -- opposite order, so that a new source is never paired with an old revision.
  local kind, source, path = core.behavior_find(key)
  local revision = M.facts().reloads.current[key]
  return kind == "file" and (revision and revision.source or source) or nil, path, number_of(revision)
end

-- ------------------------------------------------------------------------------------------------- copies --

--- Creates the record of a new copy of a file. After a reload has replaced a behaviour, the behaviour's copy
--- keeps its release alive. A module's copy refers to its release only weakly, because old copies of a module
--- can stay reachable: a library's hook may refer to the hook that it has replaced, as Penlight's hook on
--- `_G` does. With strong references, that chain of hooks would keep every old release alive.
---@param key string
---@param release? dozor.runtime.Release by default the current one
---@return dozor.runtime.Copy
function M.new_copy(key, release)
  local copy =
    { key = key, release = release, revision = not release and M.revision(key) or nil, required = {} }

  -- A weak table makes all its fields weak, so the metatable holds a strong reference to `required`.
  if M.module_of(key) then setmetatable(copy, { __mode = "v", required = copy.required }) end
  live_copies[copy] = true
  return copy
end

--- Associates `fn` with a copy, so that `M.loading` returns that copy while `loading.run` is running `fn`.
--- Returns `fn`.
---@param fn function must have `copy` as an upvalue, because the association itself is weak
---@param copy dozor.runtime.Copy
function M.track(fn, copy)
  copies[fn] = copy
  return fn
end

--- Returns the copy whose top level the running coroutine is executing, if any.
---@return dozor.runtime.Copy?
function M.loading() return copies[loading.innermost()] end

--- True if a reload has replaced the file since `fn` was compiled from it.
---@param fn function
function M.is_replaced(fn)
  if not copies[fn] then return false end
  runtime_settings.apply_data()
  return is_outdated(copies[fn])
end

--- Removes the globals that the module `fn` has set from its release, after the module's value has been
--- dropped. If an undo restores that release, the module is loaded again, and must not find them.
---@param fn function for which `is_replaced` is true
function M.discard(fn)
  local copy = copies[fn]
  if copy.release then module_globals.discard(copy.release.globals, copy.key) end
end

--- Calls `fn`, and returns its first result. The files that `fn` reads and the modules that it requires are
--- recorded as inputs of the file `key`.
---@param key string
---@param fn function
---@param release? dozor.runtime.Release
function M.call_for(key, fn, release)
  local copy = M.new_copy(key, release)

  local function run()
    copy.is_call = true -- set here, because `track` needs a function that refers to the copy
    return (fn())
  end

  return loading.run(M.track(run, copy))
end

-- ------------------------------------------------------------------------------------------------- inputs --

local function publish_input(key, kind, name, revision)
  local input = ("%s\n%s\n%s"):format(key, kind, name)
  if (facts.inputs[input] or NEVER_USED) < revision then M.publish("inputs", input, revision) end
end

--- Records that a file depends on something.
---@param copy dozor.runtime.Copy
---@param kind dozor.runtime.InputKind
---@param name string
function M.note_input(copy, kind, name)
  if copy.revision then
    publish_input(copy.key, kind, name, copy.revision)
  elseif copy.release and copy.release.inputs then
    table.insert(copy.release.inputs, { key = copy.key, kind = kind, name = name })
  end
end

--- Lists the inputs of the running code, in the same order on all nodes.
---@return dozor.runtime.Input[]
function M.inputs()
  local list = {}
  for _, input in ipairs(util.sorted_keys(M.facts().inputs)) do
    local key, kind, name = input:match "^(.-)\n(.-)\n(.*)$"
    local used, running = facts.inputs[input], M.revision(key)
    if key ~= EVERY_WORKER and (used >= running or facts.once[key]) then
      table.insert(list, { key = key, kind = kind, name = name, is_undone = used > running })
    end
  end
  return list
end

--- Returns the inputs of the kind "position", for `restore_positions`.
---@return table<string, integer>
function M.positions()
  local positions = {}
  for input, revision in pairs(M.facts().inputs) do
    if input:find "^[^\n]*\nposition\n" then positions[input] = revision end
  end
  return positions
end

--- Resets the "position" inputs of the files in `keys` to their state before a reload. These inputs record
--- the order of a file's `require`s, so an undone release's positions would contradict the running code.
--- The undone release's other inputs can stay in place.
---@param before table<string, integer>
---@param keys table<string, any>
function M.restore_positions(before, keys)
  for _, input in ipairs(util.sorted_keys(M.positions())) do
    if keys[input:match "^[^\n]*"] then M.publish("inputs", input, before[input] or NEVER_USED) end
  end
end

--- Carries the inputs of the revision `old` over to the revision `new`, which has the same code. The code may
--- never run again to record its inputs, for example if it is the spec of a running supervisor.
---@param revision_key string
---@param old integer
---@param new integer
function M.carry_inputs(revision_key, old, new)
  for _, input in ipairs(util.sorted_keys(M.facts().inputs)) do
    local is_own = M.revision_key(input:match "^[^\n]*") == revision_key
    if is_own and facts.inputs[input] >= old then M.publish("inputs", input, new) end
  end
end

--- Makes the copies of a candidate release part of the running release, and publishes their inputs. This is
--- necessary because the new specs were evaluated by candidate code, and their functions stay in use after
--- the reload.
---@param release dozor.runtime.Release
function M.adopt(release)
  for _, input in ipairs(release.inputs) do
    if input.kind == "source" then M.note_loaded(input.key, (release.snapshot:get_module(input.name))) end
    publish_input(input.key, input.kind, input.name, M.revision(input.key))
  end

  for copy in pairs(live_copies) do
    if copy.release == release then
      copy.release, copy.revision = nil, M.revision(copy.key)
    end
  end
  module_globals.show(release.globals)
end

-- -------------------------------------------------------------------------------------- loading only once --

local REQUIRED_BY = "is required by code that "

--- If the file `key` stays loaded through reloads, marks the module `name`, which that file has required, to
--- stay loaded too. Recurses into the modules that `name` has required.
---@param key string
---@param name string
function M.keep_with(key, name)
  local why = facts.once[key]
  if not why or facts.once[MODULE .. name] or not M.file_modules[name] then return end

  local is_same_reason = key == EVERY_WORKER or why:find(REQUIRED_BY, 1, true)
  M.publish("once", MODULE .. name, is_same_reason and why or REQUIRED_BY .. why)
  for required in pairs(M.file_modules[name]) do
    M.keep_with(MODULE .. name, required)
  end
end

-- No reload repeats the code of dozor.every_worker, so the modules that it sets up must stay.
facts.once[EVERY_WORKER] = "is run by dozor.every_worker"
runtime_settings.on_run(function(fn) M.call_for(EVERY_WORKER, fn) end)

--- Call this before an effect that cannot be repeated, such as registering a name. If a file of the current
--- release is loading, marks that file and its modules to stay loaded through reloads. Candidate code and the
--- files of a replaced release are not marked.
---
--- Returns true if the file is being loaded only for a reload's check. The caller must then skip the effect,
--- unless the check needs it; for example, a check needs `ffi.cdef`.
---@param what string completes "the file ..."
---@return boolean is_only_checked
function M.note_once(what)
  local copy = M.loading()
  if not copy or copy.is_call then return false end

  if not copy.release then
    M.publish("once", copy.key, what)
    for name in pairs(copy.required) do
      M.keep_with(copy.key, name)
    end
  end
  return M.readings[core.current()] ~= nil
end

--- `note_once` for the name of a process.
function M.note_name(name)
  if not M.loading() then return false end
  return M.note_once(("registers the name '%s'"):format(name))
end

return M
