--- class_names.lua - names a metatable by the place where the code keeps it, so that another Lua state can
--- find its own copy. A name is a module, a colon, a local variable and fields, as in "shapes:M.Circle". The
--- module is empty for the behaviour, and the variable is empty for the module's own value. Any one name may
--- be an alias that later leads elsewhere, so a record has several, with "|" between them.

local core = require "dozor.core"
local modules = require "dozor.runtime.release.modules"
local util = require "dozor.runtime.util"

local M = {}

local MAX_FIELDS = 1000 -- a larger table contains data, and not code
local MAX_VALUES = 20000 -- in the index of one module
local MAX_NAMES = 8 -- of one value
local WEAK_KEYS, WEAK_VALUES = { __mode = "k" }, { __mode = "v" }
local ERRORS = "dozor.runtime.errors" -- the only module of dozor whose objects are plain data
local REQUIRE = ":require" -- among the variables: the code's own `require`, which loads from its release

--- A reference to a value: a variable's name, or a field such as ".Circle" and the references to its table.
---@alias dozor.store.Reference { step: string, parent?: dozor.store.Reference[] }

---@class dozor.store.Index the tables and functions that a behaviour or a module can reach
---@field references table<table|function, dozor.store.Reference[]>
---@field variables table<string, any> the value of each local variable; false if several have that name

local indexes = setmetatable({}, WEAK_KEYS)
local known_names = setmetatable({}, WEAK_KEYS) -- behaviour -> value -> its names, or false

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

--- `package` would only give each module a second name, which a reload may change.
local function is_searched(name)
  return name == ERRORS or name ~= "package" and not (name .. "."):find "^dozor%."
end

local function escape(byte) return ("%%%02x"):format(byte:byte()) end

local function unescape(hex) return string.char(tonumber(hex, 16)) end

--- Returns the steps to a table's tables and functions, such as ".Circle" and ".#1", and the value of each.
--- They are in order, so that every Lua state finds the same paths.
local function steps_from(value)
  local steps, fields, count = {}, {}, 0
  for key, field in next, value do
    count = count + 1
    if count > MAX_FIELDS then return {}, {} end

    if is_reference(field) and not rawequal(field, value) then
      local step = type(key) == "string" and "." .. key:gsub("[.:|#%%%c]", escape)
        or type(key) == "number" and ".#" .. key
      if step then
        steps[#steps + 1], fields[step] = step, field
      end
    end
  end

  table.sort(steps)
  return steps, fields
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

--- Searches breadth first. The modules that it meets have their own names, and so get their own indexes.
---@param module_names? table<any, string>
---@return dozor.store.Index
local function index_of(root, module_names)
  if indexes[root] then return indexes[root] end

  local references, variables = setmetatable({}, WEAK_KEYS), setmetatable({}, WEAK_VALUES)
  local queue = { root }
  module_names = module_names or loaded_modules()
  references[root] = { { step = "" } }
  indexes[root] = { references = references, variables = variables }

  local function add(value, step, parent)
    if not is_reference(value) or #queue == MAX_VALUES then return end
    if not references[value] then
      references[value] = {}
      if not module_names[value] then
        queue[#queue + 1] = value
      elseif is_searched(module_names[value]) then
        index_of(value, module_names)
      end
    end
    if step then table.insert(references[value], { step = step, parent = parent }) end
  end

  local function add_variable(value, name)
    if name == REQUIRE then
      variables[name] = variables[name] or value
      return
    end

    if name and is_reference(value) then
      if rawequal(variables[name], value) then return end
      variables[name] = variables[name] == nil and value
    end
    add(value, name)
  end

  for _, value in ipairs(queue) do
    if type(value) == "function" then
      each_variable(value, add_variable)
    else
      local steps, fields = steps_from(value)
      for _, step in ipairs(steps) do
        add(fields[step], step, references[value])
      end
      add(debug.getmetatable(value)) -- its `__call` may be a constructor
    end
  end
  return indexes[root]
end

--- Notes what the code keeps before its handlers have run. Only that is certain to exist after a restart.
---@param behavior table
function M.prepare(behavior) index_of(behavior) end

-- -------------------------------------------------------------------------------------------------- paths --

--- A digest of a value's code and constants, by which an item is recognised after its list has changed.
local function fingerprint(value, depth)
  if type(value) == "function" then return select(2, pcall(string.dump, value, "sd")) end
  if type(value) ~= "table" then return type(value) == "string" and value or tonumber(value) or false end

  local parts = {}
  for key, field in next, depth > 0 and value or parts do
    if type(key) == "string" then parts[key] = fingerprint(field, depth - 1) end
  end
  return core.digest(parts)
end

local function item_mark(item) return ("%.0f"):format(core.digest { fingerprint(item, 2) }) end

--- Returns the only item with this mark. Otherwise trusts the position, if the list has kept its length.
local function find_item(list, position, length, mark)
  local matches = {}
  for _, item in ipairs(list) do
    if item_mark(item) == mark then matches[#matches + 1] = item end
  end
  return #matches == 1 and matches[1] or #list == tonumber(length) and rawget(list, tonumber(position))
end

--- Returns the value to which a path leads, or nil.
local function follow(root, path)
  local variable = path:match "^[^.]*"
  local value = variable == "" and root or index_of(root).variables[variable]
  for step in path:gmatch "%.([^.]*)" do
    if type(value) ~= "table" then return nil end

    if step:find "^#%d+/" then
      value = find_item(value, step:match "^#(%d+)/(%d+)/(.*)")
    else
      value = rawget(value, tonumber(step:match "^#(.*)" or "") or step:gsub("%%(%x%x)", unescape))
    end
  end
  return value or nil
end

--- Adds what `find_item` needs to each position in a list.
local function mark_items(root, path)
  return path:gsub("()%.#(%d+)", function(at, position)
    local list = assert(follow(root, path:sub(1, at - 1)))
    local item = tonumber(position) > 0 and tonumber(position) <= #list and rawget(list, tonumber(position))
    return item and (".#%s/%d/%s"):format(position, #list, item_mark(item))
  end)
end

--- Appends the names that a root has for a value. Follows the references backwards, each field once.
local function add_names(names, module_name, root, value)
  local own = index_of(root).references[value]
  local queue, is_seen = { own and { references = own, rest = "" } }, {}
  for _, entry in ipairs(queue) do
    for _, reference in ipairs(entry.references) do
      local path, parent = reference.step .. entry.rest, reference.parent
      if not parent and rawequal(follow(root, path), value) then
        names[#names + 1] = module_name .. ":" .. mark_items(root, path)
      elseif parent and parent ~= own and not is_seen[reference] then
        is_seen[reference], queue[#queue + 1] = true, { references = parent, rest = path }
      end
    end
  end
end

-- -------------------------------------------------------------------------------------------------- names --

--- How likely a name is to be an alias: least so what a module exports, and most so a bare variable.
local function rank_of(name)
  local module, variable, fields = name:match "^(.*):([^.]*)(.*)$"
  if module ~= "" and variable == "" then return 1 end
  return fields ~= "" and 2 or 3
end

local function search(behavior, value)
  local names = {}
  add_names(names, "", behavior, value)
  for module, name in pairs(loaded_modules()) do
    if rawequal(module, value) then
      names[#names + 1] = name .. ":"
    elseif is_searched(name) and not rawequal(module, behavior) then
      add_names(names, name, module, value)
    end
  end

  table.sort(names, function(a, b)
    if rank_of(a) ~= rank_of(b) then return rank_of(a) < rank_of(b) end
    return #a < #b or #a == #b and a < b
  end)
  return names[1] and table.concat(names, "|", 1, math.min(#names, MAX_NAMES))
end

--- Returns the names of a table or a function, or nil if neither the behaviour nor a module keeps it.
---@param behavior table
---@param value table|function
---@return string?
function M.name_of(behavior, value)
  known_names[behavior] = known_names[behavior] or setmetatable({}, WEAK_KEYS)
  local names = known_names[behavior]
  if names[value] == nil then names[value] = search(behavior, value) or false end
  return names[value] or nil
end

local function resolve(behavior, name)
  local module, path = name:match "^(.*):(.*)$"
  if module == "" then return follow(behavior, path) end

  local is_loaded, root = pcall(index_of(behavior).variables[REQUIRE] or require, module)
  return is_loaded and is_reference(root) and follow(root, path) or nil
end

--- An alias that has moved leads to a value with a name of its own, which the record does not have.
local function has_other_name(behavior, value, is_saved)
  for name in (M.name_of(behavior, value) or ""):gmatch "[^|]+" do
    if not is_saved[name] then return true end
  end
end

--- Returns the value with these names, or nil if the code has none, or if the names leave a doubt. Loads
--- their modules, which may wait.
---@param behavior table
---@param text string a result of `name_of`
---@return any
function M.find(behavior, text)
  local names, found, ranks, lacks_best = util.words(text, "[^|]+"), {}, {}, false
  local best_rank = rank_of(names[1])
  for _, name in ipairs(names) do
    local value = resolve(behavior, name)
    lacks_best = lacks_best or not value and rank_of(name) == best_rank
    if value and not ranks[value] then
      found[#found + 1], ranks[value] = value, rank_of(name)
    end
  end
  if #found == 1 and not lacks_best then return found[1] end

  local is_saved, unchanged = util.set_of(names), {}
  for _, value in ipairs(found) do
    if not has_other_name(behavior, value, is_saved) then unchanged[#unchanged + 1] = value end
  end
  return #unchanged == 1 and ranks[unchanged[1]] == best_rank and unchanged[1] or nil
end

return M
