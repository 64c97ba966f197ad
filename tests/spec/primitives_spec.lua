--- primitives_spec.lua - the functions of `dozor.core` that lua/dozor builds on, called directly.
--- Covers: core/vm/process/lib_address.c core/vm/lib/durable.c core/vm/lib/metrics.c

local dozor = require "dozor"
local core = require "dozor.core"
local request = require "dozor.runtime.request"

expect_crashes { "boom" }

local function fails(fn, ...) equal(pcall(fn, ...), false) end

--- Returns the name of the call in the error that `fn` raises where it cannot wait.
local function refused_call(fn) return raises("cannot_wait", table.sort, { 1, 2 }, fn).call end

describe("addresses", function()
  it("core.call sends nothing without a route, or with options", function()
    equal({ core.call(dozor.address("rooms", "tea"), 1) }, { nil, false })
    equal({ core.call(core.self(), 1, {}) }, { nil, false })
  end)

  it("a call by address fails with noproc if its handler never began", function()
    local pid = dozor.spawn(server {
      handle_cast = function()
        dozor.sleep(5)
        dozor.exit "normal"
      end,
    })
    dozor.cast(pid, 1)
    core.call_with(pid, 1, 5000, false, true)
    raises("noproc", core.result)
  end)

  it("a process without a record refuses request ids", function()
    local pid, plain = dozor.spawn(probe()), spawn_idle()
    raises("bad_argument", dozor.call, pid, "get", { id = "a" })
    raises("bad_argument", dozor.call, plain, "get", { id = "a" })
    equal(dozor.call(pid, "get", {}), 0)
    dozor.stop(pid)
    dozor.kill(plain)
  end)
end)

describe("the lease", function()
  it("has a remaining time that is never negative", function()
    equal(core.lease_left_ms(), math.huge)
    core.set_lease(core.boot_ms() + 60000)
    truthy(core.lease_left_ms() > 33000 and core.lease_left_ms() < 63000, core.lease_left_ms())
    core.set_lease(0)
    equal(core.lease_left_ms(), 0)
    core.set_lease "infinity"
  end)

  it("must be valid for a guarded process to begin or resume a turn", function()
    local steps = 0
    local pid = dozor.spawn {
      init = function() core.guard(0) end,
      handle_call = function()
        steps = steps + 1
        return steps
      end,
      handle_cast = function()
        dozor.receive()
        steps = steps + 10
      end,
    }
    local function wait_for_status(status)
      wait_until(function() return dozor.info(pid).status == status end)
    end
    core.set_lease(0)
    raises("timeout", dozor.call, pid, 1, 10)
    equal({ steps, dozor.info(pid).status }, { 0, "paused" })

    core.set_lease "infinity"
    dozor.cast(pid, 1)
    wait_for_status "waiting"
    core.set_lease(core.boot_ms() + 10)
    wait_until(function() return core.lease_left_ms() == 0 end)
    dozor.send(pid, "resume")
    wait_for_status "paused"
    equal(steps, 1)

    core.set_lease "infinity"
    equal(dozor.call(pid, 1), 12)
    dozor.stop(pid)
  end)
end)

describe("durable state", function()
  it("survives a round trip through bytes", function()
    local value = { 1, "two", { three = core.self() } }
    equal(core.unpack(core.pack(value)), value)
    equal(raises("bad_message", core.pack, { x = print }, "state").path, "state.x")
    raises("bad_format", core.unpack, "no bytes of ours")
    raises("bad_format", core.unpack, core.pack(1) .. core.pack(2))
  end)

  it("has no path in a process without a supervisor", function()
    equal(core.start_path(), nil)
    dozor.stop(dozor.spawn { init = function() equal(core.start_path(), nil) end })
  end)
end)

describe("held", function()
  local function queued() return core.own_info().mailbox end

  it("messages are sent before a wait, unless they are retained until the flush", function()
    local me = core.self()
    core.hold_outgoing()
    dozor.send(me, 1)
    dozor.cast(me, 2)
    equal(queued(), 0)
    equal({ dozor.receive(0), dozor.receive(0) }, { 1, 2 })

    dozor.send(me, 3)
    core.retain_outgoing(true)
    dozor.sleep(1)
    equal(queued(), 0)
    local before = core.now()
    local flushed_at = core.flush_outgoing()
    assert(before <= flushed_at and flushed_at <= core.now())
    equal(dozor.receive(0), 3)
    dozor.send(me, 4)
    equal(queued(), 1)
  end)

  it("timers start at the flush or before a wait, and can be cancelled until then", function()
    local me = core.self()
    core.hold_outgoing()
    local cancelled = dozor.send_after(0, me, "never")
    dozor.send_after(1, me, "now")
    core.retain_outgoing(true)
    dozor.sleep(5)
    equal(queued(), 0)
    equal({ dozor.cancel_timer(cancelled), dozor.cancel_timer(cancelled) }, { true, false })
    core.flush_outgoing()
    equal(expect_message(), "now")

    core.hold_outgoing()
    dozor.send_after(0, me, "before a wait")
    equal(expect_message(), "before a wait")
    core.flush_outgoing()
  end)

  it("messages and timers are dropped with their process", function()
    local me = core.self()
    dozor.spawn(function()
      core.hold_outgoing()
      dozor.send(me, "never")
      dozor.send_after(0, me, "never")
      error "boom"
    end, {}, { monitor = true })
    equal(expect_message().type, "down")
    expect_no_message()
  end)
end)

it("a series of a metric is read back with its cells", function()
  local metric, about = core.metric_define("m", "first", 2, 1)
  equal(about, "first")
  equal(select(2, core.metric_define("m", "second", 1, 1)), "first")
  core.metric_update(metric, "a", 3, 2.5, nil)
  core.metric_update(metric, "a", 0, 4.5, nil)
  equal(core.metric_series(metric, "b"), nil)
  equal(core.metrics_read().m.series, { a = { 7, 1 } })
  equal(core.metrics_read().m.dropped, 1)
  core.name_route "GET /"
  equal(core.caller_of "none", nil)
end)

describe("a call can be refused", function()
  local REFUSAL = { code = "no" }

  local function activity(pid, call) return request.call(pid, request.ACTIVITY, { call = call }) end

  --- Calls `pid` from the handler of a new process, which sends the outcome here. Returns the call's id.
  local function begin_call(pid, msg)
    local me = dozor.self()
    local caller = dozor.spawn(server {
      handle_cast = function()
        dozor.send(me, (select(2, pcall(dozor.call, pid, msg))))
        dozor.exit()
      end,
    })
    dozor.cast(caller, 1)
    return wait_until(function() return activity(caller).call end)
  end

  local function refuse(pid, call)
    return request.call(pid, request.REFUSE_CALL, { call = call, error = REFUSAL })
  end

  it("only until a handler has seen it", function()
    local handled = 0
    local pid = dozor.spawn(server {
      handle_call = function()
        handled = handled + 1
        return (dozor.receive())
      end,
    })
    equal(refuse(pid, begin_call(pid, "first")), false)
    equal(refuse(pid, begin_call(pid, "second")), true)
    equal(dozor.info(pid).mailbox, 0)
    equal(expect_message().code, "no")
    dozor.send(pid, "done")
    equal(expect_message(), "done")
    equal(request.call(pid, request.REFUSE_CALL, { call = 5 }), false)
    dozor.stop(pid)
    equal(handled, 1)
  end)

  it("while a handover has set it aside", function()
    local sup = dozor.supervisor.start { name = "leaving", children = { { id = "x", behavior = probe() } } }
    local pid = dozor.supervisor.child(sup, "x").pid
    equal(dozor.call(dozor.address("leaving", "x"), "get"), 0)
    equal(request.call(pid, request.HAND_OVER, { mode = "hold" }), true)
    local call = begin_call(dozor.address("leaving", "x"), "get")
    equal(activity(pid, call).progress, "queued")
    equal(refuse(pid, call), true)
    equal({ expect_message().code, dozor.info(pid).mailbox }, { "no", 0 })
    dozor.supervisor.stop(sup)
  end)
end)

describe("a hidden process", function()
  local function spawn_hidden(what)
    core.spawn_hidden(what)
    return core.result()
  end

  it("runs on the caller's worker, and is not listed", function()
    local before, ran = #dozor.processes(), false
    local plain = spawn_hidden(function()
      ran = true
      dozor.receive()
    end)
    local pid = spawn_hidden(probe())
    equal({ ran, dozor.alive(plain), dozor.call(pid, "get") }, { true, true, 0 })
    equal(#dozor.processes(), before)
    dozor.kill(plain)
    dozor.stop(pid)
  end)

  it("needs a valid function or table, and a caller that can wait", function()
    fails(core.spawn_hidden, "counter")
    fails(core.spawn_hidden)
    contains(
      raises("init_failed", spawn_hidden, { init = function() error "not me" end }).reason.message,
      "not me"
    )
    raises("bad_argument", spawn_hidden, { inti = print })
    equal(refused_call(function() core.spawn_hidden(print) end), "spawn")
  end)

  it("has its function retained until it runs", function()
    local me = dozor.self()
    for i = 1, 50 do
      spawn_hidden(function()
        collectgarbage()
        dozor.send(me, i)
      end)
      equal(expect_message(), i)
    end
  end)
end)

describe("behaviours", function()
  it("are named by strings", function()
    for _, fn in ipairs {
      core.behavior_find,
      core.behavior_register_table,
      core.c_behavior,
    } do
      rejects("name", "a string", "5", function() fn(5) end)
      rejects("name", "a string", "no value", function() fn() end)
    end
    rejects("path", "a string", "true", function() core.load_plugin(true) end)
    rejects("name", "a string", "nil", function() core.behavior_register_file(nil, "x") end)
    fails(core.behavior_register_file, "x")
    fails(core.behavior_bind, "x", 0, "no table")
  end)

  it("can have their source replaced only if they are files", function()
    dozor.behaviors.register("spec_table", server {})
    raises("behavior_not_found", core.behavior_replace, "spec_table", "return {}")
    raises("behavior_not_found", core.behavior_replace, "nobody", "return {}")
  end)

  it("get a reference only if they are tables, and a reference can be neither called nor sent", function()
    equal(raises("bad_argument", core.behavior_reference {}).message, "a behaviour table cannot be called")
    fails(core.behavior_reference, 5)
    fails(core.behavior_reference)
    raises("bad_message", dozor.send, dozor.self(), core.behavior_reference {})
  end)
end)

it("a supervisor is not started from a spec that cannot be sent, or where the caller cannot wait", function()
  local err = raises("bad_message", core.spawn_supervisor, { children = { { id = "a", x = io.stdout } } })
  equal(err.path, "spec.children[1].x")
  equal(refused_call(function() core.spawn_supervisor {} end), "supervisor.start")
end)

it("the hooks of at_end run when their process is killed, even if one of them fails", function()
  local ended
  local pid = dozor.spawn(function()
    core.at_end(function() error "ignored" end)
    core.at_end(function(own) ended = own end)
    dozor.receive()
  end)
  wait_until(function() return dozor.info(pid).status == "waiting" end)
  equal(ended, nil)
  dozor.kill(pid)
  equal(ended, pid)
end)

it("a Lua process rejects a request that is meant for a system process", function()
  local pid = dozor.spawn(probe())
  core.request(pid, 1, nil)
  fails(core.result)
  fails(core.request, "nobody", 1)
  fails(core.request, pid)
  equal(refused_call(function() core.request(pid, 1) end), "supervisor.start_child")
  equal(dozor.call(pid, "get"), 0)
  dozor.stop(pid)
end)

it("a stop or info request for an unknown name returns false without waiting", function()
  equal(core.send_control("stop", "nobody"), false)
  equal(core.send_control("info", { name = "nobody", node = dozor.node() }), false)
  fails(core.send_control, "else", "nobody")
end)

it("is_pid recognizes only pids", function()
  equal(core.is_pid(dozor.self()), true)
  equal({ core.is_pid "<b>", core.is_pid(5) }, { false, false })
end)

it("the primitives of a wait return nothing when no wait is pending", function()
  equal({ core.result() }, {})
  equal({ core.received() }, {})
  equal({ core.take_seen(), core.look() }, { false, false })
  equal({ core.take() }, { nil, false })
  core.await_wake(dozor.self(), 99)
  core.await_wake("no pid", 1)
  core.await_wake("<b@127.0.0.1:4000/5.1.1>", 1)
end)

it("the primitives of a start are refused after the first turn", function()
  local message = "this function can be called only while a process is starting"
  equal(raises("bad_argument", core.start_args).message, message)
  equal(raises("bad_argument", core.start_other, 1).message, message)
  equal(refused_call(function() core.start_other(1) end), "spawn")
end)

it("a script cannot call the turn loop", function()
  equal(core.next, nil)
  local ok, err = pcall(coroutine.wrap(require("dozor.boot.boot").body))
  equal(ok, false)
  contains(err, "this function is internal to dozor and cannot be called directly")
end)

it_in_real_time("the simulator's primitives return nothing outside a simulation", function()
  for name, args in pairs {
    sim_phase = {},
    sim_seed = {},
    sim_check = { "all is well" },
    sim_held = { 0 },
    sim_failed = { 0, "it is not" },
    sim_read = { "store", 0 },
    sim_write = { "notes", 0, "x", true },
    sim_note = { "here" },
  } do
    equal({ name, select("#", core[name](unpack(args))) }, { name, 0 })
  end
end)

it("a missing module of dozor is reported as not built in", function()
  truthy(require("dozor.process").spawn == dozor.spawn)
  contains(select(2, pcall(require, "dozor.nothing")), "no module 'dozor.nothing' built into dozor")
end)
