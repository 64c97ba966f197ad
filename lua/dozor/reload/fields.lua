--- fields.lua - formats the changed fields of a spec for the plan, which systemd keeps in its journal. A
--- variable's name does not show whether it is a credential, so no value in a table `env` is shown.

local redaction = require "dozor.runtime.redaction"
local show = require("dozor.runtime.printer").show
local util = require "dozor.runtime.util"

local M = {}

local VALUE_BYTES = 400 -- the size limit of an old or a new value
local MAX_DEPTH = 64 -- more than redaction.copy shows

---@alias dozor.reload.Variables table<string, table> the tables `env` in a value, by their path of keys

--- Copies a value without the values of its variables, and adds its tables `env` to `found`.
---@param value any
---@param path string
---@param depth integer
---@param found dozor.reload.Variables
---@return any
local function without_variables(value, path, depth, found)
  if type(value) ~= "table" or depth > MAX_DEPTH then return value end

  local copy = {}
  for key, inner in pairs(value) do
    if key == "env" and type(inner) == "table" then
      found[path] = inner
      copy.env = {}
      for name in pairs(inner) do
        copy.env[name] = redaction.SECRET
      end
    else
      copy[key] = without_variables(inner, path .. "." .. tostring(key), depth + 1, found)
    end
  end
  return setmetatable(copy, getmetatable(value))
end

---@param name string the name of the field
---@param value any
---@return string text
---@return dozor.reload.Variables
local function value_text(name, value)
  local found = {}
  local copy, is_truncated = redaction.copy(name, without_variables(value, "", 0, found), VALUE_BYTES)
  return show(copy) .. (is_truncated and type(value) == "table" and "..." or ""), found
end

local function variable_text(value) return value == nil and "nil" or redaction.SECRET end

--- Returns an entry for each variable that was added, changed or removed, in the order of their names.
---@param old dozor.reload.Variables
---@param new dozor.reload.Variables
---@return dozor.reload.ShownField[]
local function changed_variables(old, new)
  local changed = {}
  for _, path in ipairs(util.sorted_keys(util.merge(util.merge({}, old), new))) do
    local before, after = old[path] or {}, new[path] or {}
    for name in pairs(util.merge(util.merge({}, before), after)) do
      if before[name] ~= after[name] then
        local field = "env." .. tostring(name)
        changed[field] =
          { field = field, old = variable_text(before[name]), new = variable_text(after[name]) }
      end
    end
  end
  return util.sorted_values(changed, "field")
end

---@alias dozor.reload.ShownField { field: string, old: string, new: string }

--- Formats the old and new values, with their credentials redacted. Each changed variable follows its field
--- as an entry "env.NAME", so that the size limit cannot hide it.
---@param fields { field: string, old: any, new: any }[]
---@return dozor.reload.ShownField[]
function M.printable(fields)
  local shown = {}
  for _, field in ipairs(fields) do
    local old, old_variables = value_text(field.field, field.old)
    local new, new_variables = value_text(field.field, field.new)

    table.insert(shown, { field = field.field, old = old, new = new })
    util.append(shown, changed_variables(old_variables, new_variables))
  end
  return shown
end

return M
