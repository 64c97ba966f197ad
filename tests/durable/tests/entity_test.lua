--- entity_test.lua - dozor.entity: state, operations, refusals and alarms. Run: dozor test tests/durable

local core = require "dozor.core"
local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"

local S = dozor.supervisor
local MINUTE, HOUR = 60000, 3600000

local defined = 0

--- Runs a class under the supervisor "things", and returns a reference to the entity "a".
local function start(class, options, spec)
  defined = defined + 1
  dozor.behaviors.register("thing" .. defined, dozor.entity(class, options))
  spec = spec or {}
  spec.name = "things"
  spec.child_template = not spec.children and { behavior = "thing" .. defined } or nil
  for _, child in ipairs(spec.children or {}) do
    child.behavior = "thing" .. defined
  end
  S.start_shared(spec)
  return dozor.ref("things", "a")
end

--- Runs `fn(self, argument)` as an operation of an entity with these fields.
local function run_in(fields, fn, options)
  fields.run = fn
  fields.get = function(self) return self end
  return start(fields, options)
end

local function wallets() S.start_shared { name = "wallets", child_template = { behavior = "wallet" } } end
local function wallet(id) return dozor.ref("wallets", id) end
local function thing(id) return dozor.address("things", id or "a") end
local function parked() return store.call("list_messages", 0, true, "", 0, "\255") end
local function logged() return core.sim_logged() or "" end

local function await_sleep(address) test.eventually(function() return not dozor.whereis(address) end, 2 * MINUTE) end

--- Returns the error that has crashed the entity.
local function crash_of(fn, ...)
  local err = test.raises("call_failed", fn, ...)
  return err.reason.message
end

local function contains(text, part)
  if not text:find(part, 1, true) then test.equal(text, "... " .. part .. " ...") end
end

-- The state

test("each entity has its own copy of the class's fields, which survive a crash", function()
  test.expect_crash "a planned crash"
  wallets()
  wallet("a"):deposit(5)
  test.equal(wallet("a"):withdraw(2), 3)
  test.raises("a planned crash in a", function() wallet("a"):crash() end)
  test.equal(wallet("a"):get(), { balance = 3, currency = "EUR", log = { -2 } })
  test.equal(wallet("b"):get(), { balance = 0, currency = "EUR", log = {} })
end)

test("a field can be set to nil and back, also one with an initial value", function()
  local a = run_in({ name = "x", note = dozor.none }, function(self, fields)
    self.name = fields.name
    self.note = fields.note
  end)
  a:run { note = "n" }
  dozor.kill(dozor.whereis(thing()))
  test.equal(a:get(), { note = "n" })
  a:run { name = "y" }
  test.equal(a:get(), { name = "y" })
end)

test("an undeclared name, the id and an operation cannot be used as fields", function()
  test.expect_crash "entity_test.lua"
  local mistakes = {
    ["has no field 'balnce'; did you mean 'balance'?"] = function(self) return self.balnce end,
    ["has no field 'ballance'; did you mean 'balance'?"] = function(self) self.ballance = 1 end,
    ["has no field 'colour'; declare it in the class"] = function(self) self.colour = 1 end,
    ["self.id is read-only"] = function(self) self.id = "b" end,
    ["'get' is an operation"] = function(self) self.get = 1 end,
  }
  run_in({ balance = 0 }, function(self, text) return (mistakes[text](self)) end)
  for text in pairs(mistakes) do
    contains(crash_of(function() dozor.ref("things", text):run(text) end), text)
  end
end)

test("dozor.none cannot be saved", function()
  test.expect_crash "dozor.none"
  local a = run_in({ owner = "ann" }, function(self) self.owner = dozor.none end)
  contains(crash_of(a.run, a), "state.owner: dozor.none only declares a field")
end)

test("a class inherits fields and operations", function()
  local Base = { count = 0 }
  Base.__index = Base
  function Base:add() self.count = self.count + self.step return self.count end
  local a = start(setmetatable({ step = 2 }, Base))
  test.equal({ a:add(), a:add() }, { 2, 4 })
end)

test("an entity sleeps after a minute, and loses only its unsaved fields", function()
  local a = run_in({ saved = 0, cached = 0 }, function(self)
    self.saved = self.saved + 1
    self.cached = self.cached + 1
    return { self.saved, self.cached }
  end, { unsaved = { "cached" } })
  a:run()
  dozor.sleep(MINUTE - 1000)
  test.equal(a:run(), { 2, 2 })
  test.equal(a:get(), { saved = 2 })
  dozor.sleep(MINUTE + 1000)
  test.equal(dozor.whereis(thing()), nil)
  test.equal(a:run(), { 3, 1 })
end)

test("the supervisor's idle timeout takes precedence", function()
  start({ ping = function() end }, nil, { idle_timeout_ms = "infinity" }):ping()
  dozor.sleep(HOUR)
  assert(dozor.whereis(thing()))
end)

test("the callbacks get self first", function()
  local seen = {}
  local a = run_in({ n = 0 }, function(self) self.n = self.n + 1 end, {
    init = function(self, id) table.insert(seen, { "init", self.n, self.id, id }) end,
    restored = function(self) table.insert(seen, { "restored", self.n }) end,
    terminate = function(self, reason) table.insert(seen, { "terminate", self.n, reason }) end,
    handle_info = function(self, message) self.n = self.n + message end,
  })
  a:run()
  dozor.send(thing(), 10)
  test.equal(a:get().n, 11)
  await_sleep(thing())
  a:get()
  test.equal(seen, { { "init", 0, "a", "a" }, { "terminate", 11, "idle" }, { "init", 0, "a", "a" }, { "restored", 11 } })
end)

test("upgrade converts the saved fields, and cannot set an undeclared one", function()
  test.expect_crash "upgrade sets 'cnets'"
  local behavior = dozor.entity({ cents = 0 }, { version = 2, upgrade = function(saved) saved.cents = saved.euros * 100 end })
  local saved = { euros = 2 }
  behavior.upgrade(saved, 1)
  test.equal(saved.cents, 200)
  behavior = dozor.entity({ cents = 0 }, { version = 2, upgrade = function(old) return { cnets = old.euros } end })
  test.raises("upgrade sets 'cnets', which is not a saved field; did you mean 'cents'?", behavior.upgrade, { euros = 2 }, 1)
end)

test("a mistake in a class or its options is refused at once", function()
  local function class() return { balance = 0, deposit = function() end } end
  for text, options in pairs {
    ["unknown key 'acepts'; did you mean 'accepts'?"] = { acepts = {} },
    ["has no operation 'depost'; did you mean 'deposit'?"] = { accepts = { depost = true } },
    ["options.accepts.deposit: unknown key 'minimun'"] = { accepts = { deposit = { minimun = 1 } } },
    ["created_by[1]: the class has no operation 'open'; the operations are deposit"] = { created_by = { "open" } },
    ["at least one operation"] = { created_by = {} },
    ["has no field 'balanse'; did you mean 'balance'?"] = { unsaved = { "balanse" } },
    ["options.unsaved must be a list of fields"] = { unsaved = { balance = true } },
    ["options.init must be a function"] = { init = {} },
  } do
    test.raises(text, dozor.entity, class(), options)
  end
  test.raises("must end with `return dozor.entity(Class)`", dozor.behaviors.register, "bare", class())
  for _, name in ipairs { "init", "restored", "before_move", "handle_info" } do
    test.raises(("the method '%s' is an operation"):format(name), dozor.entity, { [name] = print })
  end
  test.raises("self.id is the entity's id", dozor.entity, { id = "" })
  test.raises("class.on.click: a function cannot be sent", dozor.entity, { on = { click = print } })
  test.raises("balanse", dozor.behaviors.register, "indexed", dozor.entity(class(), { indexes = { { "balanse" } } }))
end)

-- Operations

test("a call, a cast and a durable message reach the same operation, with their context", function()
  local contexts = {}
  local a = run_in({ sum = 0 }, function(self, n, context)
    self.sum = self.sum + n
    contexts[n] = type(context) == "table" and context.attempt or type(context)
  end)
  test.equal(dozor.call(thing(), { run = 1 }), nil)
  dozor.cast(thing(), { run = 2 })
  dozor.enqueue(thing(), { run = 4 })
  test.eventually(function() return a:get().sum == 7 end)
  test.equal(contexts, { "string", "nil", [4] = 1 })
end)

test("an operation that returns a second result crashes, and changes nothing", function()
  test.expect_crash "second result"
  local a = run_in({ n = 0 }, function(self)
    self.n = 1
    return nil, "refused"
  end)
  contains(crash_of(a.run, a), "the operation 'run' has returned a second result")
  test.equal(a:get().n, 0)
end)

test("a crash report has the operation's line", function()
  test.expect_crash "a planned crash"
  wallets()
  local err = test.raises("call_failed", function() wallet("a"):crash() end)
  contains(err.reason.traceback, "wallet.lua:")
end)

test("a call for an unknown operation fails, and the entity lives on", function()
  wallets()
  wallet("a"):get()
  local pid = dozor.whereis(dozor.address("wallets", "a"))
  local err = test.raises("has no operation 'depsit'; did you mean 'deposit'?", function() wallet("a"):depsit(1) end)
  test.equal(err.code, "unhandled_call")
  for _, message in ipairs { 1, {}, { "get" }, { get = true, deposit = 1 } } do
    test.raises('must be "operation" or { operation = argument }', dozor.call, pid, message)
  end
  assert(dozor.alive(pid))
end)

test("an unknown cast and a message without handle_info fail a test", function()
  wallets()
  dozor.cast(dozor.address("wallets", "a"), { depsit = 1 })
  dozor.send(dozor.address("wallets", "a"), { type = "alarm", name = "note", message = { deposit = 5 } })
  test.equal(wallet("a"):get().balance, 0)
  local count, report = core.take_crashes()
  test.equal(count, 2)
  contains(report, "did you mean 'deposit'?")
end)

test("a durable message for an unknown operation waits for code that has it", function()
  local old = start { log = {}, note = function(self, text) table.insert(self.log, text) end }
  dozor.enqueue(thing(), { shout = "first" })
  test.eventually(function() return core.take_crashes() > 0 end)
  test.expect_crash "has no operation 'shout'"
  dozor.sleep(HOUR)
  test.equal({ parked()[1].attempts, parked()[1].cause:match "has no operation 'shout'" }, { 0, "has no operation 'shout'" })
  old:note "healthy"
  local behavior = dozor.behaviors.get("thing" .. defined)
  local entity = behavior["\nentity"]
  entity.operations.shout = entity.operations.note -- as after a reload
  entity.operations.get = { run = function(self) return self.log end }
  dozor.kill(dozor.whereis(thing()))
  old:get()
  dozor.sleep(100)
  test.equal(old:get(), { "healthy", "first" })
end)

-- Refusals

test("a refusal reaches the caller, and leaves the process alive and the store empty", function()
  wallets()
  local err = test.raises("insufficient_funds", function() wallet("a"):withdraw(1) end)
  test.equal({ err.code, err.message, err.is_reply }, { "insufficient_funds", "insufficient funds", true })
  local pid = dozor.whereis(dozor.address("wallets", "a"))
  test.raises("insufficient_funds", dozor.call, dozor.address("wallets", "a"), { withdraw = 1 })
  test.raises("insufficient_funds", dozor.call, pid, { withdraw = 1 }, { id = "w1" })
  test.equal(test.raises("the argument must be at least 1", function() wallet("a"):deposit(0) end).code, "invalid_input")
  wallet("a"):get()
  assert(dozor.alive(pid))
  await_sleep(dozor.address("wallets", "a"))
  test.eventually(function() return not store.call("read", "wallets/a") end)
end)

test("a refusal saves nothing that init has done, but the next operation does", function()
  local a = start({
    opened_at = dozor.none,
    expire = function(self) self.opened_at = 0 end,
    get = function(self) return self end,
    refuse = function() return dozor.reject "no" end,
  }, {
    init = function(self)
      self.opened_at = dozor.wall_ms()
      dozor.set_alarm("expire", 5000)
    end,
  })
  test.raises("no", a.refuse, a)
  await_sleep(thing())
  test.eventually(function() return not store.call("read", "things/a") end)
  assert(a:get().opened_at > 0)
  dozor.sleep(5100)
  test.equal(dozor.query("things")[1].state.opened_at, 0)
end)

test("a listed entity saves the alarm of init without any message", function()
  local ticks = 0
  start({ tick = function() ticks = ticks + 1 end }, { init = function() dozor.set_alarm("tick", { cron = "@hourly" }) end },
    { children = { { id = "a" } } })
  dozor.sleep(3 * HOUR)
  test.equal(ticks, 3)
end)

test("an entity that becomes always on saves the alarm of init, although it has only refused", function()
  local ticks = 0
  local class = { tick = function() ticks = ticks + 1 end, refuse = function() return dozor.reject "no" end }
  local a = start(class, { init = function() dozor.set_alarm("tick", 1000) end })
  test.raises("no", a.refuse, a)
  S.ensure_child("things", "a")
  dozor.sleep(2000)
  test.equal(ticks, 1)
end)

test("an operation that refuses after a change crashes, even if it forgets to return", function()
  test.expect_crash "a refusal must change nothing"
  local changes = {
    ["has changed the field 'items'"] = function(self) table.insert(self.items, 1) end,
    ["has changed an alarm"] = function() dozor.set_alarm("get", 1000) end,
    ["has enqueued a message"] = function() dozor.queue("things", "other"):get() end,
    ["has called dozor.forget"] = function() dozor.forget() end,
  }
  run_in({ items = {} }, function(self, text)
    dozor.reject "no"
    changes[text](self)
    return "done"
  end)
  for text in pairs(changes) do
    contains(crash_of(function() dozor.ref("things", text):run(text) end), "refuses with 'no', but " .. text)
    local record = store.call("read", "things/" .. text)
    assert(not record or not (record.value or record.alarms))
  end
  test.equal(store.call("count_messages", "things/other"), 0)
end)

test("a table whose keys have only changed their order counts as unchanged", function()
  local set = {} -- with few keys, the order can stay the same by chance
  for word in ("a b c d e f type pairs error print name code table insert floor sleep"):gmatch "%S+" do set[word] = 1 end
  local a = run_in({ set = set }, function(self)
    local before = core.pack(self.set)
    for i = 1, 100 do self.set["k" .. i] = true end
    for i = 1, 100 do self.set["k" .. i] = nil end
    return dozor.reject(core.pack(self.set) == before and "same_order" or "reordered")
  end)
  local codes = {}
  for i = 1, 20 do
    codes[select(2, pcall(a.run, dozor.ref("things", "id" .. i))).code] = true
  end
  test.equal({ codes.reordered, codes.call_failed }, { true })
  for i = 1, 20 do
    dozor.ref("things", "id" .. i):get()
  end
  test.equal(dozor.count "things", 0)
end)

test("refusals and changes that share a commit stay apart", function()
  wallets()
  wallet("a"):deposit(10)
  local outcomes = {}
  for i, cents in ipairs { 4, 7, 4, 3, 2 } do
    dozor.spawn(function()
      local ok, result = pcall(function() return wallet("a"):withdraw(cents) end)
      outcomes[i] = ok and result or result.code
    end)
  end
  test.eventually(function() return outcomes[5] end)
  test.equal(outcomes, { 6, "insufficient_funds", 2, "insufficient_funds", 0 })
  test.equal(dozor.query("wallets")[1].state.log, { -4, -4, -2 })
end)

test("a refused durable message is retried without a crash, and holds up only its own sender", function()
  wallets()
  local sender = run_in({}, function()
    dozor.queue("wallets", "w"):note "before"
    dozor.queue("wallets", "w"):withdraw(5)
    dozor.queue("wallets", "w"):note "after"
  end)
  wallet("w"):get()
  local pid = dozor.whereis(dozor.address("wallets", "w"))
  sender:run()
  dozor.queue("wallets", "w"):note "other"
  dozor.sleep(14000) -- the fourth attempt is due after 7 to 13.5 s, and the fifth after at least 15 s
  test.equal(wallet("w"):get().log, { "before", "other" })
  test.equal({ parked()[1].attempts, parked()[1].cause }, { 4, "refused with insufficient_funds: insufficient funds" })
  wallet("w"):deposit(5)
  test.eventually(function() return #wallet("w"):get().log == 4 end, 13000)
  test.equal(wallet("w"):get().log, { "before", "other", -5, "after" })
  assert(dozor.alive(pid))
end)

test("a refused cast is logged, and its repeats are counted", function()
  wallets()
  for _ = 1, 10 do dozor.cast(dozor.address("wallets", "a"), { withdraw = 1 }) end
  wallet("a"):get()
  test.equal(select(2, logged():gsub("insufficient_funds", "")), 1)
  dozor.sleep(5001)
  dozor.cast(dozor.address("wallets", "a"), { withdraw = 1 })
  wallet("a"):get()
  contains(logged(), "dropped=10")
end)

test("the refusal of a nested call refuses the operation, and an error of dozor crashes it", function()
  test.expect_crash "has no operation 'withdrw'"
  wallets()
  local a = run_in({}, function(_, name)
    local other = dozor.ref("wallets", "w", { retry = false })
    return other[name](other, 5)
  end)
  test.equal(test.raises("insufficient funds", a.run, a, "withdraw").code, "insufficient_funds")
  contains(crash_of(a.run, a, "withdrw"), "did you mean 'withdraw'?")
end)

test("with created_by, an entity exists from a creating operation until it is forgotten", function()
  local a = start({
    name = dozor.none,
    open = function(_, allow) if not allow then return dozor.reject "no" end end,
    rename = function(self, name) self.name = name end,
    close = function() dozor.forget() end,
  }, { created_by = { "open" }, init = function() dozor.set_alarm("close", 24 * HOUR) end })
  test.raises("no", a.open, a, false)
  test.equal(test.raises("a does not exist", a.rename, a, "x").code, "not_found")
  dozor.queue("things", "a"):rename "early"
  dozor.sleep(5000)
  test.equal(dozor.count "things", 0)
  a:open(true)
  test.equal(dozor.count "things", 1)
  test.eventually(function() return dozor.query("things")[1].state.name == "early" end)
  a:close()
  test.raises("not_found", a.rename, a, "x")
  await_sleep(thing())
  test.equal(dozor.count "things", 0)
end)

-- Alarms

test("an alarm runs the operation with its name, or its own message", function()
  local a = start {
    log = {},
    get = function(self) return self.log end,
    note = function(self, text, alarm) table.insert(self.log, { text, alarm.name }) end,
    plan = function()
      dozor.set_alarm("note", 1000)
      dozor.set_alarm("later", HOUR, { note = "delayed" })
      return dozor.get_alarm("later").message
    end,
  }
  test.equal(a:plan(), { note = "delayed" })
  dozor.sleep(HOUR + 2000)
  test.equal(a:get(), { { nil, "note" }, { "delayed", "later" } })
end)

test("a schedule keeps its message through retries, and takes a new one", function()
  local seen, is_open = {}, false
  local a = start {
    plan = function(_, text) dozor.set_alarm("report", { cron = "@hourly" }, { send = text }) end,
    send = function(_, text)
      table.insert(seen, text)
      if not is_open then return dozor.reject "closed" end
    end,
  }
  a:plan "old"
  test.eventually(function() return #seen == 3 or dozor.sleep(500) end, 2 * HOUR)
  local pid = dozor.whereis(thing())
  test.equal(require("dozor.inspect.alarms").totals().examples[1].cause, "closed: closed")
  is_open = true
  test.eventually(function() return #seen == 4 end)
  assert(dozor.alive(pid))
  a:plan "new"
  dozor.sleep(HOUR)
  test.equal(seen, { "old", "old", "old", "old", "new" })
end)

test("set_alarm refuses an unknown operation and an invalid argument", function()
  local a = run_in({ expire = function() end }, function(_, arguments)
    return select(2, pcall(dozor.set_alarm, arguments[1], 1000, arguments[2])).message
  end, { accepts = { expire = { type = { "null", "integer" } } } })
  contains(a:run { "expires" }, "has no operation 'expires'; did you mean 'expire'?")
  contains(a:run { "x", { exprie = 1 } }, "did you mean 'expire'?")
  contains(a:run { "x", { expire = "1" } }, "the argument must be null or an integer")
end)

test("cancel_alarm and get_alarm fail a test for a near miss", function()
  local a = run_in({ expire = function() end }, function(_, name) return { dozor.cancel_alarm(name), dozor.get_alarm(name) } end)
  for _, name in ipairs { "expire", "expire-7", "reminder" } do
    test.equal(a:run(name), { false })
  end
  test.equal(core.take_crashes(), 0)
  a:run "expiry"
  a:run "rnu"
  local count, report = core.take_crashes()
  test.equal(count, 4)
  contains(report, "has no alarm 'expiry'; did you mean 'expire'?")
end)

test("a saved alarm whose operation is gone fails, and is reported", function()
  test.expect_crash "has no operation 'expire'"
  local a = run_in({ expire = function() end }, function() dozor.set_alarm("expire", 1000) end)
  a:run()
  dozor.behaviors.get("thing" .. defined)["\nentity"].operations.expire = nil -- as after a reload
  dozor.sleep(10000)
  contains(require("dozor.inspect.alarms").totals().examples[1].cause, "has no operation 'expire'")
end)

-- What happens outside operations

test("what restored changes is saved by the next operation, and is not blamed on a refusal", function()
  local a = run_in({ starts = 0, n = 0 }, function(self, n)
    if not n then return dozor.reject "no" end
    self.n = n
  end, { restored = function(self) self.starts = self.starts + 1 end })
  a:run(1)
  await_sleep(thing())
  test.equal(test.raises("no", a.run, a).code, "no")
  a:get()
  test.equal(dozor.query("things")[1].state, { starts = 1, n = 1 })
end)

test("neither handle_info nor reply_error creates an entity", function()
  local a = start({
    n = 0,
    open = function(_, _, from) return dozor.reply_error(from, { code = "closed" }) end,
    get = function(self) return self end,
  }, { created_by = { "open" }, handle_info = function(self) self.n = 1 end })
  dozor.send(thing(), "tick")
  test.raises("closed", a.open, a)
  test.raises("not_found", a.get, a)
  test.equal(dozor.count "things", 0)
end)

test("an entity without a supervisor refuses like any other", function()
  local pid = dozor.spawn "wallet"
  test.raises("insufficient_funds", dozor.call, pid, { withdraw = 1 })
  test.equal(dozor.call(pid, { deposit = 2 }), 2)
  test.raises("insufficient_funds", dozor.call, pid, { withdraw = 3 })
end)

--- Defines a durable behaviour that is not an entity, and whose handlers refuse while `is_closed()`.
local function start_gate(durable, is_closed)
  local function handle(message, state)
    if message == "change first" then state.n = 100 end
    if is_closed() then return dozor.reject "closed" end
    state.n = state.n + 1
  end
  defined = defined + 1
  dozor.behaviors.register("gate" .. defined, {
    durable = durable,
    init = function() return { n = 0, loads = 0 } end,
    restored = function(state) state.loads = state.loads + 1 end,
    handle_cast = handle,
    handle_info = handle,
    handle_call = function(message, state)
      if message == "alarm" then dozor.set_alarm("ring", 0) end
      if message == "alarm" or message == "get" then return state.n end
      return handle(message, state)
    end,
  })
  S.start_shared { name = "things", child_template = { behavior = "gate" .. defined } }
end

for form, durable in pairs { ["durable = true"] = true, ["a list of durable fields"] = { "n", "loads" } } do
  test("a refused message or alarm is retried in a behaviour with " .. form, function()
    local refusals = 0
    start_gate(durable, function()
      refusals = refusals + 1
      return refusals <= 4
    end)
    dozor.enqueue(thing(), "add")
    dozor.call(thing(), "alarm")
    test.eventually(function() return dozor.call(thing(), "get") == 2 end, HOUR)
  end)

  test("a refusal changes nothing in a behaviour with " .. form, function()
    local is_closed = false
    start_gate(durable, function() return is_closed end)
    dozor.cast(thing(), "add")
    test.equal(dozor.call(thing(), "get"), 1)
    is_closed = true
    test.expect_crash "has changed the field 'n'"
    contains(crash_of(dozor.call, thing(), "change first"), "dozor.reply_error")
    contains(crash_of(dozor.call, dozor.spawn("gate" .. defined), "change first"), "a refusal must change nothing")
    test.raises("closed", dozor.call, thing(), "add") -- the change of `restored` does not count
    test.equal(dozor.call(thing(), "get"), 1)
  end)
end

local function start_counter()
  local Counter = { count = 0 }
  function Counter:add() self.count = self.count + 1 end
  function Counter:get() return { self.count } end
  return start(Counter, { handle_info = function(self) self.count = self.count + 10 end })
end

test("whatever takes an address takes a reference", function()
  local a, b = start_counter(), dozor.queue("things", "b")
  test.restore(b, { state = { count = 100 } })
  for _, reference in ipairs { a, b } do
    test.equal(dozor.whereis(reference), nil)
    dozor.call(reference, "add") -- through the router
    dozor.call(reference, "add")
    dozor.call(reference, "add", { retry = true })
    dozor.cast(reference, "add")
    dozor.enqueue(reference, "add")
    dozor.send(reference, "ten")
    dozor.send_after(1, reference, "ten")
  end
  test.eventually(function()
    local replies = dozor.call_all({ a, b }, "get", { retry = true })
    return replies[a][1] == 25 and replies[b][1] == 125
  end)
  test.equal(dozor.whereis(a), assert(dozor.whereis(thing())))
  test.equal(test.raises("unhandled_call", dozor.call, a, "nothing").dest, thing())
  test.raises("dests must be a list", dozor.call_all, a, "add")
end)

test("a workflow's call and enqueue take a reference", function()
  local counter = start_counter()
  dozor.behaviors.register("adding", dozor.workflow {
    run = function(flow)
      flow.call("first", flow.ref("things", "a"), "add")
      flow.enqueue("second", dozor.ref("things", "a"), "add")
    end,
  })
  S.start_shared { name = "addings", child_template = { behavior = "adding" } }
  dozor.ref("addings", "1"):start()
  test.eventually(function() return counter:get()[1] == 2 end)
end)

test("a reference with a request id is not taken as an address", function()
  start_counter()
  for _, send in ipairs { dozor.call, dozor.cast, dozor.enqueue } do
    test.raises("a reference with a request id", send, dozor.ref("things", "a", { id = "once" }), "add")
  end
end)

test("a refusal in before_move does not delay the move", function()
  local a = run_in({}, function() end, { before_move = function() return dozor.reject "no" end })
  a:run()
  local began = dozor.now()
  S.restart_child("things", "a")
  assert(dozor.now() - began < 1000)
end)

test("an alarm from init does not count against the refusal of an entity without a supervisor", function()
  local options = { init = function() dozor.set_alarm("refuse", HOUR) end }
  dozor.behaviors.register("ringing", dozor.entity({ refuse = function() return dozor.reject "no" end }, options))
  test.raises("no", dozor.call, dozor.spawn "ringing", "refuse")
end)

test("an entity stays awake until it has ended its last monitor of a group", function()
  local class = { ignore = function(_, group) return dozor.groups.demonitor(group) end, pid = function() return dozor.self() end }
  local function init()
    for _, group in ipairs { "tea", "tea", "coffee" } do dozor.groups.monitor(group) end
  end
  dozor.behaviors.register("lounge", dozor.entity(class, { init = init }))
  dozor.supervisor.start_shared { name = "lounges", child_template = { behavior = "lounge" } }

  local lounge = dozor.ref("lounges", "a")
  local pid = lounge:pid()
  for _, group in ipairs { "tea", "coffee" } do
    dozor.sleep(130000)
    test.equal(dozor.alive(pid), true)
    lounge:ignore(group)
  end
  dozor.sleep(130000)
  test.equal(dozor.alive(pid), false)
end)
