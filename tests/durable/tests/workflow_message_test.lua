--- workflow_message_test.lua - the declarations and the signals of dozor.workflow.

local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"
local W = require "workflows"

local DAY_MS, STOCK = W.DAY_MS, W.STOCK
local order, get, await, define, start, ended = W.address, W.get, W.await, W.define, W.start, W.ended

local function declared()
  return {
    input = { type = "object", properties = { seats = { type = "integer" } }, required = { "seats" } },
    state = { card = dozor.none, tags = { "new" } },
    signals = { payment = dozor.object { card = { type = "string" } }, approve = true, reject = true },
  }
end

local function queued() return store.call("queue_totals", 0) end

test("a declared workflow refuses a bad input or signal, and saves nothing of it", function()
  define(function(flow, state)
    state.card = flow.wait("payment").card
    table.insert(state.tags, "paid")
  end, declared())
  for text, input in pairs {
    ["seats must be"] = { seats = "two" },
    ["card is not allowed"] = { seats = 1, card = "mine" },
    ["workflow is not allowed"] = { seats = 1, workflow = {} },
    ["must be an object"] = 5,
  } do
    test.raises(text, dozor.call, order(), { start = input })
  end
  test.raises("unknown key 'signal'", dozor.call, order(), { start = { seats = 1 }, signal = "approve" })
  test.equal(store.call("read", "orders/1").value, false)
  W.ref():start { seats = 2 }
  for text, message in pairs {
    ["card must be"] = { payment = { card = 5 } },
    ["needs a value"] = "payment",
    ["did you mean 'payment'"] = { paymnet = { card = "4242" } },
    ["did you mean 'approve'"] = { signal = "aprove" },
    ["did you mean 'value'"] = { signal = "approve", vaule = false },
    ["takes no argument"] = { cancel = "please" },
    ["a workflow takes"] = 5,
  } do
    test.raises(text, dozor.call, order(), message)
  end
  local queue = dozor.queue("orders", "1") ---@type any
  test.raises("card must be", queue.payment, queue, { card = 5 })
  test.equal({ W.saves(), get() }, { 1, { seats = 2, tags = { "new" }, workflow = { status = "waiting", step = "payment" } } })
  W.ref():payment { card = "4242" }
  test.equal(get(), { seats = 2, card = "4242", tags = { "new", "paid" }, workflow = { status = "done" } })
  test.raises("did you mean 'card'", dozor.query, "orders", { where = { { "crad", "=", "4242" } } })
end)

for text, run in pairs {
  ["no field 'crad'; did you mean 'card'"] = function(_, state) state.crad = 1 end,
  ["no field 'seat'; did you mean 'seats'"] = function(_, state) return state.seat end,
  ["no signal 'aprove'; did you mean 'approve'"] = function(flow) flow.wait { "reject", "aprove" } end,
  ["continue_as_new: seats"] = function(flow) flow.continue_as_new {} end,
} do
  test("a declared workflow reports: " .. text, function()
    test.expect_crash(text)
    start(run, { seats = 1 }, declared())
    test.equal(await().workflow.error.message:find(text, 1, true) ~= nil, true)
  end)
end

test("a wrong definition is refused", function()
  for text, definition in pairs {
    ["unknown key 'keep'"] = { keep = 1 },
    ["signals.cancel: every workflow has"] = { signals = { cancel = true } },
    ["definition.signals must be"] = { signals = { "payment" } },
    ["the input already has"] = { input = dozor.object { a = true }, state = { a = 1 } },
    ["must list all fields"] = { input = { type = "object" }, state = {} },
    ["did you mean 'status'"] = { indexes = { { "workflow.staus" } } },
    ["did you mean 'redact'"] = { history = { redcat = {} } },
  } do
    definition.run = print
    test.raises(text, dozor.workflow, definition)
  end
  test.raises("definition.run must be", dozor.workflow, {})
  test.raises("did you mean 'card'", W.start_shared, "orders", dozor.workflow { run = print, state = { card = 1 }, indexes = { { "crad" } } })
end)

test("names are checked only for new steps, so a deployment can remove a signal that has been taken", function()
  local function run(flow)
    flow.wait "approve"
    flow.wait "reject"
  end
  start(run, {}, { signals = { approve = true, reject = true } })
  W.ref():approve()
  W.deploy(dozor.workflow { run = run, signals = { reject = true } })
  W.ref():reject()
  test.equal(await().workflow.status, "done")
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

test("a wait returns the signal's name only for a list", function()
  start(function(flow) return { flow.call("tip", STOCK, flow.wait "tip"), flow.wait { "tip" } } end)
  W.signal("tip", 5)
  W.signal("tip", 6)
  test.equal(ended().workflow.result, { 1, 6, "tip" })
end)

test("a wait for several signals takes the first, and its replay matches any list with that name", function()
  start(function(flow, state)
    flow.wait "go"
    state.first = { flow.wait { "approve", "reject" } }
    state.none = { flow.wait({ "a", "b" }, 100) }
    flow.wait "end"
  end)
  W.signal("reject", "no")
  W.signal("approve", "yes")
  W.signal "go"
  dozor.sleep(5000)
  function W.run(flow)
    flow.wait "go"
    local value, name = flow.wait { "escalate", "reject" }
    flow.wait({ "b", "c" }, 100)
    return { value, name, (flow.wait { "end", "later" }) }
  end
  test.equal({ get().first, get().none }, { { "no", "reject" }, {} })
  W.signal("later", 3)
  test.equal({ W.ref():result(), W.rows("end")[1].unread_signals, #W.rows "signal" }, { { "no", "reject", 3 }, 1, 4 })
end)

for what, delay_ms in pairs { paid = 4000, expired = 6000 } do
  test("a signal counts from when it was enqueued, however late the workflow runs: " .. what, function()
    start(function(flow) return flow.wait("payment", 5000) and "paid" or "expired" end)
    dozor.supervisor.stop "orders"
    dozor.sleep(delay_ms)
    dozor.enqueue(order(), { signal = "payment" })
    dozor.sleep(60000)
    W.start_again "orders"
    test.equal(W.ref():result(), what)
  end)
end

test("an enqueued message that the workflow refuses stays in the queue, but one after the end is only logged", function()
  define(function(flow) flow.wait "go" end)
  dozor.enqueue(order(), { start = { text = ("x"):rep(600000) } })
  dozor.enqueue(order "2", { start = {} })
  dozor.enqueue(order "2", { signal = "go" })
  ended "2"
  for _, message in ipairs { { signal = "go" }, "cancel", "pause", "retry", { [true] = "outcome" } } do
    dozor.enqueue(order "2", message)
  end
  dozor.enqueue(order "3", { [true] = "outcome", status = "done" })
  dozor.sleep(5000)
  test.equal({ queued().count, queued().examples[1].cause:match "too_large", dozor.count "orders" }, { 1, "too_large", 1 })
end)

test("signals beyond the limit wait in the queue, and none misses a wait", function()
  start(function(flow, state)
    flow.wait "go"
    for n = 1, 1100 do
      if not flow.wait("item", 0) then break end
      state.count = n
    end
  end)
  W.start_shared("senders", dozor.entity {
    send = function()
      for _ = 1, 1100 do dozor.enqueue(order(), { signal = "item" }) end
    end,
  })
  dozor.call(dozor.address("senders", "a"), "send")
  dozor.sleep(100000)
  test.equal({ queued().count, queued().failing }, { 100, 1 })
  test.raises("too_many_signals", W.signal, "item")
  W.signal "go"
  test.equal({ ended().count, queued().count }, { 1100, 0 })
end)

for name, message in pairs { signal = { signal = "reject" }, cancellation = "cancel" } do
  test(("a called %s does not overtake a signal whose wakeup has not arrived"):format(name), function()
    start(function(flow) return (select(2, flow.wait { "approve", "reject" })) end)
    local body = require("dozor.core").pack { signal = "approve" }
    test.equal(store.call("enqueue", "orders/1", "early", body, "early", dozor.wall_ms(), false), true)
    test.raises("already_finished", dozor.call, order(), message)
    test.equal(W.ref():result(), "approve")
  end)
end

test("a called signal is refused if an earlier message deletes its workflow", function()
  start(function(flow) flow.wait "payment" end)
  W.ref():forget()
  store.call("enqueue", "orders/1", "early", require("dozor.core").pack "cancel", "early", dozor.wall_ms(), false)
  test.raises("not_started", W.signal, "payment", { card = "4242" })
  dozor.sleep(5000)
  test.equal({ dozor.count "orders", queued().count }, { 0, 0 })
end)

local function fill_with_signals()
  for _ = 1, 1000 do W.signal "other" end
end

test("a step that signals a full workflow is retried until that has room", function()
  start(function(flow)
    flow.sleep("busy", 60000)
    flow.wait "other"
    return (flow.wait "item")
  end, {}, { signals = { item = true, other = true } })
  fill_with_signals()
  W.start_shared("senders", dozor.workflow { run = function(flow) return flow.ref("orders", "1"):item "sent" end })
  local sender = dozor.ref("senders", "a", "infinity")
  sender:start()
  dozor.sleep(30000)
  test.equal({ sender:get().workflow.error.code, W.reported().path }, { "too_many_signals", "senders/a" })
  test.equal({ sender:result(), W.ref():result(), #W.rows "signal" }, { true, "sent", 1001 })
end)

test("a full workflow that is paused accepts the one signal that it is waiting for", function()
  start(function(flow) return flow.wait("payment", 60000) or "expired" end)
  fill_with_signals()
  W.ref():pause()
  dozor.enqueue(order(), { signal = "payment", value = "paid" })
  dozor.sleep(70000)
  test.raises("too_many_signals", W.signal, "payment")
  W.ref():resume()
  test.equal(W.ref():result(), "paid")
end)

test("an enqueued signal that would not fit beside the state still ends its wait", function()
  local large = ("x"):rep(400000)
  start(function(flow) return #(flow.wait("evidence", 60000) or "") end, { text = large })
  dozor.enqueue(order(), { signal = "evidence", value = large })
  test.equal(W.ref():result(), #large)
end)

test("an input that does not fit beside the initial state is refused, also after an early signal", function()
  define(print, { input = dozor.object { text = { type = "string" } }, state = { notes = ("x"):rep(250000) } })
  dozor.enqueue(order(), { signal = "go" })
  dozor.sleep(100)
  test.raises("too_large", dozor.call, order(), { start = { text = ("x"):rep(500000) } })
  test.equal(W.summary(), "signal go")
end)

test("what a client sends meets stricter limits than the state and the messages of run", function()
  start(function(flow, state)
    flow.call("pass on", STOCK, { claim = { state } })
    state.evidence = flow.wait "evidence"
  end, dozor.json.decode(('{"a":'):rep(32) .. "1" .. ("}"):rep(32)))
  test.raises("nested more than 32", dozor.call, order "2", { start = dozor.json.decode(('{"a":'):rep(33) .. "1" .. ("}"):rep(33)) })
  test.raises("too_large", dozor.call, order "2", { start = dozor.json.decode("[" .. ("1e-300,"):rep(2000) .. "0]") })
  test.raises("100001 values", W.signal, "evidence", dozor.json.decode("[" .. ("0,"):rep(100000) .. "0]"))
  test.raises("too_large", W.signal, "evidence", ("x"):rep(600000))
  local large = ("x"):rep(500000)
  W.signal("evidence", large)
  test.equal(ended().workflow.status, "done")
  W.ref("2"):start { text = large }
  test.raises("does not fit beside the state", dozor.call, order "2", { signal = "evidence", value = large })
  for _ = 1, 20 do dozor.call(order "2", { signal = "other", value = large:sub(1, 200000) }) end
  test.raises("too_many_signals", dozor.call, order "2", { signal = "other", value = large:sub(1, 200000) })
end)

test("a message from dozor.send is reported, because it reaches no wait", function()
  start(function(flow) flow.wait "go" end)
  dozor.send(order(), { signal = "go" })
  dozor.sleep(100)
  local count, first = require("dozor.core").take_crashes()
  test.equal({ count, first:match "has dropped a message", get().workflow.status }, { 1, "has dropped a message", "waiting" })
end)

test("without keep_ms, a signal waits for the start for longer than a history is kept", function()
  W.define(function(flow) return flow.wait("paid", 1000) end, { history = { keep_ms = 60000 } })
  dozor.enqueue(order(), { signal = "paid", value = 5 })
  dozor.sleep(2 * DAY_MS)
  W.ref():start()
  test.equal(W.ended().workflow.result, 5)
end)

for keep_ms, kept_ms in pairs { [1000] = DAY_MS, [DAY_MS + 60000] = DAY_MS + 60000 } do
  test(("with a keep_ms of %d, early messages are dropped %d ms after the last one"):format(keep_ms, kept_ms), function()
    W.define(print, { keep_ms = keep_ms })
    dozor.enqueue(order(), { signal = "ready" })
    dozor.sleep(kept_ms - 5000)
    dozor.enqueue(order(), { signal = "go" })
    dozor.sleep(kept_ms - 5000)
    test.equal({ dozor.count "orders", W.summary() }, { 1, "signal ready, signal go" })
    dozor.sleep(10000)
    test.equal(dozor.count "orders", 0)
  end)
end

test("an early signal is kept once its workflow's keep_ms has been removed", function()
  local function run(flow) return flow.wait("paid", 1000) end
  W.define(run, { keep_ms = 1000 })
  dozor.enqueue(order(), { signal = "paid", value = 5 })
  dozor.sleep(5000)

  W.deploy(dozor.workflow { run = run })
  dozor.sleep(DAY_MS + 60000)
  W.ref():start()
  test.equal(W.ended().workflow.result, 5)
end)

test("result raises the failure, and neither it nor await is saved with an automatic id", function()
  start(function(flow)
    flow.sleep("nap", 500)
    flow.fail "declined"
  end)
  local reference = dozor.ref("orders", "1") ---@type any
  local saves = {}
  local real_run = store.run
  function store.run(operation) ---@diagnostic disable-line: duplicate-set-field
    if operation[1] == "save" then table.insert(saves, operation.requests or false) end
    return real_run(operation)
  end
  local ok, err = pcall(reference.result, reference)
  store.run = real_run
  test.equal({ ok, err.code, get().workflow.error, saves }, { false, "declined", "declined", { false } })
end)
