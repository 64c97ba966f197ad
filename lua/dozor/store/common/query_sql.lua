--- query_sql.lua - the SQL that both database engines share: queries on saved state, and their indexes.
---
--- A field of the state is represented by two expressions that cannot fail and whose size is bounded, so no
--- state can make an index reject a save. Sorting by both gives the order absent, false, true, numbers,
--- strings. Names and values are written into the statement, because the planner uses a partial index only
--- for constants. Every string is written in hexadecimal, so none can end its literal.

local core = require "dozor.core"
local store_operations = require "dozor.store.common.operations"

local M = {}

---@class dozor.store.Dialect
---@field columns fun(field: string[]): string, string the two expressions of a field
---@field plain_value fun(field: string[]): string a cheaper form of the second expression of `columns`. This
---   form cannot use an index. Both forms give the same result for the types in `plain_types`. For a value of
---   any other type, this form gives either the value's JSON text or something that is not a string
---@field plain_types table<string, true>
---@field position fun(value: any): string, string returns, as SQL constants, what the two expressions of
---   `columns` give for a field that equals `value`. `value` is a scalar or nil
---@field bytes fun(hex: string): string a literal
---@field has_no_slash fun(from: integer): string true if the key has no "/" from that byte on
---@field key string the key in the condition of a partial index
---@field create_index string
---@field seeks_by_row boolean an index scan can begin at a comparison of several expressions
---@field build? string names the database library, if an index is valid only for the library that has made it

--- Replaces each $NAME in a statement with its fragment, and "dozor_" with the prefix of the tables.
---@param text string
---@param prefix string
---@param fragments table<string, string>
---@return string
function M.expand(text, prefix, fragments)
  local count
  repeat
    text, count = text:gsub(
      "%$([%u_]+)",
      function(name) return assert(fragments[name] or store_operations[name], name) end
    )
  until count == 0

  return (text:gsub("dozor_", prefix .. "_"):gsub("%s+", " "))
end

--- Replaces the columns `header` and `state` of a row with the record's `value`, and returns the row.
function M.with_value(row)
  row.value = row.state and core.record_from_json(row.header, row.state)
  if row.is_deferred == false then row.is_deferred = nil end
  if row.receipts == false then row.receipts = nil end
  if row.has_requests == false then row.has_requests = nil end
  if row.interrupted_at == false then row.interrupted_at = nil end
  row.header = nil
  row.state = nil
  if row.history_id == false then
    row.history_id = nil
    row.history_seq = nil
  end
  return row
end

--- Returns the JSON and the size of a history row's body.
---@param body string
---@return string json
---@return integer size
function M.row_to_json(body)
  local _, json, size = core.record_to_json(body)
  return json, size
end

--- Converts a row of the table of histories to a row of `read_history`.
function M.history_row(row)
  return { seq = row.seq, at = row.at, body = core.record_from_json("[0,0,0]", row.data) } -- see ROW_HEAD
end

function M.with_values(rows)
  for _, row in ipairs(rows) do
    M.with_value(row)
  end
  return rows
end

--- Converts the rows of `list` to its result, which ends before the first deferred row.
function M.listing(rows)
  local result = {}
  for i, row in ipairs(rows) do
    if row.is_deferred then
      result.is_truncated = true
      break
    end
    result[i] = M.with_value(row)
  end
  return result
end

M.hex = core.hex_encode

--- Spells a finite number as core/term/state_json.c does, because PostgreSQL compares the exact decimals.
---@param number number
---@return string
function M.number(number) return number == 0 and "0" or core.format_number(number) end

-- --------------------------------------------------------------------------------------------- conditions --

local function key_range(dialect, key, supervisor)
  local first = dialect.bytes(M.hex(supervisor .. "/"))
  local last = dialect.bytes(M.hex(supervisor .. "0")) -- "0" is the byte after "/"
  return ("%s > %s AND %s < %s"):format(key, first, key, last)
end

--- No header equals the name of a build, but the name keeps the planner from using another build's index. A
--- plain comparison would not: SQLite infers `header IS NOT NULL` from it, which is dozor 1.1's condition.
local function has_state(dialect)
  if not dialect.build then return "header IS NOT NULL" end
  return ("nullif(header, '%s') IS NOT NULL"):format(dialect.build)
end

--- Returns the SQL condition that selects a supervisor's children. It is also the WHERE clause of the
--- supervisor's partial indexes, so a query can use those indexes only if it contains the same condition.
local function children_of(dialect, supervisor)
  local range = key_range(dialect, dialect.key, supervisor)
  return ("%s AND %s AND %s"):format(range, dialect.has_no_slash(#supervisor + 2), has_state(dialect))
end

--- Joins the tests of a field's two expressions, such as "= 4". The first must admit only the type `kind`.
--- Without an index, the cheap test of the value comes first, and spares most rows the other.
---@param implies_type? boolean no value of another type passes the cheap test
local function both_tests(dialect, condition, kind, first_test, second_test, implies_type)
  local is_plain = condition.is_unindexed and dialect.plain_types[kind]
  local plain_test = is_plain and dialect.plain_value(condition.field) .. " " .. second_test
  if plain_test and implies_type then return plain_test end

  local first, second = dialect.columns(condition.field)
  if plain_test then return ("%s AND %s %s"):format(plain_test, first, first_test) end
  return ("%s %s AND %s %s"):format(first, first_test, second, second_test)
end

--- Whether the value is a string that cannot be the JSON text of a boolean, a number or a table.
local function is_only_text(value)
  return type(value) == "string" and value ~= "true" and value ~= "false" and not value:find "^[-%d[{]"
end

--- One term for each type, so that an index can be used when all values have the same type.
local function membership(dialect, condition, values)
  local groups, terms = {}, {}
  for _, value in ipairs(values) do
    local group = groups[type(value)] or { {}, {}, is_only_text = true }
    groups[type(value)] = group
    group.is_only_text = group.is_only_text and is_only_text(value)
    for column, literal in ipairs { dialect.position(value) } do
      if not group[column][literal] then table.insert(group[column], literal) end
      group[column][literal] = true
    end
  end

  for _, kind in ipairs { "boolean", "number", "string" } do
    local group = groups[kind]
    if group then
      local first_test = ("IN (%s)"):format(table.concat(group[1], ", "))
      local second_test = ("IN (%s)"):format(table.concat(group[2], ", "))
      table.insert(terms, both_tests(dialect, condition, kind, first_test, second_test, group.is_only_text))
    end
  end

  return terms[1] and "(" .. table.concat(terms, " OR ") .. ")" or "1 = 0"
end

local IS_TRUE_FOR = {
  ["<"] = { [true] = { false }, [false] = {} },
  ["<="] = { [true] = { false, true }, [false] = { false } },
  [">"] = { [true] = {}, [false] = { true } },
  [">="] = { [true] = { true }, [false] = { false, true } },
}

local function condition_sql(dialect, condition)
  local operator, value = condition.operator, condition.values[1]
  if operator == "=" or operator == "in" then return membership(dialect, condition, condition.values) end
  if type(value) == "boolean" then return membership(dialect, condition, IS_TRUE_FOR[operator][value]) end

  local a, b = dialect.position(value)
  local is_in_first_column = type(value) == "number" and dialect.position(0) ~= dialect.position(1)
  if not is_in_first_column then
    return both_tests(dialect, condition, type(value), "= " .. a, operator .. " " .. b)
  end

  -- Numbers sort between true and the strings, so these bounds exclude the values of all other types.
  local first = dialect.columns(condition.field)
  local below, above = dialect.position(true), dialect.position ""
  return ("%s > %s AND %s < %s AND %s %s %s"):format(first, below, first, above, first, operator, a)
end

--- Returns the conditions of a query as a list of SQL terms.
local function conditions_of(dialect, query)
  local terms = { children_of(dialect, query.supervisor) }
  if dialect.key ~= "key" and not query.order_by then
    table.insert(terms, key_range(dialect, "key", query.supervisor))
  end

  for _, condition in ipairs(query.where) do
    table.insert(terms, condition_sql(dialect, condition))
  end
  return terms
end

local function after_cursor(dialect, query)
  local operator, key = query.descending and "<" or ">", dialect.bytes(M.hex(query.after.key))
  if not query.order_by then return ("key %s %s"):format(operator, key) end

  local first, second = dialect.columns(query.order_by)
  local a, b = dialect.position(query.after.value)
  local text = "%s %s= %s AND (%s, %s, key) %s (%s, %s, %s)"
  return text:format(first, operator, a, first, second, operator, a, b, key)
end

-- --------------------------------------------------------------------------------------------- statements --

--- Returns the terms of ORDER BY.
---@param dialect dozor.store.Dialect
---@param query dozor.store.Query
---@param constants? integer how many of the first terms to omit, because all rows have the same value
---@return string
function M.order(dialect, query, constants)
  local columns = query.order_by and { dialect.columns(query.order_by) } or {}
  table.insert(columns, "key")
  local direction = query.descending and " DESC" or ""
  return table.concat(columns, direction .. ", ", (constants or 0) + 1) .. direction
end

--- Whether a condition allows only numbers, or only strings, in the field that orders the rows.
local function has_one_type(query)
  local name = query.order_by and table.concat(query.order_by, ".")
  for _, condition in ipairs(query.where) do
    local is_one_type = condition.operator ~= "in" and type(condition.values[1]) ~= "boolean"
    if is_one_type and table.concat(condition.field, ".") == name then return true end
  end
  return false
end

--- The rows after the cursor as consecutive ranges, in each of which an index scan can begin at the cursor.
local function ranges_after_cursor(dialect, query)
  local operator, key = query.descending and "<" or ">", dialect.bytes(M.hex(query.after.key))
  local first, second = dialect.columns(query.order_by)
  local a, b = dialect.position(query.after.value)
  return {
    ("%s = %s AND %s = %s AND key %s %s"):format(first, a, second, b, operator, key),
    ("%s = %s AND %s %s %s"):format(first, a, second, operator, b),
    ("%s %s %s"):format(first, operator, a),
  }
end

--- Returns a statement for one row more than the query's limit, which shows whether there are more.
---@param dialect dozor.store.Dialect
---@param query dozor.store.Query
---@return string
function M.select(dialect, prefix, query)
  local terms = conditions_of(dialect, query)

  local function select_where(term, constants)
    local where = table.concat(terms, " AND ") .. (term and " AND " .. term or "")
    local text = "SELECT key, header, state, size FROM %s_record WHERE %s ORDER BY %s LIMIT %d"
    return text:format(prefix, where, M.order(dialect, query, constants), query.limit + 1)
  end

  if dialect.seeks_by_row or not query.order_by then
    return select_where(query.after and after_cursor(dialect, query))
  end

  -- SQLite would sort all matching rows if ORDER BY began with an expression that a condition makes constant.
  local constants = has_one_type(query) and 1 or 0
  if not query.after then return select_where(nil, constants) end

  local parts = ranges_after_cursor(dialect, query)
  for i, range in ipairs(parts) do
    parts[i] = ("SELECT * FROM (%s)"):format(select_where(range, math.max(#parts - i, constants)))
  end
  return table.concat(parts, " UNION ALL ") -- SQLite runs them in this order, as far as rows are read
end

---@param dialect dozor.store.Dialect
---@param query dozor.store.Query
---@return string
function M.count(dialect, prefix, query)
  local terms = conditions_of(dialect, query)
  return ("SELECT count(*) AS count FROM %s_record WHERE %s"):format(prefix, table.concat(terms, " AND "))
end

---@param index dozor.store.Index
---@return string
function M.index_name(prefix, index) return ("%s_index_%s"):format(prefix, index.name) end

---@param dialect dozor.store.Dialect
---@param index dozor.store.Index
---@return string
function M.create_index(dialect, prefix, index)
  local columns = {}
  for i, field in ipairs(index.fields) do
    columns[i] = table.concat({ dialect.columns(field) }, ", ")
  end

  return ("%s IF NOT EXISTS %s ON %s_record (%s, key) WHERE %s"):format(
    dialect.create_index,
    M.index_name(prefix, index) .. (dialect.build and "_" .. dialect.build or ""),
    prefix,
    table.concat(columns, ", "),
    children_of(dialect, index.supervisor)
  )
end

--- Returns a collector for a page of rows, each of which has a `size`. Its `add` returns true when the page
--- has no room for the row. The first row always fits.
---@param convert fun(row: table): table
---@return { add: (fun(row: table): boolean), result: table }
function M.new_page(limit, max_bytes, convert)
  local result, bytes = { rows = {}, has_more = false }, 0

  local function add(row)
    bytes = bytes + row.size
    result.has_more = #result.rows == limit or #result.rows > 0 and bytes > max_bytes
    if result.has_more then return true end

    row.size = nil
    table.insert(result.rows, convert(row))
    return false
  end

  return { add = add, result = result }
end

return M
