--- util.lua - small functions for numbers, tables and strings that Lua's standard library lacks.

local core = require "dozor.core"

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

--- True if `fields` has every field of `wanted` with the same value. For example, this tests whether a node's
--- attributes match a `where`.
---@param fields table
---@param wanted table
---@return boolean
function M.has_all(fields, wanted)
  for key, value in pairs(wanted) do
    if fields[key] ~= value then return false end
  end
  return true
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

--- True if the list has this item.
function M.contains(list, item)
  for i = 1, #list do
    if list[i] == item then return true end
  end
  return false
end

--- True if the value is a list without holes or other keys.
function M.is_list(value)
  if type(value) ~= "table" then return false end

  local count = 0
  for _ in next, value do
    count = count + 1
    if rawget(value, count) == nil then return false end
  end
  return true
end

--- Appends the items to `list`, and returns `list`.
function M.append(list, items) return table.move(items, 1, #items, #list + 1, list) end

--- Returns a new list of the first `count` items.
function M.first(list, count) return table.move(list, 1, math.min(count, #list), 1, {}) end

--- Returns a new list of the last `count` items.
function M.last(list, count) return table.move(list, math.max(1, #list - count + 1), #list, 1, {}) end

--- Sorts a list by `field`, highest first, and returns its first `count` items.
function M.top(list, field, count)
  table.sort(list, function(a, b) return a[field] > b[field] end)
  return M.first(list, count)
end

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

--- Returns the values of a table as a list, sorted by their `field`. If `accepts` is given, the list has only
--- the values for which it returns true.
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

--- Returns the values of a table as a list, sorted by `field`, highest first, and then by `tie_field`.
---@return any[]
function M.ranked(map, field, tie_field)
  local list = {}
  for _, value in pairs(map) do
    list[#list + 1] = value
  end

  table.sort(list, function(a, b)
    if a[field] ~= b[field] then return a[field] > b[field] end
    return a[tie_field] < b[tie_field]
  end)
  return list
end

--- Sorts a list of distinct tables by `key_of(item)`, and returns it. Items with equal keys keep their order.
function M.stable_sort(list, key_of)
  local position = {}
  for i, item in ipairs(list) do
    position[item] = i
  end

  table.sort(list, function(a, b)
    if key_of(a) ~= key_of(b) then return key_of(a) < key_of(b) end
    return position[a] < position[b]
  end)
  return list
end

--- Splits a list into lists of the items that have the same key, in the order of their first items.
---@param key_of fun(item: any): any returns nil or false to omit the item
---@return any[][]
function M.group_by(list, key_of)
  local groups, by_key = {}, {}
  for _, item in ipairs(list) do
    local key = key_of(item)
    if by_key[key] then
      table.insert(by_key[key], item)
    elseif key then
      by_key[key] = { item }
      table.insert(groups, by_key[key])
    end
  end
  return groups
end

--- Returns the words of a string as a list.
---@param pattern? string matches one word; by default, white space separates the words
---@return string[]
function M.words(text, pattern)
  local words = {}
  for word in text:gmatch(pattern or "%S+") do
    words[#words + 1] = word
  end
  return words
end

local function escape_of(char) return ("%%%02X"):format(char:byte()) end

--- Percent-encodes the bytes that match `class`.
---@param text string
---@param class? string a pattern for one byte; default: all but the unreserved characters of RFC 3986
---@return string
function M.percent_encode(text, class) return (text:gsub(class or "[^%w._~-]", escape_of)) end

--- Percent-encodes NUL and every byte that is not part of a valid UTF-8 character.
---@type fun(bytes: string): string
M.to_utf8 = core.to_utf8

local function char_of(hex) return string.char(tonumber(hex, 16)) end

--- Decodes the percent-escapes in a part of a URL.
---@param text string
---@return string
function M.percent_decode(text) return (text:gsub("%%(%x%x)", char_of)) end

return M
