--- address_spec.lua - messages to addresses on one host. Run with `--store memory` and two workers.

local dozor = require "dozor"
local store = require "held_store"

local S = dozor.supervisor
local number = 0

expect_crashes { "out of order", "not yet", "bad request" }

local function with(behavior, test, idle_timeout_ms)
  number = number + 1
  local limits = { max_restarts = 100000 }
  local name = S.start_shared {
    name = "addressed_" .. number, child_template = { behavior = behavior }, restart_intensity = limits, idle_timeout_ms = idle_timeout_ms,
  }
  dozor.register "watcher"
  test(function(id) return dozor.address(name, id) end, name)
  dozor.unregister "watcher"
  S.stop(name)
end

it("an address is a plain value, for any id", function()
  with("till", function(address)
    local seen = {}
    for _, id in ipairs { "a/b", "a%2Fb", "%", "<x>", "..", "ž", "\255\n", ("x"):rep(255) } do
      truthy(not seen[address(id)])
      seen[address(id)] = true
      dozor.send(dozor.self(), address(id))
      equal(dozor.call(expect_message(), { "state" }).id, id)
    end
  end)
end)

it("unique ids differ, also between workers", function()
  local seen = {}
  with("till", function(address)
    for i = 1, 20 do
      for _, id in ipairs { dozor.unique_id(), dozor.call(address("t" .. i), { "unique_id" }) } do
        truthy(not seen[id])
        seen[id] = true
      end
    end
  end)
end)

it("an invalid name, id or option is named in the error", function()
  local address = dozor.address("a", "b")
  local function argument_of(...) return raises("bad_argument", ...).argument end
  for _, id in ipairs { "", 5, "a\0", ("x"):rep(256) } do equal(argument_of(dozor.address, "a", id), "id") end
  equal(argument_of(dozor.address, dozor.self(), "b"), "name")
  equal(argument_of(dozor.call, address, 1, { id = 5 }), "options.id")
  equal(argument_of(dozor.call, address, 1, { retry = "yes" }), "options.retry")
  equal(argument_of(dozor.call, address, 1, { timeout_ms = -1 }), "options.timeout_ms")
  equal(argument_of(dozor.call, "name", 1, { retry = true }), "dest")
  contains(raises("bad_argument", dozor.call, address, 1, { retyr = true }), "retry")
  raises("bad_argument", dozor.call, "<@forged", 1)
  for _, name in ipairs { "monitor", "link", "stop", "kill" } do raises("bad_argument", dozor[name], address) end
end)

it("an argument too many is an error, and nothing is sent", function()
  local me, options = dozor.self(), { id = "x" }
  local function argument_of(...) return raises("bad_argument", ...).argument end
  for _, fn in ipairs { dozor.cast, dozor.send, dozor.reply, dozor.reply_error, dozor.groups.send } do
    equal(argument_of(fn, me, 1, options), "argument #3")
  end
  contains(raises("bad_argument", dozor.cast, dozor.address("a", "b"), 1, options), "cast(dest, msg)")
  equal(argument_of(dozor.send_after, 0, me, 1, options), "argument #4")
  equal(argument_of(dozor.call, "name", 1, 100, options), "argument #4")
  equal(argument_of(dozor.call_all, { "name" }, 1, 100, options), "argument #4")
  dozor.send(me, "only", nil)
  equal(expect_message(), "only")
end)

it("send, send_after and call_all take addresses", function()
  with("till", function(address)
    dozor.send(address "a", { "add", 1 })
    dozor.send_after(1, address "b", { "add", 2 })
    wait_until(function() return dozor.call(address "b", { "add", 0 }) == 2 end)
    local replies, errors = dozor.call_all({ address "a", address "b", address "broken" }, { "add", 10 })
    equal(replies, { [address "a"] = 11, [address "b"] = 12 })
    equal(errors[address "broken"].code, "child_start_failed")
  end)
end)

it("call_all takes the options of call, and checks them before it sends anything", function()
  with("till", function(address)
    local a, b = address "a", address "b"
    equal(raises("bad_argument", dozor.call_all, { a, "name" }, { "add", 100 }, { retry = true }).argument, "dest")
    contains(raises("bad_argument", dozor.call_all, { a }, { "add", 100 }, { timeout = 1 }), "did you mean 'timeout_ms'?")
    equal(dozor.call(a, { "add", 1 }, { id = "once" }), 1)
    for _ = 1, 2 do equal({ dozor.call_all({ a, b }, { "add", 1 }, { id = "once" }) }, { { [a] = 1, [b] = 1 }, {} }) end

    local killer = dozor.spawn(function()
      dozor.kill(dozor.receive())
      dozor.send(dozor.receive(), "go on")
    end)
    equal({ dozor.call_all({ a }, { "block", killer }, { retry = true }) }, { { [a] = 2 }, {} })

    local _, errors = dozor.call_all({ a }, { "block", dozor.self() }, { timeout_ms = 20, retry = true })
    equal(errors[a].code, "timeout")
    dozor.kill(dozor.whereis(a))
    dozor.receive(0)
  end)
end)

it_in_real_time("a luv callback can send to an address that is not known yet", function()
  with("recorder", function(address)
    local timer = dozor.uv.new_timer()
    timer:start(0, 0, function()
      dozor.cast(address "a", { n = 1 })
      timer:close()
    end)
    equal(expect_message(), { n = 1 })
  end)
end)

it("casts arrive once and in order while the child ends again and again", function()
  with("recorder", function(address)
    local SENDERS, CASTS, ENDS = 4, 1000, { "normal", "idle", "crash" }
    for sender = 1, SENDERS do
      dozor.spawn(function()
        for n = 1, CASTS do
          dozor.cast(address "a", { sender = sender, n = n, exit = n % 97 == 0 and ENDS[n % 3 + 1] or nil })
          if n % 50 == 0 then dozor.sleep(0) end
        end
      end)
    end
    local last = {}
    for _ = 1, SENDERS * CASTS do
      local message = expect_message(nil, 20000)
      equal(message.n, (last[message.sender] or 0) + 1)
      last[message.sender] = message.n
    end
  end)
end)

it("casts wait while a failed start is retried, and calls fail", function()
  local starts, me = 0, dozor.self()
  local moody = server {
    init = function()
      starts = starts + 1
      assert(starts > 3, "not yet")
    end,
    handle_cast = function(n) dozor.send(me, n) end,
  }
  with(moody, function(address)
    dozor.cast(address "a", 1)
    contains(raises("child_start_failed", dozor.call, address "a", 0), "not yet")
    dozor.cast(address "a", 2)
    equal({ expect_message(), expect_message(), starts }, { 1, 2, 4 })
  end)
end)

it("a call is handled after earlier casts, even if those had to be resent", function()
  with("recorder", function(address)
    dozor.call(address "a", 1)
    dozor.cast(address "a", { wait = 5, exit = "crash" })
    dozor.cast(address "a", { n = 2 })
    equal(dozor.call(address "a", "after"), "after")
    equal({ dozor.receive(0).wait, dozor.receive(0).n }, { 5, 2 })
  end)
end)

it("a durable turn holds back its casts to addresses until it is saved, or waits", function()
  with("till", function(address)
    equal(dozor.call(address "a", { "forward", address "b" }), 1)
    equal(dozor.call(address "a", { "forward", address "b" }), 2)
  end)
end)

it("a call whose handler had started is sent again only with retry, and only once", function()
  with("till", function(address)
    local me = dozor.self()
    local function begin(options)
      dozor.spawn(function() dozor.send(me, { pcall(dozor.call, address "a", { "block", me }, options) }) end)
    end
    begin()
    dozor.kill(expect_message())
    equal(expect_message()[2].code, "call_failed")
    begin { retry = true }
    dozor.kill(expect_message())
    dozor.send(expect_message(), "go on")
    equal(expect_message(), { true, 1 })
    begin { retry = true }
    dozor.kill(expect_message())
    dozor.kill(expect_message())
    equal(expect_message()[2].code, "call_failed")
  end)
end)

it("a call with retry is sent again whenever its child is fenced, even after its one retry", function()
  dozor.behaviors.register("fenced_again", {
    init = function() return {} end,
    handle_call = function(asker)
      local reason = dozor.call(asker, "reason")
      if reason == "fenced" then require("dozor.core").exit_as(reason) end
      if reason then dozor.exit(reason == "the word" and "fenced" or reason) end
      return "done"
    end,
  })
  local name = dozor.supervisor.start_shared { name = "fences", child_template = { behavior = "fenced_again" } }
  local function outcome(options, reasons)
    local script = dozor.spawn { init = function() return {} end, handle_call = function() return table.remove(reasons, 1) or false end }
    local ok, reply = pcall(dozor.call, dozor.address(name, "a"), script, options)
    dozor.stop(script)
    return ok and reply or reply.code
  end
  equal(outcome({ retry = true }, { "fenced", "shutdown", "fenced", "fenced" }), "done")
  equal(outcome({ retry = true }, { "shutdown", "fenced", "shutdown" }), "call_failed")
  equal(outcome({}, { "fenced" }), "call_failed")
  equal(outcome({ retry = true }, { "the word" }), "call_failed")
  dozor.supervisor.stop(name)
end)

it("an error that a handler forwards reaches the caller unchanged, and the call is not sent again", function()
  with("till", function(address)
    local errors = {
      { code = "noproc", message = "no mailer" },
      { code = "timeout", message = "the mailer is slow" },
      { code = "noconnection", message = "the mailer's node is lost" },
      { code = "call_failed", message = "the mailer was killed", reason = "killed" },
    }
    for i, err in ipairs(errors) do
      local fresh = address("fresh " .. i)
      for _, options in ipairs { 1000, 1000, { retry = true } } do
        equal(raises(err.code, dozor.call, fresh, { "fail_with", err }, options).message, err.message)
      end
      equal(dozor.call(fresh, { "add", 0 }), 3)
    end
  end)
end)

it("an init that takes too long fails the call with child_start_failed, not with the caller's timeout", function()
  local slow = { behavior = server { init = function() dozor.sleep(60000) end }, start_timeout_ms = 20 }
  local name = S.start_shared { name = "slow_starts", child_template = slow }
  local err = raises("child_start_failed", dozor.call, dozor.address(name, "a"), 1, 60000)
  contains(err.message, "start_timeout_ms")
  S.stop(name)
end)

it("a call whose handler raised is not sent again", function()
  with("till", function(address, name)
    raises("call_failed", dozor.call, address "a", { "raise" }, { retry = true })
    dozor.call(address "a", { "add", 0 })
    equal(S.stats(name).total_restarts, 1)
  end)
end)

it("a call that has timed out while its address was resolved is never sent", function()
  with("till", function(address)
    store.holds = "claim"
    local err = raises("timeout", dozor.call, address "a", { "add", 1 }, 20)
    equal({ err.dest, err.timeout_ms }, { address "a", 20 })
    dozor.cast(address "a", { "add", 10 })
    store.release()
    equal(dozor.call(address "a", { "add", 0 }), 10)
  end)
end)

it("a wake and the creation of a child need no look-up", function()
  with("till", function(address, name)
    dozor.call(dozor.address(name, "first"), { "add", 0 }) -- the node now has its lease
    for _ = 1, 2 do
      store.log = {}
      dozor.call(address "a", { "add", 1 })
      wait_until(function() return not store.run("look_up", name .. "/a").last_lease end)
      equal(store.log[name .. "/a"], { "claim", "save", "release" })
    end
  end, 20)
end)

it("an address also names a child of supervisor.start", function()
  local sup = S.start { name = "classic", children = { { id = "p", behavior = probe() } } }
  local address = dozor.address("classic", "p")
  dozor.cast(address, { "crash", "boom" })
  dozor.cast(address, "inc")
  equal({ dozor.call(address, "get"), dozor.whereis(address) }, { 1, S.child(sup, "p").pid })
  raises("child_not_found", dozor.call, dozor.address("classic", "q"), "get")
  S.stop_child(sup, "p")
  raises("noproc", dozor.call, address, "get")
  S.stop(sup)
  raises("supervisor_not_found", dozor.call, address, "get")
  equal(dozor.whereis(address), nil)
end)
