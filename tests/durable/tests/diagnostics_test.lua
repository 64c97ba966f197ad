--- diagnostics_test.lua - mistakes in saved state, queries, times and names are reported. Run: dozor test tests/durable

local core = require "dozor.core"
local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"

local S, json = dozor.supervisor, dozor.json

local Lines = { __metatable = "protected" }
Lines.__index = Lines
function Lines:add(item) self[#self + 1] = item return #self end
local function lines() return setmetatable({}, Lines) end

local count, turn = 0, nil

--- Registers a behaviour whose calls run the function `turn`, and returns its name.
local function register(behavior)
  count = count + 1
  behavior.init = behavior.init or function() return {} end
  behavior.handle_call = function(_, state) return turn(state) or true end
  dozor.behaviors.register("probe" .. count, behavior)
  return "probe" .. count
end

local function start(behavior) S.start_shared { name = "carts", child_template = { behavior = register(behavior) } } end

local function run(fn, id)
  turn = fn
  return dozor.call(dozor.address("carts", id or "a"), true, { retry = true })
end

local function restart() S.restart_child("carts", "a") end

local function contains(text, part) assert(text:find(part, 1, true), ("%q is not in %q"):format(part, text)) end

local function refused(part, fn, ...) contains(test.raises("bad_argument", fn, ...).message, part) end

--- Returns the warnings that this worker logs while `fn` runs.
local function warnings_of(fn)
  local log, texts = require "dozor.log", {}
  local warn = log.warn
  log.warn = function(text) texts[#texts + 1] = text end
  local ok, err = pcall(fn)
  log.warn = warn
  assert(ok, err)
  return texts
end

-- ------------------------------------------------------------------------------------------------------------------ metatables

for _, durable in ipairs { true, { "lines", "deep", "tags" } } do
  local name = durable == true and "durable = true" or "a list of fields"
  local function init() return { lines = lines(), deep = { { lines = lines() } }, tags = json.list() } end

  test("with " .. name .. ", the metatables of the initial state come back after a restore", function()
    local in_restored
    start { durable = durable, init = init, restored = function(cart) in_restored = cart.lines.add end }
    local function add(cart) return { cart.lines:add "tea", cart.deep[1].lines:add "milk" } end
    test.equal(run(add), { 1, 1 })
    restart()
    test.equal(run(add), { 2, 2 })
    assert(in_restored)
    run(function(cart) cart.lines, cart.deep = lines(), nil end)
    restart()
    test.equal(run(function(cart) return { cart.lines:add "tea", cart.deep == nil } end), { 1, true })
  end)

  test("with " .. name .. ", a list of the initial state stays a list when it is emptied or replaced", function()
    start { durable = durable, init = init }
    local function tags(cart) return json.encode(cart.tags) end
    run(function(cart) cart.tags[1] = "new" end)
    restart()
    run(function(cart) cart.tags[1] = nil end)
    test.equal(run(tags), "[]")
    run(function(cart) cart.tags = {} end)
    test.equal(run(tags), "[]")
  end)
end

test("lists, errors, and whatever is not saved may have metatables and occur twice", function()
  start { durable = { "list", "err" } }
  run(function(cart)
    cart.list, cart.err = json.decode "[[], [1]]", select(2, pcall(dozor.sleep, "long"))
    cart.alias, cart.object = cart.list, lines()
  end)
  test.equal(core.take_crashes(), 0)
end)

test("a workflow saves no table twice", function()
  dozor.behaviors.register("nested", dozor.workflow {
    run = function(flow, order)
      order.again = order.lines
      flow.step("fail", function() error "not yet" end, { max_attempts = 2 })
    end,
  })
  S.start_shared { name = "orders", child_template = { behavior = "nested" } }
  dozor.call(dozor.address("orders", "a"), { start = { lines = { { 1 } } } })
  test.eventually(function() return dozor.call(dozor.address("orders", "a"), "get").workflow.status == "failed" end, 10000)
  test.equal(core.take_crashes(), 0)
end)

-- ----------------------------------------------------------------------------------------------------------------------- names

test("a misspelt durable field is reported once, when a handler sets its namesake", function()
  start { durable = { "sesion", "name", "token" }, init = function() return { token = 1, tokens = 2 } end }
  test.equal(warnings_of(function() run(function(cart) cart.time, cart.token = 1, nil end) end), {})
  local texts = warnings_of(function()
    for _, id in ipairs { "a", "a", "b" } do run(function(cart) cart.session = 1 end, id) end
  end)
  test.equal(#texts, 1)
  contains(texts[1], "'sesion' is not set, but a similar field is; did you mean 'session'?")
end)

test("an error about a misspelt supervisor suggests the right one", function()
  start { durable = true }
  local wrong, hint = dozor.address("catrs", "a"), "did you mean 'carts'?"
  contains(test.raises("supervisor_not_found", dozor.call, wrong, 1).message, hint)
  contains(test.raises("supervisor_not_found", dozor.count, "catrs").message, hint)
  contains(test.raises("supervisor_not_found", S.children, "catrs").message, hint)
  dozor.enqueue(wrong, 1)
  local function parked() return store.call("list_messages", 0, true, "", 0, "\255")[1] end
  test.eventually(parked, 10000)
  contains(parked().cause, hint)
  S.start_shared { name = "catrs", child_template = { behavior = register { durable = true, handle_cast = function() end } } }
  test.eventually(function() return not parked() end, 10000)
end)

-- --------------------------------------------------------------------------------------------------------------------- queries

local function where(field) return { { field, "=", 1 } } end

test("a query or an index on a field that is not saved is refused", function()
  start { durable = { "status", "address" } }
  refused("did you mean 'status'?", dozor.count, "carts", where "stauts")
  run(function(cart) cart.status, cart.online = 1, 1 end)
  refused('fields: address, status, got "online"', dozor.query, "carts", { where = where "online" })
  refused("did you mean 'address'?", dozor.query, "carts", { order_by = "adress.city" })
  test.equal(dozor.count("carts", where "address.city"), 0)
  refused("did you mean 'status'?", register, { durable = { "status" }, indexes = { { "stauts" } } })
end)

test("a query may use the fields of any behaviour of its supervisor", function()
  local children = { { id = "plain", behavior = register {} } }
  for _, field in ipairs { "x", "y" } do table.insert(children, { id = field, behavior = register { durable = { field } } }) end
  S.start_shared { name = "carts", children = children }
  test.equal({ dozor.count("carts", where "x"), dozor.count("carts", where "y") }, { 0, 0 })
  refused("fields: x, y,", dozor.count, "carts", where "z")
end)

test("a query may use a field that only other code has saved", function()
  start { durable = { "old" } }
  run(function(cart) cart.old = 2 end, "b")
  run(function(cart) cart.old = nil end, "c")
  S.stop "carts"
  start { durable = { "new" } }
  test.equal(dozor.count("carts", where "old"), 0)
  test.equal(dozor.query("carts", { order_by = "old" })[1].id, "b")
end)

test("a field that no list declares is compared with a record, and gives one warning", function()
  start { durable = true }
  run(function(cart) cart.status, cart.address, cart.items = 2, { city = 2 }, 2 end, "b")
  run(function(cart) cart.item = 2 end, "a")
  local texts = warnings_of(function()
    for _, field in ipairs { "status", "paid", "item", "address.ctiy", "address.ctiy" } do
      test.equal(dozor.count("carts", where(field)), 0)
    end
    S.stop "carts"
    test.equal(dozor.count("carts", where "stauts"), 0)
  end)
  test.equal(texts, {
    "a query uses the field 'address.ctiy', which no record has; did you mean 'address.city'?",
    "a query uses the field 'stauts', which no record has; did you mean 'status'?",
  })
end)

-- ----------------------------------------------------------------------------------------------------------------------- times

local YEAR = 365 * 86400000

test("a time that can only be in the wrong unit is refused", function()
  start { durable = true, handle_info = function() end }
  local now = dozor.wall_ms()
  run(function()
    refused("not seconds", dozor.set_alarm, "x", { at = now / 1000 + 60 })
    refused("not a time since 1970", dozor.set_alarm, "x", now + 60000)
    refused("not seconds", dozor.set_alarm, "x", now / 1000 + 60 - now)
    for _, when in ipairs { 0, -YEAR, -now, 50 * YEAR, 100 * YEAR, { at = 0 }, { at = now - 30 * YEAR }, { at = now } } do
      dozor.set_alarm("x", when)
    end
  end)
  refused("not a time since 1970", dozor.sleep, now)
  refused("not a time since 1970", dozor.send_after, now, dozor.self(), "late")
end)

test("a workflow cannot sleep or wait for a time since 1970", function()
  local now = dozor.wall_ms()
  test.expect_crash "not a time since 1970"
  dozor.behaviors.register("sleeper", dozor.workflow { run = function(flow) flow[flow.id]("nap", now) end })
  S.start_shared { name = "sleepers", child_template = { behavior = "sleeper" } }
  for _, kind in ipairs { "sleep", "wait" } do
    local sleeper = dozor.ref("sleepers", kind)
    sleeper:start()
    local err = sleeper:await().workflow.error
    test.equal({ err.code, err.message:match "not a time since 1970" }, { "bad_argument", "not a time since 1970" })
  end
end)

-- ----------------------------------------------------------------------------------------------------------------------- exits

--- What the handlers of "match" do before they exit normally.
local before_exit = {
  nothing = function() end,
  change = function(state) state.score = 1 end,
  send = function(_, observer) dozor.send(observer, "sent") end,
  enqueue = function() dozor.enqueue(dozor.address("matches", "other"), { action = "note" }) end,
  default_reason = function(state)
    state.score = 1
    dozor.exit()
  end,
  shutdown = function(state)
    state.score = 1
    dozor.exit { code = "shutdown", cause = "over" }
  end,
  refuse = function(state)
    state.score = 1
    dozor.reject "no"
  end,
  unyieldable = function(state)
    state.score = 1
    string.gsub("x", "x", function() dozor.exit "normal" end)
  end,
}

local function play(message, state)
  if message == "get" then return state.score end
  if message.action == "note" then
    state.score = state.score + 1
    return
  end
  before_exit[message.action](state, message.observer)
  dozor.exit "normal"
end

dozor.behaviors.register("match", {
  durable = true,
  init = function() return { score = 0 } end,
  handle_call = play,
  handle_cast = play,
  handle_info = play,
})

local function start_matches() S.start_shared { name = "matches", child_template = { behavior = "match", restart = "transient" } } end

--- Sends an action to a new match with `dozor[how]`. Returns the number of warnings, and the score that the exit has left.
local function exit_after(how, action)
  local match = dozor.address("matches", how .. " " .. action)
  local warnings = warnings_of(function()
    dozor.call(match, "get")
    pcall(dozor[how], dozor.whereis(match), { action = action, observer = dozor.self() })
    test.eventually(function() return not dozor.whereis(match) end)
  end)
  return { #warnings, dozor.call(match, "get") }
end

test("a normal exit commits the turn of a cast or a message", function()
  start_matches()
  for notes, how in ipairs { "cast", "send" } do
    test.equal({ exit_after(how, "change"), exit_after(how, "default_reason") }, { { 0, 1 }, { 0, 1 } })
    test.equal({ exit_after(how, "send"), dozor.receive(1000) }, { { 0, 0 }, "sent" })
    test.equal(exit_after(how, "enqueue"), { 0, 0 })
    test.eventually(function() return dozor.call(dozor.address("matches", "other"), "get") == notes end)
  end
end)

test("a durable process that a test has spawned sends its messages before a normal exit, too", function()
  dozor.cast(dozor.spawn "match", { action = "send", observer = dozor.self() })
  test.equal(dozor.receive(1000), "sent")
end)

test("an exit discards a turn that has given up or cannot wait, and warns", function()
  start_matches()
  for _, action in ipairs { "shutdown", "refuse", "unyieldable" } do
    test.equal({ action, exit_after("cast", action) }, { action, { 1, 0 } })
  end
end)

test("a normal exit discards a call's turn, and warns only if that loses a change or a message", function()
  start_matches()
  for action, warnings in pairs { nothing = 0, change = 1, send = 1, enqueue = 1 } do
    test.equal({ action, exit_after("call", action) }, { action, { warnings, 0 } })
  end
  test.equal({ dozor.receive(1000) == nil, dozor.call(dozor.address("matches", "other"), "get") }, { true, 0 })
end)

test("idle_timeout_ms warns if the template is a supervisor", function()
  dozor.behaviors.register("empty_tree", function() return { children = {} } end)
  local templates = { { supervisor = { children = {} } }, { supervisor = "empty_tree" }, { behavior = "empty_tree" }, { behavior = "cache" } }
  local counts = {}
  for i, template in ipairs(templates) do
    counts[i] = #warnings_of(function() S.start_shared { name = "idle" .. i, child_template = template, idle_timeout_ms = 100 } end)
  end
  test.equal(counts, { 1, 1, 1, 0 })
end)

test("a command names the node whose supervisor has not replied, and does not just deny that the child exists", function()
  dozor.supervisor.start { name = "busy", children = { { id = "c", behavior = "consumer" } } }
  local request = require "dozor.runtime.request"
  local call = request.call
  function request.call(dest, operation, ...)
    if operation == request.CHILD then error({ code = "timeout" }, 0) end
    return call(dest, operation, ...)
  end

  local is_ok, err = pcall(require("dozor.inspect.find").one, "busy/c")
  request.call = call
  assert(not is_ok and err.message:find("no reply from " .. dozor.node(), 1, true), err.message)
end)
