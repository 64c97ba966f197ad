--- sources.lua - the one source that a node keeps of each Lua file, and which file requires which. code.lua
--- replaces sources on top of this.
---
--- A file's key is the name of its behaviour, or "@module:NAME". Its revision is 0 until a reload loads it
--- again. Each worker runs the source for itself, which gives it a copy of the file.

local core = require "dozor.core"
local loading = require "dozor.runtime.loading"
local paths = require "dozor.runtime.path"
local settings = require "dozor.runtime.settings"

local M = {}

local loaded = package.loaded
local MODULE = "@module:"
local GLOBALS = { __index = _G, __newindex = _G }

---@class dozor.runtime.Revision
---@field number integer
---@field source string
---@field reason string the changed file that has caused the revision
---@field time? number the `core.now()` at which the node has changed to it
---@field previous? dozor.runtime.Revision until the reload is settled

---@class dozor.runtime.Copy
---@field key string
---@field revision? integer nil for candidate code, which only a reload's checks run

--- The facts that all workers of the node share, as far as this one has caught up.
local facts = {
  paths = {}, ---@type table<string, string> by key, of the files that some worker has loaded
  edges = {}, ---@type table<string, integer> "KEY\nREQUIRED KEY" -> the latest revision that has required it
  once = {}, ---@type table<string, string> by key, why the file cannot load twice
  computed = {}, ---@type table<string, true> by key, the modules that dozor.compute has run
  times = {}, ---@type table<string, number> by key, the `core.now()` of the first load
  natives = {}, ---@type table<string, number> by path, the `core.digest` of a C module
  plugins = {}, ---@type table<string, number> likewise; see behaviors_note_plugin in core/vm/state/behavior.h
  others = {}, ---@type table<string, { digest: string, time: number }> see M.note_file
  reloads = { current = {} }, ---@type { current: table<string, dozor.runtime.Revision>, count: integer? }
}

local copies = setmetatable({}, { __mode = "k" }) ---@type table<function, dozor.runtime.Copy>

--- The values of this worker's copies of the behaviours' files, by name.
M.compiled = {}

-- --------------------------------------------------------------------------------------------------- keys --

---@param name string
function M.module_key(name) return MODULE .. name end

--- Returns the name of the module, or nil for the key of a behaviour.
---@param key string
---@return string?
function M.module_of(key) return key:sub(1, #MODULE) == MODULE and key:sub(#MODULE + 1) or nil end

local function is_dozors(module) return tostring(module):find "^dozor%f[.%z]" ~= nil end

local function below(directory, path)
  local prefix = directory and directory:gsub("/$", "") .. "/"
  return prefix and path:sub(1, #prefix) == prefix and path:sub(#prefix + 1) or nil
end

--- Returns a file's name for messages, which is the same on all nodes, and whether it is in the project.
---@param path string
---@return string, boolean
function M.file_of(path)
  local file = below(core.script_dir, path)
  for _, directory in ipairs(file and {} or core.behavior_directories()) do
    local rest = below(directory, path)
    file = file or rest and paths.last((directory:gsub("/$", ""))) .. "/" .. rest
  end
  file = (file or path):gsub("^%./", "")
  return file, not (file:find "^/" or file:find "^%.%./" or file:find "%f[^/%z]lua_modules/")
end

--- Returns the contents of a file, or nil.
---@param path string
---@return string?
function M.read(path)
  local file = io.open(path, "rb")
  if not file then return nil end
  local source = file:read "*a"
  file:close()
  return source
end

-- ------------------------------------------------------------------------------------------ shared tables --

---The fields that some code has overwritten, each as { table, key, the value that it does not have now }.
---@alias dozor.runtime.Overwrites any[][]

--- Copies the tables that a module's top level can overwrite: `_G`, the global tables and the users' modules.
--- Replacing `package.loaded[name]` does not restore them.
function M.snapshot()
  local snapshot = {}
  for _, holder in ipairs { _G, loaded } do
    for name, t in next, holder do
      if type(t) == "table" and not is_dozors(name) and not snapshot[t] then
        snapshot[t] = {}
        for key, value in next, t do
          snapshot[t][key] = value
        end
      end
    end
  end
  return snapshot
end

--- Returns the fields that have changed since a snapshot. New fields are left out, because they do not harm
--- the old code, and may belong to a module that stays loaded.
---@return dozor.runtime.Overwrites
function M.overwrites_since(snapshot)
  local overwrites = {}
  for t, fields in pairs(snapshot) do
    for key, value in pairs(fields) do
      if not rawequal(rawget(t, key), value) then overwrites[#overwrites + 1] = { t, key, value } end
    end
  end
  return overwrites
end

--- Gives the fields their other values.
---@param overwrites dozor.runtime.Overwrites
function M.swap(overwrites)
  for _, field in ipairs(overwrites) do
    local current = rawget(field[1], field[2])
    rawset(field[1], field[2], field[3])
    field[3] = current
  end
end

--- The fields that the modules of unsettled revisions have overwritten on this worker, in loading order.
M.journal = {} ---@type { revision: integer, overwrites: dozor.runtime.Overwrites }[]

--- Returns a function that runs a module's chunk, and records what an undo of the revision must restore.
local function journaled(chunk, revision)
  return function(name)
    local entry, snapshot = { revision = revision, overwrites = {} }, M.snapshot()
    table.insert(M.journal, entry)
    local ok, value = pcall(chunk, name)
    entry.overwrites = M.overwrites_since(snapshot)
    if not ok then error(value, 0) end
    return value
  end
end

local function revert(revision)
  for i = #M.journal, 1, -1 do
    if M.journal[i].revision == revision then M.swap(table.remove(M.journal, i).overwrites) end
  end
end

-- ---------------------------------------------------------------------------------------------- revisions --

local function number_of(revision) return revision and revision.number or 0 end

--- The revision of a file with which this worker starts processes.
---@param key string
function M.revision(key) return number_of(facts.reloads.current[key]) end

local kept = {} -- key -> what the previous revision has returned on this worker, for an undo

--- Makes this worker forget its copy of a file, or return to the copy that it had before a reload.
local function switch(key, old, new)
  local module = M.module_of(key)
  local values, name = module and loaded or M.compiled, module or key

  -- This worker may have missed any number of changes in between.
  local own = { [number_of(old)] = values[name] }
  if old and old.previous then own[old.previous.number] = kept[key] end
  values[name] = own[new.number]
  kept[key] = new.previous and own[new.previous.number]
  if not module then core.behavior_forget(name) end

  local is_undone = (new.previous or new).number < number_of(old)
  if is_undone then revert(old.number) end
end

settings.on_code(function(name, value)
  local kind, key = name:match "^(%a+):(.*)$"
  if key == "current" and kind == "reloads" then
    local is_settled = true
    for changed, new in pairs(value) do
      local old = facts.reloads.current[changed]
      if new.number ~= number_of(old) then switch(changed, old, new) end
      if not new.previous then kept[changed] = nil end
      is_settled = is_settled and not new.previous
    end
    if is_settled then M.journal = {} end
  end
  facts[kind][key] = value
end)

--- Returns the up-to-date facts, which the caller must not change. Does not wait.
function M.facts()
  settings.apply_data()
  return facts
end

--- Sets one of the facts on all workers.
---@param kind string a field of `facts`
---@param key string
function M.publish(kind, key, value)
  if facts[kind][key] == value then return end
  core.set_everywhere(("code:%s:%s"):format(kind, key), value)
  settings.apply_data()
end

--- Records that a worker is loading a file.
function M.note_loaded(key, path)
  if facts.paths[key] then return end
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

--- Returns the node's source of a file, its path and its revision; or nil if the node has none.
---@param key string
---@return string?, string, integer
function M.find(key)
  -- A reload publishes its revisions before it changes the registry, so the registry is read first.
  local kind, source, path = core.behavior_find(key)
  local revision = M.facts().reloads.current[key]
  return kind == "file" and (revision and revision.source or source) or nil, path, number_of(revision)
end

-- ------------------------------------------------------------------------------------------------- copies --

--- Records that a revision of the file `key` depends on the file `required`.
function M.add_edge(key, revision, required)
  local edge = key .. "\n" .. required
  if (facts.edges[edge] or -1) < revision then M.publish("edges", edge, revision) end
end

--- Returns the `require` of one copy, which records what the file requires, even from a handler. A copy that
--- a reload has replaced keeps the modules that it has already required.
---@param copy dozor.runtime.Copy
function M.require_for(copy)
  local modules = {}
  local function require(name)
    local module = modules[name]
    if module ~= nil and (module == loaded[name] or copy.revision ~= M.revision(copy.key)) then
      return module
    end

    module = _G.require(name)
    modules[name] = module
    if not is_dozors(name) then M.add_edge(copy.key, copy.revision, MODULE .. name) end
    return module
  end
  return require
end

--- Declares that `loading.run` runs a copy of a file when it is given this function.
---@param fn function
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
  local copy = copies[fn]
  return copy ~= nil and copy.revision ~= number_of(M.facts().reloads.current[copy.key])
end

--- The environment of a project's module. It differs from `_G` only in which `require` the file sees.
---@param require function
function M.environment(require)
  local environment = { require = require }

  -- `module` replaces its caller's environment, and `package.seeall` would lead past this one.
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
  return setmetatable(environment, GLOBALS)
end

-- ------------------------------------------------------------------------------------- loading only once --

--- The names of the modules of candidate code, by their tables.
M.candidate_names = setmetatable({}, { __mode = "k" })

--- By process, the dozor.runtime.Reading whose code it is evaluating.
M.readings = setmetatable({}, { __mode = "v" })

--- Called before an effect that cannot be repeated. If a file is loading, marks it. Returns true if only a
--- reload's check is loading it, which must have no such effect.
---@param what string completes "the file ..."
---@return boolean is_only_checked
function M.note_once(what)
  local copy = M.loading()
  if not copy then return false end
  if copy.revision then M.publish("once", copy.key, what) end
  return M.readings[core.current()] ~= nil
end

--- `note_once` for the name of a process.
function M.note_name(name) return M.note_once(("registers the name '%s'"):format(name)) end

local function is_candidate_loading()
  local copy = M.note_once "declares FFI types" and M.loading()
  return copy and not copy.revision
end

--- Observes the FFI's declarations. A check must make those of a new file, and they cannot be removed from
--- its worker, so that worker skips them from then on.
local function observe_ffi()
  local ffi = require "ffi"
  local cdef, metatype, is_declared = ffi.cdef, ffi.metatype, {}

  function ffi.cdef(text, ...)
    -- Functions and variables can be declared again. A type needs `typedef` or a body.
    local has_types = type(text) == "string" and (text:find "{" or text:find "%f[%w_]typedef%f[^%w_]")
    local is_candidate = has_types and is_candidate_loading()
    if is_declared[text] then return end
    if not is_candidate then return cdef(text, ...) end
    cdef(text, ...)
    is_declared[text] = select("#", ...) == 0
  end

  function ffi.metatype(ct, metatable)
    if is_candidate_loading() then return ffi.typeof(ct) end
    return metatype(ct, metatable)
  end
end

-- ---------------------------------------------------------------------------------------------- searchers --

local LUA_SEARCHER, C_SEARCHER = 4, 5 -- after those of dozor's modules, the program's, and package.preload
local search_disk

--- Returns the chunk of a module, or raises the error that the standard `require` would.
---@return function
function M.compile_module(name, source, path)
  local chunk, err = loadstring(source, "@" .. path)
  return chunk or error(("error loading module '%s' from file '%s':\n\t%s"):format(name, path, err), 0)
end

local function search(name)
  local key = MODULE .. name
  if not core.behavior_find(key) then
    local path, tried = package.searchpath(name, package.path)
    local source = path and M.read(path)
    if not path or not source then return tried or search_disk(name) end
    M.compile_module(name, source, path) -- a file with a syntax error is not kept
    core.behavior_register_file(key, path, source) -- fails if another worker has been first
  end

  local source, path, revision = M.find(key)
  local chunk, copy = M.compile_module(name, source, path), { key = key, revision = revision }
  M.note_loaded(key, path)
  if not select(2, M.file_of(path)) then return chunk end

  setfenv(chunk, M.environment(M.require_for(copy)))
  local can_be_undone = revision > 0 and facts.reloads.current[key].previous
  return M.track(can_be_undone and journaled(chunk, revision) or chunk, copy)
end

--- Makes `require` use the node's sources, and note the C modules that it loads.
function M.install()
  local search_native = package.loaders[C_SEARCHER]
  search_disk, package.loaders[LUA_SEARCHER] = package.loaders[LUA_SEARCHER], search

  package.loaders[C_SEARCHER] = function(name)
    local found = search_native(name)
    local path = type(found) == "function" and package.searchpath(name, package.cpath)
    if path and not M.facts().natives[path] then
      M.publish("natives", path, core.digest(M.read(path) or ""))
    end
    return found
  end
  observe_ffi()
end

--- Makes this worker's `require` read the disk each time. `dozor check` runs the files of several nodes.
function M.bypass()
  for i, searcher in ipairs(package.loaders) do
    if searcher == search then package.loaders[i] = search_disk end
  end
end

return M
