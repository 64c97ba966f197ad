--- settings.lua - copies the script's settings to the Lua states of all workers: package.path, package.cpath,
--- package.preload, arg, and the functions of dozor.every_worker. A worker applies new settings before it
--- loads its next module or behaviour.

local core = require "dozor.core"
local loading = require "dozor.runtime.loading"
local ports = require "dozor.runtime.ports"
local util = require "dozor.runtime.util"

local M = {}

local last_applied = 0 -- this Lua state has applied all settings up to this number
local last_data = 0 -- likewise, for the settings that run no user code
local is_set_here = {} -- the names of the settings that this Lua state has published
local base = {} -- the last values of package.path and package.cpath that were applied here

-- -------------------------------------------------------------------------------------------------- paths --

--- Joins two search paths, omitting duplicate templates.
local function joined(first, second)
  local list, known = {}, {}
  for template in (first .. ";" .. second):gmatch "[^;]+" do
    if not known[template] then list[#list + 1] = template end
    known[template] = true
  end
  return table.concat(list, ";")
end

--- Makes `require` search the script's directory first, then the LuaRocks trees of the project and the user,
--- and then LuaJIT's default paths.
local function add_search_paths()
  local path, cpath = {}, {}
  local function tree(root)
    path[#path + 1] = root .. "/share/lua/5.1/?.lua;" .. root .. "/share/lua/5.1/?/init.lua"
    cpath[#cpath + 1] = root .. "/lib/lua/5.1/?.so"
  end
  local dir, home = core.script_dir, os.getenv "HOME"
  if dir then
    path[1] = dir .. "/?.lua;" .. dir .. "/?/init.lua"
    tree(dir .. "/lua_modules")
  end
  tree "./lua_modules"
  if home then tree(home .. "/.luarocks") end
  package.path = joined(table.concat(path, ";"), package.path)
  package.cpath = joined(table.concat(cpath, ";"), package.cpath)
  base.path = package.path
  base.cpath = package.cpath
end

--- Applies the script's search path. Templates that this worker's modules have added are kept, at the end.
local function apply_path(key, value)
  package[key] = package[key] == base[key] and value or joined(value, package[key])
  base[key] = value
end

-- ---------------------------------------------------------------------------------------------- functions --

local IS_PLAIN = { ["nil"] = true, boolean = true, number = true, string = true }

--- Converts a function to plain data that another Lua state can load. Each upvalue must be a module or a
--- plain value. Otherwise the result is nil and a description of what cannot be copied.
local function pack(fn)
  local ok, code = pcall(string.dump, fn)
  if not ok then return nil, "a C function" end
  local packed = { code = code, locals = {} }
  for i = 1, 255 do
    local name, value = debug.getupvalue(fn, i)
    if not name then break end
    local kind = type(value)
    local module = kind == "table" and loading.module_name(value)
    if module then
      packed.locals[i] = { module = module }
    elseif IS_PLAIN[kind] then
      packed.locals[i] = { value = value }
    else
      return nil, ("the upvalue '%s'"):format(name)
    end
  end
  return packed
end

local function unpacked(packed)
  local fn = assert(loadstring(packed.code))
  for i, item in pairs(packed.locals) do
    debug.setupvalue(fn, i, item.module and require(item.module) or item.value)
  end
  return fn
end

--- A searcher for `package.loaders` that explains why a preloaded module could not be copied to this worker.
local function missing_preload(name, why)
  return function(wanted)
    if wanted ~= name then return nil end
    return ("\n\tpackage.preload['%s'] exists only on the script's worker: cannot copy %s"):format(name, why)
  end
end

-- ------------------------------------------------------------------------------------------------ workers --

local apply = {}

apply.path = function(_, value) apply_path("path", value) end
apply.cpath = function(_, value) apply_path("cpath", value) end
apply.arg = function(_, value) arg = value end

function apply.preload(name, packed)
  if package.preload[name] ~= nil then return end
  if packed.why then
    table.insert(package.loaders, missing_preload(name, packed.why))
  else
    package.preload[name] = function(...) return unpacked(packed)(...) end
  end
end

function apply.run(_, packed)
  if packed.module then
    require(packed.module)
  else
    unpacked(packed)()
  end
end

local fixed = {}

function apply.fixed(name, value) fixed[name] = value end

local variables = {}

function apply.variable(name, value) variables[name] = value end

local forget_behavior -- nil while this Lua state has loaded no behaviour

--- Registers the function that drops this Lua state's copy of a behaviour after M.renew.
---@param forget fun(name: string)
function M.on_renew(forget) forget_behavior = forget end

function apply.behavior(name)
  if forget_behavior then forget_behavior(name) end
end

function apply.stub(_, entry) ports.stubs.apply(entry) end

local outdated = {}

function apply.outdated(name, value) outdated[name] = value end

--- Returns a behaviour's previous source between M.renew and M.settle, while children may still be running
--- it.
---@param name string
---@return string?
function M.outdated(name)
  M.catch_up()
  return outdated[name] or nil
end

--- Records that all children have been restarted since M.renew.
---@param name string
function M.settle(name) core.set_everywhere("outdated:" .. name, false) end

--- Gives the named behaviour a new source, on every worker.
---@param name string
---@param source string
---@param earlier string the previous source, for a rollback
function M.renew(name, source, earlier)
  core.set_everywhere("outdated:" .. name, earlier)
  core.behavior_replace(name, source)
  M.catch_up()
end

local CHECKSUM_PRIME = 2 ^ 45 - 55 -- small enough that all intermediate values are exact in a double
local versions = {} -- "CHECKSUM PATH" of each module file that some worker of this node has loaded

function apply.module(version) versions[version] = true end

--- Returns "CHECKSUM PATH" for the current contents of a file; nil if the file cannot be read.
local function version_of(path)
  local file = io.open(path, "rb")
  if not file then return nil end
  local source = file:read "*a"
  file:close()
  if not source then return nil end
  local sum = #source
  for i = 1, #source do
    sum = (sum * 251 + source:byte(i)) % CHECKSUM_PRIME
  end
  return ("%.0f %s"):format(sum, path)
end

--- Records the file that `require` has just compiled a chunk from, for M.changed_modules.
---@param chunk function
function M.note_module(chunk)
  local info = debug.getinfo(chunk, "S")
  local version = info.what == "main" and info.source:byte() == 64 and version_of(info.source:sub(2))
  if version and not versions[version] then core.set_everywhere("module:" .. version, true) end
end

--- The files of the modules that have changed since some worker of this node loaded them, sorted.
---@return string[]
function M.changed_modules()
  M.catch_up()
  local is_changed = {}
  for version in pairs(versions) do
    local path = version:match " (.*)"
    if (version_of(path) or version) ~= version then is_changed[path] = true end
  end
  return util.sorted_keys(is_changed)
end

local wait, load = loading.once {}
local applier -- the process that is currently applying settings

local stub_bytes = 0

--- Returns the unread bytes of the stub file that simulated nodes share (testing/stubs.lua), or false.
local function new_stubs()
  local bytes = core.simulated and core.sim_read("stubs", stub_bytes)
  return bytes ~= "" and bytes
end

local RUNS_USER_CODE = { run = true, stub = true }

--- Applies the new settings that run no user code. Does not wait.
local function apply_data()
  while true do
    local number, name, value = core.next_setting(last_data, last_applied)
    if not number then return end
    local kind, rest = name:match "^(%a+):?(.*)$"
    if not RUNS_USER_CODE[kind] and not is_set_here[name] then apply[kind](rest, value) end
    last_data = number
  end
end

local function apply_all()
  while true do
    local number, name, value = core.next_setting(last_applied, last_applied)
    if not number then break end
    apply_data()
    local kind, rest = name:match "^(%a+):?(.*)$"
    if RUNS_USER_CODE[kind] and not is_set_here[name] then apply[kind](rest, value) end
    last_applied = number
  end
  local bytes = new_stubs()
  if not bytes then return end
  ports.stubs.catch_up()
  stub_bytes = stub_bytes + #bytes
end

--- Applies the new settings, in order. A setting may load modules and wait, so nothing is applied unless a
--- process is running. A service leaves the user's code to the next other process.
function M.catch_up()
  local me = core.current()
  if not me or applier == me then return end
  if not core.next_setting(last_applied, last_applied) and not new_stubs() then return end
  if core.is_protected_worker or core.rank() then return apply_data() end
  if applier and core.awaits_start(applier) then return apply_data() end -- a setting has spawned this process
  wait "settings"
  applier = me
  local ok, err = pcall(load, "settings", apply_all)
  applier = nil
  if not ok then error(err, 0) end
end

local function set_everywhere(name, value)
  is_set_here[name] = true
  core.set_everywhere(name, value)
end

--- Returns a value that is shared by all workers and never changes. The first call that passes `make` creates
--- it.
---@param name string
---@param make? fun(): any if omitted, the result is nil until another call has created the value
---@return any
function M.fixed(name, make)
  M.catch_up()
  if fixed[name] == nil and make then
    core.set_everywhere("fixed:" .. name, make())
    apply_data()
  end
  return fixed[name]
end

--- Sets a value that all workers can read with `M.get`. Only one process at a time may set a name.
---@param name string
---@param value any plain data
function M.set(name, value) core.set_everywhere("variable:" .. name, value) end

--- The value from the latest `M.set`, or nil.
---@param name string
---@return any
function M.get(name)
  M.catch_up()
  return variables[name]
end

--- The rest of each name that begins with the prefix, and that `M.set` has given a value other than false.
---@param prefix string
---@return string[]
function M.names_after(prefix)
  M.catch_up()
  local names = {}
  for name, value in pairs(variables) do
    if value and name:sub(1, #prefix) == prefix then names[#names + 1] = name:sub(#prefix + 1) end
  end
  return names
end

-- --------------------------------------------------------------------------------------------- the script --

--- Called in the script's Lua state before the script runs. From then on, changes to the script's settings
--- are copied to all workers.
function M.publish_script_settings()
  set_everywhere("arg", arg)
  local paths = { path = package.path, cpath = package.cpath }
  package.path = nil
  package.cpath = nil
  setmetatable(package, {
    __index = paths,
    __newindex = function(self, key, value)
      local is_path = paths[key] ~= nil
      rawset(is_path and paths or self, key, value)
      if is_path and type(value) == "string" then set_everywhere(key, value) end
    end,
  })
  setmetatable(package.preload, {
    __newindex = function(self, name, fn)
      rawset(self, name, fn)
      if type(name) ~= "string" or type(fn) ~= "function" then return end
      local packed, why = pack(fn)
      set_everywhere("preload:" .. name, packed or { why = why })
    end,
  })
end

local runs = 0

--- Implements `dozor.every_worker`. Runs a function or loads a module on this worker now. Every other worker,
--- including future ones, does the same before it loads its next module or behaviour.
---@param what string|function a module's name or a function
function M.every_worker(what)
  local check = require "dozor.check"
  local packed, why
  if type(what) == "string" then
    packed = { module = what }
  elseif type(what) == "function" then
    packed, why = pack(what)
    if not packed then
      check.fail("what", "a function that can be copied to other workers (cannot copy " .. why .. ")", what)
    end
  else
    check.fail("what", "a module name or a function", what)
  end
  runs = runs + 1
  set_everywhere(("run:%s %d"):format(core.self(), runs), packed)
  if type(what) == "string" then
    require(what)
  else
    what()
  end
end

add_search_paths()

return M
