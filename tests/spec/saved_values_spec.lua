--- saved_values_spec.lua - every value that can be saved comes back unchanged. The same tests run against every engine: see store.sh.
--- The environment variable SEED selects other random values.

local dozor = require "dozor"
local ffi = require "ffi"
local test_seed = require "support.seed"

local S, json = dozor.supervisor, dozor.json
local SEED = test_seed(1)
local MAX_DEPTH = 63 -- of a whole state; the record's value adds one level
local random = math.random

-- ---------------------------------------------------------------------------------------------------------------------- values

local NUMBERS = { 0, -1 / math.huge, 0 / 0, math.huge, -math.huge, 5e-324, -2.2250738585072009e-308, 1.7976931348623157e308, 0.1 + 0.2,
  1e21, 1e22, 1e23, 1e-7, 2 ^ 53, 2 ^ 53 + 2, 2 ^ 63, -2 ^ 63, 2 ^ 63 - 1024, 2 ^ 64, 123456789012345680 }
local BOXED = { 0LL, 0ULL, -1LL, 9007199254740993LL, 9223372036854775807LL, -9223372036854775807LL - 1, 18446744073709551615ULL }
local STRINGS = { "", "\0", "\255", "\192\128", "\237\160\128", "\244\144\128\128", "\226\130", "é", "😀", "\239\191\191", "\226\128\168",
  "\"", "'", "\\", "\\u0000", "\n\t\1\127", "1", "null", "nan", "$", "$bytes", "$number", "$int64", "$uint64", "$nil", "$pairs" }

local function one_of(list) return list[random(#list)] end

local function random_bytes(count)
  local bytes = {}
  for i = 1, count do bytes[i] = random(0, 255) end
  return string.char(unpack(bytes))
end

local function random_bits(c_type)
  local cell = ffi.new(c_type .. "[1]")
  ffi.copy(cell, random_bytes(8), 8)
  return cell[0]
end

local KEYS = {
  function() return one_of(STRINGS) end,
  function() return one_of(STRINGS) .. one_of(STRINGS) end,
  function() return random_bytes(random(40)) end,
  function() return "field" .. random(9) end,
  function() return random(-2, 9) end,
  function() return (random() - 0.5) * 10 ^ random(-323, 308) end,
  function() return one_of { true, false, math.huge, 2 ^ 63 } end,
  dozor.self,
}
local SCALARS = {
  function() return one_of(NUMBERS) end,
  function() return one_of(BOXED) end,
  function() return random_bits(one_of { "int64_t", "uint64_t" }) end,
  function() return tonumber(("0x1.%07x%06xp%d"):format(random(0, 2 ^ 28 - 1), random(0, 2 ^ 24 - 1), random(-1074, 1023))) end,
  function() return one_of { json.null, json.empty_array, {} } end,
  unpack(KEYS),
}

local function random_value(depth)
  local kind = depth > 0 and one_of { "scalar", "list", "holes", "map", "map" } or "scalar"
  if kind == "scalar" then return one_of(SCALARS)() end
  local value = {}
  for i = 1, random(6) do
    local key = kind == "map" and one_of(KEYS)() or kind == "holes" and random(8) or i
    value[key] = random_value(depth - 1)
  end
  return value
end

local function nested(depth, key, value)
  for _ = 1, depth do value = { [key] = value } end
  return value
end

--- Returns a text that is the same only for the same values. Unlike `equal`, it tells 1 from 1LL, and an empty list from an empty map.
local function spell(value)
  if type(value) == "number" then return value == 0 and "0" or value ~= value and "nan" or ("%.17g"):format(value) end
  if type(value) == "string" then return ("%q"):format(value) end
  if type(value) ~= "table" then return tostring(value) end
  if next(value) == nil then return json.encode(value) end
  local entries = {}
  for key, item in pairs(value) do entries[#entries + 1] = spell(key) .. "=" .. spell(item) end
  table.sort(entries)
  return "{" .. table.concat(entries, ",") .. "}"
end

-- -------------------------------------------------------------------------------------------------------------------- children

local number = 0

--- Returns a function that starts a supervisor with `count` children of the behaviour, always under the same name.
local function starter(behavior, count)
  number = number + 1
  local name, children = "values_" .. number, {}
  dozor.behaviors.register(name, behavior)
  for i = 1, count do children[i] = { id = "c" .. i, behavior = name } end
  return function() return S.start { name = name, children = children, restart_intensity = { max_restarts = 100 } } end
end

local function call(sup, i, message) return dozor.call(S.child(sup, "c" .. i).pid, message) end

local FIELD = { durable = { "value" }, init = function() return { value = "initial" } end }

function FIELD.handle_call(message, state)
  if message ~= "spell" then state.value = message[1] end
  return spell(state.value)
end

local WHOLE = { durable = true, init = function() return "initial" end }

function WHOLE.handle_call(message, state)
  if message == "spell" then return spell(state) end
  return true, message[1]
end

--- Gives each value to a child of its own, restarts the children, and compares what they have loaded.
local function check_round_trip(behavior, values, count)
  local start = starter(behavior, count or #values)
  local sup = start()
  for i = 1, count or #values do call(sup, i, { values[i] }) end
  S.stop(sup)
  sup = start()
  for i = 1, count or #values do equal(call(sup, i, "spell"), spell(values[i])) end
  S.stop(sup)
end

it("listed values come back unchanged, also as keys", function()
  local keyed = {}
  for i, key in ipairs(STRINGS) do keyed[i] = { [key] = "00" } end
  for _, key in ipairs(NUMBERS) do keyed[#keyed + 1] = key == key and key ~= 0 and { [key] = true } or { [0] = key } end
  local lookalikes = { { ["$nil"] = true }, { ["$number"] = "nan" }, { ["$pairs"] = { { 1, 2 } } }, { "a", ["1"] = "b" } }
  check_round_trip(FIELD, { nil, NUMBERS, BOXED, STRINGS, keyed, lookalikes, { 1, nil, 3 } }, 7)
end)

it("random values come back unchanged", function()
  math.randomseed(SEED)
  local lists = { {}, {}, {}, {} }
  for i = 1, 2000 do table.insert(lists[i % #lists + 1], random_value(random(0, 4))) end
  check_round_trip(FIELD, lists)
end)

it("a list that is emptied after a restore is still a list", function()
  local start = starter({
    durable = true,
    init = function() return { items = json.list() } end,
    handle_call = function(message, state)
      if message == "empty" then
        table.remove(state.items)
        table.remove(state.order.lines)
      elseif message ~= "get" then
        state.items[1], state.order = "tea", message
      end
      return { state.items, state.order }
    end,
  }, 1)
  for _, step in ipairs {
    { json.decode '{"lines":[1]}', '[["tea"],{"lines":[1]}]' },
    { "empty", '[[],{"lines":[]}]' },
    { "get", '[[],{"lines":[]}]' },
  } do
    local sup = start()
    equal(json.encode(call(sup, 1, step[1])), step[2])
    S.stop(sup)
  end
end)

it("any value can be the whole state", function()
  math.randomseed(SEED)
  local values = { false, 0, "", 0 / 0, "\255", json.null, json.empty_array, {} }
  for _, make in ipairs(SCALARS) do values[#values + 1] = make() end
  for _ = 1, 10 do values[#values + 1] = random_value(3) end
  check_round_trip(WHOLE, values)
end)

it("nil can be the whole state", function()
  local initial = nil
  local M = { durable = true, init = function() return initial end, handle_info = function() end }
  function M.handle_call(message, state)
    if message == "save" then dozor.set_alarm("yearly", 365 * 86400000) end -- or a blank state would get no record
    return spell(state)
  end
  local start = starter(M, 1)
  local sup = start()
  call(sup, 1, "save")
  S.stop(sup)
  initial = "initial"
  sup = start()
  equal(call(sup, 1, "spell"), "nil")
  S.stop(sup)
end)

it("values of the maximum depth come back unchanged, however many levels their wrappers add", function()
  local values = {}
  for i, key in ipairs { 1, "plain", 5, "$pairs" } do values[i] = nested(MAX_DEPTH, key, "\255") end
  values[#values + 1] = nested(MAX_DEPTH - 1, true, json.empty_array)
  check_round_trip(WHOLE, values)
end)

it("a value that cannot be saved fails only its own turn, and the error names the field", function()
  local cycle = {}
  cycle.again = cycle
  local cases = {
    { "state.value.bad", print },
    { "state.value.bad[2]", { 1, coroutine.create(print) } },
    { "state.value.bad.file", { file = io.stdout } },
    { "state.value.bad", ffi.new "char[1]" },
    { "state.value.bad", { [{}] = 1 } },
    { "state.value.bad", cycle },
    { "state.value.bad", nested(MAX_DEPTH - 1, 1, 1) },
  }
  local M = { durable = { "value" }, init = function() return { value = { turns = 0 } } end }
  function M.handle_call(case, state)
    state.value.turns = state.value.turns + 1
    state.value.bad = case and cases[case][2] or nil
    return state.value.turns
  end
  local sup, me = starter(M, 2)(), dozor.self()
  for i, case in ipairs(cases) do
    local guilty, sibling = S.child(sup, "c1").pid, S.child(sup, "c2").pid
    dozor.spawn(function() dozor.send(me, { sibling = dozor.call(sibling, false) }) end)
    dozor.spawn(function() dozor.send(me, { error = select(2, pcall(dozor.call, guilty, i)) }) end)
    equal(expect_message(function(message) return message.sibling end).sibling, i)
    local err = expect_message().error
    equal({ err.code, err.reason.code }, { "call_failed", "bad_message" })
    contains(err.reason.message, case[1])
    wait_until(function() return (S.child(sup, "c1").pid or guilty) ~= guilty and S.child(sup, "c1").status == "running" end)
    equal(call(sup, 1, false), i)
  end
  S.stop(sup)
end)
