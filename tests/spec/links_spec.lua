--- links_spec.lua - links, monitors, names, timers and await.
--- Covers: core/vm/lib/link.c core/vm/lib/name.c

local dozor = require "dozor"

describe("links", function()
  it("an abnormal exit ends the linked process with the same reason", function()
    local a = dozor.spawn(probe())
    local b, ref = dozor.spawn(function() dozor.link(a) dozor.receive("infinity") end, {}, { monitor = true })
    wait_until(function() return #dozor.info(a).links == 1 end)
    dozor.cast(a, { "exit", "bad" })
    local down = expect_message()
    equal({ down.pid, down.ref, down.reason }, { b, ref, "bad" })
  end)

  it("a normal exit only removes the link", function()
    local a = dozor.spawn(probe())
    local b = dozor.spawn(function() dozor.link(a) dozor.receive("infinity") end)
    wait_until(function() return #dozor.info(a).links == 1 end)
    dozor.stop(a)
    equal(dozor.alive(b), true)
    equal(#dozor.info(b).links, 0)
    dozor.kill(b)
  end)

  it("a trapped exit is a message", function()
    dozor.trap_exit(true)
    local pid = dozor.spawn(probe())
    dozor.link(pid)
    dozor.cast(pid, { "exit", { code = "x" } })
    equal(expect_message(), { type = "exit", pid = pid, reason = { code = "x" } })
  end)

  it("unlink removes the link", function()
    local pid = dozor.spawn(probe())
    dozor.link(pid)
    dozor.unlink(pid)
    dozor.kill(pid)
    wait_until(function() return not dozor.alive(pid) end)
    expect_no_message()
  end)

  it("linking to a dead process causes an exit with noproc", function()
    dozor.trap_exit(true)
    local pid = dozor.spawn(probe())
    dozor.stop(pid)
    dozor.link(pid)
    equal(expect_message(), { type = "exit", pid = pid, reason = "noproc" })
  end)

  it("a process that does not trap exits ends when it links to a dead process", function()
    local gone = wait_for_exit(dozor.spawn(function() end))
    local pid, ref = dozor.spawn(function()
      dozor.link(gone)
      dozor.receive()
    end, {}, { monitor = true })
    equal(expect_message(), { type = "down", ref = ref, pid = pid, reason = "noproc" })
  end)

  it("a kill ends the linked process", function()
    local a = spawn_idle()
    local b = dozor.spawn(function()
      dozor.link(a)
      dozor.receive()
    end)
    wait_until(function() return #dozor.info(a).links == 1 end)
    dozor.kill(a)
    wait_for_exit(b)
  end)

  it("trap_exit returns the previous setting", function()
    equal({ dozor.trap_exit(true), dozor.trap_exit(true), dozor.trap_exit(false) }, { false, true, true })
  end)

  it("a normal exit is trapped too", function()
    dozor.trap_exit(true)
    local pid = dozor.spawn(function() end, {}, { link = true })
    equal(expect_message(), { type = "exit", pid = pid, reason = "normal" })
  end)

  it("unlink discards an exit message that is already queued", function()
    dozor.trap_exit(true)
    local a, b = spawn_idle({ link = true }, "a"), spawn_idle({ link = true }, "b")
    for _, pid in ipairs { a, b } do
      dozor.send(pid, "end")
      wait_for_exit(pid)
    end
    dozor.unlink(a)
    equal(dozor.receive(0), { type = "exit", pid = b, reason = "b" })
    dozor.unlink(a)
    dozor.unlink(b)
    expect_no_message(0)
  end)

  it("unlink inside the match of a receive loses no other message", function()
    dozor.trap_exit(true)
    local pid = spawn_idle({ link = true }, "a")
    dozor.send(pid, "end")
    wait_for_exit(pid)
    dozor.send(dozor.self(), 1)
    dozor.send(dozor.self(), 2)
    local function match(msg)
      if type(msg) == "table" then dozor.unlink(pid) end
      return msg == 2
    end
    equal(dozor.receive(0, match), 2)
    equal(dozor.receive(0), 1)
    expect_no_message(0)
  end)
end)

describe("monitors", function()
  it("fire exactly once", function()
    local pid = dozor.spawn(probe())
    local ref = dozor.monitor(pid)
    dozor.stop(pid, "done")
    equal(expect_message(), { type = "down", ref = ref, pid = pid, reason = "done" })
    expect_no_message()
  end)

  it("fire with noproc for a dead process", function()
    local pid = dozor.spawn(probe())
    dozor.stop(pid)
    local ref = dozor.monitor(pid)
    equal(expect_message(), { type = "down", ref = ref, pid = pid, reason = "noproc" })
  end)

  it("are silenced by demonitor", function()
    local pid = dozor.spawn(probe())
    dozor.demonitor(dozor.monitor(pid))
    dozor.stop(pid)
    for _, gone in ipairs { pid, "nobody", { name = "nobody", node = dozor.node() } } do
      dozor.demonitor(dozor.monitor(gone))
    end
    expect_no_message()
  end)

  it("all fire when several watch the same process", function()
    local pid = dozor.spawn(probe())
    local refs = { dozor.monitor(pid), dozor.monitor(pid) }
    dozor.kill(pid)
    local seen = { [expect_message().ref] = true, [expect_message().ref] = true }
    truthy(seen[refs[1]] and seen[refs[2]])
  end)

  it("fire with noproc, and without a pid, for an unknown name", function()
    local ref = dozor.monitor "nobody"
    equal(expect_message(), { type = "down", ref = ref, reason = "noproc" })
  end)

  it("set by name follow the process, not the name", function()
    local pid = spawn_idle { name = "spec_moved" }
    local ref = dozor.monitor "spec_moved"
    dozor.unregister "spec_moved"
    dozor.register "spec_moved"
    dozor.kill(pid)
    equal(dozor.receive(0), { type = "down", ref = ref, pid = pid, reason = "killed" })
  end)

  it("fire once for a process that is killed twice", function()
    local pid = spawn_idle { monitor = true }
    dozor.kill(pid)
    dozor.kill(pid)
    equal(dozor.receive(0).reason, "killed")
    expect_no_message(0)
  end)

  it("demonitor returns whether the monitor was active, and discards a queued notification", function()
    local pid, first = spawn_idle { monitor = true }
    local second = dozor.monitor(pid)
    equal({ dozor.demonitor(first), dozor.demonitor(first) }, { true, false })
    dozor.kill(pid)
    equal(dozor.demonitor(second), false)
    expect_no_message(0)
    local foreign
    wait_for_exit(dozor.spawn(function() foreign = dozor.monitor(dozor.self()) end))
    equal(dozor.demonitor(foreign), false)
  end)
end)

describe("names", function()
  it("can be registered, looked up, listed and unregistered", function()
    local pid = dozor.spawn(probe())
    dozor.register("spec_n", pid)
    equal(dozor.whereis("spec_n"), pid)
    equal(dozor.call("spec_n", "get"), 0)
    local found = false
    for _, name in ipairs(dozor.registered()) do found = found or name == "spec_n" end
    truthy(found)
    dozor.unregister("spec_n")
    equal(dozor.whereis("spec_n"), nil)
    dozor.stop(pid)
  end)

  it("a taken name raises name_taken with its owner", function()
    dozor.register("spec_mine")
    local pid = dozor.spawn(probe())
    local err = raises("name_taken", dozor.register, "spec_mine", pid)
    equal(err.owner, dozor.self())
    equal(err.name, "spec_mine")
    dozor.stop(pid)
  end)

  it("a name is free before any process can observe its owner's exit", function()
    for _ = 1, 20 do
      local pid, ref = dozor.spawn(function() end, {}, { name = "spec_short", monitor = true })
      expect_message(function(m) return m.ref == ref end)
      equal(dozor.whereis("spec_short"), nil)
      truthy(pid)
    end
  end)

  it("a table of name and node is a destination", function()
    local pid = dozor.spawn(probe(), {}, { name = "spec_dest" })
    dozor.global.register("spec dest everywhere", pid)
    for _, name in ipairs { "spec_dest", "spec dest everywhere" } do
      local dest = { name = name, node = dozor.node() }
      equal({ dozor.call(dest, "get"), dozor.call(dest, "self"), dozor.info(dest).name }, { 0, pid, "spec_dest" })
      dozor.send_after(1, dest, "ping")
    end
    wait_until(function() return dozor.info(pid).handled == 6 end)
    dozor.stop { name = "spec dest everywhere", node = dozor.node() }
    equal(dozor.alive(pid), false)
  end)

  it("cluster-wide names work on one node", function()
    local pid = dozor.spawn(probe())
    dozor.global.register("spec_global", pid)
    equal(dozor.global.whereis("spec_global"), pid)
    equal(dozor.global.names().spec_global, pid)
    equal(dozor.call("spec_global", "get"), 0)
    equal(raises("name_taken", dozor.global.register, "spec_global").owner, pid)
    dozor.stop(pid)
    equal(dozor.global.whereis("spec_global"), nil)
    local other = dozor.spawn(probe(), {}, { global = "spec_global" })
    equal(dozor.global.whereis("spec_global"), other)
    equal(dozor.global.unregister("spec_global"), true)
    equal(dozor.global.unregister("spec_global"), false)
    dozor.stop(other)
  end)

  it("may have up to 255 bytes, including zeros", function()
    for _, name in ipairs { ("x"):rep(255), "a\0b" } do
      dozor.register(name)
      equal({ dozor.whereis(name), dozor.whereis "a" }, { dozor.self() })
      dozor.send(name, "by name")
      equal(dozor.receive(0), "by name")
      equal({ dozor.unregister(name), dozor.unregister(name) }, { true, false })
    end
  end)

  it("cannot be given to a process that has ended", function()
    local err = raises("noproc", dozor.register, "x", wait_for_exit(dozor.spawn(function() end)))
    equal({ err.name, err.message, err.owner }, { "x", "cannot register x: no such process" })
    equal(dozor.whereis "x", nil)
  end)

  it("are all freed when their process ends", function()
    local before = dozor.registered()
    local pid = spawn_idle()
    for i = 1, 100 do
      dozor.register("n" .. i, pid)
    end
    equal(#dozor.registered(), #before + 100)
    dozor.kill(pid)
    equal(dozor.registered(), before)
    equal(dozor.whereis "n50", nil)
  end)

  it("that start with $ are found, but not listed", function()
    local before = dozor.registered()
    dozor.register "$spec"
    equal(dozor.whereis "$spec", dozor.self())
    equal(dozor.registered(), before)
  end)
end)

describe("timers", function()
  it("send_after sends later, in the order of the times", function()
    dozor.send_after(20, dozor.self(), "second")
    dozor.send_after(5, dozor.self(), "first")
    equal({ expect_message(), expect_message() }, { "first", "second" })
  end)

  it("cancel_timer returns whether the timer was pending", function()
    local timer = dozor.send_after(20, dozor.self(), "never")
    equal(dozor.cancel_timer(timer), true)
    equal(dozor.cancel_timer(timer), false)
    expect_no_message(40)
  end)

  it("each handle has its own text, and still works after JSON and a message", function()
    local texts = {}
    for _ = 1, 1000 do
      local timer = dozor.send_after(3600000, dozor.self(), "never")
      equal(texts[tostring(timer)], nil)
      texts[tostring(timer)] = true

      dozor.send(dozor.self(), dozor.json.decode(dozor.json.encode { timer }))
      equal({ dozor.cancel_timer(expect_message()[1]), dozor.cancel_timer(timer) }, { true, false })
    end
  end)

  it("a delay or a fraction is not a handle", function()
    for _, number in ipairs { 5000, -1, 0 / 0, 2 ^ 45 + 0.5, 2 ^ 60 } do
      equal(select(2, pcall(dozor.cancel_timer, number)).code, "bad_argument")
    end
  end)

  it("sleep takes at least its time, and now is monotonic", function()
    local before = dozor.now()
    dozor.sleep(15)
    truthy(dozor.now() - before >= 14)
  end)

  it("a name is looked up when the timer fires", function()
    dozor.send_after(1, "spec_late", "a")
    dozor.register "spec_late"
    equal(expect_message(), "a")
    dozor.send_after(1, "spec_late", "b")
    dozor.unregister "spec_late"
    dozor.send_after(2, dozor.self(), "c")
    equal(expect_message(), "c")
  end)

  it("a timer fires after the process that set it has ended", function()
    local me = dozor.self()
    local pid = dozor.spawn(function() dozor.send_after(1, me, "from the dead") end)
    equal(expect_message(), "from the dead")
    equal(dozor.alive(pid), false)
  end)
end)

describe("send_interval", function()
  it("ticks until cancel_timer, with the message as it was at the call", function()
    local message = { n = 1 }
    local timer = dozor.send_interval(2, message)
    message.n = 2
    for _ = 1, 3 do equal(expect_message(), { n = 1 }) end
    equal({ dozor.cancel_timer(timer), dozor.cancel_timer(timer) }, { true, false })
    dozor.receive(0) -- a tick may have been queued
    expect_no_message(20)
  end)

  it("queues one tick of each interval for a process that takes none", function()
    local a, b = dozor.send_interval(1, "a"), dozor.send_interval(2, "b")
    dozor.sleep(30)
    dozor.cancel_timer(a)
    dozor.cancel_timer(b)
    equal({ expect_message(), expect_message() }, { "a", "b" })
    expect_no_message()
  end)

  it("ends with its process", function()
    local timer
    local pid = dozor.spawn(function() timer = dozor.send_interval(1, "tick") end)
    wait_until(function() return not dozor.alive(pid) end)
    dozor.sleep(5)
    equal(dozor.cancel_timer(timer), false)
  end)

  if require("dozor.core").simulated then
    --- Returns when a behaviour's first ticks began. Tick i takes `durations_ms[i]`.
    local function times_of_ticks(period_ms, durations_ms)
      local began, times = dozor.now(), {}
      local pid = dozor.spawn {
        init = function() dozor.send_interval(period_ms, "tick") end,
        handle_info = function()
          table.insert(times, dozor.now() - began)
          dozor.sleep(durations_ms[#times] or "infinity")
        end,
      }
      wait_until(function() return #times > #durations_ms end)
      dozor.kill(pid)
      return times
    end

    it("does not drift by the time that its handler takes", function()
      equal(times_of_ticks(100, { 30, 70, 99 }), { 100, 200, 300, 400 })
    end)

    it("queues one tick during a slow handler, and then returns to its phase", function()
      equal(times_of_ticks(100, { 450, 10, 10 }), { 100, 550, 600, 700 })
    end)

    it("continues after a full mailbox has dropped a tick", function()
      local ticks = 0
      local pid = dozor.spawn({
        init = function() dozor.send_interval(100, "tick") end,
        handle_cast = function(ms) dozor.sleep(ms) end,
        handle_info = function() ticks = ticks + 1 end,
      }, nil, { mailbox_limit = 1 })
      dozor.cast(pid, 250)
      dozor.sleep(1)
      dozor.cast(pid, 0)
      dozor.sleep(450)
      dozor.kill(pid)
      equal(ticks, 2)
    end)
  end
end)

describe("await", function()
  it("suspends until done is called and returns its arguments", function()
    local a, b, c = dozor.await(function(done)
      dozor.spawn(function()
        dozor.sleep(5)
        done(1, nil, "c")
      end)
    end)
    equal({ a, b, c }, { 1, nil, "c" })
  end)

  it("returns at once when done was called at once", function()
    equal(dozor.await(function(done) done("now") end), "now")
  end)

  it("raises timeout", function()
    raises("timeout", dozor.await, function() end, 10)
  end)

  it("validates its timeout before it calls the function", function()
    local called = false
    for _, bad in ipairs { -1, 0 / 0, "soon", {} } do
      equal(raises("bad_argument", dozor.await, function() called = true end, bad).argument, "timeout_ms")
    end
    equal(called, false)
  end)
end)
