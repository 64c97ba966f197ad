--- excerpt.lua - makes a size-limited copy of any value, for display. The copy can be sent in a message and
--- encoded as JSON.

local core = require "dozor.core"

local MAX_DEPTH = 50

local function as_text(value)
  local ok, text = pcall(tostring, value)
  return ok and text or type(value)
end

--- Copies a value into a form that JSON can represent, until `budget.left` bytes are used up. `ancestors`
--- maps the enclosing tables to their names.
local function copy_of(value, name, ancestors, depth, budget)
  budget.left = budget.left - 8
  local kind = type(value)
  if kind == "number" or kind == "boolean" or value == core.json_null then return value end
  if kind ~= "table" or rawget(debug.getmetatable(value) or {}, "__tostring") or depth > MAX_DEPTH then
    local text = as_text(value)
    budget.left = budget.left - #text
    return budget.left < 0 and text:sub(1, budget.size) or text
  end
  if ancestors[value] then return "<" .. ancestors[value] .. ">" end

  local copy = {}
  ancestors[value] = name
  for key, element in next, value do
    if budget.left < 0 then
      copy[#copy > 0 and #copy + 1 or "..."] = "..."
      break
    end

    local inside = type(key) == "string" and name .. "." .. key or ("%s[%s]"):format(name, as_text(key))
    if type(key) ~= "string" and type(key) ~= "number" then key = as_text(key) end
    if type(key) == "string" then
      budget.left = budget.left - #key
      key = key:sub(1, budget.size)
    end
    copy[key] = copy_of(element, inside, ancestors, depth + 1, budget)
  end
  ancestors[value] = nil

  return getmetatable(value) == core.json_list and setmetatable(copy, core.json_list) or copy
end

return {
  as_text = as_text,
  ---@param value any
  ---@param name string shown in place of the value where the value refers to itself
  ---@param bytes integer the approximate size limit of the copy as text; "..." replaces the rest
  of = function(value, name, bytes) return copy_of(value, name, {}, 1, { left = bytes, size = bytes }) end,
}
