--- module_globals.lua - the global variables that modules set while they load, and the fields that they set
--- in the standard libraries. A worker has only one `_G`, so each release remembers its own values, and they
--- are swapped in and out.

local util = require "dozor.runtime.util"

local M = {}

---@class dozor.runtime.Field
---@field table table
---@field name any
---@field original any the value before any module has set it
---@field key string of the module that has set it last
---@field owner dozor.runtime.Globals those of the release whose value it has now

---A release's values, each in a list of one, because it may be nil.
---@alias dozor.runtime.Globals table<dozor.runtime.Field, any[]>

local LIBRARIES = { string = string, table = table, math = math, os = os, io = io }

local fields = {} ---@type table<dozor.runtime.Field, true>

--- For each table: its fields by name, and its contents at the last call of `record`.
local watched = { [_G] = { fields = {}, seen = {} } }
for _, t in pairs(LIBRARIES) do
  watched[t] = { fields = {}, seen = {} }
end

--- Gives a field the value that it has in a release, or else its original one.
local function switch_field(field, globals)
  if field.owner == globals then return end
  if field.owner[field] then field.owner[field] = { rawget(field.table, field.name) } end

  local value = (globals[field] or { field.original })[1]
  rawset(field.table, field.name, value)
  watched[field.table].seen[field.name], field.owner = value, globals
end

local function claim(t, name, globals, key)
  local watch = watched[t]
  local field = watch.fields[name] or { table = t, name = name, original = watch.seen[name] }
  watch.fields[name], fields[field] = field, true
  field.key, field.owner, globals[field] = key, globals, { rawget(t, name) }
end

--- Attributes the changes since the last call to a module. Without arguments, they belong to no release.
---@param globals? dozor.runtime.Globals those of the module's release
---@param key? string
function M.record(globals, key)
  for t, watch in pairs(watched) do
    local seen = {}
    for name, value in next, t do
      if globals and not rawequal(watch.seen[name], value) then claim(t, name, globals, key) end
      seen[name] = value
    end
    watch.seen = seen
  end
end

--- Leaves the fields of a module that stays loaded as they are from now on.
---@param key string
function M.forget(key)
  for field in pairs(fields) do
    if field.key == key then
      fields[field], watched[field.table].fields[field.name] = nil, nil
    end
  end
end

--- Sets the fields for which a release has values. The others stay, because old processes may need them.
---@param globals dozor.runtime.Globals
function M.show(globals)
  for field in pairs(fields) do
    if globals[field] then switch_field(field, globals) end
  end
end

--- Like `show`, but also hides the values of all other releases.
---@param globals dozor.runtime.Globals
---@return table<dozor.runtime.Field, dozor.runtime.Globals> hidden the former owners, for `restore`
function M.show_only(globals)
  local hidden = {}
  for field in pairs(fields) do
    if field.owner ~= globals then hidden[field] = field.owner end
    switch_field(field, globals)
  end
  return hidden
end

--- Undoes `show_only`.
function M.restore(hidden)
  for field, owner in pairs(hidden) do
    if fields[field] then switch_field(field, owner) end
  end
end

--- Gives the fields that have a release's values their original ones.
---@param globals dozor.runtime.Globals
function M.hide(globals)
  for field in pairs(fields) do
    if field.owner == globals then switch_field(field, {}) end
  end
end

--- Returns a release's values of the fields that `t` now lacks.
local function missing_from(t, globals)
  local values = {}
  for name, field in pairs(watched[t].fields) do
    if globals[field] and rawget(t, name) == nil then values[name] = globals[field][1] end
  end
  return values
end

--- Returns a metatable for the environments of a hidden release. It leads to `_G`, but supplies the release's
--- own value wherever that or a standard library has none.
---@param globals dozor.runtime.Globals
---@return table metatable
---@return table? string the release's copy of that library, if it needs one
function M.fallback(globals)
  local variables, libraries = missing_from(_G, globals), {}
  for name, library in pairs(LIBRARIES) do
    local own = missing_from(library, globals)
    if next(own) then libraries[name] = setmetatable(util.merge(own, library), { __index = library }) end
  end

  local function table_with(name)
    if libraries[name] then return libraries end
    if variables[name] ~= nil and rawget(_G, name) == nil then return variables end
    return _G
  end

  local metatable = { is_global_environment = true }
  function metatable.__index(_, name) return table_with(name)[name] end
  function metatable.__newindex(_, name, value) table_with(name)[name] = value end
  return metatable, libraries.string
end

return M
