--- reference_test.lua - dozor.ref, dozor.queue and automatic request ids. Run: dozor test tests/durable

local core = require "dozor.core"
local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"

local S = dozor.supervisor
local MINUTE = 60000
local ADDRESS = dozor.address("wallets", "a")
local wallet = dozor.ref("wallets", "a")

local function wallets() S.start_shared { name = "wallets", child_template = { behavior = "wallet" } } end

--- Starts another node, and moves the wallet there. Returns the node.
local function wallet_elsewhere()
  local other = test.start_node()
  wallets()
  S.ensure_child("wallets", "a")
  test.eventually(function() return pcall(S.restart_child, "wallets", "a", other) end)
  wallet:get()
  return other
end

--- Runs `fn` in a new process. Returns a function that waits for its result, or for its error's code.
local function in_background(fn)
  local outcome
  dozor.spawn(function()
    local ok, result = pcall(fn)
    outcome = { ok and result or not ok and result.code or nil }
  end)
  return function() return test.eventually(function() return outcome end)[1] end
end

--- Sends the wallet what a reference would send.
local function attempt(request, timeout_ms)
  request.keep_ms = request.keep_ms or 10 * MINUTE
  local reply, has_reply = core.call_with(dozor.whereis(ADDRESS), request, timeout_ms or MINUTE, true, true)
  if has_reply then return reply end
  return core.result()
end

local function saved_id(id) return store.call("find_request", "wallets/a", id) end

--- Saves the wallet until the receipts in its record have become rows. An automatic id could make them unnecessary instead.
local function age_receipts()
  for _ = 1, 4 do
    for _, message in ipairs { { deposit = 1 }, { withdraw = 1 } } do dozor.call(ADDRESS, message) end
  end
end

local function count_rows() return #store.call("list_requests", "wallets/a", "", 10) end

local function await_waiters(count) test.eventually(function() return wallet:count_waiters() == count end) end

test("a wrong use of a reference says what to write", function()
  wallets()
  for _, reference in ipairs { wallet, dozor.queue("wallets", "a") } do
    test.raises(":deposit(...) with a colon", function() reference.deposit(5) end)
    test.raises(":get(...) with a colon", function() reference.get() end)
    test.raises("at most one argument", function() reference:deposit(5, "EUR") end)
    test.raises("cannot assign to 'balance'", function() reference.balance = 1 end)
    test.raises("message.note.to: a reference cannot be sent or saved", dozor.call, ADDRESS, { note = { to = reference } })
  end
  test.raises("did you mean 'timeout_ms'?", dozor.ref, "wallets", "a", { timeout = 5 })
  test.raises("id must be a string", dozor.ref, "wallets", 7)
  test.raises("argument #4 must be absent in dozor.ref(", dozor.ref, "wallets", "a", 5000, { id = "key" })
  test.raises("argument #4 must be absent in dozor.queue(", dozor.queue, "wallets", "a", nil, { id = "key" })
  test.equal(wallet:get().balance, 0)
end)

test("dozor.queue checks the name and the argument in the sender", function()
  wallets()
  local queue = dozor.queue("wallets", "a")
  test.raises("did you mean 'deposit'?", function() queue:depsit(5) end)
  test.equal(test.raises("must be an integer", function() queue:deposit "5" end).code, "invalid_input")
  for _ = 1, 2 do
    dozor.queue("wallets", "a", { id = "once" }):deposit(5)
  end
  dozor.sleep(2000)
  test.equal(wallet:get().balance, 5)
end)

test("dozor.queue checks a message for a workflow too", function()
  dozor.behaviors.register("checked_job", dozor.workflow { run = function() end, input = dozor.object { n = { type = "integer" } } })
  S.start_shared { name = "jobs", child_template = { behavior = "checked_job" } }
  local queue = dozor.queue("jobs", "a")
  test.raises("did you mean 'forget'?", function() queue:froget() end)
  test.equal(test.raises("must be an integer", function() queue:start { n = "1" } end).code, "invalid_input")
  queue:start { n = 1 }
  test.eventually(function() return dozor.count "jobs" == 1 end)
end)

test("a call whose node dies before the commit is repeated", function()
  local other, me = wallet_elsewhere(), dozor.self()
  local outcome = in_background(function() return wallet:deposit_slowly { cents = 5, observer = me, ms = 1000 } end)
  test.equal(dozor.receive(), "running")
  test.crash_node(other)
  test.equal(outcome(), 5)
  test.equal(wallet:get().balance, 5)
end)

test("with retry = false, a call is never repeated", function()
  local other, me = wallet_elsewhere(), dozor.self()
  local order = { cents = 5, observer = me, ms = 1000 }
  local outcome = in_background(function() return dozor.ref("wallets", "a", { retry = false }):deposit_slowly(order) end)
  test.equal(dozor.receive(), "running")
  test.crash_node(other)
  test.equal(outcome(), "call_failed")
  test.equal(wallet:get().balance, 0)
end)

test("a call whose process is killed between the commit and the reply changes the entity once", function()
  local killed_at
  dozor.behaviors.register("counter", dozor.entity {
    count = 0,
    add = function(self)
      self.count = self.count + 1
      return self.count
    end,
  })
  S.start_shared { name = "counters", child_template = { behavior = "counter" } }
  local run = store.run
  function store.run(operation)
    local result = run(operation)
    if operation[1] == "save" and not killed_at then
      killed_at = operation.version
      dozor.kill(dozor.self())
    end
    return result
  end
  local ok, count = pcall(function() return dozor.ref("counters", "c"):add() end)
  store.run = run
  test.equal({ ok, count, killed_at, dozor.query("counters")[1].state.count }, { true, 1, 1, 1 })
end)

test("an automatic id is saved only with a change, until 10 minutes after the timeout", function()
  wallets()
  wallet:get()
  age_receipts()
  test.equal(count_rows(), 0)
  for keep_ms, timeout_ms in pairs { [10 * MINUTE + 2000] = 2000, [24 * 60 * MINUTE] = "infinity" } do
    local before = dozor.wall_ms()
    dozor.ref("wallets", "a", timeout_ms):deposit(1)
    age_receipts()
    store.call("purge_requests", before + keep_ms - 1, 0)
    test.equal(count_rows(), 1)
    store.call("purge_requests", dozor.wall_ms() + keep_ms + 1, 0)
    test.equal(count_rows(), 0)
  end
end)

test("only a repeat is looked up, and one that may have outlived its id is not handled", function()
  wallets()
  wallet:get()
  local now = dozor.wall_ms()
  test.equal(attempt { slot = "x", number = 1, message = { deposit = 5 } }, 5)
  test.equal(attempt { id = "x1", first_sent_at = now, message = { deposit = 5 } }, 5)
  test.equal(attempt { id = "x1", first_sent_at = now - 10 * MINUTE, message = { deposit = 5 } }, 5)
  test.raises("outcome_unknown", attempt, { id = "y", first_sent_at = now - 10 * MINUTE, message = { deposit = 5 } })
  test.equal(attempt { id = "y", first_sent_at = now, message = { deposit = 5 } }, 10)
end)

test("a repeat checks its age after the look-up, during which its id may expire", function()
  dozor.behaviors.register("wallet_on_this_worker", require("dozor.runtime.util").merge({}, dozor.behaviors.get "wallet"))
  S.start_shared { name = "wallets", child_template = { behavior = "wallet_on_this_worker" } }
  wallet:get()
  local first_sent_at, call = dozor.wall_ms(), store.call
  attempt { slot = "x", number = 1, message = { deposit = 5 } }
  age_receipts()
  function store.call(name, ...)
    if name == "find_request" then
      dozor.sleep(11 * MINUTE)
      call("purge_requests", dozor.wall_ms(), 0)
    end
    return call(name, ...)
  end
  local _, err = pcall(attempt, { id = "x1", first_sent_at = first_sent_at, message = { deposit = 5 } }, 20 * MINUTE)
  store.call = call
  test.equal({ err.code, wallet:get().balance }, { "outcome_unknown", 5 })
end)

test("a repeat that waits behind its first attempt gets the same reply", function()
  wallets()
  wallet:get()
  local now, outcomes = dozor.wall_ms(), {}
  for i, request in ipairs { { id = "other" }, { slot = "x", number = 1 }, { id = "x1" } } do
    request.first_sent_at = request.id and now
    request.message = { deposit = 5 }
    outcomes[i] = in_background(function() return attempt(request) end)
  end
  test.equal({ outcomes[1](), outcomes[2](), outcomes[3]() }, { 5, 10, 10 })
end)

test("a long poll survives crashes and the loss of a node", function()
  test.expect_crash "a planned crash"
  local other = wallet_elsewhere()
  local outcome = in_background(function() return dozor.ref("wallets", "a", "infinity"):await_deposit() end)
  for _ = 1, 2 do
    await_waiters(1)
    test.raises("call_failed", wallet.crash, wallet)
  end
  await_waiters(1)
  test.crash_node(other)
  await_waiters(1)
  wallet:deposit(5)
  test.equal(outcome(), 5)
end)

test("a deferred call that causes a crash is repeated once, or ever more slowly", function()
  test.expect_crash "a planned crash"
  local runs = { link = 0, cast = 0 }
  dozor.behaviors.register("fragile", dozor.entity {
    fail = function() error "a planned crash" end,
    start = function(self, how)
      runs[how] = runs[how] + 1
      if how == "cast" then dozor.cast(dozor.address("fragiles", self.id), "fail") end
      if how == "link" then dozor.spawn(function() dozor.sleep(1) error "a planned crash" end, {}, { link = true }) end
      return dozor.NOREPLY
    end,
  })
  S.start_shared { name = "fragiles", child_template = { behavior = "fragile" } }
  test.raises("a planned crash", function() dozor.ref("fragiles", "a"):start "link" end)
  test.raises("timeout", function() dozor.ref("fragiles", "b", 5000):start "cast" end)
  test.equal({ runs.link, runs.cast < 15 }, { 2, true })
end)

test("a long poll holds up no move, with any id", function()
  wallet_elsewhere()
  local automatic = in_background(function() return wallet:await_deposit() end)
  local explicit = in_background(function() return dozor.call(ADDRESS, "await_deposit", { id = "poll" }) end)
  await_waiters(2)
  local began = dozor.now()
  S.restart_child("wallets", "a", dozor.node())
  assert(dozor.now() - began < 500)
  await_waiters(2)
  wallet:deposit(5)
  test.equal({ automatic(), explicit() }, { 5, 5 })
end)

test("a repeat joins a deferred call, whose id is saved by the turn that replies", function()
  wallets()
  wallet:get()
  test.raises("timeout", attempt, { slot = "x", number = 1, message = "await_deposit" }, 100)
  local outcome = in_background(function() return attempt { id = "x1", message = "await_deposit" } end)
  dozor.sleep(100)
  test.equal({ wallet:count_waiters(), saved_id "x1" }, { 1, false })
  wallet:deposit(5)
  test.equal(outcome(), 5)
  dozor.kill(dozor.whereis(ADDRESS))
  wallet:deposit(5)
  test.equal(attempt { id = "x1", message = "await_deposit" }, 5)
end)

test("the reply to a deferred call is saved even if neither turn has changed the state", function()
  wallets()
  wallet:get()
  local outcome = in_background(function() return attempt { slot = "x", number = 1, message = "await_deposit" } end)
  await_waiters(1)
  wallet:wake()
  test.equal({ outcome(), saved_id "x1" ~= false }, { 0, true })
end)

test("a repeat does not join a call that the entity has found abandoned", function()
  wallets()
  wallet:get()
  test.raises("timeout", attempt, { slot = "x", number = 1, message = "await_deposit" }, 100)
  wallet:wake()
  local outcome = in_background(function() return attempt { id = "x1", message = "await_deposit" } end)
  await_waiters(1)
  wallet:deposit(5)
  test.equal(outcome(), 5)
end)

test("a durable handler that changes another entity without an id fails a test", function()
  wallets()
  dozor.behaviors.register("shop", dozor.entity {
    read = function() return wallet:get().balance end,
    pay = function(_, options) dozor.ref("wallets", "a", options):deposit(1) end,
  })
  S.start_shared { name = "shops", child_template = { behavior = "shop" } }
  local shop = dozor.ref("shops", "s")
  shop:pay { id = "p1" }
  shop:pay { retry = false }
  test.equal({ shop:read(), core.take_crashes() }, { 2, 0, "" })
  shop:pay()
  local count, report = core.take_crashes()
  test.equal({ count, report:match "a handler of 'shop' changes" }, { 1, "a handler of 'shop' changes" })
  assert(report:find("the operation 'deposit' of 'wallet'", 1, true) and report:find("dozor.queue", 1, true))
end)

test("so does a workflow's step, and a reference outside a step", function()
  wallets()
  dozor.behaviors.register("payment", dozor.workflow {
    run = function(flow, input)
      if input.is_outside then wallet:get() end
      flow.step("pay", function() return wallet:deposit(1) end)
    end,
  })
  S.start_shared { name = "payments", child_template = { behavior = "payment" } }
  dozor.ref("payments", "p"):start {}
  test.equal(dozor.ref("payments", "p"):await().workflow.status, "done")
  test.equal(select(2, core.take_crashes()):match "the step 'pay' changes", "the step 'pay' changes")
  dozor.ref("payments", "q"):start { is_outside = true }
  dozor.sleep(100)
  assert(select(2, core.take_crashes()):find("run calls dozor.ref outside a step", 1, true))
  test.expect_crash "outside a step"
end)

test("a reference to a child that is not durable needs the option retry", function()
  dozor.behaviors.register("echo", { init = function() return {} end, handle_call = function(message) return message end })
  S.start_shared { name = "echoes", child_template = { behavior = "echo" } }
  test.raises("needs the option retry", function() dozor.ref("echoes", "e"):hello() end)
  test.equal(dozor.ref("echoes", "e", { retry = true }):hello(false), { hello = false })
end)

test("a method outlives a collection, so that compiled code stays valid, but the cache of methods is bounded", function()
  local reference = dozor.queue("things", "a")
  local seen = setmetatable({ reference.first_of_many }, { __mode = "v" })
  for i = 1, 5000 do seen[2] = reference["name" .. i] end
  collectgarbage()
  test.equal({ seen[1] == reference.first_of_many, seen[2] }, { true })
end)
