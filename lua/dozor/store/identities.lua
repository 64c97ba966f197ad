--- identities.lua - what a state's plain data does not tell: which of its tables are one table, and which
--- metatables they have. A record has this description only if it needs one. It refers to a table by its
--- *position* in a walk of the state, so it is valid only for exactly the data that it was made for.

local core = require "dozor.core"
local class_names = require "dozor.store.class_names"
local metatables = require "dozor.store.metatables"
local old_digests = require "dozor.store.old_digests"
local self_index = require "dozor.store.self_index"
local util = require "dozor.runtime.util"

local M = {}

local metatable_of, is_custom = debug.getmetatable, metatables.is_custom

--- The name of a metatable or, for one such as `{ __index = Line }`, its fields. Among those, a table or a
--- function is a list with its name.
---@alias dozor.store.Class string|table

---@class dozor.store.Identities
---@field digest integer the digest of the data that this table describes. An older version of dozor may
---   change the data without updating this table, in which case the digest no longer matches
---@field classes dozor.store.Class[]
---@field self_indexed? (integer[]|false)[] for each entry of `classes`, a *note* of which metatables in its
---   chain are their own `__index` (self_index.lua). Another process may set an `__index` at any time, by
---   running a constructor, so a difference in this field does not count as a change of the state
---@field marks integer[] pairs of a position and an index of `classes`, or minus the table's first position

--- The class of each metatable that stands in for a missing or a protected one. The next save keeps it.
local stand_ins = setmetatable({}, { __mode = "k" })

--- Maps each metatable in `stand_ins` to the note that was loaded with the state. A note says which
--- metatables in an inheritance chain were their own `__index` (self_index.lua). The next save writes the
--- note back unchanged.
local stand_in_notes = setmetatable({}, { __mode = "k" })

-- --------------------------------------------------------------------------------------------------- walk --

local function precedes(a, b)
  if type(a) ~= type(b) then return type(a) < type(b) end
  if type(a) == "boolean" then return b and not a end
  return a < b
end

--- Returns the keys under which a table has tables, or nil. Their order is the same in every Lua state.
local function keys_of_tables(value)
  local keys, count, is_sorted = nil, 0, true
  for key, inner in next, value do
    if type(inner) == "table" then
      keys, count = keys or {}, count + 1
      keys[count] = key
      is_sorted = is_sorted and (count == 1 or key == count and keys[count - 1] == count - 1)
    end
  end

  if keys and not is_sorted then table.sort(keys, precedes) end
  return keys
end

--- Calls `visit` for `parent[key]`, which is a table, and for the tables in it if `visit` returns true.
---@param visit fun(value: table, parent: table, key: any): boolean?
local function walk(parent, key, visit)
  local value = rawget(parent, key)
  local keys = visit(value, parent, key) and keys_of_tables(value)
  if not keys then return end

  for i = 1, #keys do
    walk(value, keys[i], visit)
  end
end

-- ------------------------------------------------------------------------------------------------- saving --

--- Returns nil if another Lua state could not get such a metatable.
---@return dozor.store.Class?
local function class_of(behavior, metatable)
  local name = stand_ins[metatable] or class_names.name_of(behavior, metatable)
  if name then return name end

  local fields = {}
  for key, value in next, metatable do
    local kind = type(value)
    if kind == "table" or kind == "function" then
      value = { class_names.name_of(behavior, value) }
      if not value[1] then return nil end
    elseif kind ~= "string" and kind ~= "number" and kind ~= "boolean" then
      return nil
    end

    if type(key) ~= "string" then return nil end
    fields[key] = value
  end
  return fields
end

--- Describes a state that the encoder has accepted. Also returns the first table whose metatable has no
--- description.
---@param behavior table
---@param shape? dozor.store.Shape
---@param state table
---@return dozor.store.Identities
---@return table? lost
function M.describe(behavior, shape, state)
  local placed = metatables.find_placed(shape, state, {})
  local classes, marks, positions, indexes, lost = {}, {}, {}, {}, nil
  local notes, has_notes = {}, false

  -- `indexes` has both metatables and the digests of classes, because each object may have its own metatable.
  local function index_of(metatable)
    local class = class_of(behavior, metatable)
    if not class then return nil end

    local digest = core.digest(class)
    if not indexes[digest] then
      classes[#classes + 1] = class
      indexes[digest] = #classes

      local note = stand_in_notes[metatable] or self_index.note(metatable)
      notes[#classes], has_notes = note or false, has_notes or note ~= nil
    end
    indexes[metatable] = indexes[digest]
    return indexes[digest]
  end

  local position = 0
  walk({ state }, 1, function(value)
    position = position + 1
    local first, metatable = positions[value], metatable_of(value)
    positions[value] = first or position
    if not first and (placed[value] or not is_custom(metatable)) then return true end

    local mark = first and -first or indexes[metatable] or index_of(metatable)
    if mark then
      marks[#marks + 1] = position
      marks[#marks + 1] = mark
    else
      lost = lost or value
    end
    return not first
  end)

  local described = { digest = core.digest(state, true), classes = classes, marks = marks }
  if has_notes then described.self_indexed = notes end
  return described, lost
end

-- ---------------------------------------------------------------------------------------------- restoring --

--- Returns the metatable of a class, or nil and the name that the code lacks.
local function metatable_for(behavior, class)
  if type(class) == "string" then
    local found = class_names.find(behavior, class)
    return type(found) == "table" and found or nil, class
  end

  local metatable = util.merge({}, class)
  for key, value in pairs(class) do
    if type(value) == "table" then metatable[key] = class_names.find(behavior, value[1]) end
    if metatable[key] == nil then return nil, value[1] end
  end
  return metatable
end

--- Joins the tables of a decoded state, and sets their metatables. A protected one gets an unprotected copy
--- at first, because `upgrade` and `restored` may set it again.
---@param behavior table
---@param identities dozor.store.Identities
---@param state table
---@param keeps_missing boolean such a class stays in the record, for code that has it
---@return string? missing_name a name that the code lacks
---@return fun(root: any)? protect replaces those copies, also that of `root`, into which the state was merged
function M.restore(behavior, identities, state, keeps_missing)
  local found, originals, missing_name = {}, {}, nil
  for i, class in ipairs(identities.classes) do
    local metatable, name = metatable_for(behavior, class)
    local note = identities.self_indexed and identities.self_indexed[i] or nil
    if metatable and note then self_index.restore(metatable, note) end

    if not metatable and keeps_missing then
      metatable, missing_name = {}, name
      stand_ins[metatable], stand_in_notes[metatable] = class, note
    elseif metatable and rawget(metatable, "__metatable") ~= nil then
      local copy = util.merge({}, metatable)
      copy.__metatable, originals[copy], stand_ins[copy] = nil, metatable, class
      stand_in_notes[copy] = note
      metatable = copy
    end
    found[i] = metatable
  end

  local tables, marks, at = {}, identities.marks, 1
  walk({ state }, 1, function(value, parent, key)
    tables[#tables + 1] = value
    if marks[at] ~= #tables then return true end

    local mark = marks[at + 1]
    at = at + 2
    if mark < 0 then rawset(parent, key, tables[-mark]) end
    if found[mark] then debug.setmetatable(value, found[mark]) end
    return mark > 0
  end)
  if not next(originals) then return missing_name end

  return missing_name,
    function(root)
      for _, value in ipairs(util.append(tables, { root })) do
        local original = originals[metatable_of(value)]
        if original then debug.setmetatable(value, original) end
      end
    end
end

--- Whether the description was made for this data.
---@param identities dozor.store.Identities
---@param state any
---@return boolean
function M.fits(identities, state)
  local function digest_of(known_hosts) return core.digest(state, true, known_hosts) end
  return identities.digest == digest_of(nil) or old_digests.matches(identities.digest, state, digest_of)
end

return M
