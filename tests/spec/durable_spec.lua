-- durable_spec.lua - state that survives, with a store in the test's hand: it answers late, or says that another copy has the record.
-- Run with `--store memory`, so that no agent is asked.

local dozor = require "dozor"
local core = require "dozor.core"
local frame = require "dozor.store.frame"
local records = require "dozor.store.client"

local S = dozor.supervisor

-- The host asks whoever has this name: here everything runs on the script's worker, so the tests look into it.
local store = { memory = require("dozor.store.memory").open(), held = {}, saves = 0 }
dozor.behaviors.register("test_store", {
  init = function() return {} end,
  handle_call = function(message, _, from)
    local values = frame.values(message[1])
    store.saves = store.saves + (values[1] == "save" and message[2] or 0)
    if store.holds == "all" and message[3] then return { cause = "the disk is full" } end
    if values[1] == store.holds or store.holds == "all" then
      store.held[#store.held + 1] = { from, values }
      return dozor.NOREPLY
    end
    return store.memory:commit(values)
  end,
  handle_cast = function()
    for _, one in ipairs(store.held) do dozor.reply(one[1], store.memory:commit(one[2])) end
    store.held, store.holds = {}, nil
  end,
})
local keeper = dozor.spawn("test_store", nil, { name = "$store" })

local function release() dozor.cast(keeper, "release") end

local number = 0

--- A behaviour under a new name, as the only child of a supervisor with a new name; and how to ask the child, also after a restart.
local function with(behavior, test)
  number = number + 1
  local name = "durable_" .. number
  dozor.behaviors.register(name, behavior)
  local sup = S.start { name = name, children = { { id = "only", behavior = name, restart = "permanent" } },
    restart_intensity = { max_restarts = 100, within_ms = 1000 } }
  local function pid()
    local child
    wait_until(function()
      child = S.child(sup, "only")
      return child.status == "running"
    end)
    return child.pid
  end
  local function crash()
    local old = pid()
    dozor.kill(old)
    wait_until(function() return S.child(sup, "only").pid ~= old end)
  end
  test { sup = sup, name = name, pid = pid, crash = crash, ask = function(msg) return dozor.call(pid(), msg) end }
  S.stop(sup)
end

local function counter(more)
  local M = { durable = { "n" }, init = function() return { n = 0 } end }
  function M.handle_call(msg, s)
    s.n = s.n + msg
    return s.n
  end
  for key, value in pairs(more or {}) do M[key] = value end
  return M
end

it("what a process has answered it still knows after a crash", function()
  with(counter(), function(child)
    equal(child.ask(5), 5)
    equal(child.ask(2), 7)
    child.crash()
    equal(child.ask(0), 7)
  end)
end)

it("nothing a process says leaves before its change is safe, then all of it does, in order", function()
  local me, turns = dozor.self(), 0
  with(counter { handle_call = function(_, s, from)
    turns = turns + 1
    s.n = s.n + 1
    dozor.send(me, "first")
    dozor.cast(me, "second")
    dozor.reply(from, "third")
    return dozor.NOREPLY
  end }, function(child)
    child.pid()
    store.holds = "save"
    local pid = child.pid()
    for _ = 1, 2 do
      dozor.spawn(function() dozor.send(me, dozor.call(pid, "go")) end)
    end
    wait_until(function() return #store.held == 1 end)
    expect_no_message()
    equal(turns, 1) -- nor does the next turn begin
    release()
    local heard = {}
    for i = 1, 6 do heard[i] = expect_message() end
    equal({ heard[1], heard[2] }, { "first", "second" })
    table.sort(heard)
    equal(heard, { "first", "first", "second", "second", "third", "third" })
  end)
end)

it("a turn that raises leaves no change and none of its messages", function()
  local me = dozor.self()
  with(counter { handle_cast = function(_, s)
    s.n = 1000
    dozor.send(me, "never")
    error "boom"
  end }, function(child)
    equal(child.ask(3), 3)
    local old = child.pid()
    dozor.cast(old, "go")
    wait_until(function() return child.pid() ~= old end)
    equal(child.ask(0), 3)
    equal(dozor.receive(0), nil)
  end)
end)

it("what a handler has said leaves before it waits, and what it says afterwards waits for the change", function()
  local me = dozor.self()
  with(counter { handle_cast = function(_, s)
    s.n = s.n + 1
    dozor.send(me, "before")
    dozor.sleep(1)
    dozor.send(me, "after")
  end }, function(child)
    local pid = child.pid()
    store.holds = "save"
    dozor.cast(pid, "go")
    equal(dozor.receive(5000), "before")
    wait_until(function() return #store.held == 1 end)
    expect_no_message()
    release()
    equal(dozor.receive(5000), "after")
  end)
end)

it("whoever asked a process that ends before its change is safe hears call_failed", function()
  with(counter(), function(child)
    local pid, me = child.pid(), dozor.self()
    store.holds = "save"
    dozor.spawn(function()
      local ok, err = pcall(dozor.call, pid, 1)
      dozor.send(me, { ok = ok, code = err.code })
    end)
    wait_until(function() return #store.held == 1 end)
    dozor.kill(pid)
    equal(dozor.receive(5000), { ok = false, code = "call_failed" })
    release()
  end)
end)

it("a turn without a change does not ask the store, and neither does a process without durable", function()
  with(counter(), function(child)
    child.ask(1)
    store.saves = 0
    child.ask(0)
    equal(store.saves, 0)
  end)
  with({ init = function() return 1 end, handle_call = function(_, s) return s, s + 1 end }, function(child)
    child.ask()
    equal(child.ask(), 2)
    equal(store.saves, 0)
    child.crash()
    equal(child.ask(), 1)
  end)
end)

it("an older copy cannot write: it ends as superseded", function()
  with(counter(), function(child)
    child.ask(1)
    local pid = child.pid()
    local ref = dozor.monitor(pid)
    records.ask("claim", require("dozor.store.durable").key(child.name .. "/only", child.name), "<a newer copy>")
    local err = raises("call_failed", dozor.call, pid, 1)
    equal(err.reason, "superseded")
    equal(dozor.receive(5000, function(m) return m.ref == ref end).reason, "superseded")
  end)
end)

it("saved fields are laid over what init made, also those saved as nil; restored runs then", function()
  local restored = 0
  local M = { durable = { "a", "b" } }
  function M.init() return { a = 1, b = 2, c = 3 } end
  function M.restored() restored = restored + 1 end
  function M.handle_call(msg, s)
    if msg then s.a, s.b, s.c = 10, nil, 30 end
    return { s.a or "nil", s.b or "nil", s.c }
  end
  with(M, function(child)
    equal(restored, 0)
    child.ask(true)
    child.crash()
    equal(child.ask(false), { 10, "nil", 3 })
    equal(restored, 1)
  end)
end)

it("durable = true saves the whole state, whatever it is", function()
  with({ durable = true, init = function() return 1 end, handle_call = function(msg, s) return s, s + msg end }, function(child)
    equal(child.ask(4), 1)
    child.crash()
    equal(child.ask(0), 5)
  end)
end)

it("a record of an older version goes through upgrade, one of a newer version starts nothing", function()
  local M = counter { version = 1 }
  with(M, function(child)
    child.ask(2000)
    local key = require("dozor.store.durable").key(child.name .. "/only", child.name)
    S.stop(child.sup)
    local function again(more)
      number = number + 1
      local name = "durable_" .. number
      dozor.behaviors.register(name, counter(more))
      local value = core.unpack(store.memory:commit { "get", key, false, false }[1])
      store.memory:commit { "put", require("dozor.store.durable").key(name .. "/only", name), false, core.pack(value) }
      return S.start { name = name, children = { { id = "only", behavior = name } } }
    end
    local sup = again { version = 3, upgrade = function(saved, from) return { n = saved.n / 1000 + from } end }
    equal(dozor.call(S.child(sup, "only").pid, 0), 3)
    S.stop(sup)
    sup = again { version = 0 }
    local waits = wait_until(function()
      local only = S.child(sup, "only")
      return only.status == "pending" and only
    end)
    contains(waits.last_exit.message, "was saved by version 1, and this is version 0")
    contains(raises("child_start_failed", S.ensure_child, sup, "only").message, "was saved by version 1")
    equal(S.stats(sup).total_restarts, 0)
    S.stop(sup)
  end)
end)

it("an upgrade that raises fails the start and leaves the record as it was, for one that works", function()
  local works = false
  with(counter { version = 2, upgrade = function(saved)
    saved.n = saved.n * 10
    if not works then error "no such unit" end
    return saved
  end }, function(child)
    equal(child.ask(7), 7)
    S.stop_child(child.sup, "only")
    local key = require("dozor.store.durable").key(child.name .. "/only", child.name)
    local record = core.unpack(store.memory:commit({ "get", key, false, false })[1])
    record[2] = 1 -- the version
    local older = core.pack(record)
    store.memory:commit { "put", key, false, older }
    contains(tostring(raises("child_start_failed", S.restart_child, child.sup, "only")), "no such unit")
    equal(store.memory:commit({ "get", key, false, false })[1], older)
    works = true
    S.restart_child(child.sup, "only")
    equal(child.ask(1), 71)
  end)
end)

it("a cast without a handler is warned of once, as for other behaviours", function()
  with(counter(), function(child)
    local warn, lines = dozor.log.warn, {}
    dozor.log.warn = function(text) lines[#lines + 1] = text end
    for _ = 1, 2 do dozor.cast(child.pid(), "unheard") end
    child.ask(1)
    dozor.log.warn = warn
    equal(lines, { "a cast is dropped: the behaviour has no handle_cast" })
  end)
end)

it("a slow store does not fail the start of a behaviour with upgrade", function()
  with(counter { version = 2, upgrade = function() end }, function(child)
    equal(child.ask(7), 7)
    store.holds = "get"
    S.restart_child(child.sup, "only")
    truthy(#store.held > 0, "a read that is not answered")
    release()
    equal(child.ask(1), 8)
  end)
end)

it("what cannot be saved ends the turn with its path, and more than 1 MiB is refused", function()
  with(counter { handle_call = function(msg, s)
    s.n = msg == "function" and { x = print } or msg == "large" and ("x"):rep(2 ^ 20) or s.n
    return s.n
  end }, function(child)
    local err = raises("call_failed", child.ask, "function")
    equal(err.reason.code, "bad_message")
    equal(err.reason.path, "state.n.x")
    err = raises("call_failed", child.ask, "large")
    equal({ err.reason.code, err.reason.field }, { "too_large", "n" })
    equal(child.ask "", 0)
  end)
end)

it("whatever waits or touches others first lets go what was said", function()
  local me = dozor.self()
  local function short() -- it ends with the process that has started it
    local starter = dozor.self()
    return dozor.spawn(function()
      dozor.monitor(starter)
      dozor.receive()
    end)
  end
  local ways = {
    call = function(other) pcall(dozor.call, other, 1, 1) end,
    receive = function() dozor.receive(1) end,
    await = function() dozor.await(function(done) dozor.spawn(function() done() end) end) end,
    sleep = function() dozor.sleep(1) end,
    spawn = short,
    link = dozor.link,
    monitor = dozor.monitor,
    stop = dozor.stop,
    kill = dozor.kill,
  }
  for name, way in pairs(ways) do
    with(counter { handle_cast = function(_, s)
      local other = short()
      s.n = s.n + 1
      dozor.send(me, "before " .. name)
      way(other)
      dozor.send(me, "after " .. name)
    end }, function(child)
      local pid = child.pid()
      store.holds = "save"
      dozor.cast(pid, "go")
      equal(expect_message(), "before " .. name)
      wait_until(function() return #store.held == 1 end)
      expect_no_message()
      release()
      equal(expect_message(), "after " .. name)
    end)
  end
end)

it("what terminate or a callback of luv changes is not saved", function()
  local state
  with(counter { terminate = function(_, s) s.n = 100 end, handle_cast = function(_, s) state = s end }, function(child)
    equal(child.ask(1), 1)
    dozor.stop(child.pid(), "again")
    equal(child.ask(1), 2)
    dozor.cast(child.pid(), "show")
    wait_until(function() return state end)
    local timer = dozor.uv.new_timer()
    timer:start(1, 0, function()
      state.n = 100
      timer:close()
    end)
    wait_until(function() return state.n == 100 end)
    child.crash()
    equal(child.ask(1), 3)
  end)
end)

it("neither the end of a supervisor nor a spec without the child takes away what it has saved", function()
  dozor.behaviors.register("durable_kept", counter())
  local function start(children) return S.start { name = "office", children = children } end
  for turn = 1, 2 do
    local sup = start { { id = "x", behavior = "durable_kept" } }
    equal(dozor.call(S.child(sup, "x").pid, 1), turn)
    S.terminate_child(sup, "x")
    S.stop(sup)
    S.stop(start {})
  end
end)

it("the next change writes a record in the form of the new version", function()
  with(counter { version = 2, upgrade = function(saved) return { n = saved.n * 10 } end }, function(child)
    equal(child.ask(7), 7)
    S.stop_child(child.sup, "only")
    local key = require("dozor.store.durable").key(child.name .. "/only", child.name)
    local function record() return core.unpack(store.memory:commit({ "get", key, false, false })[1]) end
    local older = record()
    older[2] = 1 -- the version
    store.memory:commit { "put", key, false, core.pack(older) }
    S.restart_child(child.sup, "only")
    equal(child.ask(0), 70)
    equal(record()[2], 1)
    equal(child.ask(1), 71)
    equal(record()[2], 2)
    child.crash()
    equal(child.ask(0), 71)
  end)
end)

it("while the store is slow a mailbox fills, and who asks then hears overloaded", function()
  dozor.behaviors.register("durable_small", counter())
  local sup = S.start { name = "small", children = { { id = "x", behavior = "durable_small", mailbox_limit = 10 } } }
  local pid, me = S.child(sup, "x").pid, dozor.self()
  equal(dozor.call(pid, 1), 1)
  store.holds = "save"
  for _ = 1, 30 do
    dozor.spawn(function()
      local ok, answer = pcall(dozor.call, pid, 1, 20000)
      dozor.send(me, ok and "answered" or answer.code)
    end)
  end
  local heard = { answered = 0, overloaded = 0 }
  local function hear()
    local what = expect_message()
    heard[what] = heard[what] + 1
  end
  for _ = 1, 19 do hear() end
  equal(heard, { answered = 0, overloaded = 19 })
  release()
  for _ = 1, 11 do hear() end -- one was in its turn
  equal(heard, { answered = 11, overloaded = 19 })
  equal(dozor.call(pid, 0), 12)
  S.stop(sup)
end)

it("a durable child that exceeds the restart limit pauses, and its supervisor goes on", function()
  dozor.behaviors.register("brittle", counter { handle_cast = function() error "bad record" end })
  local sup = S.start {
    name = "brittle",
    restart_intensity = { max_restarts = 0 },
    children = { { id = "only", behavior = "brittle", name = "brittle-only" } },
  }
  equal(dozor.call("brittle-only", 5), 5)
  dozor.cast("brittle-only", "go")
  local waits = wait_until(function()
    local only = S.child(sup, "only")
    return only.retry_in_ms and only
  end)
  equal(waits.status, "restarting")
  equal(dozor.call(wait_until(function() return S.child(sup, "only").pid end), 1), 6)
  S.stop(sup)
end)

it("a record belongs to a path under a named supervisor, with an id of one's own", function()
  dozor.behaviors.register("homeless", counter())
  local function refused(field, fn, ...)
    local ok_, err = pcall(fn, ...)
    truthy(not ok_)
    equal({ err.code, err.field }, { "invalid_spec", field })
  end
  local pid = dozor.spawn "homeless" -- nobody's to start again
  store.saves = 0
  equal(dozor.call(pid, 1), 1)
  equal(store.saves, 0)
  dozor.stop(pid)
  refused("name", S.start, { children = { { id = "x", behavior = "homeless" } } })
  local sup = S.start { name = "homes", strategy = "simple_one_for_one", child_template = { behavior = "homeless" } }
  refused("id", S.start_child, sup, {})
  S.stop(sup)
end)

it("another behaviour's record is not laid over", function()
  dozor.behaviors.register("durable_one", counter())
  dozor.behaviors.register("durable_two", counter())
  for _, behavior in ipairs { "durable_one", "durable_two" } do
    local sup = S.start { name = "either", children = { { id = "x", behavior = behavior } } }
    equal(dozor.call(S.child(sup, "x").pid, 1), 1)
    S.stop(sup)
  end
end)

it("a claim that was given up before it was sent is not sent when the store works again", function()
  local sent, me = {}, dozor.self()
  local connection = require("dozor.store.connection").new { write = function(_, bytes) sent[#sent + 1] = bytes end }
  for _, operation in ipairs { "first", "second", "claim", "save" } do
    dozor.spawn(function() dozor.call(me, { operation, 1, operation == "claim" }) end)
    local call = expect_message()
    connection:ask(call.message, call.from)
  end
  connection:heard { message = "the disk is full" }
  for _ = 1, 3 do connection:heard { true } end
  equal(sent[3], frame.wrap "save")
end)

it("the whole state is laid over init's table, too, also after an upgrade that returns nothing", function()
  local methods = { __index = { show = function(s) return { s.n, s.unit or "nil" } end } }
  local M = { durable = true, version = 2 }
  function M.init() return setmetatable({ n = 0, unit = "Wh" }, methods) end
  function M.upgrade(saved) saved.n = saved.n * 1000 end
  function M.handle_call(msg, s)
    if msg then s.unit = nil end
    return s:show()
  end
  with(M, function(child)
    records.ask("put", require("dozor.store.durable").key(child.name .. "/only", child.name), nil, core.pack { child.name, 1, { "n" }, { n = 7 } })
    child.crash()
    equal(child.ask(false), { 7000, "Wh" })
    child.ask(true)
    child.crash()
    equal(child.ask(false), { 7000, "nil" })
  end)
end)

it("a state is refused before it is too deep to be read again", function()
  with({ durable = true, init = function() return {} end, handle_call = function(grows, s) return true, grows and { s } or s end }, function(child)
    raises("call_failed", function()
      while true do child.ask(true) end
    end)
    truthy(child.ask(false))
  end)
end)

describe("ensure_child", function()
  dozor.behaviors.register("ensured", counter())
  local function rooms(restart)
    return S.start { name = "rooms", strategy = "simple_one_for_one", child_template = { behavior = "ensured", restart = restart } }
  end

  it("starts a child once, whoever asks at the same time", function()
    local sup, me = rooms(), dozor.self()
    for _ = 1, 20 do
      dozor.spawn(function() dozor.send(me, { S.ensure_child(sup, "a") }) end)
    end
    local pid, created = nil, 0
    for _ = 1, 20 do
      local answer = expect_message()
      pid = pid or answer[1]
      equal(answer[1], pid)
      if answer[2] then created = created + 1 end
    end
    equal(created, 1)
    equal(S.child(sup, "a").pid, pid)
    S.forget_child(sup, "a")
    S.stop(sup)
  end)

  it("answers nobody before the child is recorded, also when the one who started it never comes to that", function()
    local sup = rooms()
    store.holds = "put"
    local first = dozor.spawn(function() S.ensure_child(sup, "a") end)
    wait_until(function() return #store.held == 1 end)
    dozor.kill(first)
    store.held = {}
    local _, created = S.ensure_child(sup, "a")
    equal(created, false)
    local record = store.memory:commit({ "get", "child/rooms/a", false, false })[1]
    equal(core.unpack(record)[2], { "a" })
    store.holds = nil
    S.forget_child(sup, "a")
    S.stop(sup)
  end)

  it("starts one again that ended by itself, and none that a person has stopped", function()
    local sup = S.start { name = "others" }
    local child = { behavior = "ensured", restart = "transient" }
    local pid = S.ensure_child(sup, "a", child)
    dozor.stop(pid)
    wait_until(function() return S.child(sup, "a").status == "stopped" end)
    local again, created = S.ensure_child(sup, "a", child)
    truthy(created and again ~= pid)
    S.stop_child(sup, "a")
    contains(raises("child_start_failed", S.ensure_child, sup, "a", child), "stopped by a person")
    S.forget_child(sup, "a")
    equal(S.child(sup, "a"), nil)
    S.stop(sup)
  end)

  it("has them again under a new supervisor: those of start_child not, who cannot start hinders nobody, who was stopped stays stopped", function()
    local is_broken = false
    dozor.behaviors.register("fragile", { init = function() assert(not is_broken, "out of order") end })
    local function start(children) return S.start { name = "flats", children = children } end
    local sup = start()
    S.start_child(sup, { id = "by_script", behavior = "ensured" })
    S.ensure_child(sup, "fragile", { behavior = "fragile" })
    S.ensure_child(sup, "stopped", { behavior = "ensured" })
    local pid = S.ensure_child(sup, "well", { behavior = "ensured" })
    S.ensure_child(sup, "both", { behavior = "ensured" })
    equal(dozor.call(pid, 5), 5)
    S.stop_child(sup, "stopped")
    equal(core.unpack(store.memory:commit({ "get", "child/flats/stopped", false, false })[1])[3], true) -- when that is answered
    S.stop(sup)
    is_broken = true
    sup = start { { id = "both", behavior = "durable_one" } } -- the spec's goes first
    local function status(id)
      local child = S.child(sup, id)
      return child and child.status
    end
    wait_until(function() return status "well" == "running" and status "fragile" == "stopped" and status "stopped" == "stopped" end)
    equal(dozor.call(S.child(sup, "well").pid, 0), 5)
    contains(S.child(sup, "fragile").last_failure.message, "out of order")
    equal(S.child(sup, "both").spec.behavior, "durable_one")
    equal(status "by_script", nil)
    for _, id in ipairs { "fragile", "stopped", "well", "both" } do S.forget_child(sup, id) end
    S.stop(sup)
  end)

  it("starts them side by side: an init that hangs holds up no other, and can be broken off", function()
    local hangs = false
    dozor.behaviors.register("sleepy", { init = function(id) if hangs and id:find "^slow" then dozor.receive "infinity" end end })
    local spec = { name = "beds", strategy = "simple_one_for_one", child_template = { behavior = "sleepy", start_timeout = "infinity" } }
    local sup, ids = S.start(spec), { "slow-1", "slow-2" }
    for i = 1, 200 do ids[#ids + 1] = "quick-" .. i end
    for _, id in ipairs(ids) do S.ensure_child(sup, id) end
    S.stop(sup)
    hangs = true
    sup = S.start(spec)
    wait_until(function() return #S.children(sup, { status = "running" }) == 200 end)
    S.stop_child(sup, "slow-1")
    equal({ S.child(sup, "slow-1").status, S.child(sup, "slow-2").status }, { "stopped", "starting" })
    S.stop(sup)
  end)

  it("does not bring back a child that is forgotten while its supervisor starts", function()
    local sup = rooms()
    S.ensure_child(sup, "a")
    S.stop(sup)
    store.holds = "list"
    sup = rooms()
    wait_until(function() return #store.held == 1 end)
    local list = table.remove(store.held)
    store.holds = "drop"
    local me = dozor.self()
    dozor.spawn(function()
      S.forget_child(sup, "a")
      dozor.send(me, "forgotten")
    end)
    wait_until(function() return #store.held == 1 end)
    dozor.reply(list[1], { store.memory:commit(list[2])[1] }) -- it is still in the list
    wait_until(function() return S.child(sup, "a") end)
    release()
    equal(expect_message(), "forgotten")
    equal(S.child(sup, "a"), nil)
    S.stop(sup)
  end)

  it("has all of them again under a supervisor that is started right after the last one has stopped", function()
    local function start() return S.start { name = "hotel", strategy = "simple_one_for_one", child_template = { behavior = "ensured" } } end
    local sup = start()
    for i = 1, 300 do S.ensure_child(sup, "r" .. i) end
    for _ = 1, 3 do
      S.stop(sup)
      sup = start()
      wait_until(function() return S.count_children(sup).active == 300 end)
    end
    S.stop(sup)
  end)

  it("needs a name for the root only", function()
    local function start(root, inner)
      local sup = S.start { name = root, children = { { id = "wing",
        supervisor = { name = inner, strategy = "simple_one_for_one", child_template = { behavior = "ensured" } } } } }
      return sup, S.child(sup, "wing").pid
    end
    local sup, wing = start "castle"
    S.ensure_child(wing, "a")
    S.stop(sup)
    sup, wing = start "castle"
    wait_until(function() return S.child(wing, "a") end)
    S.stop(sup)
    sup, wing = start(nil, "wing")
    equal(raises("invalid_spec", S.ensure_child, wing, "a").field, "name")
    S.stop(sup)
  end)

  it("knows a child's args, and that it was stopped, before its supervisor has it back", function()
    dozor.behaviors.register("labelled", { init = function(label) return label end, handle_call = function(_, label) return label end })
    local function start() return S.start { name = "inn", strategy = "simple_one_for_one", child_template = { behavior = "labelled" } } end
    local sup = start()
    S.ensure_child(sup, "a")
    S.ensure_child(sup, "b", { "blue" })
    S.stop_child(sup, "a")
    S.stop(sup)
    store.holds = "list"
    sup = start()
    contains(raises("child_start_failed", S.ensure_child, sup, "a"), "stopped by a person")
    equal(dozor.call(S.ensure_child(sup, "b"), "label"), "blue")
    release()
    S.stop(sup)
  end)

  it("does not wait for a store that does not work, and neither does who stops a child", function()
    local function start() return S.start { name = "motel", children = { { id = "plain", behavior = "counter" } } } end
    local function record(id) return store.memory:commit({ "get", "child/motel/" .. id, false, false })[1] end
    local sup, child = start(), { behavior = "ensured" }
    for _, id in ipairs { "a", "b" } do dozor.call(S.ensure_child(sup, id, child), 1) end
    wait_until(function() return dozor.call("$kept", "motel") end)
    store.holds = "all"
    S.stop_child(sup, "plain")
    S.terminate_child(sup, "plain")
    S.terminate_child(sup, "a")
    contains(raises("store_unavailable", S.stop_child, sup, "b"), "b is stopped")
    equal(raises("child_start_failed", S.ensure_child, sup, "c", child).cause.code, "store_unavailable")
    wait_until(function() return S.child(sup, "c").status == "pending" end)
    release()
    wait_until(function() return not record "a" and core.unpack(record "b")[3] end)
    S.stop(sup)
    store.holds = "all"
    sup = start()
    raises("child_start_failed", S.ensure_child, sup, "b", child)
    equal(S.child(sup, "b"), nil)
    release()
    S.stop(sup)
  end)

  it("keeps a child on the list that restart_child could not start", function()
    local is_broken = false
    dozor.behaviors.register("moody", { init = function() assert(not is_broken, "out of order") end })
    local sup = S.start { name = "hostel" }
    S.ensure_child(sup, "a", { behavior = "moody" })
    local pid = S.ensure_child(sup, "b", { behavior = "moody", restart = "transient" })
    is_broken = true
    raises("child_start_failed", S.restart_child, sup, "a")
    dozor.stop(pid)
    wait_until(function() return not records.ask("get", "child/hostel/b") end)
    truthy(records.ask("get", "child/hostel/a"))
    S.stop(sup)
  end)

  it("has the others again when the record of one is damaged", function()
    local sup = rooms()
    for _, id in ipairs { "a", "b" } do dozor.call(S.ensure_child(sup, id), 1) end
    S.stop(sup)
    records.ask("put", "child/rooms/a", nil, "\193")
    sup = rooms()
    wait_until(function() return S.child(sup, "b") end)
    equal(dozor.call(S.ensure_child(sup, "a"), 0), 1)
    for _, id in ipairs { "a", "b" } do S.forget_child(sup, id) end
    S.stop(sup)
  end)

  it("terminates, stops and restarts a child that its supervisor does not have back yet", function()
    local sup, me, changes = rooms(), dozor.self(), { "terminate_child", "stop_child", "restart_child" }
    for _, id in ipairs(changes) do S.ensure_child(sup, id) end
    S.stop(sup)
    store.holds = "list"
    sup = rooms()
    for _, id in ipairs(changes) do
      dozor.spawn(function() dozor.send(me, (pcall(S[id], sup, id))) end)
    end
    raises("child_not_found", S.terminate_child, sup, "unknown")
    release()
    for _ in ipairs(changes) do equal(expect_message(), true) end
    equal(S.child(sup, "terminate_child"), nil)
    equal(records.ask("get", "child/rooms/terminate_child"), false)
    equal(core.unpack(records.ask("get", "child/rooms/stop_child"))[3], true)
    for _, id in ipairs(changes) do S.forget_child(sup, id) end
    S.stop(sup)
  end)

  it("keeps a child on the list that it starts while terminate_child has not returned", function()
    local sup, me = rooms(), dozor.self()
    S.ensure_child(sup, "a")
    store.holds = "drop"
    dozor.spawn(function() dozor.send(me, (pcall(S.terminate_child, sup, "a"))) end)
    wait_until(function() return #store.held >= 2 end) -- the caller's, and that of "$kept"
    S.ensure_child(sup, "a")
    release()
    equal(expect_message(), true)
    truthy(records.ask("get", "child/rooms/a"))
    S.forget_child(sup, "a")
    S.stop(sup)
  end)

  it("gives no pid of a child whose record is of a newer version", function()
    local sup = rooms()
    records.ask("put", require("dozor.store.durable").key("rooms/a", "ensured"), nil, core.pack { "ensured", 2, { "n" }, { n = 7 } })
    local err = raises("child_start_failed", S.ensure_child, sup, "a")
    equal(err.cause.code, "saved_by_newer")
    equal(select(2, tostring(err):gsub("was saved by version 2", "")), 1)
    wait_until(function() return S.child(sup, "a").status == "pending" end)
    S.forget_child(sup, "a")
    S.stop(sup)
  end)

  it("starts a pending child as soon as the store works again, not after its pause", function()
    local sup = S.start { name = "lodge" }
    dozor.call(S.ensure_child(sup, "a", { behavior = "ensured", backoff = { initial_ms = 600000, max_ms = 600000 } }), 1)
    store.holds = "all"
    S.restart_child(sup, "a")
    wait_until(function() return S.child(sup, "a").status == "pending" end)
    release()
    dozor.cast("$kept", "store_works")
    equal(dozor.call(wait_until(function() return S.child(sup, "a").pid end), 0), 1)
    S.stop(sup)
  end)

  it("needs a supervisor with a name, and a spec that can be saved", function()
    local sup = S.start { strategy = "simple_one_for_one", child_template = { behavior = "ensured" } }
    equal(raises("invalid_spec", S.ensure_child, sup, "a").field, "name")
    S.stop(sup)
    sup = S.start { name = "others" }
    equal(raises("invalid_spec", S.ensure_child, sup, "a", { start = function() end }).field, "start")
    equal(raises("bad_argument", S.ensure_child, sup, "a\0b").argument, "id") -- it would be the child "a"
    equal(raises("bad_argument", S.ensure_child, sup, ("a"):rep(256)).argument, "id")
    equal(raises("bad_argument", S.ensure_child, sup, "a", { id = "b", behavior = "ensured" }).argument, "child.id")
    S.stop(sup)
  end)

  it("has a supervisor's children again when its own supervisor has restarted it", function()
    local sup = S.start { name = "house", children = { { id = "floor", supervisor = { name = "floor", restart_intensity = { max_restarts = 0 },
      strategy = "simple_one_for_one", child_template = { behavior = "ensured" } } } } }
    local pid = S.ensure_child("floor", "a")
    equal(dozor.call(pid, 4), 4)
    dozor.kill(pid) -- one crash is too many for the floor
    local again = wait_until(function()
      local ok, child = pcall(S.child, "floor", "a")
      return ok and child and child.pid ~= pid and child.pid
    end)
    equal(dozor.call(again, 0), 4)
    S.forget_child("floor", "a")
    S.stop(sup)
  end)
end)

it("a behaviour says at once what is wrong with what it wants to save", function()
  local function wrong(field, value)
    equal(raises("bad_argument", dozor.behaviors.register, "wrong", counter { [field] = value }).argument, field)
  end
  wrong("durable", "n")
  wrong("durable", {})
  wrong("restored", true)
  wrong("upgrade", {})
end)

it("a record in a file is deleted whatever was deleted before it", function()
  local path = os.tmpname()
  local file = require("dozor.store.sqlite").open(path, false)
  local function first(...) return file:commit({ ... })[1] end
  first("put", "a", false, "1")
  equal({ first("add", "b", false, "2"), first("add", "b", false, "3"), first("get", "b", false, false) }, { true, false, "2" })
  equal({ first("drop", "a", false, "other"), first("drop", "b", false, false), first("get", "b", false, false) }, { false, true, false })
  file:close()
  for _, ending in ipairs { "", "-wal", "-shm" } do os.remove(path .. ending) end
end)
