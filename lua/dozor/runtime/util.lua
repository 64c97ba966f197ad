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

--- Appends the items to `list`, and returns `list`.
function M.append(list, items) return table.move(items, 1, #items, #list + 1, list) end

--- Returns a new list of the first `count` items.
function M.first(list, count) return table.move(list, 1, math.min(count, #list), 1, {}) end

--- Returns a new list of the last `count` items.
function M.last(list, count) return table.move(list, math.max(1, #list - count + 1), #list, 1, {}) end

--- Adds each number in `counts` to the number with the same key in `totals`, and returns `totals`.
function M.add_counts(totals, counts)
  for key, count in pairs(counts) do
    totals[key] = (totals[key] or 0) + count
  end
  return totals
end

--- Returns the keys of a table as a sorted list.
function M.sorted_keys(map)
  local keys = {}
  for key in pairs(map) do
    keys[#keys + 1] = key
  end
  table.sort(keys)
  return keys
end

--- Returns the values of a table as a list, sorted by their `field`. With `accepts`, only those that pass it.
---@param accepts? fun(value: any): any
---@return any[]
function M.sorted_values(map, field, accepts)
  local list = {}
  for _, value in pairs(map) do
    if not accepts or accepts(value) then list[#list + 1] = value end
  end
  table.sort(list, function(a, b) return a[field] < b[field] end)
  return list
end

local function char_of(hex) return string.char(tonumber(hex, 16)) end

--- Decodes the percent-escapes in a part of a URL.
---@param text string
---@return string
function M.percent_decode(text) return (text:gsub("%%(%x%x)", char_of)) end

return M
