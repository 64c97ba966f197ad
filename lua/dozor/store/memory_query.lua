--- memory_query.lua - the queries of the memory engine, which decode every record of the supervisor.
--- query_sql.lua gives the same answers in SQL.

local core = require "dozor.core"
local common = require "dozor.store.operations"
local durable = require "dozor.store.durable"

local M = {}

local RANKS = { ["nil"] = 0, boolean = 1, number = 2, string = 3 }

--- Compares two values that `durable.field_of` can return. Returns -1, 0 or 1.
local function compare(a, b)
  if a == b then return 0 end
  if type(a) ~= type(b) then return RANKS[type(a)] < RANKS[type(b)] and -1 or 1 end
  if type(a) == "boolean" then return b and -1 or 1 end
  return a < b and -1 or 1
end

--- The results of `compare` that satisfy each operator.
local ACCEPTED = {
  ["="] = { [0] = true },
  ["in"] = { [0] = true },
  ["<"] = { [-1] = true },
  ["<="] = { [-1] = true, [0] = true },
  [">"] = { [1] = true },
  [">="] = { [1] = true, [0] = true },
}

local function satisfies(state, condition)
  local actual = durable.field_of(state, condition.field)
  for _, value in ipairs(condition.values) do
    if type(actual) == type(value) and ACCEPTED[condition.operator][compare(actual, value)] then
      return true
    end
  end
  return false
end

local function satisfies_all(state, where)
  for _, condition in ipairs(where) do
    if not satisfies(state, condition) then return false end
  end
  return true
end

--- Returns the position { key, value } of each record that matches the conditions, in no particular order.
local function matches(records, query)
  local prefix, found = query.supervisor .. "/", {}
  for key, record in pairs(records) do
    local is_child = key:sub(1, #prefix) == prefix and not key:find("/", #prefix + 1, true)
    local is_valid, saved = false, nil ---@type boolean, any
    if is_child and record.value then
      is_valid, saved = pcall(durable.decode, record.value)
    end
    if is_valid and satisfies_all(saved.fields, query.where) then
      found[#found + 1] = { key = key }
      if query.order_by then found[#found].value = durable.field_of(saved.fields, query.order_by) end
    end
  end
  return found
end

---@param query dozor.store.Query
function M.count(records, query) return { count = #matches(records, query) } end

---@param query dozor.store.Query
function M.query(records, query)
  local function precedes(a, b)
    local order = compare(a.value, b.value)
    if order == 0 then order = compare(a.key, b.key) end
    return order == (query.descending and 1 or -1)
  end
  local positions, rows, bytes = matches(records, query), {}, 0
  table.sort(positions, precedes)
  for _, position in ipairs(positions) do
    if not query.after or precedes(query.after, position) then
      local value = records[position.key].value
      bytes = bytes + core.stored_size(value)
      local is_full = #rows == query.limit or #rows > 0 and bytes > common.QUERY_BYTES
      if is_full then return { rows = rows, has_more = true } end
      rows[#rows + 1] = { key = position.key, value = value }
    end
  end
  return { rows = rows, has_more = false }
end

return M
