--- module_globals.lua - tracks the global variables, and the fields of standard libraries, that modules set
--- while they load. Both are called *fields* here. A worker has only one `_G`, but may have several releases.
--- Each release therefore remembers its own value of each field, and this module swaps those values in and
--- out.

local util = require "dozor.runtime.util"

local M = {}

---@class dozor.runtime.Field
---@field table table
---@field name any
---@field original any the value before any module has set it
---@field key string the key of the module that last set the field
---@field owner dozor.runtime.Globals identifies the release whose value is currently in the field

--- A release's value of one field.
---@class dozor.runtime.FieldValue
---@field [1] any the value, which may be nil
---@field key string the key of the module that has set it
---@field replaced? dozor.runtime.FieldValue what another module of the release had set before

---@alias dozor.runtime.Globals table<dozor.runtime.Field, dozor.runtime.FieldValue>

local LIBRARIES = { string = string, table = table, math = math, os = os, io = io }

local fields = {} ---@type table<dozor.runtime.Field, true>

--- For each table: its fields by name, and its contents at the last call of `record`.
local watched = { [_G] = { fields = {}, seen = {} } }
for _, t in pairs(LIBRARIES) do
  watched[t] = { fields = {}, seen = {} }
end

--- Sets a field to its value in `globals`, or to its original value if `globals` has none. First saves the
--- field's current value for its previous owner.
local function switch_field(field, globals)
  if field.owner == globals then return end
  if field.owner[field] then field.owner[field][1] = rawget(field.table, field.name) end

  local value = (globals[field] or { field.original })[1]
  rawset(field.table, field.name, value)
  watched[field.table].seen[field.name], field.owner = value, globals
end

local function claim(t, name, globals, key)
  local watch = watched[t]
  local field = watch.fields[name] or { table = t, name = name, original = watch.seen[name] }
  watch.fields[name], fields[field] = field, true

  local replaced = globals[field]
  if replaced and replaced.key == key then replaced = replaced.replaced end
  field.key, field.owner, globals[field] = key, globals, { rawget(t, name), key = key, replaced = replaced }
end

--- Compares the watched tables with their contents at the last call, and attributes each new or changed field
--- to the module `key`. Without arguments, the changes are attributed to no module.
---@param globals? dozor.runtime.Globals the values of the module's release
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
jit.off(M.record) -- each type of value would need a trace of its own, which costs more than it saves

--- Stops tracking the fields that a module has set, so that reloads leave them unchanged. Call it for a
--- module that stays loaded through reloads.
---@param key string
function M.forget(key)
  for field in pairs(fields) do
    if field.key == key then
      fields[field], watched[field.table].fields[field.name] = nil, nil
    end
  end
end

--- Takes back this release's value of each field that the module `key` has set. If the module has replaced
--- another module's value, the release has that value again.
---@param globals dozor.runtime.Globals
---@param key string
function M.discard(globals, key)
  for field in pairs(fields) do
    local value = globals[field]
    if value and value.key == key then
      if field.owner == globals then switch_field(field, {}) end
      globals[field] = value.replaced
    end
  end
end

--- Sets each field for which this release has a value. All other fields keep their current values, because
--- processes of an older release may need them.
---@param globals dozor.runtime.Globals
function M.show(globals)
  for field in pairs(fields) do
    if globals[field] then switch_field(field, globals) end
  end
end

--- Like `show`, but also resets each field for which this release has no value to its original value.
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

--- Restores the original value of each field that currently holds this release's value.
---@param globals dozor.runtime.Globals
function M.hide(globals)
  for field in pairs(fields) do
    if field.owner == globals then switch_field(field, {}) end
  end
end

--- Returns, by name, the release's value of each field that the release has set in `t`, but that is now nil
--- there.
local function missing_from(t, globals)
  local values = {}
  for name, field in pairs(watched[t].fields) do
    if globals[field] and rawget(t, name) == nil then values[name] = globals[field][1] end
  end
  return values
end

--- Returns a metatable for the environments of a release whose values have been hidden. Lookups go to `_G` as
--- usual. But if `_G` or a standard library now lacks a field that this release had set, the lookup finds the
--- release's own value.
---@param globals dozor.runtime.Globals
---@return table metatable
---@return table? string the release's copy of the library `string`, if that library now lacks any of its
---   fields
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
