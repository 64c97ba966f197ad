--- queue_test.lua - dozor.enqueue and dozor.forget, on simulated nodes. Run: dozor test tests/durable

local dozor = require "dozor"
local coordinator = require "dozor.routing.coordinator"
local store = require "dozor.store.client"
local test = require "dozor.test"

local S = dozor.supervisor

local function box(id) return dozor.address("boxes", id) end
local function run(id, ...) return dozor.call(box(id), { ... }) end
local function send(id, message) return { "send", "boxes", id, message } end
local function log_of(id) return dozor.call(box(id), {}, { retry = true }).log end
local function waiting(key) return store.call("count_messages", key) end
local function await_empty(key) test.eventually(function() return waiting(key) == 0 end, 4000000) end
local function parked() return store.call("list_messages", 0, true, "", 0, "\255") end

local function boxes(spec)
  spec = spec or {}
  spec.name = spec.name or "boxes"
  spec.child_template = spec.child_template or not spec.children and { behavior = "inbox" } or nil
  S.start_shared(spec)
end

--- Starts the observer, which calls `decide(name, delivery)` for each attempt. Returns the list of the attempts.
local function observe(decide)
  local attempts = {}
  dozor.spawn({
    init = function() return {} end,
    handle_call = function(message)
      if message == "is broken" then return decide(message) end
      table.insert(attempts, { name = message[1], id = message[2].id, attempt = message[2].attempt, at = dozor.now() })
      return { decide(unpack(message)) }
    end,
  }, {}, { global = "observer" })
  return attempts
end

local function numbered(id, count, first)
  local actions, names = {}, {}
  for i = 1, count do
    names[i] = (first or 1) + i - 1
    actions[i] = send(id, { name = names[i] })
  end
  return actions, names
end

test("a message wakes its receiver at once, and leaves no row behind", function()
  boxes { idle_timeout_ms = 100 }
  run("a", send("b", { name = "one" }), send("b", { name = "two" }))
  dozor.sleep(10)
  test.equal(waiting "boxes/b", 0)
  test.equal(log_of "b", { "one", "two" })
  test.eventually(function() return not store.call("read", "boxes/a") end) -- the sender has saved no state
end)

test("a wakeup reaches a receiver on another node at once", function()
  local other = test.start_node()
  boxes { idle_timeout_ms = 1000 }
  S.ensure_child("boxes", "b")
  test.eventually(function() return pcall(S.restart_child, "boxes", "b", other) end)
  dozor.monitor(dozor.whereis(box "b"))
  for _, name in ipairs { "by the router", "by the cached route" } do
    dozor.enqueue(box "b", { name = name })
    dozor.sleep(10)
    test.equal(waiting "boxes/b", 0)
  end
  test.equal(dozor.receive(0), nil) -- the link has not been closed
end)

test("the messages of a handler that raises are discarded, even after a wait", function()
  test.expect_crash "a planned crash"
  boxes()
  test.raises("call_failed", run, "a", send("b", { name = "never" }), { "sleep", 5000 }, { "raise" })
  dozor.sleep(5000)
  test.equal(log_of "b", {})
end)

test("a call that is repeated with its id enqueues nothing again", function()
  boxes()
  for _ = 1, 2 do dozor.call(box "a", { send("b", { name = "once" }) }, { id = "pay" }) end
  await_empty "boxes/b"
  test.equal(log_of "b", { "once" })
end)

test("messages and alarms can enqueue, also for their own child", function()
  boxes()
  run("a", { "alarm", 100 }, send("a", { name = "to itself", send("b", { name = "passed on" }) }))
  dozor.sleep(200)
  test.equal({ log_of "a", log_of "b" }, { { "to itself" }, { "passed on", "from an alarm" } })
end)

test("a long backlog arrives in order, and calls take turns with it", function()
  boxes()
  local actions, names = numbered("b", 450)
  for _, action in ipairs(actions) do action[4][1] = { "sleep", 20 } end
  run("a", unpack(actions))
  dozor.sleep(100)
  local began = dozor.now()
  test.equal(#log_of "b" < 10 and dozor.now() - began < 100, true)
  await_empty "boxes/b"
  test.equal(log_of "b", names)
end)

test("outside a durable handler, enqueue waits for the commit, and a repeated id enqueues nothing", function()
  boxes()
  dozor.enqueue(box "b", { name = "first", { "sleep", 100 } }, { id = "x" })
  test.equal(waiting "boxes/b", 1)
  await_empty "boxes/b"
  S.forget_child("boxes", "b")
  dozor.enqueue(box "b", { { "sleep", 100 }, name = "first" }, { id = "x" })
  local _, err = pcall(dozor.enqueue, box "b", { name = "another" }, { id = "x" })
  test.equal({ err.code, err.id }, { "id_conflict", "x" })
  dozor.enqueue(box "c", { name = "other receiver" }, { id = "x" })
  dozor.call(box "b", {}, { id = "x" })
  dozor.sleep(10)
  test.equal({ log_of "b", log_of "c" }, { {}, { "other receiver" } })
end)

test("a failing message is retried with a growing delay, and holds up only its own sender", function()
  test.expect_crash "a planned crash"
  boxes { restart_intensity = { max_restarts = 0 } }
  local attempts = observe(function(_, delivery) return delivery.attempt < 15 and { "raise" } or nil end)
  local actions, names = numbered("b", 250)
  run("a", send("b", { name = "bad", asks = true }), unpack(actions))
  run("c", send("b", { name = "other" }))
  dozor.sleep(50)
  test.equal(log_of "b", { "other" })
  test.equal({ #parked(), parked()[1].attempts, parked()[1].cause:match "a planned crash" }, { 251, 1, "a planned crash" })
  run("a", send("b", { name = 251 }))
  test.eventually(function() return dozor.sleep(60000) or waiting "boxes/b" == 0 end, 5 * 3600000)
  test.equal(log_of "b", { "other", "bad", unpack(table.move({ 251 }, 1, 1, 251, names)) })
  for i = 2, 15 do
    local pause_ms, longest_ms = attempts[i].at - attempts[i - 1].at, math.min(1500 * 2 ^ (i - 2), 3600000)
    local is_within = pause_ms >= longest_ms / 1.5 and pause_ms <= longest_ms + 1100
    test.equal({ attempts[i].attempt, attempts[i].id, is_within }, { i, attempts[1].id, true })
  end
end)

test("a second failure in the same retry queue keeps the order", function()
  test.expect_crash "a planned crash"
  boxes()
  observe(function(_, delivery) return delivery.attempt == 1 and { "raise" } or nil end)
  local actions, names = numbered("b", 230)
  for _, i in ipairs { 1, 2, 50, 101, 102, 230 } do actions[i][4].asks = true end
  run("a", unpack(actions))
  await_empty "boxes/b"
  test.equal(log_of "b", names)
end)

test("a handler that exits, or is killed, has not handled its message", function()
  test.expect_crash "killed"
  boxes { child_template = { behavior = "inbox", restart = "transient" } }
  local attempts
  attempts = observe(function()
    if #attempts <= 3 then dozor.kill(dozor.whereis(box "b")) end
    return #attempts == 4 and { "exit" } or nil
  end)
  dozor.enqueue(box "b", { name = "tough", asks = true })
  await_empty "boxes/b"
  test.equal({ log_of "b", #attempts }, { { "tough" }, 5 })
  test.equal(attempts[5].at - attempts[2].at >= 7000, true) -- only the first kill goes uncounted
end)

test("a receiver whose start fails keeps its messages parked until it starts", function()
  test.expect_crash "a planned crash in init"
  boxes()
  local is_broken = true
  observe(function() return is_broken end)
  local actions, names = numbered("broken", 150)
  run("a", unpack(actions))
  test.eventually(function() return #parked() == 150 end)
  test.equal(parked()[1].cause:match "a planned crash in init", "a planned crash in init")
  is_broken = false
  await_empty "boxes/broken"
  test.equal(log_of "broken", names)
end)

test("messages for a stopped child are parked, and delivered as soon as it is started", function()
  boxes()
  run("b", { "note", 1 })
  S.stop_child("boxes", "b")
  run("a", send("b", { name = 1 }), send("b", { name = 2 }))
  dozor.sleep(100000)
  test.equal({ #parked(), parked()[1].cause, dozor.whereis(box "b") }, { 2, "boxes/b is stopped" })
  S.restart_child("boxes", "b")
  dozor.sleep(10)
  test.equal(log_of "b", { 1, 2 })
end)

test("messages for an unknown receiver wait for its supervisor", function()
  boxes()
  run("a", { "send", "later", "x", { name = "early" } })
  test.eventually(function() return parked()[1] end)
  test.equal(parked()[1].cause, "unknown receiver: no connected node has the shared supervisor 'later'")
  boxes { name = "later" }
  await_empty "later/x"
  test.equal(dozor.call(dozor.address("later", "x"), {}).log, { "early" })
end)

test("a node that is still starting its supervisors postpones no message", function()
  store.run { "enqueue", "later/x", "id", require("dozor.core").pack { name = "early" }, "id", math.floor(dozor.wall_ms()) - 60000 }
  boxes()
  dozor.sleep(1500)
  test.equal(parked(), {})
  boxes { name = "later" }
  dozor.sleep(1100)
  test.equal(waiting "later/x", 0)
end)

test("a receiver that turns out to be unfit loses nothing", function()
  boxes()
  run("a", { "send", "plain", "x", {} }, { "send", "deaf", "x", {} })
  dozor.behaviors.register("plain", { init = function() return {} end, handle_cast = error })
  dozor.behaviors.register("deaf", { durable = true, init = function() return {} end })
  boxes { name = "plain", child_template = { behavior = "plain" } }
  boxes { name = "deaf", child_template = { behavior = "deaf" } }
  dozor.sleep(60000)
  test.equal({ parked()[1].cause:match "has no handle_cast", parked()[2].cause:match "only an entity" },
    { "has no handle_cast", "only an entity" })
end)

test("forget_child and terminate_child report the waiting messages, which start the child again", function()
  test.expect_crash "a planned crash"
  boxes()
  observe(function(_, delivery) return delivery.attempt == 1 and { "raise" } or nil end)
  run("b", { "note", "old" })
  run("a", send("b", { name = 1, asks = true }), send("b", { name = 2 }))
  dozor.sleep(10)
  test.equal({ S.terminate_child("boxes", "b"), S.forget_child("boxes", "b") }, { 2, 2 })
  await_empty "boxes/b"
  test.equal({ log_of "b", run("b").note }, { { 1, 2 } })
end)

test("an operator can retry and discard, whether or not the receiver runs", function()
  test.expect_crash "a planned crash"
  boxes { idle_timeout_ms = 5000 }
  local attempts = observe(function() return { "raise" } end)
  run("a", send("b", { name = 1, asks = true }), send("b", { name = 2, asks = true }), send("b", { name = 3 }))
  for _, pause_ms in ipairs { 100, 200000 } do
    dozor.sleep(pause_ms)
    test.equal(dozor.whereis(box "b") ~= nil, pause_ms == 100)
    local first = parked()[1]
    local discard = { key = "boxes/b", edit = { action = "discard", seq = first.seq, id = first.id } }
    test.equal({ coordinator.call("edit_messages", discard), coordinator.call("edit_messages", discard) }, { true, false })
    if pause_ms == 100 then
      dozor.sleep(70000)
      local count = #attempts
      coordinator.call("edit_messages", { key = "boxes/b", edit = { action = "retry" } })
      dozor.sleep(1100)
      test.equal(#attempts, count + 1)
    end
  end
  dozor.sleep(1100)
  test.equal(log_of "b", { 3 })
end)

test("wakeups take no room in a full mailbox", function()
  boxes { child_template = { behavior = "inbox", mailbox_limit = 2 } }
  dozor.enqueue(box "b", { name = 0, { "sleep", 1000 } })
  for i = 1, 20 do run("a", send("b", { name = i })) end
  test.equal(log_of("b")[1], 0)
  await_empty "boxes/b"
  test.equal(#log_of "b", 21)
end)

test("a wave of messages leaves room for calls at max_children", function()
  boxes { max_children = 10 }
  local actions = {}
  for i = 1, 1500 do actions[i] = send("w" .. i, { name = i }) end
  run("a", unpack(actions))
  for i = 1, 20 do run("customer" .. i) end
  test.eventually(function() return dozor.sleep(100) or store.call("queue_totals", 0).count == 0 end, 300000)
  test.equal(log_of "w1500", { 1500 })
end)

test("bad input raises an error that names the problem, and enqueues nothing", function()
  test.expect_crash "MiB"
  test.expect_crash "only in handle_call"
  boxes()
  dozor.behaviors.register("volatile", { init = function() return {} end })
  boxes { name = "volatile", child_template = { behavior = "volatile" } }
  boxes { name = "tree", strategy = "one_for_all", children = { { id = "x", behavior = "inbox" } } }
  S.start { name = "started", children = { { id = "x", behavior = "inbox" } } }
  for _, wrong in ipairs { "boxes/b", dozor.self(), "<@boxes>", 7 } do test.raises("address must be an address", dozor.enqueue, wrong, {}) end
  for _, name in ipairs { "volatile", "tree", "started" } do
    test.raises("only an entity", dozor.enqueue, dozor.address(name, "x"), {})
  end
  test.raises("message.f: a function", dozor.enqueue, box "b", { f = print })
  test.raises("the limit is 1 MiB", dozor.enqueue, box "b", ("x"):rep(2 ^ 20))
  test.raises("options.id must be", dozor.enqueue, box "b", {}, { id = 7 })
  test.raises("unknown key 'timeout'", dozor.enqueue, box "b", {}, { timeout = 7 })
  test.raises("more than 16 MiB", run, "a", { "send_large", 17, 1000000 })
  test.raises("not in init", run, "eager")
  test.raises("dozor.forget can be called only", dozor.forget)
  test.equal(store.call("queue_totals", 0).count, 0)
  run("a", { "send_large", 3, 1000000 })
  await_empty "boxes/b"
  test.equal(log_of "b", { 1, 2, 3 })
end)

test("forget deletes the state, the alarms and the desired state, but sends the reply and the messages, and keeps the id", function()
  boxes()
  S.ensure_child("boxes", "a")
  run("a", { "note", "secret" }, { "alarm", 5000 })
  local pid, closing = dozor.whereis(box "a"), { { "forget" }, send("b", { name = "last words" }) }
  test.equal(dozor.call(box "a", closing, { id = "close" }).note, "secret")
  dozor.sleep(10000)
  local record = store.call("read", "boxes/a")
  test.equal({ dozor.alive(pid), record.value, record.alarms, record.desired_state, record.lease }, { false, false, false, false, false })
  test.equal(dozor.call(box "a", closing, { id = "close" }).note, "secret")
  test.equal({ run("a").note, log_of "b" }, { nil, { "last words" } })
end)

test("repeating the call that has forgotten a child does not save its initial state", function()
  dozor.behaviors.register("funded", {
    durable = { "balance" },
    init = function() return { balance = 100 } end,
    handle_call = function() return "closed", dozor.forget() end,
  })
  boxes { child_template = { behavior = "funded" } }
  for _ = 1, 2 do test.equal({ dozor.call(box "a", "close", { id = "1" }), dozor.count "boxes" }, { "closed", 0 }) end
end)

test("the messages after one that forgets go to a new process", function()
  boxes()
  run("a", send("b", { name = 1 }), send("b", { name = 2, { "forget" } }), send("b", { name = 3 }))
  await_empty "boxes/b"
  test.equal(log_of "b", { 3 })
end)

test("forget_child raises at once in the child itself, but works in its sibling", function()
  test.expect_crash "cannot_wait"
  boxes()
  run("a", { "note", "kept" })
  local began = dozor.now()
  local reason = test.raises("call_failed", run, "a", { "forget_child", "a" }).reason
  test.equal({ reason.code, reason.message:match "use (.*)", dozor.now() - began < 100 }, { "cannot_wait", "dozor.forget()", true })
  test.equal(run("a").note, "kept")
  run("b", { "forget_child", "a" })
  test.equal(run("a").note, nil)
end)

test("forget_child also raises in a child of a tree", function()
  test.expect_crash "cannot_wait"
  boxes { strategy = "one_for_all", children = { { id = "a", behavior = "inbox" } } }
  run("a", { "note", "kept" })
  test.equal(test.raises("call_failed", run, "a", { "forget_child", "a" }).reason.code, "cannot_wait")
  test.equal(run("a").note, "kept")
end)

test("a listed child that forgets runs again", function()
  boxes { children = { { id = "a", behavior = "inbox" } } }
  run("a", { "note", 1 })
  run("a", { "forget" })
  dozor.sleep(2000)
  test.equal({ dozor.whereis(box "a") ~= nil, run("a").note }, { true })
end)

test("a backlog survives a move and the loss of a node, once and in order", function()
  local other, third = test.start_node(), test.start_node()
  boxes()
  run "b"
  test.eventually(function() return pcall(S.restart_child, "boxes", "b", other) end)
  local actions, names = numbered("b", 400)
  for _, action in ipairs(actions) do action[4][1] = { "sleep", 20 } end
  run("a", unpack(actions))
  dozor.sleep(1000)
  local began = dozor.now()
  S.restart_child("boxes", "b", third)
  test.equal({ dozor.now() - began < 500, run("b").node, waiting "boxes/b" > 300 }, { true, third, true })
  dozor.sleep(1000)
  test.crash_node(third)
  await_empty "boxes/b"
  test.equal(log_of "b", names)
end)
