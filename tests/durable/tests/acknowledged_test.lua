--- acknowledged_test.lua - what was acknowledged is in effect: handovers between callers, interrupted messages, called signals, long
--- waits, and saved settings.

local core = require "dozor.core"
local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"
local W = require "workflows"

local S, DAY_MS = dozor.supervisor, W.DAY_MS

--- Runs `fn` in a new process. Returns a function that waits for its result, or for its error's code.
local function in_background(fn, ...)
  local args, outcome = { ... }, nil
  dozor.spawn(function()
    local ok, result = pcall(fn, unpack(args))
    outcome = { ok and result or not ok and result.code or nil }
  end)
  dozor.sleep(10)
  return function() return test.eventually(function() return outcome end)[1] end
end

--- Calls `after()` in the process that runs the next store operation with this name, once that has been committed.
local function after_next(name, after)
  local run = store.run
  function store.run(operation)
    if operation[1] ~= name then return run(operation) end
    store.run = run
    local result = run(operation)
    after()
    return result
  end
end

local function be_killed()
  local victim = dozor.self()
  core.retain_outgoing(true)
  dozor.spawn(function() dozor.kill(victim) end)
  dozor.sleep "infinity"
end

--- Commits a message to orders/1, as another program would: without waking it.
local function enqueue_silently(message)
  local id = dozor.unique_id()
  store.call("enqueue", "orders/1", id, core.pack(message), id, dozor.wall_ms(), false)
end

local Jobs = { list = {}, visits = 0, waiting = {} }

function Jobs:take(is_counted, from)
  if is_counted then self.visits = self.visits + 1 end
  if self.list[1] then return table.remove(self.list, 1) end
  table.insert(self.waiting, from)
  return dozor.NOREPLY
end

function Jobs:put(job)
  if self.waiting[1] then
    dozor.reply(table.remove(self.waiting, 1), job)
  else
    table.insert(self.list, job)
  end
end

function Jobs:get() return { self.list, self.visits } end

local jobs = dozor.ref("jobs", "1", "infinity")

local function start_jobs() W.start_shared("jobs", dozor.entity(Jobs, { unsaved = { "waiting" } }), { idle_timeout_ms = DAY_MS }) end

-- ---------------------------------------------------------------------------------------------------------- handovers --

test("a job that is handed over is taken once, although the entity is killed before its replies", function()
  start_jobs()
  local taken = in_background(jobs.take, jobs)
  local has_saved = false
  after_next("save", function()
    has_saved = true
    be_killed()
  end)
  jobs:put "job"
  test.equal({ has_saved, taken(), jobs:get() }, { true, "job", { {}, 0 } })
end)

test("a call that hands a job to a caller without a request id is saved", function()
  start_jobs()
  local taken = in_background(dozor.call, dozor.address("jobs", "1"), "take")
  jobs:put "job"
  test.equal({ taken(), #store.call("list_requests", "jobs/1", "", 10) }, { "job", 1 })
end)

test("a late reply to an abandoned call is not saved as the reply to its repeat", function()
  local Mailbox, poller = { letters = {} }, nil
  function Mailbox:poll(_, from)
    if poller then dozor.reply(poller, "superseded") end
    poller = not self.letters[1] and from or nil
    return table.remove(self.letters) or dozor.NOREPLY
  end
  function Mailbox:post(letter)
    assert(not dozor.is_waiting(poller))
    table.insert(self.letters, letter)
  end
  W.start_shared("orders", dozor.entity(Mailbox), { idle_timeout_ms = DAY_MS })
  local function poll() return dozor.ref("orders", "1", { id = "poll", timeout_ms = 500 }):poll() end
  collectgarbage "stop" -- a collection would forget the abandoned call
  test.raises("timeout", poll)
  dozor.sleep(100)
  W.ref():post "letter"
  local replies = { poll(), poll() }
  collectgarbage "restart"
  test.equal(replies, { "letter", "letter" })
end)

-- ----------------------------------------------------------------------------------------------- interrupted messages --

for _, kills in ipairs { 2, 5, 6 } do
  local expected = kills < 6 and { "pay", "expire" } or { "expire", "pay" }
  test(("after %d kills during a message, the order is %s"):format(kills, table.concat(expected, ", ")), function()
    local Order, left = { log = {} }, kills -- the first kill is not counted, because nothing was suspected yet
    function Order:open() dozor.set_alarm("expire", 500) end
    function Order:expire() table.insert(self.log, "expire") end
    function Order:get() return self.log end
    function Order:pay()
      left = left - 1
      if left >= 0 then be_killed() end
      table.insert(self.log, "pay")
    end
    W.start_shared("orders", dozor.entity(Order), { idle_timeout_ms = 1000, restart_intensity = { max_restarts = 100 } })
    W.ref():open()
    dozor.queue("orders", "1"):pay()
    dozor.sleep(120000)
    test.equal(W.ref():get(), expected)
  end)
end

-- ----------------------------------------------------------------------------------------------------- called signals --

local function wait_for_payment(flow) return flow.wait("payment", 500) or "expired" end

local function stall_next_read() after_next("read_messages", function() dozor.sleep(2000) end) end

test("a called signal counts from its arrival, also behind a call that waits for the store", function()
  W.start(wait_for_payment)
  stall_next_read()
  in_background(W.signal, "other")
  test.equal({ W.signal("payment", "paid"), W.ref():result() }, { true, "paid" })
end)

test("a called signal goes before a deadline that passes while the workflow reads its messages", function()
  W.start(wait_for_payment)
  stall_next_read()
  dozor.enqueue(W.address(), { signal = "other" })
  dozor.sleep(10)
  test.equal({ W.signal("payment", "paid"), W.ref():result() }, { true, "paid" })
end)

test("a signal that is called after the deadline is refused, although the alarm is late", function()
  W.start(wait_for_payment)
  core.sim_set_wall_ms(dozor.wall_ms() + 600)
  test.raises("already_finished", W.signal, "payment")
end)

test("a called cancel follows the start and the signals that another program has enqueued, and is then in effect", function()
  W.define(wait_for_payment)
  enqueue_silently "start"
  for _ = 1, 250 do enqueue_silently { signal = "other" } end
  enqueue_silently { signal = 7 } -- refused, and parked
  test.equal({ W.ref():cancel(), W.get().workflow.status, #W.rows "signal" }, { true, "cancelled", 250 })
end)

test("a called signal without a request id is repeated if the workflow is killed during the earlier messages", function()
  W.start(wait_for_payment)
  enqueue_silently { signal = "other" }
  after_next("save", be_killed)
  test.equal({ W.signal("payment", "paid"), W.ref():result(), #W.rows "signal" }, { true, "paid", 2 })
end)

-- --------------------------------------------------------------------------------------------------------- long waits --

test("a call that has waited for two days without a change survives a restart", function()
  start_jobs()
  local taken = in_background(jobs.take, jobs)
  dozor.sleep(2 * DAY_MS)
  S.restart_child("jobs", "1")
  jobs:put "job"
  test.equal(taken(), "job")
end)

test("a call that changes the state and then waits for two days is applied once", function()
  start_jobs()
  local taken = in_background(jobs.take, jobs, true)
  dozor.sleep(2 * DAY_MS)
  test.equal(store.call("list_requests", "jobs/1", "", 10), {})
  dozor.kill(dozor.whereis(dozor.address("jobs", "1")))
  test.equal({ taken(), jobs:get()[2] }, { "outcome_unknown", 1 })
end)

for is_counted, expected in pairs { [false] = { "job", 0 }, [true] = { "outcome_unknown", 1 } } do
  test("a step that has waited for two days, and through a stop of both supervisors, gets " .. expected[1], function()
    if is_counted then test.expect_crash "outcome_unknown" end
    start_jobs()
    W.start(function(flow) return flow.ref("jobs", "1"):take(is_counted) end)
    dozor.sleep(100)
    core.sim_set_wall_ms(dozor.wall_ms() + 2 * DAY_MS)
    store.call("purge_requests", dozor.wall_ms(), 0)
    S.stop "orders"
    S.stop "jobs"
    W.start_again "jobs"
    W.start_again "orders"
    jobs:put "job"
    dozor.sleep(5000)
    local workflow = W.get().workflow
    test.equal({ workflow.result or workflow.error.code, jobs:get()[2] }, expected)
  end)
end

test("a workflow's reads are answered however old their request id is", function()
  W.start(function() return 7 end)
  local old = { id = "old", first_sent_at = dozor.wall_ms() - 2 * DAY_MS }
  test.raises("outcome_unknown", dozor.call, W.address(), "forget", old)
  test.equal(dozor.call(W.address(), "result", old), 7)
end)

-- ----------------------------------------------------------------------------------------------------- saved settings --

local function billing(version, callback, only_if_missing)
  local Billing, options = { runs = 0 }, { version = version }
  function Billing:charge() self.runs = self.runs + 1 end
  function Billing:get() return { self.runs, dozor.get_alarm "charge" ~= nil } end
  options[callback or "init"] = callback and function()
    if not (only_if_missing and dozor.get_alarm "charge") then dozor.set_alarm("charge", { cron = "@daily" }) end
  end
  return dozor.entity(Billing, options)
end

local function start_billing()
  W.start_shared("orders", billing(1, "init"))
  test.equal(W.ref():get(), { 0, true })
end

test("a schedule that init no longer sets stays with a warning, until the version is higher", function()
  start_billing()
  W.deploy(billing(1))
  test.equal(W.ref():get(), { 0, true })
  test.equal(core.sim_logged():find "the saved schedule 'charge'" ~= nil, true)
  W.deploy(billing(2))
  test.equal(W.ref():get(), { 0, false })
end)

test("such a schedule ends after the run that is due", function()
  start_billing()
  W.deploy(billing(2))
  dozor.sleep(3 * DAY_MS)
  test.equal(W.ref():get(), { 1, false })
end)

for _, callback in ipairs { "init", "restored" } do
  test("a schedule continues if a higher version sets it in " .. callback, function()
    start_billing()
    W.deploy(billing(2, callback))
    dozor.sleep(3 * DAY_MS)
    test.equal(W.ref():get(), { 3, true })
  end)
end

test("a schedule continues if restored sets it only when it is missing", function()
  start_billing()
  W.deploy(billing(2, "restored", true))
  dozor.sleep(3 * DAY_MS)
  test.equal(W.ref():get(), { 3, true })
end)

for _, template in ipairs { false, { behavior = "poller" } } do
  test("ensure_child saves its latest arguments " .. (template and "for a template" or "in a spec"), function()
    local spec, feed = { name = "feeds", child_template = template or nil }, dozor.address("feeds", "rates")
    local function child(url) return template and { url } or { id = "rates", behavior = "poller", args = { url } } end
    S.start_shared(spec)
    S.ensure_child("feeds", "rates", child "old")
    local pid = S.ensure_child("feeds", "rates", child "new")
    S.ensure_child("feeds", "rates")
    test.raises(template and "a list of args" or "invalid_spec", S.ensure_child, "feeds", "rates", { behavior = "poller", restart = "sometimes" })
    if not template then test.raises("duplicate_child", S.start_child, "feeds", child "refused") end
    test.equal(dozor.call(feed, "url"), "old")
    dozor.kill(pid)
    test.equal(dozor.call(feed, "url"), "new")
    S.restart_child("feeds", "rates", test.start_node())
    test.equal(dozor.call(feed, "url"), "new")
    S.stop "feeds"
    S.start_shared(spec)
    test.equal(dozor.call(feed, "url"), "new")
  end)
end

-- --------------------------------------------------------------------------------------------------- other ways in --

test("neither a move nor a change from outside an operation creates an entity that has created_by", function()
  local Room, leaked = { score = 0, open = function() end, get = function() end }, nil
  local options = { created_by = { "open" }, init = function(self) leaked = self end }
  function options.before_move(self) self.score = 1 end
  W.start_shared("orders", dozor.entity(Room, options))
  local function call_activation(request)
    return require("dozor.coordinator.peers").call_activation(dozor.whereis(W.address()), request, 1000)
  end
  test.raises("not_found", dozor.call, W.address(), "get")
  for _, mode in ipairs { "open", "cancel" } do
    local request = require "dozor.runtime.request"
    test.equal({ request.call(dozor.whereis(W.address()), request.HAND_OVER, { mode = mode }), leaked.score }, { true, 0 })
  end
  test.expect_crash "before it was created"
  leaked.score = 2
  test.raises("call_failed", call_activation, { saves = true })
  test.equal(dozor.count "orders", 0)
end)

test("only a timer that outlasts the idle timeout is a mistake", function()
  local Seat = {}
  function Seat:hold(ms) dozor.send_after(ms, dozor.self(), "give up") end
  function Seat:reconsider() dozor.cancel_timer(dozor.send_after(5000, dozor.self(), "give up")) end
  W.start_shared("orders", dozor.entity(Seat, { handle_info = function() end }))
  W.ref():hold(500)
  W.ref():reconsider()
  dozor.sleep(10000)
  test.equal(core.crash_count(), 0)
  W.ref():hold(5000)
  dozor.sleep(10000)
  local count, report = core.take_crashes()
  test.equal({ count, report:match "dozor.set_alarm" }, { 1, "dozor.set_alarm" })
end)

local function start_seats(spec)
  local Seat = { is_held = false }
  function Seat:get() return self.is_held end
  function Seat:hold()
    self.is_held = true
    dozor.send_after(5000, dozor.self(), "release")
  end
  W.start_shared("orders", dozor.entity(Seat, { handle_info = function(self) self.is_held = false end }), spec)
end

test("an idle entity stays awake for its timer, and sleeps afterwards", function()
  test.expect_crash "stays awake only for its timer"
  start_seats()
  W.ref():hold()
  dozor.sleep(10000)
  test.equal({ dozor.whereis(W.address()) == nil, W.ref():get() }, { true, false })
end)

test("a timer does not keep its entity from making room, which is reported", function()
  start_seats { idle_timeout_ms = W.DAY_MS, max_children = 1 }
  W.ref("1"):hold()
  test.equal(W.ref("2"):get(), false)
  local count, report = core.take_crashes()
  test.equal({ count, report:match "has dropped its timer" }, { 1, "has dropped its timer" })
end)

test("an alarm waits for a message that was first postponed, and then interrupted", function()
  local function orders(pay)
    local Order = { log = {}, pay = pay }
    function Order:open() dozor.set_alarm("expire", 20000) end
    function Order:expire() table.insert(self.log, "expire") end
    function Order:get() return self.log end
    return dozor.entity(Order)
  end
  test.expect_crash "pay"
  W.start_shared("orders", orders())
  W.ref():open()
  dozor.enqueue(W.address(), "pay")
  dozor.sleep(19900)
  local attempts = 0
  W.deploy(orders(function(self)
    attempts = attempts + 1
    if attempts <= 2 then be_killed() end
    table.insert(self.log, "pay")
  end))
  W.ref():get()
  dozor.sleep(60000)
  test.equal(W.ref():get(), { "pay", "expire" })
end)

--- Commits a message to orders/1, and kills that child twice: before it reads the message, and once it has counted the attempt.
local function enqueue_and_interrupt(message)
  W.get()
  enqueue_silently(message)
  after_next("save", be_killed)
  dozor.kill(assert(dozor.whereis(W.address())))
  test.eventually(function() return store.call("read", "orders/1").interrupted_at end)
end

test("a called retry does not overtake an interrupted cancellation", function()
  local is_up, is_placed = false, false
  W.start(function(flow)
    flow.step("place", function()
      if not is_up then error { final = true, code = "down" } end
      is_placed = true
    end)
  end)
  W.ended()
  is_up = true
  enqueue_and_interrupt "cancel"
  W.ref():retry()
  test.equal({ W.ended().workflow.status, is_placed }, { "cancelled", false })
end)

test("a called signal does not overtake an interrupted one", function()
  W.start(function(flow) return { (flow.wait "bid"), (flow.wait "bid") } end)
  enqueue_and_interrupt { signal = "bid", value = "first" }
  W.signal("bid", "second")
  test.equal(W.ref():result(), { "first", "second" })
end)

test("a late signal is refused although an interrupted message has held up the deadline", function()
  W.start(function(flow) return flow.wait("payment", 500) or "expired" end, nil, { backoff = { first_ms = 5000 } })
  enqueue_and_interrupt { signal = "other" }
  dozor.sleep(600)
  test.equal({ in_background(W.signal, "payment", "paid")(), W.ref():result() }, { "already_finished", "expired" })
end)

test("a workflow's enqueued message does not overtake an interrupted one", function()
  W.start(function(flow) return flow.wait("payment", 60000) end)
  enqueue_and_interrupt { signal = "payment", value = "paid" }
  dozor.enqueue(W.address(), "cancel")
  test.equal(W.ref():result(), "paid")
end)

local function await_payment_or_release(flow)
  if flow.wait("payment", 500) then return "paid" end
  flow.step("release", function() dozor.sleep(500) end)
  return "expired"
end

local function stall_and_be_killed()
  dozor.sleep(2000)
  be_killed()
end

--- Makes orders/1 miss its deadline, and restarts it. Returns a function that delivers a call which was made before the deadline.
local function delay_a_call(message)
  local made_at = dozor.now()
  local victim
  after_next("read_messages", function()
    victim = dozor.self()
    stall_and_be_killed()
  end)
  test.eventually(function() return victim and dozor.whereis(W.address()) ~= victim end)
  W.ref():get() -- finds the route
  return function()
    local reply, has_reply = core.call_with(W.address(), message, 15000, false, true, dozor.now() - made_at)
    if has_reply == nil then return core.result() end
    return reply
  end
end

test("a called cancellation keeps its time when a crash delays it past the end of a sleep", function()
  local is_charged = false
  W.start(function(flow)
    flow.sleep("cool_off", 500)
    flow.step("charge", function() is_charged = true end)
  end)
  local cancel = delay_a_call "cancel"
  test.equal({ cancel(), W.ended().workflow.status, is_charged }, { true, "cancelled", false })
end)

test("a late call does not expire a wait while a timely one is on its way", function()
  W.start(await_payment_or_release)
  local pay = delay_a_call { signal = "payment", value = true }
  local late = in_background(W.signal, "note", true)
  test.equal({ pay(), late(), W.ref():result() }, { true, true, "paid" })
end)

test("overdue waits do not keep their places at max_children", function()
  local expired = 0
  local function run(flow)
    flow.wait("payment", 60000)
    flow.step("release", function() expired = expired + 1 end)
  end
  W.start_shared("orders", dozor.workflow { run = run }, { max_children = 5 })
  for id = 1, 50 do W.ref(tostring(id)):start() end
  S.stop "orders"
  dozor.sleep(120000)
  W.start_again "orders"
  test.equal(W.ref("new"):start(), true)
  test.eventually(function() return expired == 50 end, 10000)
end)

test("a called signal keeps its time when it is repeated after a crash", function()
  W.start(await_payment_or_release)
  after_next("read_messages", stall_and_be_killed)
  test.equal({ W.signal("payment", true), W.ref():result() }, { true, "paid" })
end)

test("a schedule that an operation has set too outlives the init that set it", function()
  local function subscribe() dozor.set_alarm("charge", { cron = "@daily" }) end
  local function account(options)
    local Account = { charges = 0, subscribe = subscribe }
    function Account:charge() self.charges = self.charges + 1 end
    function Account:get() return self.charges end
    return dozor.entity(Account, options)
  end
  W.start_shared("orders", account { init = subscribe })
  W.ref():subscribe()
  dozor.sleep(DAY_MS)
  W.deploy(account { version = 2 })
  dozor.sleep(3 * DAY_MS)
  test.equal(W.ref():get(), 4)
end)
