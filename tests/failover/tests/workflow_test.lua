--- workflow_test.lua - dozor.workflow, on simulated nodes. Run: dozor test tests/failover

local dozor = require "dozor"
local alarms = require "dozor.operate.alarms"
local coordinator = require "dozor.failover.caller.coordinator"
local durable = require "dozor.store.durable"
local store = require "dozor.store.client"
local test = require "dozor.test"

local S = dozor.supervisor
local DAY_MS = 24 * 3600 * 1000

local script -- the `run` of the behaviours below; a test replaces it to deploy new code

local function run(flow, state) return script(flow, state) end

dozor.behaviors.register("scripted", dozor.workflow { run = run, keep_ms = 2 * DAY_MS, indexes = { { "workflow.status" } } })
dozor.behaviors.register("scripted_2", dozor.workflow { run = run, version = 2 })

local deferred
dozor.behaviors.register("stock", {
  durable = { "taken", "notes" },
  init = function() return { taken = 0, notes = {} } end,
  handle_call = function(message, stock, from)
    if message == "get" then return stock end
    if message == "sold out" then return dozor.reply_error(from, { code = "sold_out", left = 0 }) end
    stock.taken = stock.taken + 1
    if message == "defer" then
      deferred = from
      return dozor.NOREPLY
    end
    if message == "reply" then dozor.reply(deferred, "late") end
    return stock.taken
  end,
  handle_cast = function(note, stock) table.insert(stock.notes, note) end,
})

local STOCK = dozor.address("stock", "main")

local function order(id) return dozor.address("orders", id or "1") end
local function get(id) return dozor.call(order(id), "get", { retry = true }) end
local function await(id) return dozor.call(order(id), "await", { retry = true }) end
local function saved() return durable.decode(store.call("read", "orders/1").value).fields end

local function reported() return alarms.totals(1000).examples[1] end

local function define(fn, behavior)
  script = fn
  S.ensure { name = "orders", child_template = { behavior = behavior or "scripted" }, idle_timeout_ms = 1000 }
  S.ensure { name = "stock", child_template = { behavior = "stock" }, keep_ids_ms = 3600000 }
end

local function start(fn, input)
  define(fn)
  return dozor.call(order(), { start = input or {} })
end

local function ended(id, timeout_ms)
  return test.eventually(function()
    dozor.sleep(100)
    local ok, state = pcall(get, id)
    return ok and (state.workflow.status == "done" or state.workflow.status == "failed") and state
  end, timeout_ms)
end

test("a workflow runs its steps, shows its state at each, and deletes its history when it is done", function()
  local started = start(function(flow, state)
    state.taken = flow.call("hold", STOCK, "take")
    state.status = "held"
    state.card = flow.wait "card"
    state.charge = flow.step("charge", function() return { id = flow.id, cents = state.cents } end)
    flow.enqueue("note", STOCK, "paid")
    return "shipped"
  end, { cents = 5 })
  test.equal(started, true)
  test.equal(await(), { cents = 5, taken = 1, status = "held", workflow = { status = "waiting", step = "card" } })
  dozor.call(order(), { start = { cents = 9 } })
  test.equal(get().cents, 5)
  dozor.sleep(5000)
  test.equal({ dozor.whereis(order()), #saved().workflow.dozor_history.steps }, { nil, 2 })
  dozor.call(order(), { signal = "card", value = "4242" })
  test.equal(get().workflow.status ~= "waiting", true)
  local done = { cents = 5, taken = 1, status = "held", card = "4242", charge = { id = "1", cents = 5 } }
  done.workflow = { status = "done", result = "shipped" }
  test.equal({ await(), saved(), dozor.call(STOCK, "get") }, { done, done, { taken = 1, notes = { "paid" } } })
  test.raises("already_finished", dozor.call, order(), { signal = "card" })
end)

test("a short step costs two saves, and get replies while a step runs", function()
  start(function(flow)
    for _ = 1, 20 do flow.step("short", function() end) end
    flow.step("long", function() dozor.sleep(1000) end)
  end)
  dozor.sleep(500)
  local began = dozor.now()
  test.equal({ get().workflow, dozor.now() - began < 5 }, { { status = "running", step = "long" }, true })
  await()
  test.equal(store.call("read", "orders/1").version, 1 + 2 * 21 + 1)
end)

test("a five-step run that is killed at any point ends with the same result and the same keys", function()
  test.expect_crash "killed"
  local real_run, point, kill_at, victim, keys = store.run, 0, 0, nil, nil
  local function pass_point(child)
    point = point + 1
    if point == kill_at then dozor.kill(victim == "helper" and dozor.self() or child or dozor.self()) end
  end
  local function effect(flow, name)
    return flow.step(name, function(key)
      local child = dozor.whereis(order(flow.id))
      pass_point(child)
      keys[name] = keys[name] or key
      test.equal(key, keys[name])
      pass_point(child)
      return name
    end)
  end
  define(function(flow, state)
    state.first = effect(flow, "first")
    state.taken = flow.call("call", dozor.address("stock", flow.id), "take")
    flow.sleep("sleep", 500)
    flow.enqueue("enqueue", dozor.address("stock", flow.id), "note")
    return effect(flow, "last")
  end)
  function store.run(operation) ---@diagnostic disable-line: duplicate-set-field
    local is_watched = operation[1] == "save" and operation.version > 1
    local copy = { unpack(operation) }
    for field, value in pairs(operation) do copy[field] = value end
    if operation[1] == "save" and (is_watched or operation.key:find "^stock/") then pass_point() end
    local result = real_run(copy)
    if operation[1] == "save" then pass_point() end
    return result
  end
  local ok, err = pcall(function()
    local runs = 0
    for _, who in ipairs { "child", "helper" } do
      victim, kill_at = who, 0
      repeat
        point, kill_at, keys, runs = 0, kill_at + 1, {}, runs + 1
        local id = tostring(runs)
        dozor.call(order(id), { start = {} }, { id = "start" })
        test.equal(ended(id), { first = "first", taken = 1, workflow = { status = "done", result = "last" } })
        test.eventually(function() return store.call("count_messages", "stock/" .. id) == 0 end)
        test.equal({ dozor.call(dozor.address("stock", id), "get"), keys.first ~= keys.last }, { { taken = 1, notes = { "note" } }, true })
      until point < kill_at
    end
    test.equal(runs > 50, true)
  end)
  store.run = real_run
  if not ok then error(err, 0) end
end)

test("a failing step is retried with backoff, and raises step_failed after max_attempts", function()
  local times = {}
  start(function(flow, state)
    local ok, err = pcall(flow.step, "flaky", function()
      table.insert(times, dozor.now())
      error "the API is down"
    end, { max_attempts = 3 })
    state.caught = not ok and err.code
    flow.step("slow", function() dozor.sleep "infinity" end, { max_attempts = 2, timeout_ms = 10000 })
  end)
  local waiting = await().workflow
  test.equal({ waiting.status, waiting.step, waiting.failures }, { "waiting", "flaky", 1 })
  local state = ended()
  test.equal({ #times, times[2] - times[1] >= 1000, times[3] - times[2] >= 2000 }, { 3, true, true })
  local failure = state.workflow.error
  test.equal({ state.caught, state.workflow.status, failure.code, failure.step, failure.cause.code },
    { "step_failed", "failed", "step_failed", "slow", "timeout" })
  test.equal(saved().workflow.dozor_history.steps[1].error.cause.message:match "the API is down", "the API is down")
end)

test("a step that keeps failing is also reported during its next attempt", function()
  local attempts, began = 0, dozor.wall_ms()
  start(function(flow)
    flow.step("charge", function()
      attempts = attempts + 1
      assert(attempts == 4, "the API is down")
      dozor.sleep(30000)
    end)
  end)
  repeat dozor.sleep(100) until attempts == 4
  for _ = 1, 20 do
    dozor.sleep(1000)
    test.equal({ reported().count, reported().since < began + 1000 }, { 3, true })
  end
  test.equal({ ended().workflow.status, reported() }, { "done" })
end)

test("a step that keeps failing is reported, and retry ends its pause", function()
  local is_down = true
  start(function(flow)
    flow.step("charge", function() assert(not is_down, "the API is down") end)
    flow.wait "go"
  end)
  dozor.sleep(100000)
  local failing = reported()
  test.equal({ failing.count, failing.cause:match "^the step 'charge'.*the API is down" ~= nil }, { 7, true })
  local row = dozor.query("orders", { where = { { "workflow.failures", ">", 3 } } })[1]
  test.equal({ row.state.workflow.step, row.state.workflow.dozor_history }, { "charge", nil })
  is_down = false
  dozor.call(order(), "retry")
  test.equal({ await().workflow, reported() }, { { status = "waiting", step = "go" } })
  dozor.call(order(), "retry")
  test.equal(await().workflow, { status = "waiting", step = "go" })
end)

test("retry continues a failed workflow from the step that has ended it", function()
  local is_down = true
  start(function(flow)
    local taken = flow.call("hold", STOCK, "take")
    flow.step("ship", function() assert(not is_down, "the API is down") end, { max_attempts = 1 })
    return taken
  end)
  test.equal(ended().workflow.error.code, "step_failed")
  dozor.call(order(), "retry")
  test.equal(await().workflow.status, "failed")
  is_down = false
  dozor.call(order(), "retry")
  test.equal(await().workflow, { status = "done", result = 1 })
  test.raises("already_finished", dozor.call, order(), "retry")
end)

test("flow.call raises a saved reply_error, and retries other failures", function()
  start(function(flow, state)
    local _, err = pcall(flow.call, "refused", STOCK, "sold out")
    state.refusal = { err.code, err.left }
    state.taken = flow.call("early", dozor.address("later", "x"), "take")
    flow.call("uncaught", STOCK, "sold out")
  end)
  local waiting = await().workflow
  test.equal({ waiting.status, waiting.step, waiting.error.code }, { "waiting", "early", "supervisor_not_found" })
  S.ensure { name = "later", child_template = { behavior = "stock" } }
  local state = ended()
  test.equal({ state.refusal, state.taken, state.workflow.error.code }, { { "sold_out", 0 }, 1, "sold_out" })
end)

test("flow.call waits for a slow deferred reply, and reports a lost one", function()
  test.expect_crash "killed"
  start(function(flow, state)
    state.slow = flow.call("slow", STOCK, "defer")
    flow.call("lost", STOCK, "defer")
  end)
  dozor.sleep(40000)
  dozor.call(STOCK, "reply")
  test.eventually(function() return dozor.sleep(100) or get().workflow.step == "lost" end)
  dozor.kill(dozor.whereis(STOCK))
  local state = ended()
  test.equal({ state.slow, state.workflow.error.code, dozor.call(STOCK, "get").taken }, { "late", "outcome_unknown", 3 })
end)

test("flow.call is not repeated once the receiver may have forgotten its id", function()
  define(function(flow) flow.call("hold", STOCK, "take") end)
  dozor.call(STOCK, "take")
  S.stop_child("stock", "main")
  dozor.call(order(), { start = {} })
  dozor.sleep(3600000)
  S.restart_child("stock", "main")
  dozor.sleep(3600000)
  test.equal({ get().workflow.error.code, dozor.call(STOCK, "get").taken }, { "outcome_unknown", 1 })
end)

test("signals are kept in order, before the start too, and a wait times out", function()
  define(function(flow, state)
    for i = 1, 4 do state[i] = flow.wait("item", 60000) end
    state.late = flow.wait "item"
  end)
  test.raises("not_started", dozor.call, order(), { signal = "item" })
  test.raises("not_started", await)
  dozor.sleep(5000)
  test.equal(store.call("read", "orders/1"), false)
  dozor.enqueue(order(), { signal = "item", value = false })
  dozor.enqueue(order(), { signal = "other" })
  dozor.enqueue(order(), { signal = "item" })
  dozor.enqueue(order(), { start = {} })
  dozor.sleep(100)
  dozor.call(order(), { signal = "item", value = { 3 } })
  dozor.sleep(62000)
  dozor.call(order(), { signal = "item", value = "after the timeout" })
  test.equal(await(), { false, true, { 3 }, late = "after the timeout", workflow = { status = "done" } })
end)

test("an enqueued message never fails, and early signals are dropped after a day", function()
  start(function(flow) flow.wait "go" end)
  for _ = 1, 100 do dozor.call(order(), { signal = "other" }) end
  test.raises("too_many_signals", dozor.call, order(), { signal = "other" })
  test.raises("without the field 'workflow'", dozor.call, order "2", { start = { workflow = 1 } })
  test.raises("too_large", dozor.call, order "2", { start = { text = ("x"):rep(600000) } })
  test.raises("too_large", dozor.call, order "2", { start = dozor.json.decode("[" .. ("1e-300,"):rep(2000) .. "0]") })
  test.raises("a workflow takes", dozor.call, order(), "status")
  for _, message in ipairs { { signal = "other" }, { signal = 7 }, "nonsense", { signal = "go", value = ("x"):rep(1000000) }, { signal = "go" } } do
    dozor.enqueue(order(), message)
  end
  dozor.enqueue(order "3", { signal = "go" })
  test.equal(ended().workflow.status, "done")
  test.equal({ store.call("queue_totals", 0).count, dozor.count "orders" }, { 0, 2 })
  dozor.sleep(DAY_MS + 5000)
  test.equal(dozor.count "orders", 1)
end)

test("signals are refused once they fill the record together", function()
  start(function(flow)
    flow.wait "go"
    flow.wait "never"
  end)
  await()
  local large = { signal = "other", value = ("x"):rep(250000) }
  for _ = 1, 3 do dozor.call(order(), large) end
  test.raises("too_large", dozor.call, order(), large)
  dozor.call(order(), { signal = "go" })
  test.equal(await().workflow.step, "never")
  test.raises("too_large", dozor.call, order(), large)
end)

for _, ending in ipairs { "done", "failed" } do
  test("forget waits until the workflow is " .. ending .. ", also through sleep and a kill", function()
    start(function(flow)
      flow.wait "go"
      flow.step("slow", function() dozor.sleep(500) end)
      flow.enqueue("note", STOCK, "last")
      if ending == "failed" then flow.fail "declined" end
    end)
    dozor.enqueue(order(), "forget")
    test.eventually(function() return dozor.count "orders" == 1 and not dozor.whereis(order()) end)
    dozor.call(order(), { signal = "go" })
    dozor.sleep(100)
    test.expect_crash "killed"
    dozor.kill(dozor.whereis(order()))
    test.eventually(function() return dozor.count "orders" == 0 end)
    test.eventually(function() return dozor.call(STOCK, "get").notes[1] end)
    test.equal(dozor.call(STOCK, "get").notes, { "last" })
    test.raises("not_started", get)
  end)
end

test("forget deletes an ended workflow at once, answers a pending await, and leaves nothing before a start", function()
  start(function(flow, state) state.slept = flow.step("slow", function() dozor.sleep(500) return true end) end)
  dozor.call(order(), "forget")
  test.equal(await(), { slept = true, workflow = { status = "done" } })
  test.equal(dozor.count "orders", 0)
  dozor.call(order(), { start = {} })
  ended()
  test.equal(dozor.count "orders", 1) -- the new workflow has not inherited the message
  test.equal(dozor.call(order(), "forget"), true)
  test.equal(dozor.count "orders", 0)
  test.raises("not_started", dozor.call, order(), "forget")
  dozor.enqueue(order(), { signal = "early" })
  test.eventually(function() return dozor.count "orders" == 1 end)
  dozor.enqueue(order(), "forget")
  test.eventually(function() return dozor.count "orders" == 0 end)
end)

test("keep_ms forgets a finished workflow, whose id can then start again with new keys", function()
  start(function(flow) return flow.step("key", function(key) return key end) end)
  local first = await().workflow.result
  dozor.sleep(2 * DAY_MS + 5000)
  test.raises("not_started", get)
  dozor.call(order(), { start = {} })
  test.equal(await().workflow.result ~= first, true)
end)

test("pcall catches neither a suspension nor flow.fail, and results are copies", function()
  start(function(flow, state)
    local list = flow.step("list", function() return {} end)
    table.insert(list, "changed")
    state.slept = pcall(flow.sleep, "nap", 10000)
    state.list = list
    pcall(flow.fail, { code = "declined" })
    state.is_reached = true
  end)
  test.equal(ended(), { slept = true, list = { "changed" }, workflow = { status = "failed", step = "nap", error = { code = "declined" } } })
end)

test("a bug is retried with backoff and reported, until a deployment fixes it", function()
  test.expect_crash "a bug in run"
  local charges, replays = 0, 0
  local function charge(flow) flow.step("charge", function() charges = charges + 1 end) end
  start(function(flow)
    charge(flow)
    replays = replays + 1
    error "a bug in run"
  end)
  dozor.sleep(600000)
  local failure = reported()
  test.equal({ failure.path, failure.cause:match "a bug in run", replays < 15 }, { "orders/1", "a bug in run", true })
  test.equal(await().workflow, { status = "running", step = "charge" })
  script = charge
  test.equal({ ended(nil, 3600000).workflow.status, charges }, { "done", 1 })
end)

test("a replay that does not match its history runs no step", function()
  test.expect_crash "history_mismatch"
  test.expect_crash "was saved"
  test.expect_crash "without the saved step"
  local effects = 0
  local function effect() effects = effects + 1 end
  local function original(flow)
    flow.step("charge", effect)
    flow.call("hold", STOCK, { seats = 1, row = 2 })
    flow.wait "go"
  end
  start(original)
  await()
  for _, changed in ipairs {
    function(flow) pcall(flow.step, "pay", effect) end,
    function(flow) flow.sleep("charge", 1) end,
    function(flow) flow.step("charge", effect) end,
    function(flow) flow.step("charge", effect) flow.step("charge", effect) end,
    function(flow) flow.step("charge", effect) flow.call("hold", STOCK, { seats = 2, row = 2 }) end,
    function(flow) flow.step("charge", effect) flow.wait "go" end,
  } do
    script = changed
    dozor.call(order(), { signal = "go" })
    dozor.sleep(3700000)
    test.equal({ reported().cause:match "^[%w_]+", effects, get().workflow.step }, { "history_mismatch", 1, "go" })
  end
  script = original
  test.equal(ended(nil, 3700000).workflow.status, "done")
end)

test("flow.version is the version that started the workflow", function()
  start(function(flow)
    flow.wait "go"
    return flow.version
  end)
  await()
  S.stop "orders"
  coordinator.call("adopt", { key = "orders/1", behavior = "scripted_2" })
  define(script, "scripted_2")
  for id, version in ipairs { 1, 2 } do
    dozor.call(order(tostring(id)), { start = {} })
    dozor.call(order(tostring(id)), { signal = "go" })
    test.equal(await(tostring(id)).workflow.result, version)
  end
end)

for what, fn in pairs {
  ["state.created"] = function(_, state) state.created = os.time() end,
  ["state.lucky"] = function(_, state) state.lucky = math.random() end,
  ["state.paid"] = function(flow, state) flow.step("pay", function() state.paid = true end) end,
  ["dozor.call outside a step"] = function() pcall(dozor.call, STOCK, "take") end,
  ["dozor.enqueue outside a step"] = function() dozor.enqueue(STOCK, "note") end,
  ["the message of the step 'log'"] = function(flow) flow.enqueue("log", STOCK, dozor.wall_ms()) end,
} do
  test("dozor test catches a run that is not deterministic in " .. what, function()
    test.expect_crash "not_deterministic"
    start(fn)
    local message = test.eventually(function()
      local _, err = pcall(await)
      return err.reason and err.reason.code .. ": " .. err.reason.message or (reported() or {}).cause or dozor.sleep(100)
    end)
    test.equal({ message:match "^[%w_]+", message:find(what, 1, true) ~= nil }, { "not_deterministic", true })
  end)
end

for code, result in pairs { too_large = ("x"):rep(1100000), bad_argument = require("ffi").new "int[2]" } do
  test("a result that cannot be saved fails its step with " .. code, function()
    start(function(flow) flow.step("fetch", function() return result end, { max_attempts = 2 }) end)
    test.equal(ended().workflow.error.cause.code, code)
  end)
end

test("a workflow continues when it is woken after terminate_child", function()
  start(function(flow) flow.sleep("nap", 20000) end)
  await()
  S.terminate_child("orders", "1")
  test.equal(ended(nil, 30000).workflow.status, "done")
end)

test("a loop gets a burst of more than 100 enqueued signals", function()
  start(function(flow)
    for _ = 1, 150 do flow.wait "item" end
  end)
  await()
  for _ = 1, 150 do dozor.spawn(dozor.enqueue, { order(), { signal = "item" } }) end
  test.equal(ended().workflow.status, "done")
end)

test("an enqueued signal that does not fit beside the state is dropped", function()
  start(function(flow) return flow.wait("card", 5000) end, { padding = ("x"):rep(400000) })
  dozor.enqueue(order(), { signal = "card", value = ("y"):rep(400000) })
  test.equal({ ended().workflow, store.call("count_messages", "orders/1") }, { { status = "done" }, 0 })
end)

test("a run that waits outside a step is reported", function()
  test.expect_crash "outside a step"
  start(function(flow)
    flow.step("first", function() end)
    dozor.sleep "infinity"
  end)
  dozor.sleep(60000)
  test.equal(reported().cause, "run has waited for 5 s outside a step")
end)

test("a workflow fails after 1,000 steps", function()
  start(function(flow)
    while true do flow.sleep("again", 0) end
  end)
  local state = ended()
  test.equal({ state.workflow.error.code, #saved().workflow.dozor_history.steps }, { "too_many_steps", 1000 })
end)

test("a deadline that has passed ends a sleep or a wait at once, but an earlier signal is still taken", function()
  start(function(flow, state)
    flow.wait "go"
    flow.sleep("late", -5)
    state.values = { flow.wait("early", -5), flow.wait("absent", -5) == nil }
  end)
  dozor.call(order(), { signal = "early", value = 7 })
  dozor.call(order(), { signal = "go" })
  test.equal(ended(nil, 1000).values, { 7, true })
end)

test("a wrong step is a bug that names the argument", function()
  test.expect_crash "must be"
  test.expect_crash "inside the step"
  test.raises("unknown key 'keep'", dozor.workflow, { run = print, keep = 1 })
  test.raises("definition.run must be", dozor.workflow, {})
  local id = 0
  for text, fn in pairs {
    ["name must be"] = function(flow) flow.step(print, print) end,
    ["options.max_attempts must be"] = function(flow) flow.step("a", print, { max_attempts = 0 }) end,
    ["address must be"] = function(flow) flow.call("a", "stock", {}) end,
    ["ms must be"] = function(flow) flow.sleep "a" end,
    ["state.callback must be"] = function(_, state) state.callback = print end,
  } do
    define(fn)
    id = id + 1
    dozor.call(order(tostring(id)), { start = {} })
    dozor.sleep(5000)
    test.equal(reported().cause:match(text), text)
    S.forget_child("orders", tostring(id))
  end
  start(function(flow) flow.step("outer", function() flow.sleep("inner", 1) end) end)
  test.raises("inside the step 'outer'", await)
end)

--- Starts the workflow `checkout` on another node, and waits until its first step runs.
local function start_elsewhere(input)
  local other = test.start_node()
  S.ensure { name = "orders", child_template = { behavior = "checkout" } }
  dozor.global.register("observer", dozor.self())
  S.ensure_child("orders", "1")
  test.eventually(function() return pcall(S.restart_child, "orders", "1", other) end)
  dozor.call(order(), { start = input })
  return other, dozor.receive(1000)
end

test("a move answers await, and waits for the running step instead of repeating it", function()
  local other = start_elsewhere { max_attempts = 1, more_ms = 100 }
  local me = dozor.self()
  dozor.spawn(function() dozor.send(me, await().workflow) end)
  dozor.sleep(10)
  S.restart_child("orders", "1", dozor.node())
  test.equal(dozor.receive(0), { status = "running", step = "work" })
  test.equal({ ended(), dozor.receive(0) }, { { max_attempts = 1, more_ms = 100, node = other, workflow = { status = "done" } }, nil, "timeout" })
end)

test("a restart on the same node waits for the running step too", function()
  start(function(flow) flow.step("slow", function() dozor.sleep(1000) end, { max_attempts = 1 }) end)
  dozor.sleep(100)
  S.restart_child("orders", "1")
  test.equal(ended().workflow.status, "done")
end)

test("a workflow whose node is lost resumes without any message, with the same key", function()
  local other, key = start_elsewhere { more_ms = 0 }
  test.crash_node(other)
  test.equal(dozor.receive(20000), key)
  test.equal(ended().node, dozor.node())
end)
