--- modules.lua - `require` for the user's code. Each copy of a file requires from its own release (see
--- sources.lua), so old, current and candidate code never get each other's modules. Also observes the files
--- that code reads while it loads, and the FFI types that it declares.

local core = require "dozor.core"
local loading = require "dozor.runtime.loading"
local module_globals = require "dozor.runtime.release.module_globals"
local runtime_settings = require "dozor.runtime.settings"
local snapshots = require "dozor.runtime.release.snapshot"
local sources = require "dozor.runtime.release.sources"
local undefined = require "dozor.runtime.release.undefined"

local M = {}

local ENOENT = 2
local LUA_SEARCHER, C_SEARCHER = 4, 5 -- after those of dozor's modules, the program's, and package.preload

local loaded = package.loaded
local require_current ---@type fun(name: string): any fills `package.loaded`; see `install`
local is_bypassed = false

--- module table -> module name, for the modules of candidate or replaced releases, which are not in
--- `package.loaded`.
M.private_names = setmetatable({}, { __mode = "k" })

--- module table or function -> module name, for the Lua files of all releases.
M.names = setmetatable({}, { __mode = "k" })

-- --------------------------------------------------------------------------------------- running a module --

--- Creates the environment of a module. It behaves like `_G`, but has the copy's own `require`. If the
--- release is undone, the environment also supplies that release's globals (see `module_globals.fallback`).
---@param copy dozor.runtime.Copy
local function new_environment(copy)
  local environment = { require = M.require_for(copy) }
  copy.environment = environment

  -- The standard `module` replaces its caller's environment, and `package.seeall` makes the new environment
  -- inherit directly from `_G`. The file would then lose its own `require`. This wrapper makes the new
  -- environment inherit from `environment` instead.
  function environment.module(...)
    local function declare(...)
      module(...)
      return nil -- not a tail call, so that this function is the caller
    end
    declare(...)

    local metatable = getmetatable(getfenv(declare))
    if metatable and metatable.__index == _G then metatable.__index = environment end
    setfenv(2, getfenv(declare))
  end

  return setmetatable(environment, copy.release and copy.release.fallback or undefined.GLOBALS)
end

--- Returns the message for a file that does not compile. The compiler's own message is misleading for UTF-16,
--- and for a character that only looks like a quote or a space.
---@param source string?
---@param path string
---@param err string the compiler's message
---@return string
function M.compile_error(source, path, err)
  if source and source:find "%z" then return path .. ": it is not a text file in UTF-8" end

  local token = err:match " near '([^'\"].*)$" -- other than a string
  return token and token:find "[\128-\255]" and err .. "; " .. undefined.NOT_ASCII or err
end

--- Applies `undefined.guard` to a file, but not to a rock, which its user cannot mend. Returns the chunk.
---@param chunk function
---@param path string
---@return function
local function guard_file(chunk, path)
  path = "/" .. path
  local is_rock = path:find "/share/lua/%d" or path:find "/share/luajit" or path:find "/lua_modules/"
  return is_rock and chunk or undefined.guard(chunk)
end

--- Returns the chunk of a module, or raises the error that the standard `require` would.
---@return function
function M.compile(name, source, path)
  local chunk, err = loadstring(source, "@" .. path)
  if chunk then return chunk end

  err = M.compile_error(source, path, err --[[@as string]])
  error(("error loading module '%s' from file '%s':\n\t%s"):format(name, path, err), 0)
end

--- Attributes the latest changes of global variables to `copy`, if it is a copy of a module that can load
--- again. Otherwise the changes belong to no release.
---@param copy dozor.runtime.Copy?
local function record_globals(copy)
  if copy and sources.module_of(copy.key) and not sources.facts().once[copy.key] then
    module_globals.record((copy.release or sources.release()).globals, copy.key)
  else
    module_globals.record()
  end
end

--- Returns the *hooks*, which are the functions in `package.preload` and `package.loaders`. The result maps
--- each hook to a phrase for `sources.note_once`, such as "installs a searcher".
local function list_hooks()
  local hooks = {}
  for _, loader in pairs(package.preload) do
    hooks[loader] = "adds to package.preload"
  end
  for _, searcher in ipairs(package.loaders) do
    hooks[searcher] = "installs a searcher"
  end
  return hooks
end

--- The hooks that have been attributed to a file. If loads are nested, only the innermost file that was
--- loading counts as having added the hook.
local is_attributed = setmetatable({}, { __mode = "k" })

--- Runs the top level of a file, and returns its value. If the file adds a hook, marks the file to stay
--- loaded through reloads, because the modules that the hook loads also stay loaded.
---@param chunk function
function M.run_file(chunk, ...)
  local before = list_hooks()
  local value = undefined.note_result(chunk, chunk(...))

  for hook, effect in pairs(list_hooks()) do
    if not (before[hook] or is_attributed[hook] or runtime_settings.is_own_hook[hook]) then
      is_attributed[hook] = true
      sources.note_once(effect)
    end
  end
  return value
end

--- Runs a module's chunk while the globals of all other releases are hidden, and records the globals that the
--- module sets. The hidden values are restored afterwards. If the module belongs to the current release, and
--- this process is not checking a reload, each global that the current release has set ends up with that
--- release's value.
local function run(copy, chunk, name)
  local globals = (copy.release or sources.release()).globals
  module_globals.record()
  local hidden = module_globals.show_only(globals)

  local ok, value
  if copy.release or next(hidden) then
    ok, value = pcall(M.run_file, chunk, name)
  else
    ok, value = true, M.run_file(chunk, name) -- nothing needs restoring, so an error keeps its traceback
  end

  record_globals(copy)
  module_globals.restore(hidden)
  if not copy.release and not sources.readings[core.current()] then module_globals.show(globals) end
  if not ok then error(value, 0) end

  local module = value or loaded[name]
  if type(module) == "table" or type(module) == "function" then M.names[module] = M.names[module] or name end
  return value
end

--- A searcher, as in `package.loaders`. Returns the function that runs a module, or the places that it tried.
---@param release? dozor.runtime.Release by default the current one
local function search(name, release)
  local snapshot = release and release.snapshot or sources.snapshot()
  local copy = sources.new_copy(sources.module_key(name), release)
  local path, tried = snapshot:search(name)
  local source = path and (snapshot:get(path) or snapshots.read(path))
  if not source then
    sources.note_input(copy, "absence", name)
    return tried
  end

  -- Compile a file before adding it to the snapshot, so that a syntax error keeps it out.
  if not snapshot:get(path) then M.compile(name, source, path) end
  path, source = snapshot:add_module(name, path, source)
  if not release then
    sources.file_modules[name] = copy.required
    sources.note_loaded(copy.key, path)
  end
  sources.note_input(copy, "source", name)

  local chunk = guard_file(setfenv(M.compile(name, source, path), new_environment(copy)), path)
  return sources.track(function() return run(copy, chunk, name) end, copy)
end

--- The searcher of a worker that bypasses the snapshot.
local function search_disk(name)
  local path, tried = package.searchpath(name, package.path)
  local source = path and snapshots.read(path)
  return path and source and guard_file(M.compile(name, source, path), path) or tried
end

--- True if `package.preload` has a loader for the module that the user's code has installed, rather than
--- LuaJIT or dozor.
local function is_users_preload(name)
  local loader = package.preload[name]
  -- Dozor's copy of a loader that the script has set.
  local is_from_script = runtime_settings.is_own_hook[loader]
  return is_from_script or type(loader) == "function" and not debug.getinfo(loader, "S").source:find "^=%["
end

--- Returns a function that calls a user's searcher or loader for the module `name`. The files that the call
--- reads are recorded as inputs of that module.
---@param why_once? string if given, the reason why the module and the modules that it requires must stay
---   loaded through reloads
local function track_as_module(fn, name, why_once)
  local copy = sources.new_copy(sources.module_key(name))

  local function call()
    copy.is_from_searcher = true -- set here, because `track` needs a function that refers to the copy
    if why_once then sources.note_once(why_once) end
    return (fn(name))
  end

  return sources.track(call, copy)
end

--- Calls one of the searchers in `package.loaders`. If the resulting loader is the user's, the module is
--- marked to stay loaded. A reload could not load it again, because dozor does not have its source.
---@param searcher function
---@return any found a loader, or the places that the searcher has tried
function M.run_searcher(searcher, name)
  local is_own = runtime_settings.is_own_hook[searcher]
  local found
  if is_own then
    found = searcher(name)
  else
    found = loading.run(track_as_module(searcher, name))
  end

  if type(found) ~= "function" then return found end
  if not is_own then return track_as_module(found, name, "is loaded by a searcher in package.loaders") end

  local is_preloaded = found == package.preload[name] and is_users_preload(name)
  return is_preloaded and track_as_module(found, name, "is loaded by a function in package.preload") or found
end

-- ------------------------------------------------------------------------------------------------ require --

--- True if all releases share one instance of the module. That applies to a loaded module that has no Lua
--- file, a module that stays loaded through reloads, a preloaded module, and a module that the host program
--- has registered.
local function is_shared(name)
  return loaded[name] ~= nil and not sources.file_modules[name]
    or sources.facts().once[sources.module_key(name)]
    or package.preload[name]
    or type(core.find_module(name)) == "function"
end

--- Runs a module for a release other than the current one. The module may store itself in `package.loaded`,
--- so that entry is cleared for the call, and restored afterwards.
local function load_privately(release, name, loader)
  local loads, running = release.loads, loaded[name]
  loads.processes[name], loaded[name] = core.current(), nil
  local ok, value = pcall(loads.load, name, loader)
  if value == nil then value = loaded[name] or true end
  loads.processes[name], loaded[name] = nil, running
  if not ok then error(value, 0) end

  if type(value) == "table" then M.private_names[value] = name end
  release.modules[name] = value
  return value
end

--- `require` for a release that is being checked, or has been replaced.
local function require_from(release, name)
  if not release.loads then
    local wait, load = loading.once(release.modules)
    release.loads = { wait = wait, load = load, processes = {} }
  end
  local loading_process = release.loads.processes[name]
  if loading_process and loading_process == core.current() and loaded[name] then return loaded[name] end

  local value = release.loads.wait(name)
  if value ~= nil then return value end

  -- Only a release that a reload is checking has `inputs`. During that check, a module from a user's
  -- `package.preload` may be candidate code. Load such a module privately, so that it does not remain in
  -- `package.loaded` after the check.
  local is_new = release.inputs and loaded[name] == nil
  if is_new and is_users_preload(name) then return load_privately(release, name, package.preload[name]) end
  if is_shared(name) then return require_current(name) end

  local loader = search(name, release)
  if type(loader) == "function" then return load_privately(release, name, loader) end

  -- The release has no Lua file for the module. The standard `require` may still find a C module. But it must
  -- not load a Lua file of the current release, which would mix two releases.
  local path = sources.snapshot():search(name)
  if path then error("cannot read " .. sources.file_of(path), 0) end
  return require_current(name)
end

local function is_dozor_module(name) return name == "dozor" or name:sub(1, 6) == "dozor." end

--- Requires a module from the release to which `copy` belongs, and records the dependency.
---@param copy dozor.runtime.Copy
local function require_as(copy, name, is_loading)
  if is_dozor_module(name) then return require_current(name) end
  if not copy.required[name] and not sources.module_of(copy.key) then
    sources.note_input(copy, is_loading and "module" or "lazy", name)
    if is_loading then
      copy.require_count = (copy.require_count or 0) + 1
      sources.note_input(copy, "position", copy.require_count .. " " .. name)
    end
  end

  if copy.release and copy.release.copies then copy.release.copies[copy.key] = copy end
  copy.required[name] = true
  if copy.release then return require_from(copy.release, name) end

  local value = require_current(name)
  sources.keep_with(copy.key, name)
  return value
end

--- Requires a module on behalf of the copy `caller`. Without `caller`, the `require` is attributed to the
--- file that is loading, if there is one.
---@param caller? dozor.runtime.Copy
local function require_by(caller, name)
  if type(name) ~= "string" or loaded[name] and is_dozor_module(name) then return require_current(name) end

  local outer = sources.loading()
  if not outer then
    if caller then return require_as(caller, name, false) end
    return require_current(name)
  end

  -- If the outer file is a module, record the globals that it has set so far. The globals that the required
  -- module sets must not be attributed to the outer module.
  local is_in_module = sources.module_of(outer.key)
  if is_in_module then record_globals(outer) end
  local value = require_as(caller or outer, name, not outer.is_call)
  if is_in_module then module_globals.record() end
  sources.keep_with(outer.key, name)
  return value
end

--- Returns the `require` of one copy.
---@param copy dozor.runtime.Copy
function M.require_for(copy)
  local function require(name)
    if name == "ffi" then core.pin_worker() end
    local value = copy.required[name] and (copy.release and copy.release.modules or loaded)[name]
    if value then return value end
    return require_by(copy, name)
  end
  return require
end

-- ---------------------------------------------------------------------------------------------- observers --

--- Returns true if the file that is loading is candidate code in a reload's check. If the file belongs to the
--- current release instead, marks it as unable to load twice.
local function is_candidate_loading()
  local copy = sources.note_once "declares FFI types" and sources.loading()
  return copy and not copy.revision
end

--- Wraps `ffi.cdef` and `ffi.metatype` to find the files that declare FFI types, and so cannot load twice.
---
--- A reload's check has to run the `ffi.cdef` calls of a new file, and LuaJIT cannot remove a declaration. If
--- the same worker loads the file after the reload, declaring the types again would fail. The wrapper
--- therefore remembers the declarations of a check, and skips them from then on.
local function observe_ffi()
  local ffi = require "ffi"
  local cdef, metatype, is_declared = ffi.cdef, ffi.metatype, {}
  local own_globals = debug.getfenv(observe_ffi)

  function ffi.cdef(text, ...)
    -- Foreign code may have thread-local state, so `require "ffi"` pins the worker to its OS thread. User
    -- code can bypass `require` by taking the FFI from `package.loaded`, so `ffi.cdef` pins the worker too,
    -- unless the caller is one of dozor's own modules.
    local caller = debug.getinfo(2, "f")
    if not caller or debug.getfenv(caller.func) ~= own_globals then core.pin_worker() end

    -- Functions and variables can be declared again. A type needs `typedef` or a body.
    local has_types = type(text) == "string" and (text:find "{" or text:find "%f[%w_]typedef%f[^%w_]")
    local is_candidate = has_types and is_candidate_loading()
    if is_declared[text] then return end
    if not is_candidate then return cdef(text, ...) end

    cdef(text, ...)
    is_declared[text] = select("#", ...) == 0
  end

  function ffi.metatype(ct, metatable)
    if not is_candidate_loading() then return metatype(ct, metatable) end

    -- A metatype cannot be set twice, so the check must run without it.
    local copy = assert(sources.loading())
    copy.release.lacks_metatype = copy.key
    return ffi.typeof(ct)
  end
end

--- The files that loading code has opened for writing. They are its output, and no part of a release.
local is_written = {}

--- path -> the copy that last failed to read the file, because the snapshot records the file as missing. If
--- the same copy tries again, it is assumed to have created the file, and may read it from the disk.
local missed_by = setmetatable({}, { __mode = "v" })

--- If a file is loading and `path` is in the project, records `path` as an input of the loading file, and
--- returns the text that the release's snapshot has for `path`. Otherwise returns nil, and the caller reads
--- the disk.
---@return string? text
---@return string? error if the file is on the disk, but the snapshot records it as missing
local function note_read(path)
  local copy = type(path) == "string" and not is_bypassed and sources.loading()
  if not copy or is_written[path] or not select(2, sources.file_of(path)) then return nil end

  local snapshot, place = (copy.release or sources.release()).snapshot, snapshots.locate(path)
  sources.note_input(copy, "file", place)
  local text = snapshot:read_data(place)

  if snapshot:lacks(place) and missed_by[path] ~= copy then
    missed_by[path] = copy
    if core.file_size(path) then return nil, path .. ": No such file or directory" end
  end

  local is_source = text and copy.is_from_searcher and not sources.facts().paths[copy.key]
  if is_source then sources.note_loaded(copy.key, place) end
  return text
end

--- Like `note_read`, but returns the snapshot's text as an open temporary file. Returns no file if the disk
--- has the same text, because the caller can then open the real file.
local function open_from_snapshot(path)
  local text, missing = note_read(path)
  if not text or text == snapshots.read(path) then return nil, missing end

  local file, err = io.tmpfile()
  if file then err = select(2, file:write(text)) or select(2, file:seek "set") end
  if err then
    error(("%s has changed, and its running version needs a temporary file: %s"):format(path, err), 0)
  end
  return file
end

---@diagnostic disable: duplicate-set-field
local function observe_files()
  local loadfile, open, lines = loadfile, io.open, io.lines

  function _G.loadfile(path, ...)
    local text, missing = note_read(path)
    if missing then return nil, "cannot open " .. missing end

    local chunk, err
    if text then
      chunk, err = load(text, "@" .. path, ...)
    else
      chunk, err = loadfile(path, ...)
    end
    -- An environment that the caller has passed is the caller's own, and stays as it is.
    if chunk then return debug.getfenv(chunk) == _G and guard_file(chunk, path or "stdin") or chunk end
    ---@cast err string

    -- The error may be that the file cannot be opened or read. A pipe cannot be read twice.
    local may_read = not text and type(path) == "string" and not err:find "^cannot " and core.file_size(path)
    return nil, M.compile_error(may_read and snapshots.read(path) or text, path, err)
  end

  function _G.io.open(...)
    local path, mode = ...
    if mode ~= nil and mode ~= "r" and mode ~= "rb" then
      if type(path) == "string" and sources.loading() then is_written[path] = true end
      return open(...)
    end

    local file, missing = open_from_snapshot(path)
    if missing then return nil, missing, ENOENT end
    if file then return file end
    return open(...)
  end

  function _G.io.lines(...)
    local file, missing = open_from_snapshot((...))
    if missing then error(missing, 2) end
    if file then return file:lines(select(2, ...)) end
    return lines(...)
  end
end

--- Makes `getfenv` return `_G` in place of a module's environment. Some libraries define globals with
--- `rawset(getfenv(2), ...)`, and those must not end up in one module's environment.
local function hide_environments()
  local getfenv = getfenv
  function _G.getfenv(what)
    what = what or 1
    local is_level = type(what) == "number" and what > 0
    local found = getfenv(is_level and what + 1 or what)
    local metatable = debug.getmetatable(found)
    return metatable and rawget(metatable, "is_global_environment") and _G or found
  end
end
---@diagnostic enable: duplicate-set-field

--- Wraps `searcher`, one of Lua's searchers for C modules, so that the worker is pinned to its OS thread when
--- `searcher` finds a module. `require` itself cannot tell whether a module is written in C, because another
--- searcher may have wrapped the C module's loader in a Lua function.
local function pinning(searcher)
  return function(name)
    local found = searcher(name)
    if type(found) == "function" then core.pin_worker() end
    return found
  end
end

local function replace_searchers()
  local search_native = pinning(package.loaders[C_SEARCHER])
  package.loaders[C_SEARCHER + 1] = pinning(package.loaders[C_SEARCHER + 1]) -- finds `a.b` in `a.so`
  package.loaders[LUA_SEARCHER] = function(name) return (is_bypassed and search_disk or search)(name) end

  package.loaders[C_SEARCHER] = function(name)
    local found = search_native(name)
    local path = type(found) == "function" and package.searchpath(name, package.cpath)
    if path and not sources.facts().natives[path] then
      sources.publish("natives", path, core.digest(snapshots.read(path) or ""))
    end
    return found
  end

  for _, searcher in ipairs(package.loaders) do
    runtime_settings.is_own_hook[searcher] = true
  end
end

--- Makes this worker load code from the node's snapshot. Returns the function for the global `require`.
---@param standard_require fun(name: string): any uses `package.loaders` and `package.loaded`
function M.install(standard_require)
  require_current = standard_require
  replace_searchers()
  observe_ffi()
  observe_files()
  hide_environments()

  -- The FFI can call foreign code that has thread-local state, so `require "ffi"` pins the worker to its OS
  -- thread. dozor's own modules call no such code, so they get a `require` that does not pin the worker.
  rawset(getfenv(1), "require", function(name) return require_by(nil, name) end)
  return function(name)
    if name == "ffi" then core.pin_worker() end
    return require_by(nil, name)
  end
end

--- Makes this worker bypass the snapshot, and read every file from the disk. `dozor check` needs this,
--- because it runs the files of several nodes.
function M.bypass() is_bypassed = true end

return M
