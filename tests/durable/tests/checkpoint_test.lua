--- checkpoint_test.lua - behaviours with `checkpoint_ms`.

local core = require "dozor.core"
local dozor = require "dozor"
local saved_state = require "dozor.store.saved_state"
local coordinator = require "dozor.routing.coordinator"
local sqlite = require "dozor.store.sqlite.engine"
local store = require "dozor.store.client"
local test = require "dozor.test"
local W = require "workflows"

local S = dozor.supervisor
local room, other = dozor.address("rooms", "1"), dozor.address("rooms", "2")

--- The body of a helper that crashes halfway through a change. The process `stopper` is woken before the crash
--- reaches the room, so its stop arrives after the room has begun to exit, and before the room runs again.
local function crash_halfway(s, pid)
  local stopper = dozor.spawn(function()
    dozor.receive()
    dozor.stop(pid, "game_over")
  end)
  dozor.sleep(50)

  s.x = s.x + 100
  dozor.send(stopper, "go")
  error "planned"
end

local function handle(msg, s, from)
  msg = msg.message or msg
  s.x = s.x + (msg.add or 0)
  if msg.enqueue then dozor.enqueue(other, msg.enqueue) end
  if msg.alarm then dozor.set_alarm("a", 100, msg.alarm) end
  if msg.sleep then dozor.sleep(msg.sleep) end
  if msg.helper then dozor.spawn(function(pid) crash_halfway(s, pid) end, { dozor.self() }, { link = true }) end
  if msg.spoil then s.extra = print end
  if msg.grow then s.extra = ("x"):rep(2 ^ 21) end
  if msg.extra then s.extra = msg.extra end
  if msg.answer then dozor.reply(s.waiting, s.x) end
  if msg.forget then dozor.forget() end
  if msg.crash then error "planned" end
  if msg.exit then dozor.exit "normal" end
  if msg.reject then return dozor.reject { code = "no" } end
  if msg.defer then s.waiting = from end
  return msg.defer and dozor.NOREPLY or s.x
end

local Room = { durable = { "x", "extra" }, checkpoint_ms = 1000, handle_call = handle }
function Room.init() return { x = 0 } end
function Room.handle_cast(msg, s) handle(msg, s) end
Room.handle_info = Room.handle_cast

local function call(msg, options) return dozor.call(room, msg or {}, options) end

--- Starts a room with 7 that are acknowledged, but not saved.
local function start(idle_ms, checkpoint_ms)
  Room.checkpoint_ms = checkpoint_ms or 1000
  W.start_shared("rooms", Room, { idle_timeout_ms = idle_ms or W.DAY_MS })
  test.equal(call { add = 7 }, 7)
end

local function saved(key)
  local value = coordinator.call("peek", key or "rooms/1")
  return value and saved_state.decode(value).fields.x or 0
end

local function kill()
  dozor.kill(dozor.whereis(room))
  dozor.sleep(10)
end

test("many turns make one save, and reads make none", function()
  start()
  local run, saves = store.run, 0
  function store.run(operation, ...)
    if operation[1] == "save" then saves = saves + 1 end
    return run(operation, ...)
  end
  for _ = 1, 100 do
    call { add = 1 }
  end
  test.equal(saved(), 0)
  for _ = 1, 100 do
    dozor.sleep(100)
    call()
  end
  store.run = run
  test.equal({ saved(), saves }, { 107, 1 })
end)

--- Makes the store hang, and returns a function that ends the hang.
local function hang_store()
  local connection = require "dozor.store.connection"
  local bytes_of = connection.bytes_of
  function connection.bytes_of(...)
    while connection.bytes_of ~= bytes_of do dozor.sleep(10) end
    return bytes_of(...)
  end
  return function() connection.bytes_of = bytes_of end
end

--- Makes 100 checkpoints of 50 KB due while the store hangs. Returns the number of saves that have begun, and a function that ends the hang.
local function crowd_hung_store(hang_ms)
  for i = 1, 100 do
    dozor.call(dozor.address("rooms", "r" .. i), { add = 1, extra = ("x"):rep(50000) })
  end

  local resume = hang_store()
  local run, saves = store.run, 0
  function store.run(operation, ...)
    if operation[1] == "save" then saves = saves + 1 end
    return run(operation, ...)
  end
  dozor.sleep(1000 + hang_ms)
  return saves, function()
    resume()
    store.run = run
  end
end

test("checkpoints wait for room in the store's queue, and killed waiters block no others", function()
  start()
  local saves, resume = crowd_hung_store(100)
  for i = 1, 90 do dozor.kill(dozor.whereis(dozor.address("rooms", "r" .. i))) end
  resume()
  test.equal(saves, 43) -- the small room, and 2 MB

  dozor.sleep(500)
  for i = 91, 100 do test.equal(saved("rooms/r" .. i), 1) end
end)

test("in an outage, all checkpoints are queued, so that they outlive their children", function()
  start()
  local _, resume = crowd_hung_store(3000)
  dozor.kill(dozor.whereis(dozor.address("rooms", "r100")))
  resume()

  dozor.sleep(500)
  test.equal(saved "rooms/r100", 1)
end)

test("a child that is stopped while it waits for room saves its checkpoint", function()
  start()
  local _, resume = crowd_hung_store(100)
  dozor.spawn(function()
    dozor.sleep(100)
    resume()
  end)
  dozor.stop(dozor.whereis(dozor.address("rooms", "r100")))
  test.equal(saved "rooms/r100", 1)
end)

test("on a well-filled worker, checkpoints wait for room even in an outage, and a stop loses none", function()
  local memory_mb = core.worker_memory_mb
  core.worker_memory_mb = 1 -- the worker looks full to the store's client, but kills no process
  start()
  local saves, resume = crowd_hung_store(3000)

  local stopped = 0
  for i = 1, 100 do
    dozor.spawn(function()
      dozor.stop(dozor.whereis(dozor.address("rooms", "r" .. i)))
      stopped = stopped + 1
    end)
  end
  dozor.sleep(1000) -- the outage lasts into the stop
  resume()
  test.eventually(function() return stopped == 100 end)
  core.worker_memory_mb = memory_mb

  test.equal(saves, 43)
  for i = 1, 100 do test.equal(saved("rooms/r" .. i), 1) end
end)

--- Wakes a room on a well-filled worker. Its `init` returns when the store hangs and other checkpoints wait for room. Ends the hang
--- `hang_ms` later, and returns how long the rest of the start has taken.
local function wake_behind_checkpoints(hang_ms)
  local memory_mb, init = core.worker_memory_mb, Room.init
  core.worker_memory_mb = 1
  local is_crowded, init_ended_at
  function Room.init()
    if dozor.child_id() == "late" then
      test.eventually(function() return is_crowded end)
      init_ended_at = dozor.now()
    end
    return init()
  end

  start()
  local outcome
  dozor.spawn(function() outcome = { pcall(dozor.call, dozor.address("rooms", "late"), {}) } end)
  local _, resume = crowd_hung_store(100)
  is_crowded = true
  dozor.spawn(function()
    dozor.sleep(hang_ms)
    resume()
  end)

  test.eventually(function() return outcome end, 10000)
  local took_ms = dozor.now() - init_ended_at
  dozor.sleep(hang_ms)
  core.worker_memory_mb, Room.init = memory_mb, init

  test.equal(outcome, { true, 0 })
  return took_ms
end

test("on a well-filled worker, a child that wakes waits behind the checkpoints", function()
  local took_ms = wake_behind_checkpoints(600)
  assert(took_ms > 400 and took_ms < 1000, took_ms)
end)

test("the checkpoints of other children do not make a start time out", function()
  local took_ms = wake_behind_checkpoints(8000)
  assert(took_ms < 2500, took_ms)
end)

test("the period counts from the first unsaved turn", function()
  start()
  dozor.sleep(500)
  dozor.cast(room, { add = 1 })
  dozor.sleep(450)
  test.equal(saved(), 0)
  test.eventually(function() return saved() == 8 end, 100)
end)

test("a crash returns to the last checkpoint", function()
  test.expect_crash "planned"
  start()
  dozor.sleep(1100)
  call { add = 1 }
  pcall(call, { add = 100, crash = true })
  test.equal(call(), 7)
end)

local LISTED = { { id = "1", behavior = "checkpointed" } }
for _, case in ipairs {
  { "an ordinary child", S.start, children = LISTED },
  { "an always-on child", S.start_shared, children = LISTED },
  { "an on-demand child", S.start_shared, template = { behavior = "checkpointed" } },
  { "a temporary on-demand child", S.start_shared, template = { behavior = "checkpointed", restart = "temporary" } },
} do
  local function start_supervisor()
    Room.checkpoint_ms = 1000
    dozor.behaviors.register("checkpointed", Room)
    case[2] { name = "rooms", children = case.children, child_template = case.template }
  end

  test(case[1] .. " saves before each reply for 12 periods after its last crash", function()
    test.expect_crash "planned"
    start_supervisor()
    for crashes = 1, 2 do
      test.raises("call_failed", call, { crash = true })
      test.equal({ call { add = 1 }, saved() }, { 2 * crashes - 1, 2 * crashes - 1 })
      dozor.sleep(11000)
      test.equal({ call { add = 1 }, saved() }, { 2 * crashes, 2 * crashes })
    end
    dozor.sleep(1000)
    test.equal({ call { add = 1 }, saved() }, { 5, 4 })
  end)

  test(case[1] .. " inherits no crash from an earlier supervisor", function()
    test.expect_crash "planned"
    start_supervisor()
    test.raises("call_failed", call, { crash = true })
    S.stop "rooms"
    start_supervisor()
    test.equal({ call { add = 1 }, saved() }, { 1, 0 })
  end)
end

test("a refusal is not blamed for earlier turns", function()
  start()
  test.raises("no", call, { reject = true })
  test.raises("no", call, { reject = true }, { id = "r" })
  call { add = 1 }
  dozor.enqueue(room, { reject = true })
  dozor.sleep(100)
  call { alarm = { reject = true } }
  call { add = 1 }
  dozor.sleep(300)
  test.equal(call(), 9)
end)

test("a plain refusal keeps its changes to the fields, but may not enqueue", function()
  test.expect_crash "has enqueued"
  start()
  test.raises("no", call, { add = 1, reject = true })
  dozor.sleep(1100)
  test.raises("call_failed", call, { add = 1, enqueue = { add = 1 }, reject = true })
  test.equal({ call(), dozor.call(other, {}) }, { 8, 0 })
end)

test("a request id is saved with all earlier turns", function()
  start()
  test.equal(call({ add = 1 }, { id = "a" }), 8)
  kill()
  test.equal({ call({ add = 1 }, { id = "a" }), dozor.ref("rooms", "1"):add(1) }, { 8, 9 })
  kill()
  test.equal(call(), 9)
end)

test("the reply to a deferred call with an id is saved", function()
  start()
  dozor.spawn(function() call({ defer = true }, { id = "d" }) end)
  dozor.sleep(50)
  call { add = 1, answer = true }
  kill()
  test.equal({ call({ defer = true }, { id = "d" }), call() }, { 8, 8 })
end)

test("a failing durable message loses no earlier turn", function()
  test.expect_crash "planned"
  start()
  dozor.enqueue(room, { add = 100, crash = true })
  dozor.sleep(200)
  test.equal(saved(), 7)
end)

test("a normal exit commits a plain turn", function()
  start()
  pcall(call, { add = -2, enqueue = { add = 2 }, exit = true })
  dozor.sleep(200)
  test.equal({ saved(), saved "rooms/2" }, { 5, 2 })
end)

test("a normal exit discards only the turn of a request id", function()
  start()
  pcall(call, { add = 1, exit = true }, { id = "e" })
  test.equal(saved(), 7)
end)

test("stop_child saves", function()
  start()
  S.stop_child("rooms", "1")
  test.equal(saved(), 7)
end)

for _, reason in ipairs { "game_over", { winner = "ann" } } do
  test("a stop whose reason is a " .. type(reason) .. " saves, and is not taken for a crash", function()
    start()
    dozor.stop(dozor.whereis(room), reason)
    test.equal(saved(), 7)
    test.equal({ call { add = 1 }, saved() }, { 8, 7 })
  end)
end

test("a stop with a reason never saves half a turn", function()
  start(nil, 60000)
  dozor.cast(room, { add = 100, sleep = 60000 })
  dozor.sleep(10)
  dozor.stop(dozor.whereis(room), "game_over", 1000)
  test.equal(saved(), 0)
end)

test("a linked helper's crash saves nothing, even if a stop follows it", function()
  test.expect_crash "planned"
  start(nil, 60000)
  dozor.monitor(dozor.whereis(room))
  call { helper = true }
  test.equal(dozor.receive().reason.message:match "planned", "planned")
  test.equal(saved(), 0)
end)

test("a stop never saves half a turn", function()
  start()
  dozor.cast(room, { add = 100, sleep = 60000 })
  dozor.sleep(10000)
  S.stop_child("rooms", "1")
  test.equal(saved(), 0)
end)

for calls = 0, 2, 2 do
  test(("a stop that interrupts a queued turn keeps the earlier ones, with %d queued calls"):format(calls), function()
    start(nil, 60000)
    dozor.cast(room, { add = 1, sleep = 500 })
    for _ = 1, calls do
      dozor.spawn(function() call { add = 1 } end)
    end
    dozor.sleep(10)
    dozor.cast(room, { add = 100, sleep = 600000 })
    dozor.sleep(10)
    dozor.stop(dozor.whereis(room), "shutdown", 2000)
    test.equal(saved(), 8 + calls)
  end)
end

--- Gives the room a slow turn, and queues a message behind it. Its sender then casts a second one.
local function queue_two_messages(verb, slow_turn)
  local pid = dozor.whereis(room)
  dozor.cast(room, slow_turn)
  test.eventually(function() return dozor.info(pid).mailbox == 0 end)

  dozor.spawn(function()
    dozor[verb](room, { add = 10, extra = "first" })
    dozor.cast(room, { add = 100, extra = "second" })
  end)
  test.eventually(function() return dozor.info(pid).mailbox > 0 end)
end

for _, verb in ipairs { "cast", "send", "call" } do
  test("a stop that interrupts its first checkpoint leaves the next " .. verb .. " to the successor", function()
    start(nil, 60000)
    queue_two_messages(verb, { sleep = 500 })

    local resume = hang_store()
    dozor.spawn(function()
      dozor.sleep(4000)
      resume()
    end)
    dozor.stop(dozor.whereis(room), "shutdown", 5000)

    test.eventually(function() return call() >= 107 end)
    dozor.stop(dozor.whereis(room))
    test.equal(saved_state.decode(coordinator.call("peek", "rooms/1")).fields, { x = 117, extra = "second" })
  end)

  test("a stop whose first checkpoint crashes leaves the next " .. verb .. " to the successor", function()
    test.expect_crash "cannot be sent"
    start(nil, 60000)
    for _ = 1, 20 do call() end -- these turns would find the unsavable state at once
    queue_two_messages(verb, { sleep = 500, spoil = true })
    dozor.stop(dozor.whereis(room))

    test.eventually(function() return call() >= 100 end)
    test.equal(call(), 110)
  end)
end

--- Makes the database refuse every save, and returns a function that ends the refusals and checks that there was one.
local function refuse_saves()
  local run, refusals = sqlite.run, 0
  function sqlite.run(db, operation)
    if operation[1] ~= "save" then return run(db, operation) end
    refusals = refusals + 1
    return { refused_because = "planned" }
  end
  return function()
    sqlite.run = run
    assert(refusals > 1, "no save was repeated")
  end
end

--- Begins an outage of the store, and returns when it has ended.
local function suffer_outage(begin, length_ms)
  local finish = begin()
  dozor.sleep(length_ms) -- on the simulated clock
  finish()
end

local function start_ordinary(timeout_ms)
  Room.checkpoint_ms = 60000
  dozor.behaviors.register("checkpointed", Room)
  S.start { name = "rooms", children = { { id = "1", behavior = "checkpointed", shutdown_timeout_ms = timeout_ms } } }
  test.equal(call { add = 7 }, 7)
  return function() S.stop_child("rooms", "1") end
end

local function start_shared(timeout_ms)
  start(nil, 60000)
  return function() dozor.stop(dozor.whereis(room), "shutdown", timeout_ms) end
end

-- Each function starts the room with a shutdown timeout, and returns a function that stops the room.
for _, kind in ipairs { { "a shared child", start_shared }, { "an ordinary child", start_ordinary } } do
  for _, outage in ipairs { { "late", hang_store }, { "refused", refuse_saves } } do
    local prefix = ("the stop of %s whose save is %s drops no "):format(kind[1], outage[1])

    for _, verb in ipairs { "cast", "call" } do
      test(prefix .. "queued " .. verb .. " to the pid", function()
        local stop = kind[2](10000)
        local pid = dozor.whereis(room)
        dozor.cast(pid, { sleep = 500 })
        dozor.spawn(function() dozor[verb](pid, { add = 10, sleep = 10 }) end)
        test.eventually(function() return dozor.info(pid).mailbox == 1 end)
        dozor.cast(pid, { add = 100, sleep = 10 })

        dozor.spawn(function() suffer_outage(outage[2], 4000) end)
        stop()
        test.equal(saved(), 117)
      end)
    end

    test(prefix .. "message after the call that waits for that save", function()
      local stop = kind[2](20000)
      local pid = dozor.whereis(room)
      dozor.cast(pid, { sleep = 500 })
      dozor.spawn(function() dozor.call(pid, { add = 10, sleep = 1000 }, 60000) end)
      test.eventually(function() return dozor.info(pid).mailbox == 1 end)
      dozor.cast(pid, { add = 100, sleep = 10 })

      dozor.spawn(function()
        test.eventually(function() return saved() == 7 end) -- the stop's first checkpoint
        suffer_outage(outage[2], 5000)
      end)
      stop()
      test.equal(saved(), 117)
    end)
  end
end

test("a backlog of calls shares its saves during a stop", function()
  start(nil, 60000)
  dozor.cast(room, { sleep = 500 })
  local answered = 0
  for _ = 1, 500 do
    dozor.spawn(function()
      call { add = 1 }
      answered = answered + 1
    end)
  end
  dozor.sleep(10)

  local run, saves = store.run, 0
  function store.run(operation, ...)
    if operation[1] == "save" then saves = saves + 1 end
    return run(operation, ...)
  end
  dozor.stop(dozor.whereis(room))
  store.run = run

  test.equal({ saved(), answered }, { 507, 500 })
  assert(saves <= 3, saves)
end)

test("a backlog does not delay the checkpoint", function()
  start()
  for _ = 1, 1000 do
    dozor.cast(room, { add = 1, sleep = 10 })
  end
  dozor.sleep(3500)
  assert(saved() > 200)
end)

test("a sleep saves, and is not delayed", function()
  start(5000, 60000)
  dozor.sleep(5500)
  test.equal({ saved(), dozor.whereis(room) }, { 7 })
end)

test("a forgotten state stays forgotten", function()
  start()
  call { forget = true }
  dozor.call(other, { add = 1 })
  S.forget_child("rooms", "2")
  dozor.sleep(2000)
  test.equal({ saved(), saved "rooms/2" }, { 0, 0 })
end)

test("a sibling's crash saves", function()
  dozor.behaviors.register("checkpointed", Room)
  local children = { { id = "a", behavior = "checkpointed" }, { id = "b", behavior = "checkpointed" } }
  S.start { name = "group", strategy = "one_for_all", children = children }
  dozor.call(dozor.address("group", "a"), { add = 7 })
  dozor.kill(dozor.whereis(dozor.address("group", "b")))
  dozor.sleep(200)
  test.equal({ saved "group/a", dozor.call(dozor.address("group", "a"), {}) }, { 7, 7 })
end)

for _, mistake in ipairs { "spoil", "grow" } do
  test("a state that cannot be saved fails one of the first turns at once: " .. mistake, function()
    test.expect_crash "extra"
    start()
    test.raises("call_failed", call, { [mistake] = true })
  end)
end

test("after the first turns, a state that cannot be saved fails at the next checkpoint", function()
  test.expect_crash "extra"
  start()
  for _ = 2, 20 do
    call()
  end
  dozor.sleep(1100)
  call { add = 1, spoil = true }
  dozor.sleep(1100)
  test.equal(call(), 7)
end)

test("a checkpoint that fails at the idle timeout is not reported as an alarm", function()
  test.expect_crash "extra"
  test.expect_crash "planned"
  start(2000, 60000)
  for _ = 1, 30 do call() end
  call { spoil = true }
  dozor.sleep(10000)
  call { alarm = { crash = true } }
  dozor.sleep(200)

  local crashes = require("dozor.inspect.queries.common").history({ "process_crashed" }, 0)
  test.equal({ crashes[#crashes - 1]["in"], crashes[#crashes]["in"] }, { "housekeeping", "an alarm" })
end)

test("the option needs durable, and excludes entities and histories", function()
  local register, init = dozor.behaviors.register, Room.init
  test.raises("bad_argument", register, "a", { init = init, checkpoint_ms = 1 })
  test.raises("bad_argument", register, "b", { init = init, durable = true, checkpoint_ms = 0 })
  test.raises("bad_argument", register, "c", { init = init, durable = true, checkpoint_ms = 1, history = {} })
  test.raises("bad_argument", register, "d", { init = init, durable = true, checkpoint_ms = "5s" })
  test.raises("bad_argument", dozor.workflow, { run = function() end, checkpoint_ms = 1 })
  test.raises("bad_argument", dozor.entity, { get = function() end }, { checkpoint_ms = 1 })
end)

test("durable messages and request ids take effect once, among plain turns and faults", function()
  test.expect_crash "planned"
  start()
  local ID, ids, running = 1e6, 0, 4
  local function work()
    for _ = 1, 300 do
      local choice = math.random(20)
      if choice <= 4 then
        ids = ids + 1
        local options = { id = "id" .. ids }
        test.eventually(function() return pcall(call, { add = ID }, options) end, 600000)
      elseif choice <= 8 then
        pcall(call, { add = -ID, enqueue = { add = ID }, sleep = choice == 8 and 5 or nil })
      elseif choice == 9 then
        ids = ids + 1
        dozor.enqueue(room, { add = ID, sleep = 3 })
      elseif choice == 10 then
        pcall(call, { add = ID, crash = true })
      elseif choice == 11 then
        pcall(math.random(4) == 1 and kill or S.restart_child, "rooms", "1")
      else
        pcall(call, { add = 1, reject = choice == 12, exit = choice == 13 and math.random(5) == 1 })
      end
      if math.random(3) == 1 then dozor.sleep(math.random(200)) end
    end
    running = running - 1
  end
  for _ = 1, running do
    dozor.spawn(work)
  end
  test.eventually(function() return running == 0 end, W.DAY_MS)
  dozor.sleep(3600000)
  test.equal(math.floor((call() + dozor.call(other, {})) / ID), ids)
end)
