--- log.lua - `dozor.log`: writes a message and named fields to the host's log. The fields are not formatted
--- if the level is disabled.

local core = require "dozor.core"
local check = require "dozor.check"
local excerpt = require "dozor.runtime.excerpt"
local table_new = require "table.new"

local M = {}

local write = core.log

local USUAL_FIELDS = 8
local MAX_TABLE_BYTES = 8192 -- approximate; a larger table is truncated

--- Returns a field's value as text, and whether that text is JSON. A table is shown as JSON, in which a
--- circular reference is replaced by the name of its target.
local function field_text(name, value)
  local kind = type(value)
  if kind == "string" then return value, false end
  if kind == "cdata" then
    local text, count = excerpt.as_text(value):gsub("^(%-?%d+)U?LL$", "%1")
    return text, count > 0
  end
  if kind == "number" then return core.format_number(value), value - value == 0 end -- JSON has no nan or inf
  if kind == "boolean" or value == core.json_null then return core.json_encode(value), true end

  if kind ~= "table" or rawget(debug.getmetatable(value) or {}, "__tostring") then
    return excerpt.as_text(value), false
  end
  return core.json_encode_lossy(excerpt.of(value, name, MAX_TABLE_BYTES)), true
end

local function write_line(level, text, fields)
  if fields ~= nil and type(fields) ~= "table" then check.fail("fields", "a table", fields) end
  if not write(level) then return end

  if type(text) == "number" then text = core.format_number(text) end
  if fields == nil then
    write(level, tostring(text))
    return
  end

  local names, by_name = table_new(USUAL_FIELDS, 0), table_new(0, USUAL_FIELDS)
  for name, value in pairs(fields) do
    names[#names + 1] = type(name) == "number" and core.format_number(name) or tostring(name)
    by_name[names[#names]] = value
  end
  table.sort(names)

  local values, json = table_new(#names, 0), table_new(#names, 0)
  for i, name in ipairs(names) do
    values[i], json[i] = field_text(name, by_name[name])
  end
  write(level, tostring(text), names, values, json)
end

---@param text string
---@param fields? table<string, any>
function M.debug(text, fields) write_line("debug", text, fields) end

---@param text string
---@param fields? table<string, any>
function M.info(text, fields) write_line("info", text, fields) end

---@param text string
---@param fields? table<string, any>
function M.warn(text, fields) write_line("warn", text, fields) end

---@param text string
---@param fields? table<string, any>
function M.error(text, fields) write_line("error", text, fields) end

return M
