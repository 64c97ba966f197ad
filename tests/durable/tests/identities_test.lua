--- identities_test.lua - a restart keeps the metatables of a saved state, and its shared tables. Run: dozor test tests/durable

local core = require "dozor.core"
local dozor = require "dozor"
local identities = require "dozor.store.identities"
local saved_state = require "dozor.store.saved_state"
local test = require "dozor.test"

local S = dozor.supervisor

local Line = { __metatable = "protected" }
Line.__index = Line
function Line:total() return self.price * 2 end

local kinds = { Coupon = { __index = { total = function() return -1 end } } }
local function zero() return 0 end

local function line(price) return setmetatable({ price = price }, Line) end

local count, turn = 0, nil

--- Starts a behaviour whose calls run the function `turn`, and which can reach the classes above.
local function start(behavior)
  count = count + 1
  behavior.init = behavior.init or function() return {} end
  behavior.handle_call = function(_, state) return turn(state, line, kinds, zero) or true end
  dozor.behaviors.register("cart" .. count, behavior)
  S.start_shared { name = "carts", child_template = { behavior = "cart" .. count } }
end

local function run(fn)
  turn = fn
  return dozor.call(dozor.address("carts", "a"), true, { retry = true })
end

local function after_restart(fn)
  turn = nil -- its variables must not help to find a class
  S.restart_child("carts", "a")
  return run(fn)
end

for _, durable in ipairs { true, { "lines", "last", "by_name" } } do
  local name = durable == true and "durable = true" or "a list of fields"

  test("with " .. name .. ", each object keeps its own class", function()
    start { durable = durable }
    run(function(cart) cart.lines = { line(3), setmetatable({}, kinds.Coupon), { price = line(5) } } end)
    run(function(cart) table.insert(cart.lines, 1, table.remove(cart.lines, 2)) end)

    test.equal(after_restart(function(cart)
      local lines = cart.lines
      return { lines[1]:total(), lines[2]:total(), lines[3].total == nil, lines[3].price:total() }
    end), { -1, 6, true, 10 })
  end)

  test("with " .. name .. ", one table stays one, and equal tables stay two", function()
    start { durable = durable }
    run(function(cart)
      cart.lines = { { tags = {} }, { tags = {} }, line(1) }
      cart.last, cart.by_name = cart.lines[2], { tea = cart.lines[3], tags = cart.lines[2].tags }
    end)

    for _ = 1, 2 do
      test.equal(after_restart(function(cart)
        local lines, by_name = cart.lines, cart.by_name
        return { cart.last == lines[2], cart.last == lines[1], by_name.tags == lines[2].tags, by_name.tea == lines[3] }
      end), { true, false, true, true })
    end
  end)
end

test("a turn that only makes a table shared, or a copy again, is saved", function()
  start { durable = { "a", "b" } }
  local function is_shared(cart) return { cart.a == cart.b } end
  run(function(cart) cart.a, cart.b = { 1 }, { 1 } end)

  run(function(cart) cart.b = cart.a end)
  test.equal(after_restart(is_shared), { true })
  run(function(cart) cart.b = { 1 } end)
  test.equal(after_restart(is_shared), { false })
end)

test("a metatable that is made for each object is restored from its fields", function()
  start { durable = { "line", "counts" } }
  run(function(cart)
    cart.line = setmetatable({ price = 4 }, { __index = Line, kind = "line" })
    cart.counts = setmetatable({}, { __index = zero })
  end)
  test.equal(after_restart(function(cart) return { cart.line:total(), getmetatable(cart.line).kind, cart.counts.tea } end), { 8, "line", 0 })
end)

test("a state keeps the class that a handler has given it", function()
  start { durable = true }
  run(function(cart) setmetatable(cart, Line).price = 7 end)
  test.equal(after_restart(function(cart) return cart:total() end), 14)
end)

test("a saved error still converts to its text", function()
  start { durable = { "err" } }
  local text = run(function(cart)
    cart.err = select(2, pcall(dozor.sleep, "long"))
    return tostring(cart.err)
  end)
  test.equal(after_restart(function(cart) return tostring(cart.err) end), text)
end)

local function add_closure(cart) cart.lines = { ["a b"] = setmetatable({}, { __index = function() return cart end }) } end

test("a metatable that cannot be found again fails its turn, which saves nothing", function()
  test.expect_crash 'saves state.lines["a b"], whose metatable'
  start { durable = { "lines" } }
  run(function(cart) cart.lines = { 1 } end)

  test.raises("call_failed", run, add_closure)
  test.equal(run(function(cart) return cart.lines end), { 1 })
end)

test("such a metatable is only reported if `restored` may set it again", function()
  start { durable = { "lines" }, restored = function() end }
  run(add_closure)

  local crashes, first = core.take_crashes()
  assert(crashes > 0 and first:find("whose metatable", 1, true), first)
  test.equal(after_restart(function(cart) return cart.lines end), { ["a b"] = {} })
end)

test("`restored` may set a protected metatable again, and the other objects stay protected", function()
  start { durable = true, restored = function(cart) setmetatable(cart.a, Line).sum = cart.b:total() end }
  run(function(cart) setmetatable(cart, Line).a, cart.b = line(1), line(2) end)
  test.equal(
    after_restart(function(cart) return { cart.a.sum, getmetatable(cart), getmetatable(cart.a), getmetatable(cart.b) } end),
    { 4, "protected", "protected", "protected" }
  )
end)

-- ------------------------------------------------------------------------------------------------------------------ other code

local function value_of(behavior, state) return saved_state.value(saved_state.layout("cart", behavior), state) end

local function fields_of(behavior, value) return saved_state.upgrade(saved_state.decode(value), behavior).fields end

test("a record without objects or shared tables has no description", function()
  test.equal(saved_state.decode(value_of({ durable = { "a" } }, { a = { {}, dozor.json.list() } })).known, { "a" })
end)

test("the description does not depend on the order in which keys were added", function()
  local shared, forwards, backwards = line(1), {}, {}
  for i = 1, 50 do
    forwards["key " .. i], forwards[i * 7] = shared, { i }
    backwards["key " .. 51 - i], backwards[(51 - i) * 7] = shared, { 51 - i }
  end
  test.equal(identities.describe({ new = line }, nil, forwards), (identities.describe({ new = line }, nil, backwards)))
end)

test("upgrade gets the objects", function()
  local value = value_of({ durable = true, new = line }, { first = line(2) })
  local function upgrade(old) return { total = old.first:total() } end
  test.equal(fields_of({ version = 2, upgrade = upgrade, new = line }, value), { total = 4 })
end)

test("code that lacks a class reports it, and keeps it in the record for code that has it", function()
  local with, without = { durable = true, new = line }, { durable = true }
  local state = fields_of(without, value_of(with, { first = line(2) }))
  local crashes, first = core.take_crashes()
  assert(crashes == 1 and first:find("needs the metatable ':Line'", 1, true), first)

  state.first.price = 3
  test.equal(fields_of(with, value_of(without, state)).first:total(), 6)
end)

--- Loads a behaviour again, as a new Lua state would. Only the constructor of its class `Item` sets `__index`.
local function with_constructor(top)
  local source = [[
    local Item = { tax = 20 }
    function Item:new() self.__index = self; return setmetatable({}, self) end
    %s
    return { durable = true, new = function() return Item:new() end }]]
  return assert(loadstring(source:format(top or "")))()
end

for kind, top in pairs {
  ["class"] = "",
  ["subclass"] = "local Base = Item; Item = Base:new()",
  ["subclass that calls its parent's constructor"] = [[
    local Base = Item
    Item = setmetatable({}, Base)
    function Item:new() self.__index = self; return setmetatable(Base:new(), self) end]],
  ["protected class"] = 'Item.__metatable = "protected"',
} do
  test("an object of a " .. kind .. " has its defaults before any constructor has run, through two restarts", function()
    local saving = with_constructor(top)
    local value = value_of(saving, { saving.new() })

    -- The state is saved again before its protection is restored.
    for _ = 1, 2 do
      local behavior = with_constructor(top)
      local state = fields_of(behavior, value)
      test.equal(state[1].tax, 20)
      value = value_of(behavior, state)
    end
  end)
end

test("code that lacks a class keeps the note that the class is its own __index", function()
  local saving, without = with_constructor(), { durable = true }
  local state = fields_of(without, value_of(saving, { saving.new() }))
  test.equal({ state[1].tax == nil, (core.take_crashes()) }, { true, 1 })
  test.equal(fields_of(with_constructor(), value_of(without, state))[1].tax, 20)
end)

test("a set does not gain the fields of its metatable", function()
  local top = "function Item:new() return setmetatable({ tea = true }, self) end"
  local saving = with_constructor(top)
  local set = fields_of(with_constructor(top), value_of(saving, { saving.new() }))[1]
  test.equal({ set.tea, set.tax == nil, getmetatable(set).tax }, { true, true, 20 })
end)

test("a refusal is no crash if another entity has run a constructor meanwhile", function()
  local Account = {}
  local Owner = { account = {} }
  function Owner:import() self.account = setmetatable({ cents = 1 }, Account) end
  function Owner:construct() Account.__index = Account end
  function Owner:withdraw() return dozor.reject "insufficient_funds" end
  dozor.behaviors.register("owner", dozor.entity(Owner))
  S.start_shared { name = "owners", child_template = { behavior = "owner" } }

  local ann = dozor.ref("owners", "ann")
  ann:import()
  dozor.ref("owners", "bob"):construct()
  test.equal(test.raises("insufficient_funds", ann.withdraw, ann).code, "insufficient_funds")
end)

--- Loads a behaviour whose `pick` returns a class. The classes come from the module `plans`, or from `class`.
local function release(top, picked)
  local function class(name) return { name = name, __index = function() return name end } end
  package.loaded.plans = { Free = class "free", Paid = class "paid" }
  local source = "local class, plans = ...; %s return { durable = true, pick = function() return %s end }"
  return assert(loadstring(source:format(top, picked)))(class, package.loaded.plans)
end

local function save_object(behavior)
  local layout = saved_state.layout("cart", behavior)
  return saved_state.value(layout, { setmetatable({}, behavior.pick()) })
end

local TARIFFS = 'local T = { day = class "day", night = class "night" }; local now = T.day'
local TWO = 'local A, B = class "a", class "b"; '

-- Each case has the code that saves, the code that restores, and the class that comes back, if any.
for _, case in ipairs {
  { "an alias moves", { "local D = plans.Free", "D" }, { "local D = plans.Paid", "D" }, "free" },
  { "an alias is removed", { "local D = plans.Free", "D" }, { "", "plans.Free" }, "free" },
  { "an alias is renamed", { "local D = plans.Free", "D" }, { "local E = plans.Free", "E" }, "free" },
  { "an exported alias moves", { "plans.D = plans.Free", "plans.D" }, { "plans.D = plans.Paid", "plans.D" }, "free" },
  { "only a moved alias is left", { "local D = plans.Free", "D" }, { "plans.Free = nil; local D = plans.Paid", "D" } },
  { "a field's alias moves", { TWO .. "local S = { d = A }", "S.d, A, B" }, { TWO .. "local S = { d = B }", "S.d, A, B" } },
  { "a variable is reassigned", { TARIFFS, "(function() now = T.night; return now end)()" }, { TARIFFS, "now, T" }, "night" },
  { "a key has a dot", { 'local K = { ["a.b:|#%"] = class "a" }', "select(2, next(K))" }, nil, "a" },
  { "a list grows in front", { 'local K = { class "a" }', "K[1]" }, { 'local K = { class "b", class "a" }', "K[1]" }, "a" },
  { "a list's item is edited", { 'local K = { class "a" }', "K[1]" }, { 'local K = { class "A" }', "K[1]" }, "A" },
  { "a list changes altogether", { 'local K = { class "a" }', "K[1]" }, { 'local K = { class "b", class "A" }', "K[1]" } },
} do
  test("an object gets its own class, or a report, if " .. case[1], function()
    local saved = saved_state.decode(save_object(release(unpack(case[2]))))
    local object = saved_state.upgrade(saved, release(unpack(case[3] or case[2]))).fields[1]
    test.equal({ object.class, (core.take_crashes()) }, { case[4], case[4] and 0 or 1 })
  end)
end

test("a class that is made on first use cannot be saved", function()
  test.raises("bad_message", save_object, release("local A", '(function() A = class "a"; return A end)()'))

  local top = 'local made = {}; function plans.of(name) made[name] = class(name); return made[name] end'
  test.raises("bad_message", save_object, release(top, 'plans.of "a"'))
end)

test("two variables of one name give neither its name", function()
  local function class()
    local meta = { __index = function() end }
    return function() return setmetatable({}, meta) end
  end
  local behavior = { durable = true, new_a = class(), new_b = class() }
  test.raises("bad_message", value_of, behavior, { behavior.new_b() })
end)

test("a description is not applied to data that an older dozor has changed", function()
  local behavior = { durable = true, new = line }
  local saved = saved_state.decode(value_of(behavior, { line(2), { price = 9 } }))
  table.remove(saved.fields, 1)
  test.equal(fields_of(behavior, saved_state.encode(saved))[1].total, nil)
end)
