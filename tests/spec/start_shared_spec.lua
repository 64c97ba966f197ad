--- start_shared_spec.lua - supervisor.start_shared on one host, which is a cluster of one. Run with `--store memory`.
--- tests/durable has the tests with several nodes.

local dozor = require "dozor"
local coordinator = require "dozor.routing.coordinator"
local store = require "held_store"

local S = dozor.supervisor
local number = 0

expect_crashes {
  "no driver for this disk", "out of order", "saved_by_another_behavior", "bad request", "after set_alarm",
  "the alarm fails", "nothing would start", "malformed data",
}

--- Starts the spec under a new name, runs the test, and stops the supervisor.
local function with(spec, test)
  number = number + 1
  spec.name = "shared_" .. number
  equal(S.start_shared(spec), spec.name)
  test(spec.name, function(id) return dozor.address(spec.name, id) end)
  S.stop(spec.name)
end

local function tills(fields)
  fields = fields or {}
  fields.child_template = fields.child_template or { behavior = "till" }
  return fields
end

local function till(id, restart) return { id = id, behavior = "till", args = { id }, restart = restart } end

local function add(address, n) return dozor.call(address, { "add", n }) end

local function desired_state_of(key) return store.run("look_up", key).desired_state end

local function ids_of(name)
  local ids = {}
  for i, child in ipairs(S.children(name)) do ids[i] = child.id end
  return ids
end

local function wait_asleep(name, id)
  wait_until(function() return not store.run("look_up", name .. "/" .. id).last_lease end)
  equal(dozor.whereis(dozor.address(name, id)), nil)
end

describe("start_shared", function()
  it("fails a call at once if no node can load the behaviour", function()
    with({ child_template = { behavior = "unloadable" } }, function(_, address)
      contains(raises("child_start_failed", dozor.call, address "a", 1), "no driver for this disk")
    end)
  end)

  it("returns when the static children run, and a second call changes nothing", function()
    with({ children = { till "b", till "a" } }, function(name)
      local pid = S.child(name, "a").pid
      equal(ids_of(name), { "a", "b" })
      equal(S.start_shared { name = name, children = {} }, name)
      equal({ S.child(name, "a").pid, S.count_children(name).active, S.stats(name).id }, { pid, 2, name })
      equal({ S.is_running(name), desired_state_of(name .. "/a") }, { true, "always" })
    end)
  end)

  it("takes the name of a registered spec, with args", function()
    dozor.behaviors.register("shop_spec", function(id) return { name = "shop", children = { till(id) } } end)
    equal(S.start_shared("shop_spec", { "x" }), "shop")
    equal(ids_of "shop", { "x" })
    S.stop "shop"
    equal(S.is_running "shop", false)
    raises("supervisor_not_found", dozor.call, dozor.address("shop", "x"), 1)
  end)

  it("names the invalid field of a spec", function()
    local function field_of(spec) return raises("invalid_spec", S.start_shared, spec).field end
    equal(field_of { children = {} }, "name")
    equal(field_of(tills { name = "x", node_selector = "local" }), "node_selector")
    equal(field_of(tills { name = "x", idle_timeout_ms = -1 }), "idle_timeout_ms")
    equal(field_of(tills { name = "x", rebalance = true, node_selector = "random" }), "rebalance")
    equal(field_of { name = "x", children = {}, max_children = 5 }, "max_children")
    equal(raises("bad_argument", S.start_shared, 5).argument, "spec")
  end)

  it("refuses an id that no child can have, before it reaches the store", function()
    with({ children = {} }, function(name)
      for _, id in ipairs { ("x"):rep(256), "a\0b" } do
        equal(raises("invalid_spec", S.start_child, name, till(id)).field, "id")
        for _, change in ipairs { S.terminate_child, S.stop_child, S.restart_child, S.forget_child } do
          equal(raises("bad_argument", change, name, id).argument, "id")
        end
      end
    end)
  end)

  it("refuses a name that supervisor.start uses, and vice versa", function()
    local sup = S.start { name = "plain" }
    raises("name_taken", S.start_shared, tills { name = "plain" })
    S.stop(sup)
    with(tills(), function(name) raises("name_taken", S.start, { name = name }) end)
  end)

  it("does not raise for a child that fails, and starts it when it can", function()
    local is_broken = true
    local moody = server { init = function() assert(not is_broken, "out of order") end }
    with({ children = { { id = "moody", behavior = moody }, till "well" } }, function(name, address)
      equal(add(address "well", 1), 1)
      contains(raises("child_start_failed", dozor.call, address "moody", 1), "out of order")
      is_broken = false
      wait_until(function() return (S.child(name, "moody") or {}).pid end, 10000)
    end)
  end)

  it("starts an always-on child again after restart_child has timed out", function()
    dozor.behaviors.register("slow_to_start", {
      init = function()
        if dozor.whereis "brake" then dozor.sleep(5000) end
        return {}
      end,
      handle_call = function() return true end,
    })
    with({ children = { { id = "a", behavior = "slow_to_start", start_timeout_ms = 200 } } }, function(name, at)
      local brake = dozor.spawn(function() dozor.receive "infinity" end, {}, { name = "brake" })
      raises("timeout", S.restart_child, name, "a")
      dozor.stop(brake)
      equal({ dozor.call(at "a", "ping"), desired_state_of(name .. "/a") }, { true, "always" })
    end)
  end)

  it("lets an init call a sibling that sleeps", function()
    local function init(id) return id == "outer" and dozor.call(dozor.address("shared_" .. number, "inner"), 1) or id end
    local child = { init = init, handle_call = function(_, s) return s end }
    with(tills { child_template = { behavior = child } }, function(_, address) equal(dozor.call(address "outer", 1), "inner") end)
  end)

  it("starts any number of children whose init waits for a sleeping child", function()
    local function init(id)
      if id:find "^outer" then return dozor.call(dozor.address("shared_" .. number, "inner " .. id), 1) end
      return id
    end
    local behavior = server { init = init, handle_call = function(_, state) return state end }
    with({ child_template = { behavior = behavior } }, function(_, address)
      local outers = {}
      for i = 1, 2500 do outers[i] = address("outer " .. i) end
      local replies, errors = dozor.call_all(outers, 1)
      equal({ next(errors), replies[outers[2500]] }, { nil, "inner outer 2500" })
    end)
  end)

  it("supervises the process of a start function", function()
    local function start() return dozor.spawn(probe()) end
    with({ children = { { id = "f", start = start } } }, function(_, address)
      dozor.cast(address "f", "inc")
      equal(dozor.call(address "f", "get"), 1)
    end)
  end)
end)

describe("a child of a template", function()
  it("starts at its first message, sleeps when idle, and wakes with its state", function()
    with(tills { idle_timeout_ms = 20 }, function(name, address)
      equal(dozor.whereis(address "a"), nil)
      equal(add(address "a", 2), 2)
      wait_asleep(name, "a")
      equal(S.children(name), {})
      equal(dozor.call(address "a", { "state" }), { id = "a", n = 2, rings = {} })
    end)
  end)

  it("does not sleep with an unanswered call, or when it is always on", function()
    with(tills { idle_timeout_ms = 10 }, function(name, address)
      local me = dozor.self()
      dozor.spawn(function() dozor.send(me, dozor.call(address "busy", { "defer" })) end)
      add(address "kept", 1)
      local pid = S.ensure_child(name, "kept")
      S.ensure_child(name, "new")
      wait_until(function() return store.saved(name .. "/busy") end)
      add(address "idle", 1)
      wait_asleep(name, "idle")
      equal({ ids_of(name), dozor.whereis(address "kept") }, { { "busy", "kept", "new" }, pid })
      dozor.call(address "busy", { "finish" })
      equal(expect_message(), "late")
    end)
  end)

  it("does not sleep while its linked helper is running", function()
    with(tills { idle_timeout_ms = 10 }, function(name, address)
      local helper = dozor.call(address "busy", { "spawn_helper" })
      add(address "idle", 1)
      wait_asleep(name, "idle")
      equal(dozor.alive(helper), true)
      dozor.send(helper, "done")
      wait_asleep(name, "busy")
    end)
  end)

  it("leaves no record if it was only read, or failed to start", function()
    with(tills { idle_timeout_ms = 10 }, function(name, address)
      for i = 1, 50 do equal(add(address("made-up " .. i), 0), 0) end
      raises("child_start_failed", add, address "broken", 1)
      wait_until(function() return #store.run("list", name .. "/", name .. "0") == 0 end)
    end)
  end)

  it("takes the place of the child that has been idle longest, at max_children", function()
    with(tills { max_children = 3 }, function(name, address)
      for _, id in ipairs { "a", "b", "c", "b", "a" } do
        add(address(id), 1)
        local used_at = dozor.now()
        wait_until(function() return dozor.now() > used_at end)
      end
      add(address "d", 1)
      wait_asleep(name, "c")
      equal({ ids_of(name), add(address "c", 1) }, { { "a", "b", "d" }, 2 })
      wait_asleep(name, "b")
      for i = 1, 200 do equal(add(address("made-up " .. i), 0), 0) end
      equal(add(address "a", 1), 3)
      wait_until(function() return #ids_of(name) <= 3 end)
    end)
  end)

  it("is refused beyond max_children if no child is idle, and the others keep running", function()
    with(tills { max_children = 3 }, function(name, address)
      S.ensure_child(name, "always on")
      local helper = dozor.call(address "linked", { "spawn_helper" })
      dozor.cast(address "busy", { "block", dozor.self() })
      local busy = expect_message()
      contains(raises("overloaded", add, address "new", 1), "max_children")
      equal(ids_of(name), { "always on", "busy", "linked" })
      dozor.send(busy, "go")
      equal(add(address "busy", 0), 1)
      equal(add(address "new", 1), 1)
      wait_asleep(name, "busy")
      dozor.send(helper, "done")
    end)
  end)

  it("gets its alarm promptly although more alarms are due than max_children", function()
    with(tills { max_children = 5 }, function(name, address)
      local at = require("dozor.core").wall_ms() + 300
      for i = 1, 30 do dozor.call(address("c" .. i), { "alarm", { "due", { at = at } } }) end
      wait_until(function()
        for i = 1, 30 do
          if #store.saved(name .. "/c" .. i).fields.rings == 0 then return false end
        end
        return true
      end)
    end)
  end)

  it("makes room although it has no handle_call, and its terminate is slow", function()
    local me, is_released = dozor.self(), false
    dozor.behaviors.register("listener", {
      durable = true,
      init = function(id) return { id = id } end,
      handle_cast = function(_, state) dozor.send(me, state.id) end,
      terminate = function() wait_until(function() return is_released end) end,
    })
    with({ child_template = { behavior = "listener" }, max_children = 1 }, function(_, address)
      for _, id in ipairs { "a", "b" } do
        dozor.cast(address(id), "tell")
        equal(expect_message(), id)
      end
      raises("unhandled_call", dozor.call, address "b", "get", { id = "1" })
      is_released = true
    end)
  end)

  it("does not sleep to make room if it is not durable and has no idle_timeout_ms", function()
    with({ child_template = { behavior = "counter" }, max_children = 1 }, function(_, address)
      local pid = dozor.call(address "a", "get") and dozor.whereis(address "a")
      raises("overloaded", dozor.call, address "b", "get")
      equal(dozor.whereis(address "a"), pid)
    end)
  end)

  it("fails its calls with the cause if no node has its behaviour", function()
    with({ child_template = { behavior = "no_such_file" } }, function(_, address)
      equal(raises("child_start_failed", dozor.call, address "a", 1, 500).cause.code, "behavior_not_found")
    end)
  end)

  it("refuses the record of another behaviour, and a damaged one, and harms no sibling", function()
    with(tills(), function(name, address)
      store.put(name .. "/a", { behavior = "older_name", version = 1, known = {}, fields = {} })
      store.put(name .. "/b", "\193")
      equal(raises("child_start_failed", add, address "a", 1).cause.code, "saved_by_another_behavior")
      raises("child_start_failed", add, address "b", 1)
      equal({ add(address "c", 1), store.saved(name .. "/a").behavior }, { 1, "older_name" })
    end)
  end)
end)

describe("marks", function()
  it("bring back the children of ensure_child and start_child with their args, and no others", function()
    local spec = tills()
    with(spec, function(name, address)
      equal(select(2, S.ensure_child(name, "a", { "a", "blue" })), true)
      equal(select(2, S.ensure_child(name, "a")), false)
      local _, generated = S.start_child(name, { "g" })
      S.ensure_child(name, "terminated")
      S.terminate_child(name, "terminated")
      add(address "on-demand", 1)
      S.stop(name)
      S.start_shared(spec)
      wait_until(function() return S.count_children(name).active == 2 end)
      equal(ids_of(name), { "a", generated })
      equal(dozor.call(address "a", { "state" }).label, "blue")
    end)
  end)

  it("bring back a dynamic child of one_for_one until it is terminated", function()
    local spec = { children = {} }
    with(spec, function(name, address)
      local pid = S.start_child(name, till "d")
      equal(raises("duplicate_child", S.start_child, name, till "d").pid, pid)
      equal(raises("invalid_spec", S.start_child, name, { id = "f", start = print }).field, "start")
      S.start_child(name, till("t", "temporary"))
      S.stop(name)
      S.start_shared(spec)
      equal(add(address "d", 1), 1)
      raises("child_not_found", add, address "t", 1)
      S.terminate_child(name, "d")
      raises("child_not_found", add, address "d", 1)
      raises("child_not_found", S.terminate_child, name, "never")
    end)
  end)

  it("keep a finished, terminated or stopped child down until it is started manually", function()
    local spec = { children = { till("finished", "transient"), till "terminated", till "stopped" } }
    with(spec, function(name, address)
      dozor.cast(address "finished", { "exit", "normal" })
      wait_until(function() return desired_state_of(name .. "/finished") == "stopped" end)
      S.terminate_child(name, "terminated")
      S.stop_child(name, "stopped")
      S.stop(name)
      S.start_shared(spec)
      for _, child in ipairs(spec.children) do
        raises("noproc", add, address(child.id), 1)
        equal(S.restart_child(name, child.id), dozor.whereis(address(child.id)))
        equal(desired_state_of(name .. "/" .. child.id), "always")
      end
    end)
  end)

  it("let start_child bring back a child of the spec after terminate_child", function()
    with({ children = { till "a" } }, function(name, address)
      add(address "a", 1)
      S.terminate_child(name, "a")
      local pid = S.start_child(name, till "a")
      equal({ dozor.whereis(address "a"), add(address "a", 1), desired_state_of(name .. "/a") }, { pid, 2, "always" })
    end)
  end)

  it("stay for an id that the spec no longer has, until the child is terminated", function()
    with({ children = { till "old" } }, function(name, address)
      local key = name .. "/old"
      add(address "old", 3)
      dozor.call(address "old", { "alarm", { "later", 3600000 } })
      S.stop(name)
      S.start_shared { name = name, children = {} }
      local cause = wait_until(function() return (coordinator.call("missing")[name] or { first = { {} } }).first[1].cause end)
      contains(cause.message, "no connected node has it in its spec")
      equal({ desired_state_of(key), store.run("read", key).alarm_at > 0 }, { "always", true })
      S.terminate_child(name, "old")
      equal({ desired_state_of(key), store.run("read", key).alarm_at, store.saved(key).fields.n }, { false, false, 3 })
    end)
  end)

  it("are deleted with the state and the request ids by forget_child", function()
    with(tills(), function(name, address)
      S.ensure_child(name, "a")
      equal(dozor.call(address "a", { "add", 5 }, { id = "r" }), 5)
      S.forget_child(name, "a")
      equal(store.run("read", name .. "/a"), false)
      equal(dozor.call(address "a", { "add", 1 }, { id = "r" }), 1)
    end)
  end)
end)

describe("restart intensity", function()
  it("counts an exit whose reason is spelt like one of dozor's own", function()
    for _, word in ipairs { "superseded", "fenced", "idle" } do
      with(tills { restart_intensity = { max_restarts = 0 } }, function(name, address)
        dozor.cast(address "a", { "exit", word })
        equal(wait_until(function() return (S.child(name, "a") or {}).retry_in_ms end) > 0, true)
      end)
      local job = server { init = function() dozor.send(dozor.self(), word) end, handle_info = dozor.exit }
      local sup = S.start { children = { { id = "job", behavior = job } } }
      wait_until(function() return not dozor.alive(sup) end)
    end
  end)

  it("does not count errors that messages cause", function()
    with(tills(), function(_, address)
      for i = 1, 20 do
        raises("call_failed", dozor.call, address "a", { "raise" })
        dozor.cast(address "a", { "raise" })
        equal(dozor.call(address "a", { "add", 1 }, 900), i)
      end
    end)
  end)

  it("pauses only the child that exceeds it; calls wait if their timeout allows", function()
    with(tills { restart_intensity = { max_restarts = 0 } }, function(name, address)
      add(address "a", 1)
      dozor.kill(dozor.whereis(address "a"))
      wait_until(function() return S.child(name, "a").retry_in_ms end)
      equal(raises("child_start_failed", dozor.call, address "a", { "add", 1 }, 300).cause, "killed")
      equal(add(address "b", 1), 1)
      equal(add(address "a", 1), 2)
    end)
  end)
end)

describe("a tree that is one unit", function()
  it("restarts its children together, and starts again after it has given up", function()
    local spec = { strategy = "one_for_all", restart_intensity = { max_restarts = 1 }, children = { till "a", till "b" } }
    with(spec, function(name, address)
      local tree, b = dozor.global.whereis(name), dozor.whereis(address "b")
      equal(add(address "b", 4), 4)
      dozor.kill(dozor.whereis(address "a"))
      wait_until(function() return (dozor.whereis(address "b") or b) ~= b end)
      dozor.kill(dozor.whereis(address "a") or wait_until(function() return dozor.whereis(address "a") end))
      wait_until(function() return not dozor.alive(tree) end)
      equal(add(address "b", 1), 5)
      raises("child_not_found", add, address "c", 1)
    end)
  end)

  it("stays stopped after auto_shutdown", function()
    local child = till "a"
    child.significant = true
    with({ auto_shutdown = "any_significant", children = { child } }, function(name, address)
      dozor.cast(address "a", { "exit", "normal" })
      wait_until(function() return desired_state_of(name) == "stopped" end)
      raises("noproc", add, address "a", 1)
    end)
  end)
end)

describe("a request id", function()
  local function pay(address, id) return dozor.call(address, { "add", 5 }, { id = id }) end

  it("changes the state once, also across a crash and sleep", function()
    with(tills { idle_timeout_ms = 20 }, function(name, address)
      equal({ pay(address "a", "1"), pay(address "a", "2"), pay(address "a", "1") }, { 5, 10, 5 })
      raises("call_failed", dozor.call, address "a", { "raise" })
      wait_asleep(name, "a")
      equal({ pay(address "a", "2"), pay(address "b", "2"), add(address "a", 0) }, { 10, 5, 10 })
    end)
  end)

  it("is saved even if no field changed, and not if the handler raised", function()
    with(tills(), function(_, address)
      equal(dozor.call(address "a", { "add", 0 }, { id = "read" }), 0)
      raises("call_failed", dozor.call, address "a", { "raise" }, { id = "bad" })
      equal({ pay(address "a", "bad"), dozor.call(address "a", { "add", 0 }, { id = "read" }) }, { 5, 0 })
    end)
  end)

  it("is refused for a different message, whatever the order of the keys", function()
    with(tills { idle_timeout_ms = 20 }, function(name, address)
      local first, second = { "add", 5 }, {}
      for i = 1, 40 do
        first["key " .. i] = i
        second["key " .. 41 - i] = 41 - i
      end
      second[2], second[1] = 5, "add"
      equal(dozor.call(address "a", first, { id = "1" }), 5)
      wait_asleep(name, "a")
      equal(dozor.call(address "a", second, { id = "1" }), 5)
      second[2] = 700
      equal(raises("id_conflict", dozor.call, address "a", second, { id = "1" }).id, "1")
      equal(add(address "a", 0), 5)
    end)
  end)

  it("is used up by a handler that changes the state and returns nothing", function()
    with(tills(), function(_, address)
      for _ = 1, 3 do raises("unhandled_call", dozor.call, address "a", { "add_silently", 5 }, { id = "1" }) end
      raises("unhandled_call", dozor.call, address "a", { "add_silently", 0 }, { id = "2" })
      equal(pay(address "a", "2"), 10)
    end)
  end)

  it("is kept for keep_ids_ms, or else for 24 hours", function()
    local core = require "dozor.core"
    for keep_ms, spec in pairs { [60000] = { children = { till "a" }, keep_ids_ms = 60000 }, [5000] = tills { keep_ids_ms = 5000 },
      [86400000] = tills() } do
      with(spec, function(_, address)
        local before = core.wall_ms()
        equal(pay(address "a", "1"), 5)
        store.run("purge_requests", before + keep_ms - 1, 0)
        equal(pay(address "a", "1"), 5)
        store.run("purge_requests", core.wall_ms() + keep_ms + 1, 0)
        equal(pay(address "a", "1"), 10)
      end)
    end
  end)

  it("of a read leaves nothing behind once it has expired", function()
    with(tills { idle_timeout_ms = 10 }, function(name, address)
      equal(dozor.call(address "ghost", { "add", 0 }, { id = "read" }), 0)
      wait_asleep(name, "ghost")
      equal(store.run("read", name .. "/ghost").value, false)
      store.run("purge_requests", 2 ^ 50)
      store.run("purge_records", 2 ^ 50)
      equal(store.run("read", name .. "/ghost"), false)
    end)
  end)

  it("is saved with the error of reply_error if the state has changed, and is reusable otherwise", function()
    with(tills(), function(_, address)
      raises("declined", dozor.call, address "a", { "refuse", 0 }, { id = "free" })
      equal(pay(address "a", "free"), 5)
      for _ = 1, 2 do
        local ok, err = pcall(dozor.call, address "a", { "refuse", 1 }, { id = "used" })
        equal({ ok, err.code, err.n }, { false, "declined", 6 })
      end
    end)
  end)

  it("is saved with the value of a reply that the handler gave before it returned", function()
    with(tills(), function(_, address)
      local function ask(id) return dozor.call(address "a", { "reply_early", 2 }, { id = id }) end
      equal({ ask "x", ask "y", ask "x", add(address "a", 0) }, { 2, 4, 2, 4 })
    end)
  end)

  it("makes a repeat wait for a deferred reply, and then repeats that reply", function()
    with(tills(), function(_, address)
      raises("timeout", dozor.call, address "a", { "defer" }, { id = "d", timeout_ms = 200 })
      raises("id_conflict", dozor.call, address "a", { "defer", "otherwise" }, { id = "d" })
      local me = dozor.self()
      local repeater = dozor.spawn(function() dozor.send(me, dozor.call(address "a", { "defer" }, { id = "d" })) end)
      wait_until(function() return dozor.info(repeater).status == "waiting" end)
      dozor.call(address "a", { "finish" })
      equal(expect_message(), "late")
      raises("call_failed", dozor.call, address "a", { "raise" })
      equal({ dozor.call(address "a", { "defer" }, { id = "d" }), add(address "a", 0) }, { "late", 1 })
    end)
  end)

  it("is sent again when the process ends between its commit and its reply", function()
    with(tills(), function(_, address)
      local me = dozor.self()
      add(address "a", 1)
      local pid = dozor.whereis(address "a")
      store.holds = "save"
      dozor.spawn(function() dozor.send(me, pay(address "a", "once")) end)
      wait_until(function() return #store.held == 1 end)
      store.memory:commit(store.held[1][2])
      dozor.kill(pid)
      store.release()
      equal({ expect_message(), add(address "a", 0) }, { 6, 6 })
    end)
  end)

  it("is refused by a unit that is not durable", function()
    with({ child_template = { behavior = "recorder" } }, function(_, address)
      contains(raises("bad_argument", pay, address "a", "1"), "options.id")
    end)
  end)
end)

describe("an alarm", function()
  local function watched(spec, test)
    dozor.register "watcher"
    with(spec, test)
    dozor.unregister "watcher"
  end

  local function set(address, ...) return dozor.call(address, { "alarm", { ... } }) end

  it("arrives once, in the order of the times, unless it is cancelled or set again", function()
    watched(tills(), function(name, address)
      set(address "a", "cancelled", 60000)
      equal({ dozor.call(address "a", { "cancel", "cancelled" }), dozor.call(address "a", { "cancel", "x" }) }, { true, false })
      set(address "a", "twice", { at = 0 })
      equal({ expect_message(), expect_message() }, { "twice", "twice" })
      set(address "a", "moved", 60000)
      set(address "a", "moved", 1)
      equal(expect_message(), "moved")
      equal(store.run("read", name .. "/a").alarm_at, false)
    end)
  end)

  it("wakes a child that sleeps", function()
    watched(tills { idle_timeout_ms = 10 }, function(name, address)
      set(address "a", "wake up", 700)
      equal(expect_message(), "wake up")
      wait_asleep(name, "a")
      equal(store.saved(name .. "/a").fields.rings, { "wake up" })
    end)
  end)

  it("is not set by a turn that raises", function()
    with(tills(), function(name, address)
      raises("call_failed", dozor.call, address "a", { "alarm", { "never", 0, then_raise = true } })
      equal(dozor.call(address "a", { "state" }).rings, {})
      equal(store.run("read", name .. "/a").alarm_at, false)
    end)
  end)

  it("is retried with a growing delay while its turn raises, and the child serves meanwhile", function()
    watched(tills { restart_intensity = { max_restarts = 0 } }, function(name, address)
      set(address "a", "fails", 0)
      for _, pause_ms in ipairs { 1000, 2000 } do
        dozor.reply(expect_message().from, true)
        equal(dozor.call(address "a", { "add", 0 }, 900), 0)
        local left_ms = store.run("read", name .. "/a").alarm_at - require("dozor.core").wall_ms()
        truthy(left_ms > pause_ms / 2 and left_ms <= 1.5 * pause_ms + 1, left_ms)
      end
    end)
  end)

  it("that succeeds costs one save", function()
    watched(tills { idle_timeout_ms = 10 }, function(name, address)
      set(address "a", "wake up", 1500)
      store.saves = 0
      wait_asleep(name, "a")
      equal(expect_message(), "wake up")
      wait_asleep(name, "a")
      equal(store.saves, 1)
    end)
  end)

  it("is postponed before its turn once that turn has killed its process", function()
    watched(tills(), function(name, address)
      set(address "a", "fails", 0)
      expect_message()
      equal(store.run("read", name .. "/a").alarm_at <= require("dozor.core").wall_ms(), true)
      dozor.kill(dozor.whereis(address "a"))
      local call = expect_message()
      truthy(store.run("read", name .. "/a").alarm_at > require("dozor.core").wall_ms())
      dozor.reply(call.from, true)
    end)
  end)

  it("that was saved takes precedence over an alarm set by init", function()
    with(tills(), function(name, address)
      add(address "with-alarm", 0)
      truthy(store.run("read", name .. "/with-alarm").alarm_at)
      set(address "with-alarm", "yearly", { at = 2 ^ 45 })
      S.restart_child(name, "with-alarm")
      add(address "with-alarm", 1)
      equal(store.run("read", name .. "/with-alarm").alarm_at, 2 ^ 45)
    end)
  end)

  it("that was saved takes precedence over an alarm set by restored, also in a child that sleeps", function()
    dozor.behaviors.register("resumer", {
      durable = { "n" },
      init = function() return { n = 1 } end,
      restored = function()
        dozor.set_alarm("resume", 60000)
        dozor.set_alarm("other", 60000)
      end,
      handle_call = function() return dozor.set_alarm("resume", 1200) end,
      handle_info = function(message) dozor.send("watcher", message.name) end,
    })
    watched({ child_template = { behavior = "resumer" }, idle_timeout_ms = 10 }, function(name, address)
      raises("unhandled_call", dozor.call, address "a", 1)
      wait_asleep(name, "a")
      equal(expect_message(), "resume")
    end)
  end)

  it("with a negative delay fires at once", function()
    watched(tills(), function(_, address)
      set(address "a", "overdue", -5000)
      equal(expect_message(), "overdue")
    end)
  end)

  it("fires although the mailbox was full when it came due", function()
    watched({ child_template = { behavior = "till", mailbox_limit = 3 } }, function(_, address)
      set(address "a", "due", 100)
      dozor.cast(address "a", { "sleep", 300 })
      for _ = 1, 10 do dozor.cast(address "a", { "sleep", 100 }) end
      equal(expect_message(), "due")
    end)
  end)

  it("stays set while the code has no handle_info", function()
    dozor.behaviors.register("older", { durable = { "n" }, init = function() return {} end })
    with({ child_template = { behavior = "older" } }, function(name)
      local key = name .. "/a"
      local token = store.run("claim", key, 1, 0).token
      local alarms = require("dozor.core").pack { expire = { at = 0 } }
      store.memory:commit { { "save", key = key, lease = 1, token = token, version = 1, alarms = alarms, alarm_at = 0 } }
      require("dozor.routing.coordinator").call "retry_starts" -- a node that is alone expects no writes of others
      wait_until(function() return store.run("read", key).alarm_at ~= 0 end)
      dozor.cast(dozor.address(name, "a"), "a turn after the alarm's")
      raises("unhandled_call", dozor.call, dozor.address(name, "a"), 1)
      equal(require("dozor.core").unpack(store.run("read", key).alarms).expire.tries, 1)
    end)
  end)

  it("is removed by terminate_child, and kept by stop_child", function()
    with(tills(), function(name, address)
      set(address "a", "later", 60000)
      set(address "b", "later", 60000)
      S.terminate_child(name, "a")
      S.stop_child(name, "b")
      equal(store.run("read", name .. "/a").alarms, false)
      truthy(store.run("read", name .. "/b").alarms)
    end)
  end)

  it("is refused in a child that nothing would start again for it", function()
    local function nested(id) return { id = id, supervisor = { children = { till "listed" } } } end
    local function try(pid) return select(2, pcall(set, pid, "later", 60000)) end
    with({ children = { nested "static" } }, function(name, address)
      local static = dozor.whereis(address "static")
      equal(try(S.child(static, "listed").pid), true)
      contains(try(S.start_child(static, till "added")).reason.message, "nothing would start " .. name .. "/static/added")
      equal(try(S.child(S.start_child(name, nested "always on"), "listed").pid), true)
      contains(try(S.child(S.start_child(static, nested "inner"), "listed").pid).reason.message, "nothing would start")
    end)
  end)

  it("is refused in terminate, where it would not be saved", function()
    local me = dozor.self()
    local late = server { handle_info = function() end, terminate = function() dozor.send(me, { pcall(dozor.set_alarm, "x", 1) }) end }
    with({ children = { { id = "late", behavior = late } } }, function() end)
    contains(expect_message()[2].message, "terminate")
  end)

  it("works in a unit that is not durable, and nowhere outside an activation", function()
    local timer = server {
      handle_call = function() return dozor.set_alarm("tick", 1) end,
      handle_info = function(message) dozor.send("watcher", message) end,
    }
    watched({ children = { { id = "t", behavior = timer } } }, function(_, address)
      pcall(dozor.call, address "t", 1)
      equal(expect_message(), { type = "alarm", name = "tick" })
    end)
    contains(raises("bad_argument", dozor.set_alarm, "x", 1), "durable")
    equal(raises("bad_argument", dozor.set_alarm, "", 1).argument, "name")
    equal(raises("bad_argument", dozor.set_alarm, "x", 0 / 0).argument, "when")
    equal(raises("bad_argument", dozor.set_alarm, "x", { at = "noon" }).argument, "when.at")
  end)
end)

it("the fencing token grows with every process of a child, also after its record was deleted", function()
  with(tills(), function(name, address)
    local first = dozor.call(address "a", { "token" })
    raises("call_failed", dozor.call, address "a", { "raise" })
    local second = dozor.call(address "a", { "token" })
    S.forget_child(name, "a")
    truthy(first < second and second < dozor.call(address "a", { "token" }))
  end)
end)

it("a unit whose save is refused ends as superseded, and starts again from the record", function()
  with(tills(), function(name, address)
    add(address "a", 1)
    store.put(name .. "/a", { behavior = "till", version = 1, known = { "n" }, fields = { n = 100 } })
    equal(raises("call_failed", add, address "a", 1).reason, "superseded")
    equal(add(address "a", 1), 101)
  end)
end)
