--- util.lua - small functions for numbers, tables and strings that Lua's standard library lacks.

local M = {}

--- True if the value is an integer from `min` to `max`.
---@param value any
---@param min number
---@param max? number default: no limit
---@return boolean
function M.is_integer(value, min, max)
  if type(value) ~= "number" or value % 1 ~= 0 then return false end
  return value >= min and value <= (max or math.huge)
end

--- Copies all fields of `source`, which may be nil, into `target`. Returns `target`.
---@param target table
---@param source table?
---@return table
function M.merge(target, source)
  for key, value in pairs(source or {}) do
    target[key] = value
  end
  return target
end

--- A table that maps each item of the list to true.
---@param list any[]
---@return table<any, true>
function M.set_of(list)
  local set = {}
  for _, item in ipairs(list) do
    set[item] = true
  end
  return set
end

local function char_of(hex) return string.char(tonumber(hex, 16)) end

--- Decodes the percent-escapes in a part of a URL.
---@param text string
---@return string
function M.percent_decode(text) return (text:gsub("%%(%x%x)", char_of)) end

return M
