--- query_spec.lua - dozor.query and dozor.count. store.sh runs it against every engine. The generated queries are compared with a
--- model that shares no code with the engines, so all engines give the same answers, with and without indexes.

local dozor = require "dozor"
local location = require "dozor.store.location"
local test_seed = require "support.seed"

local S = dozor.supervisor

local INDEXES = { { "a" }, { "a", "b" }, { "b", "n.x", "a" } }

local function behavior(indexes)
  return {
    durable = { "a", "b", "n", "padding", "missing" },
    indexes = indexes,
    init = function() return {} end,
    handle_call = function(fields, state)
      if fields == "forget" then return dozor.forget() or true end
      state.a, state.b, state.n, state.padding = fields.a, fields.b, fields.n, fields.padding or true
      return true
    end,
  }
end

dozor.behaviors.register("unindexed", behavior())
dozor.behaviors.register("indexed", behavior(INDEXES))

local function with(name, behavior_name, test)
  S.start_shared { name = name, child_template = { behavior = behavior_name }, idle_timeout_ms = 10 }
  local ok, err = pcall(test, function(id, fields) dozor.call(dozor.address(name, id), fields) end)
  S.stop(name)
  if not ok then error(err, 0) end
end

local function count_postgres_indexes(settings, pattern)
  local db = dozor.spawn("postgres", { { url = settings.url } })
  local sql = "SELECT count(*)::int AS count FROM pg_index WHERE indisvalid AND indexrelid::regclass::text LIKE $1"
  local count = dozor.behaviors.get("postgres").query(db, sql, pattern)[1].count
  dozor.stop(db)
  return count
end

local function count_sqlite_indexes(settings, pattern)
  local file = require("dozor.store.sqlite.engine").open { path = settings.path, read_only = true }
  local sql, count = ("SELECT count(*) AS count FROM sqlite_master WHERE name LIKE '%s'"):format(pattern), nil
  file:each_row(sql, function(row) count = row.count end)
  file:close()
  return count
end

--- Waits until the database's catalogue lists all of INDEXES as valid. That of a store in memory is out of reach.
local function wait_for_indexes()
  if require("dozor.core").store == "memory" then return end
  local settings = location.settings()
  local count = settings.url and count_postgres_indexes or count_sqlite_indexes
  local pattern = (settings.prefix or "dozor") .. "_index_%"
  wait_until(function() return count(settings, pattern) == #INDEXES end, 20000)
end

local function ids_of(rows)
  local ids = {}
  for i, row in ipairs(rows) do ids[i] = row.id end
  return ids
end

local function all_ids(name, options)
  local ids = {}
  options.after = nil
  repeat
    local rows, cursor = dozor.query(name, options)
    truthy(#rows == options.limit or not cursor, "a full page")
    truthy(#rows > 0 or not options.after, "no empty last page")
    table.move(ids_of(rows), 1, #rows, #ids + 1, ids)
    options.after = cursor
  until not cursor
  return ids
end

-- ------------------------------------------------------------------------------------------------------------------ the model --

--- In ascending order.
local VALUES = {
  false, true,
  -1.7976931348623157e308, -2 ^ 63, -2 ^ 53, -1.5, -1, 0, 5e-324, 1e-7, 0.1, 0.30000000000000004, 1, 2, 10, 2 ^ 53, 2 ^ 63, 1e22, 1e308,
  "", "\1", " ", "\"", "$bytes", "%", "'; DROP TABLE dozor_record; --", "1", "10", "2", "B", "\\", "\\u0041", "a", "a ", "ab", "b",
  "false", "true", ("z"):rep(512), "é", "č", "\239\191\189", "😀",
}
local ABSENT = { {}, { 1, 2 }, { x = 1 }, ("z"):rep(513), ("é"):rep(257), "a\0", "\255", 0 / 0, 1 / 0, -1 / 0, 7LL, dozor.json.null }
local FIELDS = { "a", "b", "n.x", "missing", "a.x.y" }
local OPERATORS = { "=", "=", "<", "<=", ">", ">=", "in" }
local ID_PARTS = { "a", "B", "é", "\255", "/", "%", "-", "0" }

local rank_of = {}
for rank, value in ipairs(VALUES) do rank_of[value] = rank end

local function pick(list) return list[math.random(#list)] end

local function field_rank(record, field)
  local value = record.state
  for name in field:gmatch "[^.]+" do
    if type(value) ~= "table" then return 0 end
    value = value[name]
  end
  return value ~= nil and value == value and rank_of[value] or 0
end

local function holds(record, field, operator, wanted)
  local rank = field_rank(record, field)
  if operator == "in" then
    for _, value in ipairs(wanted) do
      if rank == rank_of[value] then return true end
    end
    return false
  end
  if type(VALUES[rank]) ~= type(wanted) then return false end
  local difference = rank - rank_of[wanted]
  return difference == 0 and operator:find "=" or difference < 0 and operator:find "<" or difference > 0 and operator:find ">"
end

local function expected_ids(records, options)
  local found = {}
  for _, record in ipairs(records) do
    local is_match = true
    for _, condition in ipairs(options.where) do is_match = is_match and holds(record, unpack(condition)) end
    if is_match then found[#found + 1] = record end
  end
  table.sort(found, function(x, y)
    if options.descending then x, y = y, x end
    local difference = options.order_by and field_rank(x, options.order_by) - field_rank(y, options.order_by) or 0
    return difference < 0 or difference == 0 and x.path < y.path
  end)
  return ids_of(found)
end

local function random_value()
  local kind = math.random(10)
  if kind == 1 then return nil end
  return pick(kind == 2 and ABSENT or VALUES)
end

local function random_records()
  local records = {}
  for i = 1, 300 do
    local id = pick(ID_PARTS) .. pick(ID_PARTS) .. i
    local state = { a = random_value(), b = random_value(), n = { x = random_value(), [i % 2 == 0 and "$y" or 1] = 1 } }
    records[i] = { id = id, path = id:gsub("%%", "%%25"):gsub("/", "%%2F"), state = state }
  end
  return records
end

local function random_options()
  local options = { where = {}, descending = math.random(2) == 1, limit = pick { 7, 40, 1000 } }
  if math.random(4) > 1 then options.order_by = pick(FIELDS) end
  for i = 1, math.random(0, 2) do
    local operator, value = pick(OPERATORS), pick(VALUES)
    if operator == "in" then
      value = {}
      for j = 1, math.random(0, 12) do value[j] = pick(VALUES) end
    end
    options.where[i] = { FIELDS[math.random(10) == 1 and math.random(5) or math.random(3)], operator, value }
  end
  return options
end

for _, name in ipairs { "unindexed", "indexed" } do
  it("generated queries agree with the model: " .. name, function()
    math.randomseed(test_seed(1))
    local records = random_records()
    with(name, name, function(put)
      for i, record in ipairs(records) do
        put(record.id, record.state)
        if i == 150 and name == "indexed" then -- half of the records are saved after the indexes exist
          wait_for_indexes()
        end
      end
      for _ = 1, 250 do
        local options = random_options()
        local expected = expected_ids(records, options)
        equal({ options, all_ids(name, options), dozor.count(name, options.where) }, { options, expected, #expected })
      end
    end)
  end, 300000)
end

it("= finds exactly the records with a string, wherever else its text occurs", function()
  local texts = {
    "open", "Open", "reopen", "opened", 'open"', '"open', "a*", "a?", "[a]", "*", "a-c", "ann@example.com", "a/b", "tab\ta", "éa",
    "\\a", "it's", ("x"):rep(40), "y" .. ("x"):rep(39),
  }
  with("texts", "unindexed", function(put)
    for i, text in ipairs(texts) do put("r" .. i, { a = text, b = texts[i % #texts + 1], n = { open = text } }) end

    for i, text in ipairs(texts) do
      for _, field in ipairs { "a", "n.open" } do
        local where = { { field, "=", text } }
        equal({ text, ids_of(dozor.query("texts", { where = where })) }, { text, { "r" .. i } })
        equal(dozor.count("texts", where), 1)
      end
    end
  end)
end)

--- SQLite 3.40.1 rounds each of these differently in SQL and in JSON.
local HARD_NUMBERS = { -23.680396, -1.952681, 1.848024, 7.545404, 46.407667, 1790152990.305776, 1796912145.401106 }

--- Returns a coordinate, a time in microseconds, a large integer, or a double with any exponent.
local function random_double()
  local signed = 2 * math.random() - 1
  return pick {
    math.floor(signed * 180e6) / 1e6,
    math.floor((1.7 + math.random()) * 1e15) / 1e6,
    math.floor(signed * 2 ^ math.random(40, 70)),
    math.ldexp(signed, math.random(-1074, 1023)),
  }
end

for _, name in ipairs { "unindexed", "indexed" } do
  it("= finds each saved double, and pages list each record once: " .. name, function()
    math.randomseed(test_seed(2))
    local numbers = { unpack(HARD_NUMBERS) }
    for i = #numbers + 1, 100 do numbers[i] = random_double() end

    with(name, name, function(put)
      if name == "indexed" then wait_for_indexes() end
      local saved = {}
      for i, number in ipairs(numbers) do
        for _, id in ipairs { "x" .. i, "y" .. i } do -- a page ends between two records with the same number
          put(id, { a = number, b = "double" })
          table.insert(saved, id)
        end
      end
      table.sort(saved)

      for i, number in ipairs(numbers) do
        local found = table.concat(ids_of(dozor.query(name, { where = { { "a", "=", number }, { "b", "=", "double" } } })), " ")
        truthy(found:find("x" .. i .. "%f[%D].*y" .. i .. "%f[%D]"), ("the records of %.17g in '%s'"):format(number, found))
      end

      for _, descending in ipairs { false, true } do
        local options, listed = { where = { { "b", "=", "double" } }, order_by = "a", descending = descending, limit = 1 }, {}
        repeat
          local rows, cursor = dozor.query(name, options)
          table.insert(listed, rows[1].id)
          options.after = cursor
        until not cursor or #listed > #saved
        table.sort(listed)
        equal(listed, saved)
      end
    end)
  end, 300000)
end

-- --------------------------------------------------------------------------------------------------------------------- cases --

it("a string does not equal a value with the same JSON text", function()
  with("spelt", "unindexed", function(put)
    local values = { ["true"] = true, ["false"] = false, ["-1"] = -1, ["10"] = 10, ["{}"] = {}, ["[1]"] = { 1 }, null = dozor.json.null }
    for text, value in pairs(values) do
      put("text " .. text, { a = text })
      put("value " .. text, { a = value })
    end
    for text in pairs(values) do
      equal(ids_of(dozor.query("spelt", { where = { { "a", "=", text } } })), { "text " .. text })
      equal(ids_of(dozor.query("spelt", { where = { { "a", "in", { "open", text, "paid" } } } })), { "text " .. text })
    end
  end)
end)

it("a query sees each acknowledged change, wakes nobody, and omits blank and forgotten records", function()
  with("fresh", "unindexed", function(put)
    equal({ dozor.query "fresh" }, { {} })
    for n = 1, 20 do
      put("x", { a = n })
      equal(dozor.query "fresh", { { id = "x", version = 1, state = { a = n, padding = true } } })
    end
    put("gone", {})
    dozor.call(dozor.address("fresh", "gone"), "forget", { id = "keeps the row" })
    wait_until(function() return S.count_children("fresh").active == 0 end)
    equal({ dozor.count "fresh", ids_of(dozor.query "fresh"), S.count_children("fresh").active }, { 1, { "x" }, 0 })
  end)
end)

it("a query and its cursor reach no other supervisor's records, and no nested ones", function()
  local nested = S.start { name = "shop", children = {
    { id = "a", behavior = "unindexed" }, { id = "b", behavior = "unindexed" },
    { id = "inner", supervisor = { children = { { id = "c", behavior = "unindexed" } } } },
  } }
  for _, pid in ipairs { S.child(nested, "a").pid, S.child(nested, "b").pid, S.child(S.child(nested, "inner").pid, "c").pid } do
    dozor.call(pid, {})
  end
  S.stop(nested)
  for _, name in ipairs { "shop0", "shop/", "sho" } do
    with(name, "unindexed", function(put) put("other", {}) end)
  end
  equal({ ids_of(dozor.query "shop"), ids_of(dozor.query "shop/") }, { { "a", "b" }, { "other" } })
  local function forged(...) return dozor.crypto.base64url_encode(require("dozor.core").pack { ... }) end
  equal(ids_of(dozor.query("shop", { after = forged("+", "") })), { "a", "b" })
  equal(ids_of(dozor.query("shop", { after = forged("-", "\255'"), descending = true })), { "b", "a" })
  equal(ids_of(dozor.query("shop", { after = forged("+", "../shop0/") })), { "a", "b" })
  raises("supervisor_not_found", dozor.query, "shops")
  raises("supervisor_not_found", dozor.count, "shops")
end)

it("a page ends before 16 MiB", function()
  with("large", "unindexed", function(put)
    for i = 10, 27 do put(tostring(i), { padding = ("x"):rep(1000000) }) end
    local rows, cursor = dozor.query "large"
    equal({ #rows, #rows[16].state.padding, ids_of(dozor.query("large", { after = cursor })) }, { 16, 1000000, { "26", "27" } })
  end)
end)

it("a page counts a number with all its zeros", function()
  with("long", "unindexed", function(put)
    local numbers = {}
    for i = 1, 3200 do numbers[i] = 1e300 end
    for i = 10, 27 do put(tostring(i), { padding = numbers }) end
    local rows, cursor = dozor.query "long"
    equal({ #rows, ids_of(dozor.query("long", { after = cursor })) }, { 16, { "26", "27" } })
  end)
end)

it("bad input raises an error that names the argument", function()
  with("strict", "unindexed", function(put)
    put("1", {})
    put("2", {})
    local function refused(argument, options) equal(raises("bad_argument", dozor.query, "strict", options).argument, argument) end
    for _, where in ipairs { { a = 1 }, "a", { nil, { "a", "=", 1 } } } do refused("options.where", { where = where }) end
    refused("options.where[1]", { where = { "a", "=", 1 } })
    for _, field in ipairs { "", "a b", "a'--", "a..b", ".a", "a.", "1", "é", 5, ("a"):rep(256) } do
      refused("options.where[1][1]", { where = { { field, "=", 1 } } })
      refused("options.order_by", { order_by = field })
    end
    refused("options.where[1][2]", { where = { { "a", "==", 1 } } })
    refused("options.where[1][3]", { where = { { "a", "=", nil } } })
    for _, value in ipairs(ABSENT) do
      refused("options.where[1][3]", { where = { { "a", "=", value } } })
      refused("options.where[1][3][2]", { where = { { "a", "in", { 1, value } } } })
    end
    refused("options.where[1][3]", { where = { { "a", "in", { 1, nil, 3 } } } })
    for _, limit in ipairs { 0, 1001, 1.5, "5" } do refused("options.limit", { limit = limit }) end
    refused("options.descending", { descending = "true" })
    local _, cursor = dozor.query("strict", { limit = 1 })
    for _, after in ipairs { "", "!", cursor:sub(2), 5, {}, ("A"):rep(5000) } do refused("options.after", { after = after }) end
    refused("options.after", { after = cursor, order_by = "a" })
    refused("options", { order = "a" })
    equal(raises("bad_argument", dozor.query, dozor.address("strict", "1")).argument, "supervisor")
    equal(raises("bad_argument", dozor.count, "strict", { { "a", "=" } }).argument, "where[1][3]")
  end)
end)

it("an invalid index is refused when the behaviour is registered", function()
  for text, indexes in pairs {
    ["indexes must be a list"] = { customer = true },
    ["indexes[1] must be a list of 1 to 3"] = { "a" },
    ["indexes[2] must be a list of 1 to 3"] = { { "a" }, { "a", "b", "n", "padding" } },
    ["indexes[1][2] must be the name of a field"] = { { "a", "b; DROP" } },
    ["indexes[1][1] must be one of the durable fields: a, b"] = { { "c" } },
  } do
    contains(raises("bad_argument", dozor.behaviors.register, "wrong", behavior(indexes)).message, text)
  end
end)
