--- image_spec.lua - a costly state that has not changed is not encoded again, and no change goes unnoticed.
--- Covers: core/vm/codec/image.c

local core = require "dozor.core"
local dozor = require "dozor"
local ffi = require "ffi"
local saved_state = require "dozor.store.saved_state"

local Row, Other = {}, {}
local BEHAVIOR = { durable = { "rows", "extra" }, classes = { Row, Other } }

local function new_state(count)
  local rows = {}
  for i = 1, count do
    rows[i] = { n = i, name = "row " .. i, tags = { "a", "b" }, empty = {} }
  end
  return { rows = rows }
end

--- Returns a function that encodes the state as the end of a turn does, and returns its value and its image.
local function turns_of(state, layout)
  layout = layout or saved_state.layout("box", BEHAVIOR)
  local memo
  return function()
    local value
    value, memo = saved_state.value(layout, state, memo)
    return value, memo and memo.image
  end
end

--- Returns the value and the image after some turns without a change.
local function settle(turn)
  local value, image
  collectgarbage "stop" -- a collection frees the image
  for _ = 1, 10 do
    value, image = turn()
  end
  collectgarbage "restart"
  return value, image
end

local function contents(value) return core.digest(core.unpack(value)) end

local function check_is_noticed(state, change)
  local turn = turns_of(state)
  local before, image = settle(turn)
  truthy(image, "an image")

  change(state.rows, state)
  local after = turn()
  truthy(after ~= before, "another value")
  equal(contents(after), contents(turns_of(state)()))
  return image -- which has thus outlived the change
end

local CHANGES = {
  ["a number"] = function(rows) rows[70].n = 0.5 end,
  ["a compiled loop"] = function(rows)
    for i = 0, 9999 do rows[i % 100 + 1].n = i end
  end,
  ["rawset"] = function(rows) rawset(rows[3].tags, 1, "z") end,
  ["a removed key"] = function(rows) rows[9].name = nil end,
  ["a renamed key"] = function(rows) rows[9].name, rows[9].title = nil, rows[9].name end,
  ["a new key in an empty table"] = function(rows) rows[9].empty.key = false end,
  ["a longer list"] = function(rows) table.insert(rows[5].tags, "c") end,
  ["a shorter list"] = function(rows) table.remove(rows) end,
  ["a sort"] = function(rows) table.sort(rows, function(a, b) return a.n > b.n end) end,
  ["table.clear"] = function(rows) require "table.clear"(rows[8]) end,
  ["a new durable field"] = function(_, state) state.extra = false end,
  ["the mark of a list"] = function(rows) dozor.json.list(rows[2].empty) end,
  ["a metatable"] = function(rows) setmetatable(rows[2], Row) end,
  ["two equal tables that become one"] = function(rows) rows[2].tags = rows[1].tags end,
  ["a string that could take the address of a freed one"] = function(rows)
    rows[13].name = nil
    collectgarbage()
    collectgarbage()
    rows[13].name = ("ROW %d"):format(13)
  end,
}

for name, change in pairs(CHANGES) do
  it("a change is noticed after many reads: " .. name, function() check_is_noticed(new_state(100), change) end)
end

describe("a small state with identities", function()
  local function state_with_objects()
    local state = new_state(3)
    setmetatable(state.rows[1], Row)
    setmetatable(state.rows[2], { __index = Row })
    state.extra = state.rows[3].tags
    return state
  end

  it("notices that one table has become two equal ones", function()
    check_is_noticed(state_with_objects(), function(_, state) state.extra = { "a", "b" } end)
  end)

  it("notices another metatable, and a change to one without a name", function()
    check_is_noticed(state_with_objects(), function(rows) setmetatable(rows[1], Other) end)
    check_is_noticed(state_with_objects(), function(rows) getmetatable(rows[2]).__index = Other end)
  end)
end)

it("an unchanged state keeps its image, also if another state has the same layout", function()
  local layout, other = saved_state.layout("box", BEHAVIOR), new_state(100)
  other.extra = 1
  local turn, other_turn = turns_of(new_state(100), layout), turns_of(other, layout)
  local other_value, other_image = settle(other_turn)
  local value, image = settle(turn)

  truthy(image and other_image and value ~= other_value)
  truthy(other_turn() == other_value)
  local next_value, next_image = turn()
  truthy(next_value == value and rawequal(next_image, image))
end)

it("a state with a removed key keeps its image, and a key that returns is noticed", function()
  local state = new_state(100)
  state.rows[9].name = nil
  local turn = turns_of(state)
  local value, image = settle(turn)
  truthy(image and rawequal(select(2, turn()), image))

  state.rows[9].name = "back"
  truthy(turn() ~= value)
end)

it("a state has no image if it is small, mostly empty, or can change without an assignment", function()
  local boxed, weak, sparse = new_state(100), new_state(100), new_state(100)
  boxed.extra = ffi.new("int64_t", 5)
  weak.extra = setmetatable({}, { __mode = "v" })
  sparse.extra = require "table.new"(0, 100000)

  for _, state in ipairs { new_state(3), boxed, weak, sparse } do
    equal(select(2, settle(turns_of(state))), nil)
  end
end)

it("a collection frees an image, and later reads make a new one", function()
  local turn = turns_of(new_state(100))
  settle(turn)
  collectgarbage()
  collectgarbage()
  equal(select(2, turn()), nil)
  truthy(select(2, settle(turn)))
end)

it("a state does not match its image if a finaliser has changed it during the encoding", function()
  local state = new_state(100)
  collectgarbage()
  collectgarbage "stop"
  getmetatable(newproxy(true)).__gc = function() state.extra = "changed" end

  local step_multiplier = collectgarbage("setstepmul", 1e6) -- the next step is a whole cycle
  collectgarbage "restart"
  local image, bytes = core.pack_state(state, "", true)
  local extra = state.extra
  collectgarbage("setstepmul", step_multiplier)

  equal({ extra, core.unpack(bytes).extra }, { "changed" })
  equal(core.matches_image(image, state), false)
end)
