--- class_names.lua - names a metatable by the place where the code keeps it, so that another Lua state can
--- find its own copy. A name is a module, a colon, a local variable and fields, as in "shapes:M.Circle". The
--- module is empty for the behaviour, and the variable is empty for the module's own value.

local modules = require "dozor.runtime.release.modules"
local util = require "dozor.runtime.util"

local M = {}

local MAX_FIELDS = 1000 -- a larger table contains data, and not code
local MAX_VALUES = 20000 -- in the index of one module
local WEAK_KEYS, WEAK_VALUES = { __mode = "k" }, { __mode = "v" }
local ERRORS = "dozor.runtime.errors" -- the only module of dozor whose objects are plain data
local REQUIRE = ":require" -- among the variables: the code's own `require`, which loads from its release

---@class dozor.store.Index the tables and functions that a behaviour or a module can reach
---@field paths table<table|function, string[]> the paths to each of them, such as "M.Circle", nearest first
---@field variables table<string, any> the value of each local variable; false if several have that name

local indexes = setmetatable({}, WEAK_KEYS)
local known_names = setmetatable({}, WEAK_KEYS) -- behaviour -> value -> its name, or false

local function is_reference(value) return type(value) == "table" or type(value) == "function" end

--- Returns the name of each loaded module, by its value. That includes those that a reload has replaced.
local function loaded_modules()
  local names = util.merge({}, modules.names)
  for name, module in pairs(package.loaded) do
    local is_first = is_reference(module) and type(name) == "string" and name <= (names[module] or name)
    if is_first then names[module] = name end
  end
  return names
end

--- Returns the string keys of a table in order, so that every Lua state finds the same paths.
local function field_names(value)
  local names, count = {}, 0
  for key in next, value do
    count = count + 1
    if count > MAX_FIELDS then return {} end
    if type(key) == "string" then names[#names + 1] = key end
  end

  table.sort(names)
  return names
end

--- Calls `add(value, variable)` for the local variables that a function uses. A function of dozor may wrap
--- one of the user's, but its variables must not appear in a record, because they change with dozor.
local function each_variable(fn, add)
  local info = debug.getinfo(fn, "Su")
  local is_users = not info.source:find "^=%["
  if is_users then add(rawget(debug.getfenv(fn), "require"), REQUIRE) end

  for i = 1, info.nups do
    local name, value = debug.getupvalue(fn, i)
    if is_users and name ~= "" then
      add(value, name)
    elseif type(value) == "function" then
      add(value)
    end
  end
end

--- Searches breadth first, and stops at other modules, which have their own names.
---@return dozor.store.Index
local function index_of(root)
  if indexes[root] then return indexes[root] end

  local paths, variables = setmetatable({}, WEAK_KEYS), setmetatable({}, WEAK_VALUES)
  local queue, is_seen = { root }, loaded_modules()
  paths[root], is_seen[root] = { "" }, true

  local function add(value, path)
    if not is_reference(value) or #queue == MAX_VALUES then return end
    if not is_seen[value] then queue[#queue + 1] = value end
    is_seen[value] = true
    paths[value] = path and util.append(paths[value] or {}, { path }) or paths[value]
  end

  local function add_variable(value, name)
    if name == REQUIRE then
      variables[name] = variables[name] or value
      return
    end

    if name and is_reference(value) then
      variables[name] = (variables[name] == nil or rawequal(variables[name], value)) and value
    end
    add(value, name)
  end

  for _, value in ipairs(queue) do
    if type(value) == "function" then
      each_variable(value, add_variable)
    else
      local path = paths[value] and paths[value][1]
      for _, key in ipairs(field_names(value)) do
        add(rawget(value, key), path and key:find "^[^.:%c]+$" and path .. "." .. key)
      end
      add(debug.getmetatable(value)) -- its `__call` may be a constructor
    end
  end

  indexes[root] = { paths = paths, variables = variables }
  return indexes[root]
end

--- Returns the value to which a path leads, or nil.
local function follow(root, path)
  local variable = path:match "^[^.]*"
  local value = variable == "" and root or index_of(root).variables[variable]
  for key in path:gmatch "%.([^.]*)" do
    value = type(value) == "table" and rawget(value, key)
  end
  return value or nil
end

local function path_in(root, value)
  for _, path in ipairs(index_of(root).paths[value] or {}) do
    if rawequal(follow(root, path), value) then return path end
  end
end

local function count_fields(name) return select(2, name:match(":[^:]*$"):gsub("%.", "")) end

--- Of several modules that reach a value, the one with the shortest path has probably defined it.
local function search(behavior, value)
  local module_names = loaded_modules()
  if module_names[value] then return module_names[value] .. ":" end

  local own_path = path_in(behavior, value)
  if own_path then return ":" .. own_path end

  local names = {}
  for module, name in pairs(module_names) do
    local path = (name == ERRORS or not (name .. "."):find "^dozor%.") and path_in(module, value)
    if path then names[#names + 1] = name .. ":" .. path end
  end

  table.sort(names, function(a, b)
    if count_fields(a) ~= count_fields(b) then return count_fields(a) < count_fields(b) end
    return a < b
  end)
  return names[1]
end

--- Returns the name of a table or a function, or nil if neither the behaviour nor a module keeps it.
---@param behavior table
---@param value table|function
---@return string?
function M.name_of(behavior, value)
  known_names[behavior] = known_names[behavior] or setmetatable({}, WEAK_KEYS)
  local names = known_names[behavior]
  if names[value] == nil then names[value] = search(behavior, value) or false end
  return names[value] or nil
end

--- Returns the value with this name, or nil if the code has none. Loads the module, which may wait.
---@param behavior table
---@param name string
---@return any
function M.find(behavior, name)
  local module, path = name:match "^(.*):(.*)$"
  if module == "" then return follow(behavior, path) end

  local is_loaded, root = pcall(index_of(behavior).variables[REQUIRE] or require, module)
  return is_loaded and is_reference(root) and follow(root, path) or nil
end

return M
