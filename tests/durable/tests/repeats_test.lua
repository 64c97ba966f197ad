--- repeats_test.lua - work that dozor repeats changes no other entity twice. Run: dozor test tests/durable

local core = require "dozor.core"
local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"
local W = require "workflows"

local S = dozor.supervisor
local MINUTE = 60000
local BACKOFF = { first_ms = 100, max_ms = 100 }
local till, desk = dozor.ref("tills", "a"), dozor.ref("desks", "a")

test.expect_crash "would change it again"
test.expect_crash "a planned crash"

local Till = { total = 0 }
function Till:get() return self.total end
function Till:add(n) self.total = self.total + n end
function Till:reset() self.total = 0 end
function Till:pause() dozor.sleep(100) end
function Till:next()
  self.total = self.total + 1
  return self.total
end

--- Starts the tills, and desks whose operation `run` calls `work(attempt)`. Returns the list of what each attempt has returned, or of
--- its error's code. The first `failures` attempts then crash.
local function start(failures, work)
  local outcomes = {}
  local function run()
    local ok, result = pcall(work, #outcomes + 1)
    table.insert(outcomes, not ok and result.code or result or "ok")
    if #outcomes <= failures then error "a planned crash" end
  end
  W.start_shared("tills", dozor.entity(Till))
  W.start_shared("desks", dozor.entity({
    run = run,
    arm = function(_, when) dozor.set_alarm("run", when) end,
    forward = function(_, n) return till:add(n) end,
  }, { backoff = BACKOFF }))
  W.define(function(flow) flow.step("work", run, { backoff = BACKOFF }) end)
  return outcomes
end

local function await(outcomes, count)
  test.eventually(function() return #outcomes == count end)
  return outcomes
end

--- Runs the work as a step whose first attempt fails, and returns both outcomes.
local function step_twice(work)
  local outcomes = start(1, work)
  W.ref():start()
  return await(outcomes, 2)
end

local BEGIN = {
  ["a step"] = function() W.ref():start() end,
  ["a durable message"] = function() dozor.queue("desks", "a"):run() end,
  ["an alarm"] = function() desk:arm(500) end,
  ["an alarm for a past time"] = function() desk:arm { at = 1000 } end,
  ["a call with an id"] = function()
    local keyed = dozor.ref("desks", "a", { id = "key" })
    repeat until pcall(keyed.run, keyed)
  end,
}

for name, begin in pairs(BEGIN) do
  test(name .. " that is repeated changes an entity once", function()
    local outcomes = start(2, function() till:add(5) end)
    begin()
    test.equal({ await(outcomes, 3), till:get() }, { { "ok", "ok", "ok" }, 5 })
  end)

  test(name .. " that is repeated changes an entity once through another", function()
    local outcomes = start(2, function() dozor.ref("desks", "proxy"):forward(5) end)
    begin()
    test.equal({ await(outcomes, 3), till:get() }, { { "ok", "ok", "ok" }, 5 })
  end)

  test(name .. " is not given a value that may have made it fail", function()
    local outcomes = start(1, function() return till:next() end)
    begin()
    test.equal({ await(outcomes, 2), till:get() }, { { 1, "outcome_unknown" }, 1 })
  end)
end

test("an interrupted call gets the value that its first attempt got", function()
  local seen = {}
  start(0, function()
    table.insert(seen, till:next())
    if #seen == 1 then dozor.kill(dozor.self()) end
  end)
  desk:run()
  desk:run()
  test.equal({ seen, till:get() }, { { 1, 1, 2 }, 2 })
end)

test("a call whose node is lost before the commit changes another entity once", function()
  local other = test.start_node()
  S.start_shared { name = "wallets", child_template = { behavior = "wallet" }, node_selector = { node = dozor.node() } }
  S.start_shared { name = "cashiers", child_template = { behavior = "cashier" } }
  S.ensure_child("cashiers", "a")
  test.eventually(function() return pcall(S.restart_child, "cashiers", "a", other) end)
  local me, reply = dozor.self(), nil
  dozor.spawn(function() reply = dozor.ref("cashiers", "a", MINUTE):pay(me) end)
  test.equal(dozor.receive(), "paid")
  test.crash_node(other)
  test.equal({ test.eventually(function() return reply end), dozor.ref("wallets", "a"):get().balance }, { 5, 5 })
end)

test("each occurrence of a schedule makes its change once", function()
  local outcomes = start(1, function() till:add(5) end)
  desk:arm { cron = "* * * * *" }
  dozor.sleep(2 * MINUTE)
  test.equal({ outcomes, till:get() }, { { "ok", "ok", "ok" }, 10 })
end)

test("an alarm that is set again for the same past time is new work, even in a new record", function()
  local outcomes = start(0, function() till:add(5) end)
  for count = 1, 3 do
    desk:arm { at = 1000 }
    await(outcomes, count)
    if count == 1 then S.forget_child("desks", "a") end
  end
  test.equal({ outcomes, till:get() }, { { "ok", "ok", "ok" }, 15 })
end)

--- Starts desks whose alarm adds its message's `cents` to the till. The first attempt then calls `fail`. Returns the list of attempts.
local function start_settling(fail)
  local attempts = {}
  local Desk = {}
  function Desk:arm(order) dozor.set_alarm("settle", order.when, { settle = order.message }) end
  function Desk:settle(message)
    till:add(message.cents)
    table.insert(attempts, message.cents)
    if #attempts == 1 then fail() end
  end

  W.start_shared("tills", dozor.entity(Till))
  W.start_shared("desks", dozor.entity(Desk, { backoff = { first_ms = 5 * MINUTE, max_ms = 5 * MINUTE } }))
  return attempts
end

local function crash() error "a planned crash" end

for name, delays_ms in pairs { ["at once"] = { 0 }, ["later"] = { 2 * MINUTE }, ["later, several times"] = { MINUTE, 2 * MINUTE, 0 } } do
  test("an alarm that has failed, and is set again for " .. name .. ", changes an entity once", function()
    local attempts = start_settling(crash)
    desk:arm { when = MINUTE, message = { cents = 5 } }
    dozor.sleep(MINUTE)
    await(attempts, 1)

    for _, delay_ms in ipairs(delays_ms) do
      desk:arm { when = delay_ms, message = { cents = 5 } }
    end
    dozor.sleep(2 * MINUTE)
    test.equal({ await(attempts, 2), till:get() }, { { 5, 5 }, 5 })
  end)
end

test("the order of keys does not make an alarm's message another one", function()
  local first, second = { cents = 5 }, require "table.new"(0, 256)
  for i = 1, 20 do
    first[i * 1000], second[i * 1000] = true, true -- unlike strings, numbers have the same hashes in every run
  end
  second.cents = 5
  assert(core.pack(first) ~= core.pack(second))

  local attempts = {}
  W.start_shared("tills", dozor.entity(Till))
  W.start_shared("desks", dozor.entity {
    arm = function() dozor.set_alarm("settle", 0, { settle = attempts[1] and second or first }) end,
    settle = function(_, message)
      till:add(message.cents)
      table.insert(attempts, message.cents)
      if #attempts == 1 then crash() end
    end,
  })
  for count = 1, 2 do
    desk:arm()
    await(attempts, count)
  end
  test.equal(till:get(), 5)
end)

test("an alarm whose attempt was killed is the same work, even if the clock then says that it is not due", function()
  local attempts = start_settling(function()
    core.set_wall_offset(-5000)
    dozor.kill(dozor.self())
  end)
  desk:arm { when = MINUTE, message = { cents = 5 } }
  dozor.sleep(MINUTE)
  await(attempts, 1)

  desk:arm { when = 0, message = { cents = 5 } }
  await(attempts, 2)
  core.set_wall_offset(0)
  test.equal(till:get(), 5)
end)

test("an alarm that replaces a failed one with another message is new work", function()
  local attempts = start_settling(crash)
  for count, cents in ipairs { 1, 100 } do
    desk:arm { when = 0, message = { cents = cents } }
    await(attempts, count)
  end
  test.equal(till:get(), 101)
end)

for _, delay_ms in ipairs { 10000, 10 * MINUTE } do
  test(("an alarm that is brought forward by %d ms, and then set for its first time again, runs twice"):format(delay_ms), function()
    local attempts = start_settling(function() end)
    local planned = { when = { at = dozor.wall_ms() + delay_ms }, message = { cents = 5 } }
    desk:arm(planned)
    desk:arm { when = 0, message = planned.message }
    await(attempts, 1)

    desk:arm(planned)
    dozor.sleep(delay_ms)
    test.equal({ await(attempts, 2), till:get() }, { { 5, 5 }, 10 })
  end)
end

test("equal changes of one attempt, of two messages, of two steps and of a map's items are all made", function()
  local function add_twice()
    till:add(1)
    till:add(1)
  end
  local outcomes = start(0, add_twice)
  function W.run(flow)
    for _ = 1, 2 do flow.step("add", add_twice) end
    flow.map("each", { 1, 1 }, add_twice)
  end
  W.ref():start()
  W.ref():result()
  for _ = 1, 2 do dozor.queue("desks", "a"):run() end
  test.equal({ await(outcomes, 2), till:get() }, { { "ok", "ok" }, 12 })
end)

test("a repeat goes on to the changes that its earlier attempt has not made", function()
  local outcomes = step_twice(function(attempt)
    for _ = 1, attempt do till:add(5) end
  end)
  test.equal({ outcomes, till:get() }, { { "ok", "ok" }, 10 })
end)

test("equal changes that two attempts make through different entities are both made", function()
  local outcomes = step_twice(function(attempt) dozor.ref("desks", "proxy " .. attempt):forward(5) end)
  test.equal({ outcomes, till:get() }, { { "ok", "ok" }, 10 })
end)

for cause, case in pairs {
  ["another argument"] = { total = 1, work = function(attempt) till:add(attempt) end },
  ["two changes"] = { total = 2, work = function() till:add(1) till:add(1) end },
  ["a later save with an equal state"] = {
    total = 1,
    work = function()
      till:add(1)
      dozor.ref("tills", "a", { retry = true }):reset()
      dozor.ref("tills", "a", { retry = true }):add(1)
    end,
  },
} do
  test("a repeat fails after " .. cause, function()
    test.equal({ step_twice(case.work), till:get() }, { { "ok", "outcome_unknown" }, case.total })
  end)
end

test("the error of a repeat names the cure, and the callee lives on", function()
  local pids, err = {}, nil
  step_twice(function(attempt)
    err = select(2, pcall(till.next, till))
    pids[attempt] = dozor.whereis(till)
  end)
  test.equal({ err.reason, pids[2] }, { "repeated", assert(pids[1]) })
  assert(err.message:find "^the step 'work' runs again.*the operation 'next'.*retry = true")
end)

test("reads, a reference with retry, and a workflow's start run in every attempt", function()
  W.start_shared("jobs", dozor.workflow { run = function() end })
  local outcomes = step_twice(function()
    dozor.ref("tills", "a", { retry = true }):add(1)
    return { till:get(), dozor.ref("jobs", "a"):start() }
  end)
  test.equal(outcomes, { { 1, true }, { 2, true } })
end)

test("a step must give an id to a durable message", function()
  local outcomes = step_twice(function()
    dozor.queue("tills", "a", { id = "key" }):add(1)
    dozor.queue("tills", "a"):add(10)
  end)
  test.eventually(function() return store.call("count_messages", "tills/a") == 0 end)
  test.equal({ outcomes, till:get() }, { { "bad_argument", "bad_argument" }, 1 })
end)

-- ------------------------------------------------------------------------------------------------------ the callee by itself

--- Sends the till `{ add = 5 }` as the attempt `nonce` of some work, with the automatic id "x" .. `number`. Returns "ok" or a code.
local function add_as(nonce, number, is_retry)
  local request = is_retry and { id = "x" .. number } or { slot = "x", number = number }
  request.message, request.keep_ms, request.sender = { add = 5 }, 10 * MINUTE, "some work"
  request.works = { { id = "work", nonce = nonce, keep_ms = 10 * MINUTE } }
  local ok, err = pcall(function()
    local _, has_reply = core.call_with(dozor.whereis(till), request, MINUTE, true, true)
    if not has_reply then core.result() end
  end)
  return ok and "ok" or err.code
end

local function start_till()
  W.start_shared("tills", dozor.entity(Till), { idle_timeout_ms = W.DAY_MS })
  till:get()
end

test("a mark outlives its process, and the retry of an answered repeat has a receipt", function()
  start_till()
  add_as(1, 1)
  S.restart_child("tills", "a")
  till:get()
  test.equal({ add_as(2, 2), add_as(2, 2, true), till:get() }, { "ok", "ok", 5 })
  test.equal({ add_as(2, 3), add_as(3, 4), till:get() }, { "ok", "outcome_unknown", 10 })
end)

test("a marked change adds one row, and its retry finds the receipt in the record", function()
  start_till()
  add_as(1, 1)
  test.equal(#store.call("list_requests", "tills/a", "", 10), 1)

  S.restart_child("tills", "a")
  till:get()
  test.equal({ add_as(1, 1, true), till:get() }, { "ok", 5 })
end)

test("a repeat finds a mark that is still waiting for its save", function()
  start_till()
  local outcomes = {}
  dozor.cast(till, "pause")
  for nonce = 1, 3 do
    dozor.spawn(function()
      local outcome = add_as(nonce, nonce)
      table.insert(outcomes, outcome)
    end)
  end
  test.equal({ await(outcomes, 3), till:get() }, { { "ok", "ok", "ok" }, 5 })
end)

test("a later change in the same save outdates the reply", function()
  start_till()
  local outcomes = {}
  dozor.cast(till, "pause")
  dozor.spawn(function() outcomes[1] = add_as(1, 1) end)
  dozor.sleep(50)
  dozor.cast(till, "reset")
  await(outcomes, 1)
  test.equal({ store.call("read", "tills/a").version, till:get() }, { 1, 0 })
  test.equal(add_as(2, 2), "outcome_unknown")
end)

test("a mark lasts for as long as the attempts go on, and then expires", function()
  start_till()
  add_as(1, 1)
  till:add(1)
  for nonce = 2, 4 do
    dozor.sleep(8 * MINUTE)
    store.call("purge_requests", dozor.wall_ms(), 0)
    test.equal(add_as(nonce, nonce), "outcome_unknown")
  end
  store.call("purge_requests", dozor.wall_ms() + 11 * MINUTE, 0)
  test.equal({ store.call("list_requests", "tills/a", "", 10), till:get() }, { {}, 6 })
end)
