--- workflow_test.lua - the steps and the replay of dozor.workflow, on simulated nodes. Run: dozor test tests/durable

local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"
local W = require "workflows"

local S, DAY_MS, STOCK = dozor.supervisor, W.DAY_MS, W.STOCK
local order, get, await, define, start, ended, reported = W.address, W.get, W.await, W.define, W.start, W.ended, W.reported

test("a workflow runs its steps, shows its state at each, and keeps its history when it is done", function()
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
  test.equal({ dozor.whereis(order()), W.summary() }, { nil, "start, step hold done" })
  dozor.call(order(), { signal = "card", value = "4242" })
  test.equal(get().workflow.status ~= "waiting", true)
  local done = { cents = 5, taken = 1, status = "held", card = "4242", charge = { id = "1", cents = 5 } }
  done.workflow = { status = "done", result = "shipped" }
  test.equal({ await(), W.ref():result(), dozor.call(STOCK, "get") }, { done, "shipped", { taken = 1, notes = { "paid" } } })
  test.equal(W.summary(), "start, step hold done, signal card, step card done, step charge done, step note done, end done")
  local times = W.ref():get().workflow
  test.equal(times.ended_at - times.began_at >= 5000, true)
  test.raises("already_finished", dozor.call, order(), { signal = "card" })
end)

test("start confirms only the input of the first run", function()
  start(function(flow, state)
    if state.customer then flow.continue_as_new { round = 2 } end
  end, { customer = "ann", seats = { 1, 2 } })
  W.ref():result()
  dozor.sleep(5000)
  test.equal(dozor.whereis(order()), nil)
  local saves, answers = W.saves(), {}
  for i, input in ipairs { { seats = { 1, 2 }, customer = "ann" }, { customer = "bob", seats = { 1, 2 } }, { round = 2 }, {} } do
    answers[i] = W.ref():start(input)
  end
  test.equal({ answers, W.saves(), get().round }, { { true, false, false, false }, saves, 2 })
end)

test("an enqueued start with another input is dropped, and holds up no signal", function()
  start(function(flow, state) return { state.customer, (flow.wait "go") } end, { customer = "ann" })
  W.start_shared("desks", dozor.entity {
    order = function()
      dozor.queue("orders", "1"):start { customer = "bob" }
      dozor.enqueue(order(), { signal = "go", value = 7 })
    end,
  })
  dozor.ref("desks", "a"):order()
  test.equal({ W.ref():result(), store.call("count_messages", "orders/1") }, { { "ann", 7 }, 0 })
end)

test("a record without the digest of its input confirms any start", function()
  local machine = require "dozor.workflow.machine"
  local real_start = machine.start
  function machine.start(turn, ...)
    turn.run.input_digest = nil
    return real_start(turn, ...)
  end
  start(function() end, { customer = "ann" })
  machine.start = real_start
  test.equal({ W.ref():start { customer = "bob" }, get().customer }, { true, "ann" })
end)

test("a short step costs one save, and get replies while a step runs", function()
  start(function(flow)
    for _ = 1, 20 do flow.step("short", function() end) end
    flow.step("long", function() dozor.sleep(1000) end)
  end)
  dozor.sleep(500)
  local began = dozor.now()
  test.equal({ get().workflow, dozor.now() - began < 5 }, { { status = "running", step = "long" }, true })
  await()
  test.equal(W.saves(), 1 + 21)
end)

test("a five-step run that is killed at any point ends with the same result and the same keys", function()
  test.expect_crash "killed"
  local real_run, point, kill_at, victim, keys = store.run, 0, 0, nil, nil
  local function pass_point(child)
    point = point + 1
    if point == kill_at then dozor.kill(victim == "attempt" and dozor.self() or child or dozor.self()) end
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
    for _, who in ipairs { "child", "attempt" } do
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
    test.equal(runs > 30, true)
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
  test.equal(W.rows("step")[1].error.cause.message:match "the API is down", "the API is down")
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
  test.eventually(function() return dozor.sleep(1000) or get().workflow.failures == 7 end, 100000)
  local failing = reported()
  test.equal({ failing.count, failing.cause:match "^the step 'charge'.*the API is down" ~= nil }, { 7, true })
  local row = dozor.query("orders", { where = { { "workflow.failures", ">", 3 } } })[1]
  test.equal({ row.state.workflow.step, row.state.workflow.dozor_run }, { "charge", nil })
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
  S.start_shared { name = "later", child_template = { behavior = "stock" } }
  local state = ended()
  test.equal({ state.refusal, state.taken, state.workflow.error.code }, { { "sold_out", 0 }, 1, "sold_out" })
end)

test("flow.call waits for a deferred reply without failing, and stays if that reply is lost", function()
  test.expect_crash "killed"
  start(function(flow, state)
    state.slow = flow.call("slow", STOCK, "defer")
    state.lost = flow.call("lost", STOCK, "defer")
  end)
  dozor.sleep(2 * 3600000)
  test.equal({ get().workflow, W.saves() < 300 }, { { status = "running", step = "slow" }, true })
  dozor.call(STOCK, "reply")
  test.eventually(function() return dozor.sleep(100) or get().workflow.step == "lost" end)
  dozor.kill(dozor.whereis(STOCK))
  dozor.sleep(60000)
  local state = get()
  test.equal({ state.slow, state.workflow.status, state.workflow.error.code }, { "late", "waiting", "outcome_unknown" })
  test.equal({ reported().cause:match "outcome_unknown", dozor.call(STOCK, "get").taken }, { "outcome_unknown", 3 })
  W.ref():retry()
  test.eventually(function() return dozor.call(STOCK, "get").taken == 4 end)
  dozor.call(STOCK, "reply")
  test.equal(ended().lost, "late")
end)

test("flow.call continues after any time if no attempt can have had an effect", function()
  test.expect_crash "a bad deployment"
  local is_broken = true
  local Hotel = { booked = 0 }
  function Hotel:book()
    assert(not is_broken, "a bad deployment")
    self.booked = self.booked + 1
    return self.booked
  end
  W.start_shared("hotels", dozor.entity(Hotel), { keep_ids_ms = 2000 })
  define(function(flow) return { flow.call("hold", STOCK, "take"), flow.ref("hotels", "inn"):book() } end)
  dozor.call(STOCK, "take")
  S.stop_child("stock", "main")
  W.ref():start()
  dozor.sleep(2 * 3600000)
  S.restart_child("stock", "main")
  dozor.sleep(2 * 3600000)
  test.equal({ get().workflow.step, get().workflow.error.code }, { "book", "call_failed" })
  is_broken = false
  test.equal(W.ref():result(), { 2, 1 })
end)

test("flow.call is not repeated once the receiver may have forgotten an id that has had its effect", function()
  test.expect_crash "killed"
  start(function(flow) return flow.call("hold", STOCK, "defer") end)
  test.eventually(function() return dozor.call(STOCK, "get").taken == 1 end)
  dozor.kill(dozor.whereis(order()))
  dozor.call(STOCK, "reply")
  S.stop_child("stock", "main")
  dozor.sleep(2 * 3600000)
  S.restart_child("stock", "main")
  dozor.sleep(2 * 3600000)
  test.equal({ get().workflow.error.code, reported().path, dozor.call(STOCK, "get").taken }, { "outcome_unknown", "orders/1", 2 })
  W.ref():retry()
  test.eventually(function() return dozor.call(STOCK, "get").taken == 3 end)
  dozor.call(STOCK, "reply")
  test.equal(W.ref():result(), "late")
end)

test("the refusal of a repeated call is saved, so a delayed first attempt cannot succeed; retry uses a new id", function()
  local is_open = false
  local Gate = { passed = 0 }
  function Gate:pass()
    if not is_open then return dozor.reject "closed" end
    self.passed = self.passed + 1
    return self.passed
  end
  local key
  start(function(flow)
    key = flow.step("key", function(own) return (own:gsub("1$", "2")) end)
    return flow.ref("gates", "main"):pass()
  end)
  test.eventually(function() return get().workflow.failures end)
  W.start_shared("gates", dozor.entity(Gate))
  test.equal(ended().workflow.error.code, "closed")
  is_open = true
  test.raises("closed", dozor.call, dozor.address("gates", "main"), "pass", { id = key })
  W.ref():retry()
  test.equal(W.ref():result(), 1)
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
  start(function(flow) return flow.step("key", function(key) return key end) end, {}, { keep_ms = 2 * DAY_MS })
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
  local stuck = await().workflow
  test.equal({ stuck.status, stuck.step, stuck.failures, stuck.error.message:match "a bug in run" },
    { "waiting", "charge", failure.count, "a bug in run" })
  W.run = charge
  test.equal({ ended(nil, 3600000).workflow.status, charges }, { "done", 1 })
end)

test("a replay that does not match its history runs no step", function()
  test.expect_crash "history_mismatch"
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
    W.run = changed
    dozor.sleep(5000)
    dozor.call(order(), { signal = "go" })
    dozor.sleep(3700000)
    test.equal({ reported().cause:match "^[%w_]+", effects, get().workflow.step }, { "history_mismatch", 1, "go" })
  end
  W.run = original
  test.equal(ended(nil, 3700000).workflow.status, "done")
end)

for what, fn in pairs {
  ["state.created"] = function(_, state) state.created = os.time() end,
  ["state.lucky"] = function(_, state) state.lucky = math.random() end,
  ["state.paid"] = function(flow, state) flow.step("pay", function() state.paid = true end) end,
  ["the message of the step 'log'"] = function(flow) flow.enqueue("log", STOCK, dozor.wall_ms()) end,
} do
  test("dozor test catches a run that is not deterministic in " .. what, function()
    test.expect_crash "not_deterministic"
    start(fn)
    local err = await().workflow.error
    test.equal({ err.code, err.message:find(what, 1, true) ~= nil }, { "not_deterministic", true })
  end)
end

local cast = dozor.cast
for name, effect in pairs {
  call = function() repeat until pcall(dozor.call, STOCK, "take") end,
  call_all = function() dozor.call_all({ STOCK }, "take") end,
  cast = function() pcall(cast, STOCK, "note") end,
  compute = function() dozor.compute("string", "rep", { "a", 2 }) end,
  count = function() dozor.count "stock" end,
  enqueue = function() coroutine.resume(coroutine.create(dozor.enqueue), STOCK, "note") end,
  history = function() dozor.history("stock", "main") end,
  ["http.request"] = function() pcall(dozor.http.request, "http://127.0.0.1/") end,
  pg = function() dozor.pg.new("postgresql://"):query "SELECT 1" end,
  query = function() dozor.query "stock" end,
  queue = function() dozor.queue("stock", "main"):note() end,
  reply = function() dozor.reply(STOCK, "note") end,
  send = function() ("ab"):gsub(".", function() pcall(dozor.send, STOCK, "note") end) end,
  send_after = function() dozor.send_after(1, STOCK, "note") end,
  send_interval = function() dozor.send_interval(1, "note") end,
  spawn = function() dozor.spawn(function() cast(STOCK, "note") end) end,
} do
  test(("dozor.%s outside a step has no effect, and the workflow waits for new code"):format(name), function()
    test.expect_crash "not_deterministic"
    start(effect)
    local workflow = await().workflow
    test.equal({ workflow.status, workflow.error.code }, { "waiting", "not_deterministic" })
    test.equal(workflow.error.message:match "calls dozor.(%S+) outside a step", name)
    W.run = function() end
    test.equal(ended().workflow.status, "done")
    test.equal(dozor.call(STOCK, "get"), { taken = 0, notes = {} })
  end)
end

test("a step may compute", function()
  start(function(flow) return flow.step("repeat", function() return dozor.compute("string", "rep", { "a", 2 }) end) end)
  test.equal(ended().workflow.result, "aa")
end)

test("run may log, count and load a module that makes a call", function()
  package.preload.first_ticket = function() return dozor.call(STOCK, "take") end
  start(function()
    dozor.log.info "running"
    dozor.metrics.counter("runs_total"):inc()
    return require "first_ticket"
  end)
  test.equal(ended().workflow.result, 1)
end)

for code, result in pairs { too_large = ("x"):rep(1100000), bad_message = require("ffi").new "int[2]" } do
  test("a result that cannot be saved fails its step at once with " .. code, function()
    if code == "bad_message" then test.expect_crash "the step 'fetch' has a bug" end
    start(function(flow) flow.step("fetch", function() return result end) end)
    test.equal({ ended().workflow.error.code, W.rows("step")[1].attempts }, { code, 1 })
  end)
end

test("a workflow continues when it is woken after terminate_child", function()
  start(function(flow) flow.sleep("nap", 20000) end)
  await()
  S.terminate_child("orders", "1")
  test.equal(ended(nil, 30000).workflow.status, "done")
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

test("a replay may take longer than 5 s, and nobody sees its intermediate state", function()
  start(function(flow, state)
    for page = 1, 8 do
      state.page = flow.step("fetch", function() return page end)
      if page <= 4 then dozor.sleep(1000) end -- stands for a computation, and the shadow repeats it
    end
    flow.wait "go"
  end)
  dozor.sleep(60000)
  test.equal(dozor.whereis(order()), nil)
  dozor.spawn(function() dozor.call(order(), { signal = "go" }, 60000) end)
  dozor.sleep(1500)
  test.equal(dozor.call(order(), "get", 60000).page, 8)
  test.equal(await().workflow.status, "done")
end)

test("flow.version is the version that started the workflow", function()
  local function run(flow)
    flow.wait "go"
    return flow.version
  end
  start(run)
  W.deploy(dozor.workflow { run = run, version = 2 })
  for id, version in ipairs { 1, 2 } do
    dozor.call(order(tostring(id)), { start = {} })
    dozor.call(order(tostring(id)), { signal = "go" })
    test.equal(await(tostring(id)).workflow.result, version)
  end
end)

test("a deadline that has passed ends a sleep or a wait at once, but an earlier signal is still taken", function()
  start(function(flow, state)
    flow.wait "go"
    flow.sleep("late", -5)
    state.values = { (flow.wait("early", -5)), flow.wait("absent", -5) == nil }
  end)
  dozor.call(order(), { signal = "early", value = 7 })
  dozor.call(order(), { signal = "go" })
  test.equal(ended(nil, 1000).values, { 7, true })
end)

local Desk = { count = 0 }
function Desk:add(count) self.count = self.count + count end

for text, run in pairs {
  ["name must be"] = function(flow) flow.step(print, print) end,
  ["options.max_attempts must be"] = function(flow) flow.step("a", print, { max_attempts = 0 }) end,
  ["did you mean 'max_attempts'"] = function(flow) flow.step("a", print, { max_atempts = 1 }) end,
  ["did you mean 'first_ms'"] = function(flow) flow.step("a", print, { backoff = { firts_ms = 1 } }) end,
  ["address must be"] = function(flow) flow.call("a", "stock", {}) end,
  ["options must be absent"] = function(flow) flow.enqueue("a", STOCK, {}, { delay_ms = 5 }) end,
  ["ms must be"] = function(flow) flow.sleep "a" end,
  ["state.callback"] = function(flow, state) state.callback = print flow.sleep("a", 1) end,
  ["did you mean 'sleep'"] = function(flow) flow.slep("a", 1) end,
  ["did you mean 'add'"] = function(flow) flow.ref("desks", "a"):ad(1) end,
  ["would refuse"] = function(flow) flow.queue("desks", "a"):add "one" end,
  ["did you mean 'desks'"] = function(flow) flow.ref("deks", "a"):add(1) end,
  ["with a colon"] = function(flow) flow.ref("desks", "a").add(1) end,
  ["use flow.child"] = function(flow) flow.ref("orders", "2"):result() end,
  ["is not a workflow"] = function(flow) flow.child("a", "desks") end,
  ["without holes"] = function(flow) flow.map("a", { [2] = 1 }, print) end,
  ["inside the step 'outer'"] = function(flow) flow.step("outer", function() pcall(flow.sleep, "inner", 1) end, { max_attempts = 1 }) end,
  ["write flow.sleep, with a dot"] = function(flow) flow:sleep("a", 1) end,
  ["no field 'ID'"] = function(flow) flow.step("a", function() return flow.ID end) end,
  ["options.timeout_ms"] = function(flow) flow.step("a", print, { timeout_ms = 1.8e12 }) end,
  ["cannot be interruptible"] = function(flow) flow.step("a", print, { interruptible = true, cancellable = false }) end,
  ["another coroutine"] = function(flow) coroutine.wrap(flow.sleep)("a", 1) end,
} do
  test("a wrong use of flow is a bug that pcall cannot catch: " .. text, function()
    test.expect_crash(text)
    W.start_shared("desks", dozor.entity(Desk, { accepts = { add = { type = "integer" } } }))
    start(function(flow, state) pcall(run, flow, state) end)
    dozor.sleep(5000)
    test.equal({ await().workflow.status, reported().cause:find(text, 1, true) ~= nil }, { "waiting", true })
  end)
end

test("flow.try catches a failed step and a refusal, but a typo passes through it", function()
  test.expect_crash "chrge"
  local charges = 0
  start(function(flow, state)
    state.refusal = select(2, flow.try(flow.call, "hold", STOCK, "sold out")).code
    state.failure = select(2, flow.try(flow.step, "mail", error, { max_attempts = 1 })).code
    state.sum = select(2, flow.try(function(a, b) return a + b end, 1, 2))
    flow.try(function()
      flow.step("charge", function() charges = charges + 1 end)
      state.chrge.id = 1
    end)
  end)
  dozor.sleep(60000)
  local state = get()
  test.equal({ state.refusal, state.failure, state.sum, state.workflow.status, charges }, { "sold_out", "step_failed", 3, "waiting", 1 })
end)

test("a result is committed although run exits right after its step", function()
  test.expect_crash "run has ended its process"
  local charges = 0
  start(function(flow)
    flow.step("charge", function() charges = charges + 1 end)
    dozor.exit "normal"
  end)
  dozor.sleep(60000)
  test.equal({ charges, reported().path }, { 1, "orders/1" })
end)

test("a step's error keeps its fields, final ends the attempts, and nil with an error is a failure", function()
  start(function(flow)
    local _, declined = flow.try(flow.step, "charge", function() error { code = "card_declined", status = 402, final = true, fn = print } end)
    local _, missing = flow.try(flow.step, "open", function() return nil, "no such file" end, { max_attempts = 2 })
    return { declined.cause, missing.cause, missing.message }
  end)
  test.equal(W.ref():result(), {
    { code = "card_declined", message = "card declined", status = 402, final = true },
    { code = "error", message = "no such file" },
    "the step 'open' has failed after 2 attempts: no such file",
  })
end)

test("a step's backoff and an error's retry_after_ms set the delays, which differ between workflows", function()
  local delays = {}
  define(function(flow)
    local last
    flow.step("send", function()
      if last then table.insert(delays[flow.id], dozor.now() - last) end
      last = dozor.now()
      if #delays[flow.id] == 3 then error { code = "busy", retry_after_ms = 700 } end
      assert(#delays[flow.id] == 4, "503")
    end, { backoff = { first_ms = 100, max_ms = 300 } })
  end)
  local firsts = {}
  for i = 1, 20 do
    local id = tostring(i)
    delays[id] = {}
    W.ref(id):start()
    W.ref(id):result()
    firsts[delays[id][1]] = true
    for n, range in ipairs { { 100, 150 }, { 200, 300 }, { 200, 300 }, { 700, 770 } } do
      test.equal({ n, delays[id][n] >= range[1], delays[id][n] <= range[2] + 5 }, { n, true, true })
    end
  end
  test.equal(#require("dozor.runtime.util").sorted_keys(firsts) > 5, true)
end)

for text, run in pairs {
  ["the step 'add' has an invalid argument"] = function(flow) flow.try(function() flow.ref("desks", "a"):add "one" end) end,
  ["the step 'a' enqueues a message in each attempt"] = function(flow)
    flow.step("a", function() dozor.queue("desks", "a"):add(1) end, { max_attempts = 1 })
  end,
  ["use flow.fail in run"] = function() return dozor.reject { code = "declined" } end,
  ["final = true } in a step"] = function(flow) flow.step("a", function() return dozor.reject "declined" end, { max_attempts = 1 }) end,
} do
  test("a mistake that could pass for an outcome fails a test: " .. text, function()
    W.start_shared("desks", dozor.entity(Desk, { accepts = { add = { type = "integer" } } }))
    start(run)
    dozor.sleep(500)
    local count, first = require("dozor.core").take_crashes()
    test.equal({ count > 0, (first or ""):find(text, 1, true) ~= nil }, { true, true })
  end)
end

test("run never sees a negative zero, which a store would return as zero", function()
  local negative = tonumber "-0.0"
  start(function(flow, state)
    return { 1 / state.cents, 1 / flow.wait("go")[1], 1 / flow.step("negate", function() return negative end) }
  end, { cents = negative })
  W.signal("go", { negative })
  test.equal({ 1 / negative, W.ref():result() }, { -math.huge, { math.huge, math.huge, math.huge } })
end)

test("await with a field returns as soon as run has set it, or has ended", function()
  start(function(flow, state)
    flow.sleep("authorize", 5000)
    state.is_confirmed = true
    flow.step("capture", function() dozor.sleep(5000) end)
  end, {}, { state = { is_confirmed = false, receipt = dozor.none } })
  test.raises("did you mean 'is_confirmed'", dozor.call, order(), { await = "is_confirmd" })
  test.raises("invalid_input", dozor.call, order(), { await = 5 })
  local early = W.ref():await "is_confirmed"
  test.equal({ early.is_confirmed, early.workflow.status, W.ref():await("receipt").workflow.status }, { true, "running", "done" })
end)

test("await returns a field that run sets just before continue_as_new", function()
  start(function(flow, state)
    flow.sleep("month", 500)
    state.invoice = 7
    flow.continue_as_new()
  end)
  test.equal(dozor.call(order(), { await = "invoice" }).invoice, 7)
end)

test("a run that returns nil and an error has failed", function()
  start(function() return nil, { code = "declined" } end)
  test.raises("declined", W.ref().result, W.ref())
  test.equal(get().workflow.status, "failed")
end)

test("a Lua bug inside a step fails a test, even if run catches the step's failure", function()
  local mistakes, reports = require "dozor.runtime.diagnostics", {}
  local report = mistakes.report
  function mistakes.report(text) table.insert(reports, text:match "^the step '(%w+)'") end ---@diagnostic disable-line: duplicate-set-field
  start(function(flow)
    for _, step in ipairs {
      { "call", function() flow.id.missing() end },
      { "argument", function() return ("x"):rep(flow.id .. "x") end },
      { "option", function() dozor.call(STOCK, "get", { timeout = 1 }) end },
      { "raise", function() error "503" end },
      { "assert", function() assert(flow.id == "other", "503") end },
    } do
      flow.try(flow.step, step[1], step[2], { max_attempts = 1 })
    end
  end)
  ended()
  mistakes.report = report
  test.equal(reports, { "call", "argument", "option" })
end)

test("a step's timeout counts only the time of the attempt, however long the store takes", function()
  local real_run = store.run
  function store.run(operation) ---@diagnostic disable-line: duplicate-set-field
    local copy = require("dozor.runtime.util").merge({}, operation)
    if operation[1] == "save" and operation.key == "orders/1" then dozor.sleep(7000) end
    return real_run(copy)
  end
  start(function(flow)
    local options = { timeout_ms = 5000, max_attempts = 1 }
    local receipt = flow.step("charge", function() return dozor.sleep(4000) or "receipt" end, options)
    return { receipt, select(2, flow.try(flow.step, "slow", function() dozor.sleep(6000) end, options)).cause.code }
  end)
  local ok, result = pcall(dozor.call, order(), "result", 100000)
  store.run = real_run
  test.equal({ ok, result }, { true, { "receipt", "timeout" } })
end)

test("an attempt that a crash has interrupted is outcome_unknown if max_attempts forbids another", function()
  test.expect_crash "killed"
  local attempts = 0
  start(function(flow)
    flow.step("charge", function() attempts = attempts + 1 dozor.sleep(10000) end, { max_attempts = 1 })
  end)
  dozor.sleep(100)
  dozor.kill(dozor.whereis(order()))
  test.equal({ ended().workflow.error.code, attempts }, { "outcome_unknown", 1 })
end)

test("run is not replayed while its process lives, and a save has the same size at any step", function()
  local turns, sizes = 0, {}
  start(function(flow)
    for _ = 1, 300 do
      turns = turns + 1
      flow.wait "result"
    end
  end)
  for i = 1, 299 do
    W.signal("result", ("x"):rep(200))
    sizes[i] = #store.call("read", "orders/1").value
  end
  test.equal({ turns, sizes[299] - sizes[5] < 16 }, { 2 * 300, true }) -- `dozor test` runs one more replay beside it
end)

test("a run stays and is reported at the limit of its history, and continue_as_new still fits", function()
  test.expect_crash "too_many_steps"
  local megabyte = ("x"):rep(1024 * 1024 - 100)
  local function fill(flow, count)
    for _ = 1, count do flow.step("page", function() return megabyte end) end
  end
  start(function(flow) fill(flow, 40) end)
  test.eventually(function() return dozor.sleep(500) or reported() end)
  test.equal({ get().workflow.status, get().workflow.error.code, #W.rows "step" }, { "waiting", "too_many_steps", 32 })
  function W.run(flow, state)
    if state.is_next then return "ended" end
    fill(flow, 32)
    flow.continue_as_new { is_next = true }
  end
  test.equal(W.ref():result(), "ended")
end)

test("a list that would exceed the limit of rows does not begin", function()
  test.expect_crash "too_many_steps"
  start(function(flow)
    local list = {}
    for i = 1, 50000 do list[i] = i end
    flow.map("all", list, error)
  end)
  test.equal({ await().workflow.error.code, W.summary() }, { "too_many_steps", "start" })
end)

test("continue_as_new begins a run with new keys, and carries over the waiting signals", function()
  local keys = {}
  start(function(flow, feed)
    if feed.run == 1 then flow.wait "open" end
    flow.step("key", function(key) keys[key] = true end)
    local seen = feed.seen .. flow.wait "event" .. flow.wait "event"
    if feed.run == 3 then return seen end
    flow.continue_as_new { run = feed.run + 1, seen = seen }
  end, { run = 1, seen = "" }, { history = { keep_ms = 3600000 } })
  for i = 1, 5 do W.signal("event", i) end
  W.signal "open"
  dozor.sleep(2 * 3600000)
  test.equal(W.summary(), "start, signal event, step key done, step event done") -- the first two runs have expired
  W.signal("event", 6)
  test.equal({ W.ref():result(), #require("dozor.runtime.util").sorted_keys(keys) }, { "123456", 3 })
end)

test("a history expires after its run's end, unless the workflow is retried; then retry is refused", function()
  start(function(flow)
    flow.step("ship", function() assert(W.is_up, "503") end, { max_attempts = 1 })
    flow.wait "go"
    flow.step("mail", error, { max_attempts = 1 })
  end, {}, { history = { keep_ms = 3600000 } })
  ended()
  dozor.sleep(1800000)
  W.is_up = true
  W.ref():retry()
  dozor.sleep(2 * 3600000)
  test.equal(W.summary(), "start, step ship failed, end failed, retry ship, step ship done")
  W.signal "go"
  ended()
  dozor.sleep(2 * 3600000)
  test.equal({ W.summary(), get().workflow.status }, { "", "failed" })
  test.raises("its history has expired", dozor.call, order(), "retry")
end)

test("history.redact removes fields when the run ends, after which retry is refused", function()
  start(function(flow)
    local payment = flow.wait "payment"
    flow.step("echo", function() return payment end)
    flow.wait "go"
    flow.step("ship", error, { max_attempts = 1 })
  end, {}, { history = { redact = { "card", "name" } } })
  W.signal("payment", { card = "4242", cents = 5 })
  await()
  test.equal(W.rows("step")[2].result, { card = "4242", cents = 5 })
  W.signal "go"
  test.raises("step_failed", dozor.call, order(), "result")
  test.raises("redacted", dozor.call, order(), "retry")
  dozor.sleep(100)
  test.equal({ W.rows("signal")[1].value, W.rows("step")[2].result, W.rows("step")[2].name }, { { cents = 5 }, { cents = 5 }, "echo" })
  test.raises("redacted", dozor.call, order(), "retry")
end)

test("history.redact removes the value of a listed signal and the result of a listed step", function()
  start(function(flow)
    local email = flow.wait "email"
    flow.step("echo", function() return email end)
    flow.step("count", function() return #email end)
  end, {}, { history = { redact = { "email", "echo" } } })
  W.signal("email", "ann@example.org")
  W.ref():result()
  dozor.sleep(100)
  test.equal({ W.rows("signal")[1].value, W.rows("step")[2].result, W.rows("step")[3].result }, { nil, nil, 15 })
end)

test("history.redact reports a name that is close to a declared one", function()
  local signals = { payment = dozor.object { holder = dozor.object { card = { type = "string" } } } }
  dozor.workflow { run = print, signals = signals, history = { redact = { "card", "cards", "email" } } }
  test.equal(require("dozor.core").take_crashes(), 0)
  dozor.workflow { run = print, signals = signals, history = { redact = { "cards" } } }
  dozor.entity({ iban = "", get = print }, { history = { redact = { "ibna" } } })
  local count, first = require("dozor.core").take_crashes()
  test.equal({ count, first:match "did you mean 'card'" }, { 2, "did you mean 'card'" })
end)

--- Starts the workflow `checkout` on another node, and waits until its first step runs.
local function start_elsewhere(input)
  local other = test.start_node()
  S.start_shared { name = "orders", child_template = { behavior = "checkout" } }
  dozor.global.register("observer", dozor.self())
  S.ensure_child("orders", "1")
  test.eventually(function() return pcall(S.restart_child, "orders", "1", other) end)
  dozor.call(order(), { start = input })
  return other, dozor.receive(1000)
end

test("a move waits for the running step instead of repeating it, and a caller of result follows it", function()
  local other = start_elsewhere { max_attempts = 1, more_ms = 100 }
  local me = dozor.self()
  dozor.spawn(function() dozor.send(me, { pcall(dozor.call, order(), "result") }) end)
  dozor.sleep(10)
  S.restart_child("orders", "1", dozor.node())
  test.equal(dozor.receive(500), { true })
  test.equal({ ended(), dozor.receive(0) }, { { max_attempts = 1, more_ms = 100, node = other, workflow = { status = "done" } }, nil, "timeout" })
end)

test("a call that is waiting for its reply holds up no move, and is not a failure", function()
  start(function(flow) return flow.call("slow", STOCK, "defer") end)
  dozor.sleep(100)
  local began = dozor.now()
  S.restart_child("orders", "1")
  test.equal(dozor.now() - began < 100, true)
  dozor.sleep(100)
  test.equal(get().workflow, { status = "running", step = "slow" })
  dozor.call(STOCK, "reply")
  test.equal({ W.ref():result(), dozor.call(STOCK, "get").taken }, { "late", 2 })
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
