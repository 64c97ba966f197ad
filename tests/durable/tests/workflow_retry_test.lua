--- workflow_retry_test.lua - the signals and the cancellation that a failed workflow keeps for `retry`.

local core = require "dozor.core"
local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"
local W = require "workflows"

local order, MINUTE_MS = W.address, 60000
local FAILED = "start, step place failed, end failed"

local function queued() return store.call("queue_totals", 0) end

local function deliver(message)
  dozor.enqueue(order(), message)
  test.eventually(function() return queued().count == 0 end)
end

--- Starts an order whose first step fails once.
local function fail_order(history, wait_ms)
  local is_up = false
  W.start(function(flow, state)
    state.is_placed = flow.step("place", function() return assert(is_up, "503") end, { max_attempts = 1 })
    return flow.wait("payment", wait_ms or 1000) or "expired"
  end, {}, { history = history })
  W.ended()
  is_up = true
end

for _, send in ipairs { "call", "enqueue" } do
  test("retry raises a cancellation that a failed workflow has got by " .. send, function()
    fail_order()
    dozor[send](order(), "cancel")
    deliver "retry"
    test.equal(W.summary(), FAILED .. ", cancel, retry place, step place cancelled, end cancelled")
  end)
end

test("a called retry does not overtake an enqueued cancellation", function()
  fail_order()
  store.call("enqueue", "orders/1", "early", core.pack "cancel", "early", dozor.wall_ms(), false)
  W.ref():retry()
  test.equal({ W.ended().workflow.status, W.get().is_placed }, { "cancelled" })
end)

test("a failed workflow refuses a called signal, and keeps an enqueued one through its sleep", function()
  fail_order()
  test.raises("already_finished", W.signal, "payment", "called")
  deliver { signal = "payment", value = "enqueued" }
  dozor.sleep(5000)
  test.equal(W.get().workflow.status, "failed")
  W.ref():retry()
  test.equal(W.ref():result(), "enqueued")
end)

test("a signal beyond a failed workflow's limit waits in the queue for the retry", function()
  fail_order()
  local large = ("x"):rep(250000)
  for _ = 1, 16 do deliver { signal = "other", value = large } end
  dozor.enqueue(order(), { signal = "payment", value = large })
  test.eventually(function() return queued().failing == 1 end)
  W.ref():retry()
  test.equal(#W.ref():result(), #large)
end)

test("kept messages expire with the history, and later ones are not kept", function()
  fail_order { keep_ms = 60 * MINUTE_MS }
  dozor.sleep(50 * MINUTE_MS)
  deliver { signal = "payment" }
  test.equal(W.summary(), FAILED .. ", signal payment")
  dozor.sleep(30 * MINUTE_MS)
  deliver { signal = "payment" }
  test.raises("already_finished", dozor.call, order(), "cancel")
  test.equal(W.summary(), "")
end)

test("retry cancels the expiry of a history that has kept messages", function()
  fail_order({ keep_ms = 10 * MINUTE_MS }, W.DAY_MS)
  deliver { signal = "a" }
  deliver { signal = "b" }
  W.ref():retry()
  dozor.sleep(40 * MINUTE_MS)
  test.equal(W.summary(), FAILED .. ", signal a, signal b, retry place, step place done")
end)

test("a kept signal is redacted, after which retry is refused", function()
  fail_order { redact = { "card" } }
  deliver { signal = "payment", value = { card = "4242", cents = 5 } }
  test.eventually(function() return not W.rows("signal")[1].value.card end)
  test.equal(W.rows("signal")[1].value, { cents = 5 })
  test.raises("redacted", dozor.call, order(), "retry")
end)

test("a failure that cannot be retried keeps nothing", function()
  W.start(function(flow) flow.fail "sold_out" end)
  deliver { signal = "payment" }
  test.raises("already_finished", dozor.call, order(), "cancel")
  test.equal(W.summary(), "start, end failed")
end)

local function order_with_keep_ms(keep_ms, is_up)
  local function run(flow) flow.step("place", function() return assert(is_up, "503") end, { max_attempts = 1 }) end
  return dozor.workflow { run = run, history = { keep_ms = keep_ms } }
end

local function fail_order_with_keep_ms(keep_ms)
  W.start_shared("orders", order_with_keep_ms(keep_ms, false))
  W.ref():start()
  W.ended()
end

test("a shorter history.keep_ms does not drop the cancellation of a workflow that has failed earlier", function()
  fail_order_with_keep_ms(W.DAY_MS)
  W.deploy(order_with_keep_ms(MINUTE_MS, true))
  dozor.sleep(5 * MINUTE_MS)
  deliver "cancel"
  dozor.sleep(5 * MINUTE_MS)
  W.deploy(order_with_keep_ms(W.DAY_MS, true))
  W.ref():retry()
  test.equal(W.ended().workflow.status, "cancelled")
end)

test("a longer history.keep_ms applies only once a workflow has been retried, and has ended again", function()
  fail_order_with_keep_ms(10 * MINUTE_MS)
  W.deploy(order_with_keep_ms(W.DAY_MS, false))
  W.ref():retry()
  W.ended()
  W.deploy(order_with_keep_ms(30 * W.DAY_MS, true))
  dozor.sleep(60 * MINUTE_MS)
  test.equal(W.ref():cancel(), true)
  core.sim_set_wall_ms(dozor.wall_ms() + W.DAY_MS)
  test.raises("history has expired", dozor.call, order(), "retry")
end)
