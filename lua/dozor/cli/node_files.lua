--- node_files.lua - finds and runs the files of a config's nodes as each node would, but without a host. It
--- changes standard functions, so its Lua state serves only names.lua.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local dozor = require "dozor"
local util = require "dozor.runtime.util"
local luv = require "luv"
require "dozor.cli.config" -- makes the functions that need a host raise an error

local M = {}

---@class dozor.cli.Node
---@field id string
---@field name string
---@field attributes table
---@field script? string
---@field args string[]
---@field supervisors any
---@field max_turn_ms? number
---@field shutdown_timeout_ms? number
---@field home string where `require` searches first
---@field directories string[] of behaviours, in search order
---@field is_starting boolean false for the other nodes under `dozor up --node`
---@field is_here boolean this machine has the node's files

local DEFAULT_TURN_MS = 3000 -- of CPU time, as on a shared worker
local HOOK_INSTRUCTIONS = 100000

local registry = debug.getregistry() -- for `needs_host`; see vm_note_needs_host
local request ---@type dozor.cli.NamesRequest
local current ---@type dozor.cli.Node the node whose code is running
local lacks_input -- that code has asked for something that is absent now, but that the node may have
local outcomes = {} -- by path: the results of M.attempt
local loaders = {} -- by path: the node for which the file has run
local path_by_name = {} -- the first file that was loaded under each name

M.registered_selectors = {} -- by the loaded files, as a set
M.has_unseen_code = false -- a node would have run code that the check has not, which may register any name
M.has_children = false -- an earlier supervisor would be running, and its children may have written files

--- Returns the value if it is a table, and otherwise an empty one.
function M.list(value) return type(value) == "table" and value or {} end
local list = M.list

-- -------------------------------------------------------------------------------------------------- nodes --

local function directory_of(path) return path:match "^(.*)/" or "." end

local function beside_config(path)
  if path:find "^/" then return path end
  return (request.path:match "^.*/" or "") .. path
end

local function exists(path) return luv.fs_stat(path) ~= nil end

--- Returns a node's directories in the order of core/cli/run.c, and whether its own ones are all present.
local function directories_of(given, script, is_starting)
  local all, is_complete = {}, not script or exists(script)
  if script then all[1] = (script:match "^.*/" or "") .. "behaviors" end
  if is_starting then util.append(all, request.directories or {}) end
  all[#all + 1] = beside_config "behaviors"
  for _, folders in ipairs { list(request.config.behaviors), list(given.behaviors) } do
    for _, folder in ipairs(folders) do
      all[#all + 1] = beside_config(tostring(folder))
      is_complete = is_complete and exists(all[#all])
    end
  end
  all[#all + 1] = "behaviors"

  local distinct, seen = {}, {}
  for _, directory in ipairs(all) do
    local real = luv.fs_realpath(directory) or directory:gsub("^%./", "")
    if not seen[real] then distinct[#distinct + 1] = directory end
    seen[real] = true
  end
  return distinct, is_complete
end

local function host_of(node) return tostring(list(node).id):match "@(.*):" end

local function node_of(given, index)
  local id, only = tostring(given.id), request.only
  local script = type(given.script) == "string" and beside_config(given.script) or nil
  local is_starting = not only or index == only
  local directories, is_complete = directories_of(given, script, is_starting)

  return {
    id = id,
    name = id:match "^[^@]*",
    attributes = index == only and request.attributes
      or list(given.attributes or list(request.config.cluster).attributes),
    script = script,
    args = list(given.args),
    supervisors = given.supervisors,
    max_turn_ms = tonumber(list(given.host).max_turn_ms or list(request.config.host).max_turn_ms),
    shutdown_timeout_ms = tonumber(
      list(given.host).shutdown_timeout_ms or list(request.config.host).shutdown_timeout_ms
    ),
    home = directory_of(script or request.path),
    directories = directories,
    is_starting = is_starting,
    is_here = is_starting or is_complete and host_of(given) == host_of(request.config.nodes[only]),
  }
end

local getenv, open = os.getenv, io.open

--- Replaces `os.getenv`. The nodes may get another environment than `dozor check` has.
local function getenv_noting_absence(name)
  if not request.is_start and getenv(name) == nil then lacks_input = true end
  return getenv(name) -- a tail call, because core/vm/lib/environment.c inspects the code of its caller
end

--- Replaces `io.open`. Even at a start, a child may still create the file.
local function open_noting_absence(...)
  local file, err, code = open(...)
  if file then return file end

  if not request.is_start or M.has_children then lacks_input = true end
  return nil, err, code
end

--- Wraps another function that reads a file, so that `io.open` notes the file's absence.
local function opening(fn)
  return function(path, ...)
    local file = type(path) == "string" and _G.io.open(path)
    if file then file:close() end
    return fn(path, ...)
  end
end

--- A child may provide a module or a behaviour. Before a reload, the children have already run.
local function note_unknown_name()
  if M.has_unseen_code or #request.unchanged > 0 then lacks_input = true end
end

local find_registered = core.behavior_find

--- Replaces core.behavior_find while a node's code runs, so that it finds the files in all its directories.
local function find_on_node(name)
  local path = M.find(current, name)
  if path then core.behavior_register_file(name, path) end
  if not find_registered(name) then note_unknown_name() end
  return find_registered(name)
end

--- Prepares this Lua state, and returns the config's nodes.
---@param given dozor.cli.NamesRequest
---@return dozor.cli.Node[]
function M.open(given)
  request = given
  jit.off() -- compiled code would not run the hook that ends a loop

  ---@diagnostic disable: duplicate-set-field
  function dozor.node() return current.id end
  function dozor.selectors.register(name) M.registered_selectors[name] = true end
  function _G.os.exit() error("os.exit was called", 2) end
  ---@diagnostic enable: duplicate-set-field
  _G.os.getenv, _G.io.open = getenv_noting_absence, open_noting_absence
  _G.io.lines, _G.io.input = opening(io.lines), opening(io.input)
  _G.dofile, _G.loadfile = opening(dofile), opening(loadfile)
  table.insert(package.loaders, note_unknown_name)

  local nodes = {}
  for i, node in ipairs(list(request.config.nodes)) do
    nodes[i] = node_of(list(node), i)
  end
  return nodes
end

-- -------------------------------------------------------------------------------------------------- files --

--- Returns the path of the node's file with this name, if it has one.
---@param node dozor.cli.Node
---@param name string
---@return string?
function M.find(node, name)
  for _, directory in ipairs(node.directories) do
    for _, form in ipairs { "%s/%s.lua", "%s/%s/init.lua" } do
      if exists(form:format(directory, name)) then return form:format(directory, name) end
    end
  end
end

--- Returns the names of the files in the nodes' directories.
---@param nodes dozor.cli.Node[]
---@return string[]
function M.names(nodes)
  local names = {}
  for _, node in ipairs(nodes) do
    for _, directory in ipairs(node.directories) do
      local entries = luv.fs_scandir(directory)
      if entries then
        for file in luv.fs_scandir_next, entries do
          names[#names + 1] = file:gsub("%.lua$", "")
        end
      end
    end
  end
  return names
end

--- True if some node has a file with this name, and it has been loaded.
function M.is_found(name) return path_by_name[name] ~= nil end

--- Returns what the file with this name has returned, if it has been loaded. Runs no code.
function M.loaded(name)
  local outcome = outcomes[path_by_name[name]]
  return outcome and outcome[1] and outcome[2] or nil
end

--- True if the name is that of a Lua behaviour that is not built in.
function M.is_users(name)
  local kind, _, path = core.behavior_find(name)
  return kind == "table" or (kind == "file" and not path:find "^=")
end

local function source_of(path)
  local file = assert(io.open(path))
  return file:read "*a", file:close()
end

--- Makes `require` prefer the modules in this directory, also to loaded ones that have the same names.
local function enter_home(home)
  require("dozor.runtime.release.modules").bypass()
  local patterns = ("%s/?.lua;%s/?/init.lua"):format(home, home)
  package.path = patterns .. ";" .. package.path

  if not current then return end
  for name in pairs(package.loaded) do
    if package.searchpath(name, patterns) then package.loaded[name] = nil end
  end
end

--- Runs code for a node, and ends it when the node's watchdog would. Returns true and its result. After an
--- error, returns false, the message, and whether the node would certainly get that error too.
---@param node dozor.cli.Node
---@param fn function
---@return boolean ok, any result, boolean? is_certain
function M.attempt(node, fn)
  if not current or current.home ~= node.home then enter_home(node.home) end
  current, lacks_input, registry.needs_host = node, false, false
  rawset(_G, "arg", node.script and { [0] = node.script, unpack(node.args) }) -- _G may be strict

  local limit_ms = node.max_turn_ms or DEFAULT_TURN_MS
  local deadline = os.clock() + limit_ms / 1000

  local function end_loop()
    local is_users = debug.getinfo(2, "S").source:find "^@"
    if is_users and limit_ms > 0 and os.clock() > deadline then
      error(("still running after %d ms (max_turn_ms)"):format(limit_ms), 2)
    end
  end

  debug.sethook(end_loop, "", HOOK_INSTRUCTIONS)
  core.behavior_find = find_on_node
  local ok, value = pcall(fn) ---@type boolean, any
  core.behavior_find = find_registered
  debug.sethook()
  if ok then return true, value end

  local text = tostring(type(value) == "table" and value.message or value)
  return false, text, not (lacks_input or registry.needs_host)
end

--- Runs a node's file, unless it has already run. Returns what M.attempt does.
---@param node dozor.cli.Node
---@param name string
---@param path string
---@return boolean ok, any result, boolean? is_certain
function M.load(node, name, path)
  local function run()
    -- Other files can get a registered one without running it again. Two nodes may differ in their files.
    if core.behavior_register_file(name, path) then return behaviors.get(name) end
    return behaviors.compile(name, source_of(path), path)
  end

  path_by_name[name] = path_by_name[name] or path
  loaders[path] = loaders[path] or node
  outcomes[path] = outcomes[path] or { M.attempt(node, run) }
  local outcome = outcomes[path]
  return outcome[1], outcome[2], outcome[3]
end

--- Like M.load, but runs the file again if it has run for another node, because its value may depend on that.
---@param node dozor.cli.Node
---@param name string
---@param path string
---@return boolean ok, any result, boolean? is_certain
function M.load_for(node, name, path)
  if (loaders[path] or node) == node then return M.load(node, name, path) end
  return M.attempt(node, function() return behaviors.compile(name, source_of(path), path) end)
end

return M
