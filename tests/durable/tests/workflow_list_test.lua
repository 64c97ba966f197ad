--- workflow_list_test.lua - flow.map, child workflows, cancelling and pausing.

local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"
local W = require "workflows"

local order, get, await, start, ended = W.address, W.get, W.await, W.start, W.ended

local function numbers(count)
  local list = {}
  for i = 1, count do list[i] = i end
  return list
end

local function inputs(count)
  local list = {}
  for i = 1, count do list[i] = { n = i } end
  return list
end

--- Returns a function that takes a second, and the table in which it counts its calls.
local function new_work()
  local counts = { running = 0, most = 0, calls = 0 }
  return function()
    counts.calls = counts.calls + 1
    counts.running = counts.running + 1
    counts.most = math.max(counts.most, counts.running)
    dozor.sleep(1000)
    counts.running = counts.running - 1
  end, counts
end

local function define_parts(run, definition)
  definition = definition or {}
  definition.run = run
  W.start_shared("parts", dozor.workflow(definition))
end

local function parts_with(status) return dozor.count("parts", { { "workflow.status", "=", status } }) end

-- ------------------------------------------------------------------------------------------------------ map --

test("map limits its concurrency, and gives each item its own key and attempts", function()
  local work, counts = new_work()
  local keys = {}
  start(function(flow)
    return (flow.map("double", numbers(20), function(n, key)
      local is_first = not keys[key]
      keys[key] = n
      work()
      assert(n % 7 ~= 0 or not is_first, "503")
      return 2 * n
    end, { max_concurrency = 3 }))
  end)
  dozor.sleep(1500)
  test.equal(get().workflow.items, { total = 20, done = 3, running = 3, failed = 0, cancelled = 0 })
  local results = W.ref():result()
  test.equal({ #results, results[7], results[20], counts.most, counts.calls }, { 20, 14, 40, 3, 22 })
end)

test("a crash repeats only the running items of a map, and a move repeats none", function()
  test.expect_crash "killed"
  local work, counts = new_work()
  start(function(flow) return #flow.map("all", numbers(12), function(n) return work() or n end, { max_concurrency = 2 }) end)
  dozor.sleep(1500)
  dozor.supervisor.restart_child("orders", "1")
  test.eventually(function() return counts.calls == 6 end)
  dozor.kill(dozor.whereis(order()))
  test.equal({ W.ref():result(), counts.calls }, { 12, 14 })
end)

test("after too many failures a map waits for its running items, raises both tables, and can be retried", function()
  local is_down, calls = true, 0
  local function send(n)
    calls = calls + 1
    dozor.sleep(100 * n)
    if is_down and n % 2 == 0 then error { code = "bounced", n = n } end
    return n
  end
  start(function(flow, state)
    local _, failures = flow.map("few", { 1, 2 }, send, { max_attempts = 1, max_failures = 1 })
    state.tolerated = failures
    local ok, err = flow.try(flow.map, "many", numbers(9), send, { max_attempts = 1, max_failures = 1, max_concurrency = 2 })
    if ok then return err end
    state.seen = { err.code, err.results, #err.failures, err.failures[2].index }
    error(err)
  end)
  local state = ended()
  test.equal(state.tolerated, { { index = 2, error = { code = "bounced", message = "bounced", n = 2 } } })
  test.equal({ state.seen, calls }, { { "step_failed", { 1, nil, 3, nil, 5 }, 2, 4 }, 7 })
  test.equal({ state.workflow.error.cause.n, state.workflow.error.results, state.workflow.items.failed }, { 2, nil, 2 })
  test.equal(state.workflow.items, { total = 9, done = 3, running = 0, failed = 2, cancelled = 0 })
  is_down = false
  W.ref():retry()
  test.equal({ W.ref():result(), calls }, { numbers(9), 7 + 6 })
end)

test("large results that arrive together are saved in several turns", function()
  local megabyte, calls = ("x"):rep(1000000), 0
  local function fetch()
    calls = calls + 1
    return dozor.sleep(100) or megabyte
  end
  start(function(flow) return #flow.map("all", numbers(24), fetch, { max_concurrency = 24 }) end)
  test.equal({ ended(nil, 1000).workflow.result, calls }, { 24, 24 })
end)

test("another list is a history_mismatch, but other options do not affect a replay", function()
  test.expect_crash "history_mismatch"
  local function new_run(list, max_failures)
    return function(flow)
      local _, failures = flow.map("all", list, error, { max_attempts = 1, max_failures = max_failures })
      flow.wait "go"
      return { #failures, #flow.map("none", {}, error) }
    end
  end
  start(new_run({ "a", "b" }, 2))
  dozor.sleep(5000)
  W.run = new_run({ "a", "c" }, 2)
  W.signal "go"
  test.equal({ get().workflow.error.code, get().workflow.error.step }, { "history_mismatch", "all" })
  W.run = new_run({ "a", "b" }, 0)
  test.equal(W.ref():result(), { 2, 0 })
end)

-- ------------------------------------------------------------------------------------------------- children --

test("a parent gets the result of a child that retries and continues as new, and sleeps meanwhile", function()
  local tries = 0
  define_parts(function(flow, part)
    if part.n == 1 then flow.continue_as_new { n = 2 } end
    flow.step("ask", function()
      tries = tries + 1
      assert(tries > 3, "503")
    end)
    return { flow.id, part.n }
  end)
  start(function(flow) return flow.child("quote", "parts", { n = 1 }) end)
  dozor.sleep(4000)
  test.equal({ dozor.whereis(order()), dozor.query("parts")[1].state.workflow.parent }, { nil, "orders/1" })
  local result = W.ref():result()
  test.equal(result, { W.rows("step")[1].key, 2 })
end)

test("a child's failure is raised in its parent, and is final for both", function()
  define_parts(function(flow) flow.step("ask", error, { max_attempts = 1 }) end)
  start(function(flow) flow.child("quote", "parts") end)
  local err = ended().workflow.error
  test.equal({ err.code, err.step }, { "step_failed", "ask" })
  test.raises("is final", dozor.call, order(), "retry")
  test.raises("to its parent", dozor.call, dozor.address("parts", dozor.query("parts")[1].id), "retry")
end)

test("an error passes through 70 levels of children, and keeps its root cause", function()
  start(function(flow, state)
    if state.level == 70 then flow.fail "declined" end
    flow.children("next", "orders", { { level = state.level + 1 } })
  end, { level = 1 })
  local err = ended().workflow.error
  test.equal(err.code, "step_failed")
  while err.cause do err = err.cause end
  test.equal(err.code, "declined")
end)

test("150 children run five at a time, also through a kill of their parent, and each runs once", function()
  test.expect_crash "killed"
  local work, counts = new_work()
  define_parts(function(flow, part)
    flow.step("work", work)
    if part.n == 9 then flow.fail "broken" end
    return part.n
  end)
  start(function(flow)
    local results, failures = flow.children("all", "parts", inputs(150), { max_concurrency = 5, max_failures = 1 })
    return { results[150], results[9] == nil, failures }
  end)
  dozor.sleep(10500)
  dozor.kill(dozor.whereis(order()))
  test.equal(W.ref():result(), { 150, true, { { index = 9, error = { code = "broken", message = "broken" } } } })
  test.equal({ counts.calls, counts.most }, { 150, 5 })
end)

test("children with large inputs start in several turns", function()
  define_parts(function(_, part) return #part.text end)
  start(function(flow)
    local list = {}
    for i = 1, 40 do list[i] = { text = ("x"):rep(500000) } end
    return #flow.children("all", "parts", list, { max_concurrency = 40 })
  end)
  test.equal(W.ref():result(), 40)
end)

test("the parent checks each input, and nobody else can send an outcome", function()
  test.expect_crash "would refuse input 2"
  define_parts(function(flow) return (flow.wait "go") end, { input = dozor.object { n = { type = "integer" } } })
  start(function(flow, state) return flow.children("all", "parts", state.list)[1] end, { list = inputs(1) })
  W.ref("2"):start { list = { { n = 1 }, { m = 2 } } }
  test.equal({ await("2").workflow.error.code, dozor.count "parts" }, { "invalid_input", 1 })
  local forged = { [true] = "outcome", status = "done", result = "forged" }
  W.start_shared("forgers", dozor.entity { send = function() dozor.enqueue(order(), forged) end })
  dozor.call(dozor.address("forgers", dozor.query("parts")[1].id), "send")
  dozor.enqueue(order(), forged)
  test.raises("only a parent or a child", dozor.call, order(), forged)
  dozor.sleep(1000)
  dozor.call(dozor.address("parts", dozor.query("parts")[1].id), { signal = "go", value = "real" })
  test.equal(W.ref():result(), "real")
end)

test("a message that only a newer dozor understands stays in the queue", function()
  start(function(flow) return flow.wait "go" end)
  W.ref():start()
  W.start_shared("newer", dozor.entity { send = function() dozor.enqueue(order(), { [true] = "progress" }) end })
  dozor.call(dozor.address("newer", "a"), "send")
  local function failing() return store.call("queue_totals", dozor.wall_ms()).examples[1] end
  assert(test.eventually(failing).cause:find "needs a newer version")
end)

test("a request that only a newer dozor knows is not acknowledged", function()
  local core = require "dozor.core"
  start(function(flow) return flow.wait "go" end)
  W.ref():start()
  test.raises("unhandled_call", function()
    core.call_with(dozor.whereis(order()), { compacts = true }, nil, true)
    core.result()
  end)
  test.equal(get().workflow.status, "waiting")
end)

test("forgetting a workflow forgets the children of all its runs, and their children", function()
  define_parts(function(flow, part)
    if part.n == 1 then flow.child("inner", "parts", { n = 0 }) end
  end)
  start(function(flow, state)
    flow.children("all", "parts", inputs(3))
    if not state.is_last then flow.continue_as_new { is_last = true } end
  end)
  W.ref("2"):start { is_last = true }
  ended()
  ended "2"
  test.equal(dozor.count "parts", 12)
  W.ref():forget()
  test.eventually(function() return dozor.count "parts" == 4 end)
  test.equal({ dozor.count "orders", W.summary() }, { 1, "" })
end)

-- ----------------------------------------------------------------------------------------------- cancelling --

for kind, block in pairs {
  wait = function(flow) flow.wait "never" end,
  sleep = function(flow) flow.sleep("never", W.DAY_MS) end,
  retry = function(flow) flow.step("never", error) end,
} do
  test("cancel is raised once in a " .. kind .. ", also in a replay, and later steps run", function()
    start(function(flow, state)
      local _, err = flow.try(block, flow)
      state.caught = err.code
      flow.sleep("undo", 5000)
      error(err)
    end)
    dozor.sleep(10000)
    W.ref():cancel()
    W.ref():cancel()
    test.equal({ get().caught, get().workflow.cancellation }, { "cancelled", "raised" })
    test.raises("cancelled", dozor.call, order(), "result")
    test.equal({ get().workflow.status, W.summary() }, { "cancelled", "start, cancel, step never cancelled, step undo done, end cancelled" })
    test.raises("already_finished", dozor.call, order(), "retry")
  end)
end

test("cancel interrupts no attempt, no call and no step that is not cancellable, and shows if it was never raised", function()
  local charges = 0
  start(function(flow)
    flow.step("slow", function() dozor.sleep(1000) end)
    flow.call("hold", W.STOCK, "take")
    flow.enqueue("note", W.STOCK, "held")
    flow.step("charge", function()
      charges = charges + 1
      assert(charges == 3, "503")
    end, { cancellable = false })
  end)
  W.ref():cancel()
  test.equal({ ended().workflow, charges }, { { status = "done", cancellation = "requested" }, 3 })
  test.raises("already_finished", dozor.call, order(), "cancel")
end)

test("an attempt that a crash has interrupted is repeated before the cancellation is raised", function()
  test.expect_crash "killed"
  local work, counts = new_work()
  start(function(flow)
    flow.step("charge", work)
    flow.step("ship", work)
  end)
  W.ref():cancel()
  dozor.kill(dozor.whereis(order()))
  ended()
  test.equal({ W.summary(), counts.calls }, { "start, cancel, step charge done, step ship cancelled, end cancelled", 2 })
end)

test("a signal and a cancellation count in the order in which they were accepted, and before a deadline", function()
  W.define(function(flow)
    flow.step("slow", function() dozor.sleep(1000) end)
    return flow.wait("payment", 5000) and "paid" or "expired"
  end)
  for id, messages in ipairs { { { signal = "payment" }, "cancel" }, { "cancel", { signal = "payment" } }, {}, {} } do
    W.ref(tostring(id)):start()
    for _, message in ipairs(messages) do dozor.call(order(tostring(id)), message) end
  end
  dozor.sleep(2000)
  dozor.supervisor.stop "orders"
  dozor.enqueue(order "3", "cancel")
  dozor.sleep(10000)
  dozor.enqueue(order "4", "cancel")
  W.start_again "orders"
  local ends = {}
  for id = 1, 4 do ends[id] = ended(tostring(id)).workflow.result or "cancelled" end
  test.equal(ends, { "paid", "cancelled", "cancelled", "expired" })
end)

test("a cancellation that was never raised carries over to the next run", function()
  start(function(flow, state)
    if state.is_next then flow.wait "never" end
    flow.sleep("nap", 1000, { cancellable = false })
    flow.continue_as_new { is_next = true }
  end)
  W.ref():cancel()
  test.equal({ ended().workflow.status, get().is_next }, { "cancelled", true })
end)

test("a cancellation during the compensation is saved for the next run", function()
  start(function(flow, state)
    if state.is_next then flow.wait "never" end
    flow.try(flow.wait, "never")
    flow.sleep("undo", 5000)
    flow.continue_as_new { is_next = true }
  end)
  W.ref():cancel()
  W.ref():cancel()
  dozor.sleep(6000)
  test.equal({ get().workflow.status, get().is_next }, { "cancelled", true })
end)

test("a list cancels its running children, waits for them, and raises with the results so far", function()
  define_parts(function(flow, part)
    if part.n > 2 and not flow.try(flow.wait, "never") then
      flow.sleep("undo", 3000)
      if part.n == 3 then flow.fail { code = "cancelled" } end
    end
    return part.n
  end)
  W.start_shared("quick", dozor.workflow { run = function(flow) flow.wait "never" end })
  start(function(flow, state)
    local _, err = flow.try(flow.children, "all", state.supervisor, inputs(9), { max_concurrency = 2, max_failures = 1 })
    return { err.code, err.results, #err.failures }
  end, { supervisor = "parts" })
  W.ref("2"):start { supervisor = "quick" }
  dozor.sleep(1000)
  local began = dozor.now()
  W.ref():cancel()
  test.equal({ W.ref():result(), dozor.now() - began >= 3000, dozor.count "parts" }, { { "cancelled", { 1, 2, nil, 4 }, 1 }, true, 4 })
  W.ref("2"):cancel()
  test.equal({ W.ref("2"):result(), dozor.count("quick", { { "workflow.status", "=", "cancelled" } }) }, { { "cancelled", {}, 0 }, 2 })
end)

test("a workflow that is not cancellable refuses cancel, and its parent waits for its result", function()
  define_parts(function(flow) return flow.sleep("nap", 5000) or "kept" end, { cancellable = false })
  start(function(flow, state)
    state.result = flow.child("only", "parts")
    flow.wait "never"
  end)
  dozor.sleep(100)
  test.raises("not_cancellable", dozor.call, dozor.address("parts", dozor.query("parts")[1].id), "cancel")
  W.ref():cancel()
  test.equal({ ended().result, get().workflow.status, store.call("queue_totals", 0).count }, { "kept", "cancelled", 0 })
end)

test("abort ends a workflow at once, cancels its children, tells its parent, and is final", function()
  define_parts(function(flow, part)
    if part.n then flow.child("inner", "parts") end
    flow.wait "never"
  end)
  start(function(flow) flow.child("outer", "parts", { n = 1 }) end)
  dozor.sleep(100)
  local outer = dozor.query("parts", { where = { { "n", "=", 1 } } })[1].id
  dozor.call(dozor.address("parts", outer), { [true] = "abort" })
  test.equal({ ended().workflow.error.code, parts_with "failed", parts_with "cancelled" }, { "aborted", 1, 1 })
  local work, counts = new_work()
  function W.run(flow) flow.step("work", work) end
  W.ref("2"):start()
  dozor.call(order "2", { [true] = "abort" })
  dozor.sleep(5000)
  test.equal({ get("2").workflow.status, counts.running }, { "failed", 1 }) -- the attempt has been killed
  test.raises("aborted", dozor.call, order "2", "retry")
end)

-- -------------------------------------------------------------------------------------------------- pausing --

test("a paused parent starts no child, while its running children continue", function()
  local work, counts = new_work()
  define_parts(function(flow) flow.step("work", work) end)
  start(function(flow) flow.children("all", "parts", inputs(6), { max_concurrency = 2 }) end)
  dozor.sleep(500)
  W.ref():pause()
  dozor.sleep(60000)
  test.equal({ await().workflow.status, get().workflow.items.done, counts.calls, dozor.whereis(order()) ~= nil }, { "paused", 2, 2, true })
  W.ref():resume()
  test.equal({ ended().workflow.status, counts.calls }, { "done", 6 })
end)

test("a paused workflow saves the result of its running attempt, but begins no other", function()
  local work, counts = new_work()
  start(function(flow)
    flow.step("first", work)
    flow.step("flaky", function() assert(work() or counts.calls > 2, "503") end)
  end)
  W.ref():pause()
  dozor.sleep(60000)
  test.equal({ W.summary(), counts.calls }, { "start, pause, step first done", 1 })
  W.ref():resume()
  W.ref():pause()
  dozor.sleep(60000)
  test.equal({ get().workflow.failures, counts.calls }, { 1, 2 })
  W.ref():resume()
  test.equal({ ended().workflow.status, counts.calls }, { "done", 3 })
end)

test("a paused workflow accepts signals while its deadline keeps running, and can be cancelled", function()
  W.define(function(flow) return flow.wait("payment", 5000) and "paid" or "expired" end)
  for id = 1, 3 do
    W.ref(tostring(id)):start()
    W.ref(tostring(id)):pause()
  end
  dozor.call(order "1", { signal = "payment" })
  W.ref("3"):cancel()
  dozor.sleep(10000)
  dozor.call(order "2", { signal = "payment" })
  test.equal({ get("1").workflow.status, get("2").workflow.status, get("3").workflow.status }, { "paused", "paused", "cancelled" })
  W.ref("1"):resume()
  W.ref("2"):resume()
  test.equal({ W.ref("1"):result(), W.ref("2"):result() }, { "paid", "expired" })
end)

test("an aborted workflow forgets the children whose starts are still in the queue", function()
  W.start_shared("parts", dozor.workflow { run = function(flow) flow.wait "never" end })
  W.define(function(flow) flow.children("all", "parts", { {}, {}, {} }) end)
  dozor.supervisor.stop "parts"
  W.ref():start()
  W.ref():forget()
  dozor.call(W.address(), { [require("dozor.workflow.definition").INTERNAL] = "abort" })
  W.start_again "parts"
  dozor.sleep(60000)
  test.equal({ dozor.count "orders", dozor.count "parts" }, { 0, 0 })
end)

test("a cancellation kills the running attempts of an interruptible step, and keeps the finished ones", function()
  local finished = {}
  local function download(seconds)
    dozor.sleep(seconds * 1000)
    table.insert(finished, seconds)
    return seconds
  end
  start(function(flow)
    local _, err = flow.try(flow.map, "download", { 1, 60, 60, 60 }, download, { interruptible = true, max_concurrency = 2 })
    return { err.code, err.results }
  end)
  dozor.sleep(5000)
  W.ref():cancel()
  test.equal({ W.get().workflow.status, W.ref():result() }, { "done", { "cancelled", { 1 } } })
  dozor.sleep(120000)
  test.equal(finished, { 1 })
end)
