--- states.lua - saved values, their histories, queries and request ids.
local dozor = require "dozor"
local exact = require "exact"
local expect = require "expect"

local M = {}

local NAMES = { "ann", "Ann", "Zoë", "", "17", "true", "it's", "😀" }
local PRICES =
  { 0.1, 0.1 + 0.2, 0.3, 1 / 3, -2.5, 19.99, 1e-7, 7, 2 ^ 53, 123456.789e3, 5e-324, 1.7976931348623157e308 }
local LONG_ENTRY = ("long\0"):rep(400)

local function large_value()
  local rows = {}
  for i = 1, 5000 do
    rows[i] = { n = i, share = i / 7 }
  end
  return { rows = rows, text = ("0123456789"):rep(50000) }
end

local function nested(depth) return depth == 0 and "bottom" or { down = nested(depth - 1), depth } end

--- The state of each entity, by id.
local items = {
  fractions = { value = { PRICES, 0 / 0, math.huge, -math.huge, -2.2250738585072009e-308 } },
  integers = {
    value = { 2 ^ 53 + 2, 2 ^ 63, -2 ^ 63, 1e21, 9007199254740993LL, -1LL, 18446744073709551615ULL },
  },
  ["binary/%\255"] = { value = { "\0", "\255\254", "\237\160\128", "\\u0000", "\"'\n", ["\0key"] = "é" } },
  sparse = {
    value = { [1] = "a", [3] = "c", [1e6] = "far", [-1] = 0, [0.5] = false, [true] = 1, ["1"] = "text" },
  },
  markers = {
    value = { { ["$bytes"] = "00" }, { ["$pairs"] = { { 1, 2 } } }, dozor.json.null, dozor.json.list(), {} },
  },
  nested = { value = nested(25) },
  large = { value = large_value() },
}
for i = 1, 60 do
  items["item-" .. i] =
    { name = NAMES[i % #NAMES + 1], price = i % 2 == 0 and i / 7 or PRICES[(i + 1) / 2 % #PRICES + 1] }
end

local COMPARE = {
  ["="] = function(a, b) return a == b end,
  ["<"] = function(a, b) return a < b end,
  [">="] = function(a, b) return a >= b end,
}

--- Returns the ids that a query with at most one condition must list.
local function expected_ids(options)
  local field, operator, value = unpack(options.where and options.where[1] or {})
  local ids = {}
  for id, item in pairs(items) do
    if not field or (item[field] ~= nil and COMPARE[operator](item[field], value)) then
      table.insert(ids, id)
    end
  end

  table.sort(ids, function(a, b)
    if options.descending then
      a, b = b, a
    end
    local x, y = items[a][options.order_by], items[b][options.order_by]
    if x == y then return a < b end
    return x == nil or (y ~= nil and x < y)
  end)
  return ids
end

--- Reads the pages from `options.after` on, checks each row's state, and returns the ids.
local function listed_ids(options)
  local ids = {}
  options.limit = 7
  repeat
    local rows, cursor = dozor.query("values", options)
    for _, row in ipairs(rows) do
      exact.equal("the row " .. row.id, row.state, items[row.id])
      table.insert(ids, row.id)
    end
    options.after = cursor
  until not cursor
  return ids
end

local function check_query(options)
  local what, ids = expect.show(options), expected_ids(options)
  exact.equal(what, listed_ids(options), ids)
  exact.equal("the count of " .. what, dozor.count("values", options.where), #ids)
end

local function check_queries()
  check_query {}
  check_query { order_by = "name" }
  check_query { order_by = "price", descending = true }
  check_query { where = { { "name", ">=", "Zoë" } }, order_by = "name" }
  check_query { where = { { "price", "<", 1 / 3 } }, order_by = "price" }
  check_query { where = { { "price", ">=", 0.1 + 0.2 } }, order_by = "price" }
  for _, name in ipairs(NAMES) do
    check_query { where = { { "name", "=", name } }, order_by = "price" }
  end
  for _, item in pairs(items) do
    if item.price then check_query { where = { { "price", "=", item.price } } } end
  end
end

--- Returns the cursor that the old program has got for the rows after the first 20, by price.
local function old_cursor()
  local _, cursor = dozor.query("values", { order_by = "price", limit = 20 })
  return exact.old_text("cursor", cursor)
end

local function compare_histories()
  local histories = { ann = dozor.history("accounts", "ann") }
  for id in pairs(items) do
    histories[id] = dozor.history("values", id)
    exact.equal("the rows of " .. id, #histories[id], 1)
  end
  exact.unchanged("histories", histories)
end

--- Under the new program, these calls are repeats.
local function call_with_ids()
  exact.equal("a short reply", dozor.ref("accounts", "ann", { id = "short" }):add(0.1), { 1, 0.1 })
  exact.equal(
    "a long reply",
    dozor.ref("accounts", "ann", { id = "long\255" }):add(LONG_ENTRY),
    { 2, LONG_ENTRY }
  )
end

local function add_to_total(amount) return dozor.call(dozor.supervisor.child("tree", "total").pid, amount) end

function M.fill()
  for id, item in pairs(items) do
    dozor.ref("values", id):set(item)
  end
  call_with_ids()
  add_to_total(1.5)
  compare_histories()
  old_cursor()
end

function M.check()
  check_queries()
  local rest = listed_ids { order_by = "price", after = old_cursor() }
  exact.equal("the rows after the old cursor", rest, { unpack(expected_ids { order_by = "price" }, 21) })
  for id, item in pairs(items) do
    exact.equal(id, dozor.ref("values", id):get(), item)
  end
  exact.equal("the total", add_to_total(1), 2.5)

  call_with_ids()
  expect.raises("id_conflict", function() dozor.ref("accounts", "ann", { id = "short" }):add(0.2) end)
  compare_histories()

  -- The old records can change, and their histories and index entries follow.
  for id, item in pairs(items) do
    item.price = item.price and item.price / 3 + 1 or 0.25
    dozor.ref("values", id):set(item)
    local row = dozor.history("values", id)[2]
    exact.equal("the new row of " .. id, { row.seq, row.changes.price.new }, { 2, item.price })
  end
  check_queries()
end

return M
