--- progress_test.lua - failing or slow work does not starve healthy work. Run: dozor test tests/durable

local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"

local S = dozor.supervisor

local function desk(id) return dozor.address("desks", id or "a") end
local function waiting(id) return store.call("count_messages", "desks/" .. (id or "a")) end

--- Returns how long it takes until the condition is true.
local function time_until(condition)
  local began = dozor.now()
  while not condition() and dozor.now() - began < 60000 do dozor.sleep(10) end
  return dozor.now() - began
end

local function at_most(value, limit) test.equal(value <= limit and limit or value, limit) end

local counts = {} -- the attempts of each job that has a name

--- A job is a table with the optional fields `name`, `ms`, `failures`, `exits`, `helper_crashes`, `forgets`, `alarms` (jobs by name) and
--- `sends` (jobs to enqueue for the desk `to`, by default the same one).
local function run(job, state)
  if job.name then counts[job.name] = (counts[job.name] or 0) + 1 end
  if job.ms then dozor.sleep(job.ms) end
  if job.failures and counts[job.name] <= job.failures then error "a planned crash" end
  if job.exits then dozor.exit(job.exits) end
  if job.helper_crashes then
    dozor.spawn(function() error "a planned crash" end, {}, { link = true })
    dozor.sleep(100)
  end
  for name, alarm in pairs(job.alarms or {}) do
    state.alarms[name] = alarm
    dozor.set_alarm(name, alarm.delay_ms or 0)
  end
  for _, sent in ipairs(job.sends or {}) do dozor.enqueue(desk(job.to or dozor.child_id()), sent) end
  if job.forgets then dozor.forget() end
end

dozor.behaviors.register("desk", {
  durable = true,
  init = function(id)
    if id == "billed" then dozor.set_alarm("bill", 3600000) end
    return { alarms = {} }
  end,
  handle_call = function(job, state) return true, run(job, state) end,
  handle_cast = run,
  handle_info = function(alarm, state) run(state.alarms[alarm.name], state) end,
})

local function desks(spec, start)
  for name in pairs(counts) do counts[name] = nil end
  spec = spec or {}
  spec.name = "desks"
  spec.child_template = not spec.children and { behavior = "desk" } or nil
  start = start or S.start_shared
  start(spec)
end

local function failing(count, ms, failures)
  local jobs = {}
  for i = 1, count do jobs["bad " .. i] = { name = "bad " .. i, ms = ms, failures = failures } end
  return jobs
end

local function copies(count, job)
  local jobs = {}
  for i = 1, count do jobs[i] = job end
  return jobs
end

local function longest_call(count)
  local longest = 0
  for _ = 1, count do
    local began = dozor.now()
    dozor.call(desk(), {})
    longest = math.max(longest, dozor.now() - began)
    dozor.sleep(330)
  end
  return longest
end

test("a call, a message and an alarm each wait for at most one attempt of 20 failing messages", function()
  test.expect_crash "a planned crash"
  desks()
  for _, job in pairs(failing(20, 500, 5)) do dozor.enqueue(desk(), job) end
  at_most(longest_call(30), 600)
  dozor.enqueue(desk(), { name = "message" })
  at_most(time_until(function() return counts.message end), 800)
  dozor.call(desk(), { alarms = { alarm = { name = "alarm", delay_ms = 1000 } } })
  at_most(time_until(function() return counts.alarm end), 1800)
  test.equal(waiting(), 20)
  test.eventually(function() return dozor.sleep(1000) or waiting() == 0 end, 200000)
end)

test("failing alarms let calls through to a child of supervisor.start", function()
  test.expect_crash "a planned crash"
  desks({ children = { { id = "a", behavior = "desk" } } }, S.start)
  dozor.call(desk(), { alarms = failing(20, 500, 5) })
  at_most(longest_call(30), 600)
  test.equal(counts["bad 20"] ~= nil, true)
end)

test("retries that are due follow each other without waiting for the scan", function()
  test.expect_crash "a planned crash"
  desks()
  for _, job in pairs(failing(50, nil, 2)) do dozor.enqueue(desk(), job) end
  at_most(time_until(function() return waiting() == 0 end), 7500) -- the two delays take up to 4.5 s
end)

test("a steady stream of healthy messages does not starve a retry", function()
  test.expect_crash "a planned crash"
  desks()
  dozor.enqueue(desk(), { name = "flaky", failures = 1 })
  local function send_another() return dozor.enqueue(desk(), { ms = 15 }) or counts.flaky == 2 end
  at_most(time_until(send_another), 4000)
  test.eventually(function() return waiting() == 0 end)
end)

test("messages get half the time of a child that is overloaded with calls", function()
  desks()
  dozor.call(desk(), { sends = copies(200, { ms = 10 }) })
  local answered, is_over = 0, false
  for _ = 1, 200 do
    dozor.spawn(function()
      while not is_over and dozor.call(desk(), { ms = 10 }) do answered = answered + 1 end
    end)
  end
  at_most(time_until(function() return waiting() == 0 end), 4500)
  is_over = true
  test.equal(answered >= 180, true)
  dozor.sleep(3000)
end)

test("a child that forgets itself for each message works off its backlog at once", function()
  desks()
  dozor.call(desk(), { sends = copies(100, { forgets = true }) })
  at_most(time_until(function() return waiting() == 0 end), 500)
end)

test("a wakeup that arrives after its message has been handled does not bring back a forgotten child", function()
  desks()
  dozor.enqueue(desk "billed", { forgets = true })
  test.eventually(function() return waiting "billed" == 0 end)
  require("dozor.routing.router").wake { desk "billed" }
  dozor.sleep(2000)
  test.equal({ dozor.count "desks", store.call("read", "desks/billed") }, { 0, false })
end)

test("a move does not bring back a child that forgets itself meanwhile", function()
  test.start_node()
  S.start_shared { name = "boxes", child_template = { behavior = "inbox", node_selector = "local_first" } }
  test.eventually(function() return #require("dozor.coordinator.peers").nodes_with "boxes" == 2 end)
  local box, coordinator = dozor.address("boxes", "a"), require "dozor.routing.coordinator"
  dozor.call(box, { { "note", 1 } })
  dozor.cast(box, { name = "last", { "sleep", 100 }, { "forget" } })
  dozor.sleep(10)
  local moves = coordinator.call("drain", true)
  coordinator.call("drain", false)
  test.equal({ moves, dozor.whereis(box) }, { {} })
end)

test("a call that arrives together with a stale wakeup starts the child", function()
  desks()
  require("dozor.routing.router").wake { desk "billed" }
  test.equal(dozor.call(desk "billed", {}, 100), true)
end)

test("a supervisor at max_children delays no alarm of another supervisor", function()
  desks { max_children = 4, idle_timeout_ms = 100 }
  S.start_shared { name = "others", child_template = { behavior = "desk" }, idle_timeout_ms = 100 }
  local at = dozor.wall_ms() + 120000
  local function set_alarm(address, job, late_ms)
    job.delay_ms = at + late_ms - dozor.wall_ms()
    dozor.call(address, { alarms = { go = job } })
  end
  for i = 1, 60 do set_alarm(desk("d" .. i), { name = "render", ms = 500 }, 0) end
  set_alarm(dozor.address("others", "o"), { name = "offer" }, 2000)
  dozor.sleep(at + 2000 - dozor.wall_ms())
  at_most(time_until(function() return counts.offer end), 1100)
  test.equal(counts.render < 40, true)
  test.eventually(function() return counts.render == 60 end, 120000)
end)

local function client(id) return dozor.address("clients", id) end

local world -- { is_down, starts, fired_at }

--- The children "bad ..." take 3 s to fail in `init` while `world.is_down`. The children "slow ..." take 1 s to start.
dozor.behaviors.register("client", {
  durable = true,
  init = function(id)
    if id:find "^slow" then dozor.sleep(1000) end
    if not (world.is_down and id:find "^bad") then return {} end
    world.starts[id] = (world.starts[id] or 0) + 1
    dozor.sleep(3000)
    error "the other service is down"
  end,
  handle_call = function(job) return true, job.at and dozor.set_alarm("go", { at = job.at }) end,
  handle_cast = function(job, _, delivery)
    if job.retry_after_ms and delivery.attempt == 1 then error { message = "the other service is down", retry_after_ms = job.retry_after_ms } end
    dozor.sleep(job.ms or 0)
  end,
  handle_info = function() world.fired_at[dozor.child_id()] = dozor.wall_ms() end,
})

local function clients(max_children)
  test.expect_crash "the other service is down"
  world = { starts = {}, fired_at = {} }
  S.start_shared { name = "clients", child_template = { behavior = "client" }, max_children = max_children, idle_timeout_ms = 100 }
end

for _, max_children in ipairs { 2, 8 } do
  test("children that keep failing to start delay no alarm or call of a sibling, with max_children = " .. max_children, function()
    clients(max_children)
    local at = dozor.wall_ms() + 120000
    local function due_at(i) return at + 200000 + i * 10000 end -- the first attempts take up to 120 s
    for i = 1, 40 do dozor.call(client("bad " .. i), { at = at }) end
    for i = 1, 10 do dozor.call(client("good " .. i), { at = due_at(i) }) end
    dozor.sleep(at - 1000 - dozor.wall_ms())
    world.is_down = true
    for i = 1, 20 do dozor.enqueue(client("bad receiver " .. i), {}) end
    for i = 1, 10 do
      dozor.sleep(due_at(i) + 5000 - dozor.wall_ms())
      at_most((world.fired_at["good " .. i] or math.huge) - due_at(i), 1100)
      test.equal(dozor.call(client("caller " .. i), {}, 1000), true)
    end
    dozor.sleep(300000)
    test.equal({ world.starts["bad 40"] >= 2, world.starts["bad receiver 20"] >= 2 }, { true, true })
    world.is_down = false
    test.eventually(function() return world.fired_at["bad 40"] and store.call("count_messages", "clients/bad receiver 20") == 0 end, 70000)
  end)
end

test("with max_children = 1, an alarm waits for one failing start, and not for the retries that follow", function()
  clients(1)
  local at = dozor.wall_ms() + 120000
  local function due_at(i) return at + 300000 + i * 10000 end -- the first attempts take up to 180 s
  for i = 1, 40 do dozor.call(client("bad " .. i), { at = at }) end
  for i = 1, 10 do dozor.call(client("good " .. i), { at = due_at(i) }) end
  dozor.sleep(at - 1000 - dozor.wall_ms())
  world.is_down = true
  for i = 1, 20 do dozor.enqueue(client("bad receiver " .. i), {}) end
  for i = 1, 10 do
    dozor.sleep(due_at(i) + 5000 - dozor.wall_ms())
    at_most((world.fired_at["good " .. i] or math.huge) - due_at(i), 1100 + 3000)
  end
  world.is_down = false
  test.eventually(function() return world.fired_at["bad 40"] and store.call("count_messages", "clients/bad receiver 20") == 0 end, 130000)
end)

test("a drained node adds no retries to those of the node that runs the children", function()
  test.expect_crash "a planned failure"
  local other = test.start_node()
  S.start_shared { name = "rooms", child_template = { behavior = "flaky" }, max_children = 4, idle_timeout_ms = 100 }
  dozor.sleep(3000)
  dozor.call({ name = require("dozor.routing.coordinator").NAME, node = other }, { "drain", true })
  for i = 1, 60 do dozor.enqueue(dozor.address("rooms", "bad " .. i), {}) end
  dozor.sleep(200000) -- the first attempts take up to 180 s
  for i = 1, 10 do
    test.equal(dozor.call(dozor.address("rooms", "caller " .. i), {}, 1000), true)
    dozor.sleep(4321)
  end
end)

--- Gives the supervisor about 200 s of first attempts.
local function enqueue_backlog(max_children)
  for i = 1, 100 * max_children do
    store.run { "enqueue", "clients/slow " .. i, "id", require("dozor.core").pack {}, "id", math.floor(dozor.wall_ms()) }
  end
end

for _, max_children in ipairs { 2, 8 } do
  test("a backlog of first attempts does not starve a retry, with max_children = " .. max_children, function()
    clients(max_children)
    dozor.enqueue(client "good", { retry_after_ms = 20000 })
    dozor.sleep(3000)
    enqueue_backlog(max_children)
    dozor.sleep(22000)
    test.equal(store.call("count_messages", "clients/good"), 0)
    test.eventually(function() return store.call("count_messages", "clients/slow 99") == 0 end, 300000)
    dozor.sleep(10000)
  end)
end

test("a retry that is waiting for room does not delay an alarm of its child", function()
  clients(2)
  local at = dozor.wall_ms() + 16000
  dozor.call(client "good", { at = at })
  dozor.enqueue(client "good", { retry_after_ms = 10000 })
  world.is_down = true
  dozor.enqueue(client "bad", {}) -- its retry is followed by a rest of 9 s
  test.eventually(function() return world.starts.bad == 2 end, 9000)
  enqueue_backlog(2)
  dozor.sleep(at + 1200 - dozor.wall_ms())
  at_most((world.fired_at.good or math.huge) - at, 1100)
  world.is_down = false
  dozor.sleep(250000)
end)

test("an alarm whose child has found no room does not queue behind the children that fail to start", function()
  clients(2)
  local at = dozor.wall_ms() + 120000
  for i = 1, 100 do dozor.call(client("bad " .. i), { at = at }) end
  dozor.call(client "good", { at = at + 400000 })
  dozor.sleep(at - 1000 - dozor.wall_ms())
  world.is_down = true
  dozor.sleep(399000)
  dozor.cast(client "busy", { ms = 6000 })
  dozor.sleep(5500)
  test.equal(world.fired_at.good, nil)
  at_most(time_until(function() return world.fired_at.good end), 10000)
  world.is_down = false
  test.eventually(function() return world.fired_at["bad 100"] end, 70000)
end)

test("an alarm that is set for a past time gets a read of its own", function()
  desks()
  dozor.call(desk(), { sends = { { ms = 100 }, { ms = 100, alarms = { late = { name = "alarm", ms = 1000, delay_ms = -1000 } } } } })
  dozor.sleep(50)
  local backdated = { "enqueue", "desks/a", "id", require("dozor.core").pack { name = "message" }, "id", dozor.wall_ms() - 5000 }
  store.run(backdated) -- like a message from a transaction that has been open for a while
  test.eventually(function() return counts.alarm end)
  test.equal(counts.message, 1)
  dozor.sleep(1000)
end)

test("an alarm costs one read of the messages, and none if it has woken its child", function()
  desks { idle_timeout_ms = 5000 }
  local call, reads = store.call, 0
  function store.call(name, ...)
    if name == "read_messages" then reads = reads + 1 end
    return call(name, ...)
  end
  dozor.call(desk(), { alarms = { awake = { name = "awake", delay_ms = 1000 }, asleep = { name = "asleep", delay_ms = 60000 } } })
  dozor.sleep(62000)
  store.call = call
  test.equal({ counts.awake, counts.asleep, reads }, { 1, 1, 1 })
end)

test("`return nil, err` consumes neither a durable message nor an alarm", function()
  test.expect_crash "returned nil and an error: not yet"
  local attempts = {}
  local function refuse_once(kind)
    attempts[kind] = (attempts[kind] or 0) + 1
    if attempts[kind] == 1 then return nil, "not yet" end
  end
  dozor.behaviors.register("teller", {
    durable = true,
    init = function() return {} end,
    handle_cast = function()
      dozor.set_alarm("receipt", 0)
      return refuse_once "message"
    end,
    handle_info = function() return refuse_once "alarm" end,
  })
  S.start_shared { name = "tellers", child_template = { behavior = "teller" } }
  dozor.enqueue(dozor.address("tellers", "a"), "pay")
  dozor.sleep(60000)
  test.equal(attempts, { message = 2, alarm = 2 })
end)

test("an alarm that keeps setting itself for a past time lets messages and other alarms through", function()
  local deadline = dozor.wall_ms()
  dozor.behaviors.register("poller", {
    durable = true,
    init = function() return {} end,
    handle_call = function()
      dozor.set_alarm("poll", { at = deadline })
      dozor.set_alarm("other", 1000)
      return true
    end,
    handle_cast = run,
    handle_info = function(alarm)
      run { name = alarm.name, ms = 100 }
      if alarm.name == "poll" then dozor.set_alarm("poll", { at = deadline }) end
    end,
  })
  desks { children = { { id = "a", behavior = "poller" } } }
  dozor.call(desk(), "start")
  dozor.sleep(500)
  dozor.enqueue(desk(), { name = "message" })
  at_most(time_until(function() return counts.message end), 250)
  at_most(time_until(function() return counts.other end), 750)
end)

test("a sender that has failed once, and stays busy, does not hide the retry of another", function()
  test.expect_crash "a planned crash"
  desks()
  local function send(jobs) dozor.call(desk "sender", { sends = jobs, to = "a" }) end
  send { { name = "first", failures = 1 } }
  send(copies(200, { ms = 100 }))
  dozor.enqueue(desk(), { name = "other", failures = 1 })
  for _ = 1, 50 do
    send(copies(10, { ms = 100 }))
    dozor.sleep(1000)
  end
  test.equal({ counts.other, waiting() > 100 }, { 2, true })
end)

test("a message that arrives during a first attempt that fails goes before the retries that are due", function()
  test.expect_crash "a planned crash"
  desks()
  dozor.enqueue(desk(), { name = "retried", ms = 500, failures = 1 })
  dozor.enqueue(desk(), { name = "slow", ms = 3000, failures = 1 })
  dozor.sleep(2500)
  dozor.enqueue(desk(), { name = "message", ms = 100 })
  time_until(function() return counts.message end)
  test.equal({ counts.retried, counts.message }, { 1, 1 })
end)

test("messages that forget their receiver do not starve its calls", function()
  desks()
  for _ = 1, 700 do dozor.enqueue(desk(), { ms = 20, forgets = true }) end
  at_most(longest_call(10), 500)
  test.equal(waiting() > 0, true)
end)

for _, case in ipairs {
  { "dozor.exit", { exits = "refused" } },
  { "a normal exit", { exits = "normal" } },
  { "a linked process", { helper_crashes = true } },
} do
  test("messages and alarms that fail by " .. case[1] .. " leave their child available", function()
    local job = case[2]
    test.expect_crash "a planned crash"
    desks()
    dozor.call(desk(), { alarms = { a = job, b = job, c = job } })
    for _ = 1, 20 do dozor.enqueue(desk(), job) end
    at_most(longest_call(100), 2500)
    test.equal(waiting(), 20)
  end)
end

test("a running child gets its message from another program while its siblings wait to start", function()
  dozor.behaviors.register("slow_desk", {
    durable = true,
    init = function(id) return dozor.sleep(id == "running" and 0 or 3000) or {} end,
    handle_cast = run,
  })
  desks()
  S.start_shared { name = "slow_desks", child_template = { behavior = "slow_desk" }, max_children = 4 }
  S.ensure_child("slow_desks", "running")
  local function enqueue_without_wakeup(id, job)
    store.run { "enqueue", "slow_desks/" .. id, id, require("dozor.core").pack(job), id, math.floor(dozor.wall_ms()) }
  end
  for i = 1, 40 do enqueue_without_wakeup("new " .. i, {}) end
  dozor.enqueue(desk(), {}) -- wakes the scan of a node that has the store to itself
  dozor.sleep(3000)
  enqueue_without_wakeup("running", { name = "message" })
  at_most(time_until(function() return counts.message end), 1100)
  test.equal(store.call("count_messages", "slow_desks/new 9"), 1)
end)

test("a child that is asked to stop answers its calls, and leaves its messages and alarms to its next process", function()
  desks()
  local slow = { name = "slow", ms = 1000 } -- a stop interrupts the handler that is running after 2.5 s
  dozor.cast(desk(), { ms = 500, sends = { slow }, alarms = { slow = slow } })
  dozor.cast(desk(), { ms = 500 })
  dozor.sleep(600)
  dozor.spawn(function()
    dozor.sleep(100)
    S.restart_child("desks", "a")
  end)
  local pid = dozor.whereis(desk())
  test.equal(dozor.call(desk(), { ms = 1000 }), true)
  test.equal(counts.slow, nil)
  dozor.sleep(10000)
  test.equal({ dozor.alive(pid), waiting(), counts.slow }, { false, 0, 2 })
end)
