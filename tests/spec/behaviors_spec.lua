local dozor = require "dozor"

describe("the registry of behaviours", function()
  it("finds the built-in ones by name", function()
    for _, name in ipairs { "worker", "counter", "cache", "event_bus", "rate_limiter", "timer_service" } do
      truthy(dozor.behaviors.has(name), name)
      equal(type(dozor.behaviors.get(name)), "table")
    end
    equal(dozor.behaviors.has("no_such_thing"), false)
    equal(dozor.behaviors.get("no_such_thing"), nil)
  end)

  it("registers a table; registering the same table again is allowed, a different one is not", function()
    local behavior = probe()
    dozor.behaviors.register("spec_behavior", behavior)
    dozor.behaviors.register("spec_behavior", behavior)
    truthy(not pcall(dozor.behaviors.register, "spec_behavior", probe()))
    equal(dozor.behaviors.get("spec_behavior"), behavior)
    local pid = dozor.spawn("spec_behavior")
    equal(dozor.call(pid, "get"), 0)
    dozor.stop(pid)
    local found = false
    for _, name in ipairs(dozor.behaviors.names()) do found = found or name == "spec_behavior" end
    truthy(found)
  end)

  it("closures of a registered table stay intact", function()
    local calls = 0
    dozor.behaviors.register("spec_closure", server { handle_call = function() calls = calls + 1 return calls end })
    local pid = dozor.spawn("spec_closure")
    dozor.call(pid, "x")
    dozor.call(pid, "x")
    equal(calls, 2)
    dozor.stop(pid)
  end)

  it("a registered supervisor spec is spawned and supervised by name", function()
    dozor.behaviors.register("spec_supervisor", function(n)
      local children = {}
      for i = 1, n do children[i] = { id = "w" .. i, behavior = "worker" } end
      return { children = children }
    end)
    local sup = dozor.supervisor.start("spec_supervisor", { 3 })
    equal(dozor.supervisor.count_children(sup).active, 3)
    dozor.supervisor.stop(sup)
    local outer = dozor.supervisor.start { children = { { id = "inner", supervisor = "spec_supervisor", args = { 2 } } } }
    local inner = dozor.supervisor.child(outer, "inner").pid
    equal(dozor.supervisor.count_children(inner).active, 2)
    dozor.supervisor.stop(outer)
    local spawned = dozor.spawn("spec_supervisor", { 1 })
    equal(dozor.supervisor.count_children(spawned).active, 1)
    dozor.stop(spawned)
  end)

  it("an invalid behaviour is refused with the field, the expected value and the actual one", function()
    local function wrong(field, expected, got, value)
      local err = raises("bad_argument", dozor.behaviors.register, "spec_bad", value)
      equal({ err.argument, err.expected, err.got }, { field, expected, got })
    end
    wrong("handel_call", "handle_call", "handel_call", { init = print, handel_call = print })
    wrong("init", "a function", "no value", { handle_cast = print })
    wrong("handle_cast", "a function", "a number", { init = print, handle_cast = 7 })
    raises("bad_argument", dozor.behaviors.register, "<bad>", probe())
    raises("bad_argument", dozor.behaviors.register, "spec_bad", 7)
  end)

  it("a table raised while a file loads is reported with its message and fields", function()
    local reason = raises("init_failed", dozor.spawn, "unloadable").reason
    equal({ reason.code, reason.message, reason.missing }, { "no_driver", "no driver for this disk", "disk" })
    contains(select(2, pcall(dozor.spawn, "unloadable")), "'unloadable' failed to load: no driver for this disk")
  end)

  it("a non-numeric version and a non-boolean jit are refused with the field's name", function()
    for field, value in pairs { version = "one", jit = 1 } do
      local ok, err = pcall(dozor.behaviors.register, "spec_" .. field, server { [field] = value })
      truthy(not ok, field)
      equal(err.code, "bad_argument")
      equal(err.argument, field)
      equal(dozor.behaviors.has("spec_" .. field), false)
    end
  end)

  it("supervisor.start raises invalid_spec for a name that is not a spec", function()
    raises("invalid_spec", dozor.supervisor.start, "worker")
    raises("behavior_not_found", dozor.supervisor.start, "no_such_spec")
  end)
end)

describe("worker", function()
  it("counts its work", function()
    local pid = dozor.spawn("worker")
    equal(dozor.call(pid, "status"), 0)
    for _ = 1, 3 do dozor.cast(pid, "work") end
    equal(dozor.call(pid, "status"), 3)
    dozor.stop(pid)
  end)
end)

describe("counter", function()
  it("adds, sets and returns its value", function()
    local pid = dozor.spawn("counter", { 10 })
    dozor.cast(pid, "increment")
    dozor.cast(pid, "decrement")
    equal(dozor.call(pid, { op = "add", by = 5 }), 15)
    equal(dozor.call(pid, { op = "set", to = 1 }), 15)
    equal(dozor.call(pid, "get"), 1)
    raises("unhandled_call", dozor.call, pid, "what")
    dozor.stop(pid)
  end)
end)

describe("cache", function()
  it("expires entries and evicts the least recently used", function()
    local pid = dozor.spawn("cache", { { max_entries = 2, sweep_ms = 5 } })
    dozor.call(pid, { op = "put", key = "a", value = 1 })
    dozor.call(pid, { op = "put", key = "b", value = { 2 } })
    equal(dozor.call(pid, { op = "get", key = "a" }), 1)
    dozor.cast(pid, { op = "put", key = "c", value = 3 })
    equal(dozor.call(pid, { op = "get", key = "b" }), nil)
    equal(dozor.call(pid, { op = "get", key = "a" }), 1)
    dozor.call(pid, { op = "put", key = "short", value = 1, ttl_ms = 10 })
    wait_until(function() return dozor.call(pid, "stats").expired == 1 end)
    equal(dozor.call(pid, { op = "get", key = "short" }), nil)
    equal(dozor.call(pid, { op = "delete", key = "a" }), true)
    equal(dozor.call(pid, { op = "clear" }), 0)
    local stats = dozor.call(pid, "stats")
    equal(stats.evicted, 2)
    equal(stats.entries, 0)
    dozor.stop(pid)
  end)
end)

describe("event_bus", function()
  it("delivers by topic and removes subscribers that have ended", function()
    local bus = dozor.spawn("event_bus")
    dozor.call(bus, { op = "subscribe", topic = "orders.*", pid = dozor.self() })
    dozor.call(bus, { op = "subscribe", topic = "orders.new", pid = dozor.self() })
    local other = dozor.spawn(probe())
    dozor.call(bus, { op = "subscribe", topic = "*", pid = other })
    equal(dozor.call(bus, { op = "publish", topic = "orders.new", data = 7 }), 2)
    equal(expect_message(), { type = "bus", topic = "orders.new", data = 7 })
    expect_no_message()
    equal(dozor.call(bus, { op = "publish", topic = "else" }), 1)
    dozor.stop(other)
    wait_until(function() return dozor.call(bus, { op = "publish", topic = "else" }) == 0 end)
    equal(dozor.call(bus, { op = "unsubscribe", pid = dozor.self() }), true)
    equal(dozor.call(bus, "topics"), {})
    dozor.stop(bus)
  end)
end)

describe("rate_limiter", function()
  it("allows the burst, then makes callers wait", function()
    local pid = dozor.spawn("rate_limiter", { { rate = 0.1, burst = 2 } })
    equal(dozor.call(pid, { op = "acquire", key = "k", tokens = 2 }).allowed, true)
    local answer = dozor.call(pid, { op = "acquire", key = "k", tokens = 2 })
    equal(answer.allowed, false)
    truthy(answer.retry_after_ms > 0)
    equal(dozor.call(pid, { op = "acquire", key = "other" }).allowed, true)
    dozor.stop(pid)

    local before = dozor.now()
    pid = dozor.spawn("rate_limiter", { { rate = 100, burst = 2 } })
    for _ = 1, 4 do equal(dozor.call(pid, { op = "wait", key = "k", tokens = 2 }), true) end
    truthy(dozor.now() - before >= 55, "the time of six tokens")
    dozor.stop(pid)
  end)

  it("keeps a bucket that is not full, and survives invalid requests", function()
    local limiter = dozor.behaviors.get "rate_limiter"
    local pid = dozor.spawn("rate_limiter", { { rate = 0.001, idle_ms = 1 } })
    equal(limiter.acquire(pid).allowed, true)
    local handled = dozor.info(pid).handled
    wait_until(function() return dozor.info(pid).handled > handled + 5 end) -- sweeps
    contains(raises("bad_argument", limiter.acquire, pid, "k", 2).message, "(the burst size)")
    raises("bad_argument", limiter.wait, pid, "k", 0)
    raises("bad_argument", limiter.peek, pid, {})
    equal(limiter.acquire(pid).allowed, false)
    dozor.stop(pid)
    contains(tostring(raises("init_failed", dozor.spawn, "rate_limiter", { { rat = 1 } })), "did you mean 'rate'")
  end)

  it("an abandoned wait for many tokens does not delay a wait for few", function()
    local limiter = dozor.behaviors.get "rate_limiter"
    local pid = dozor.spawn("rate_limiter", { { rate = 10, burst = 1000 } })
    limiter.acquire(pid, "k", 1000)
    raises("timeout", limiter.wait, pid, "k", 1000, 1)
    equal(limiter.wait(pid, "k"), true)
    dozor.stop(pid)
  end)

  it("a caller that has timed out takes no tokens", function()
    local limiter = dozor.behaviors.get "rate_limiter"
    local pid = dozor.spawn("rate_limiter", { { rate = 2, burst = 1 } })
    equal(limiter.acquire(pid).allowed, true)
    for _ = 1, 10 do raises("timeout", limiter.wait, pid, nil, 1, 1) end
    local before = dozor.now()
    equal(limiter.wait(pid), true)
    truthy(dozor.now() - before < 4000, "the time of one token, not of eleven")
    dozor.stop(pid)
  end)
end)

describe("a built-in behaviour", function()
  local OPS = { "add", "set", "get", "put", "delete", "subscribe", "unsubscribe", "publish", "acquire", "peek", "reset",
    "after", "every", "cancel", "signal" }
  local FIELDS = { "by", "to", "key", "ttl_ms", "topic", "pid", "tokens", "ms", "id", "signal", "serve", "fire", "ref" }
  local VALUES = { "", "x", "<x", "<a@127.0.0.1:1/1.1.1>", "sigKILL", 0, -1, 0 / 0, math.huge, false, true, {}, { name = 1 },
    { name = "x", node = "y" }, dozor.json.null }

  --- Each operation without fields, and with each value in one field while the other fields are valid.
  local function hostile_messages(receiver)
    local list = { "sweep", "program_ended", { type = "down" }, { type = "exit" }, unpack(VALUES) }
    for _, op in ipairs(OPS) do
      list[#list + 1] = { op = op }
      for _, field in ipairs(FIELDS) do
        for _, value in ipairs(VALUES) do
          local msg = { op = op, type = "down", to = receiver, pid = receiver, key = "k", topic = "t", ms = 0 }
          msg[field] = value
          list[#list + 1] = msg
        end
      end
    end
    return list
  end

  for _, name in ipairs { "cache", "counter", "event_bus", "program", "rate_limiter", "timer_service", "worker" } do
    it("survives any message: " .. name, function()
      local receiver = dozor.spawn(server { handle_info = function() end })
      local pid = dozor.spawn(name, { name == "program" and { command = { "sleep", "60" } } or nil })
      for _, msg in ipairs(hostile_messages(receiver)) do
        dozor.send(pid, msg)
        dozor.cast(pid, msg)
        local ok, err = pcall(dozor.call, pid, msg)
        if not ok and err.code ~= "bad_argument" and err.code ~= "unhandled_call" and err.code ~= "invalid_node_id" then
          error(("%s after %s"):format(tostring(err), dozor.json.encode(msg)))
        end
      end
      dozor.kill(pid)
      dozor.stop(receiver)
    end)
  end

  it("names the invalid field of a call, and keeps its state", function()
    local counter, cache = dozor.spawn("counter", { 5 }), dozor.spawn "cache"
    equal(raises("bad_argument", dozor.call, counter, { op = "add", by = "many" }).argument, "by")
    equal(dozor.call(counter, "get"), 5)
    dozor.call(cache, { op = "put", key = "k", value = 1 })
    equal(raises("bad_argument", dozor.call, cache, { op = "put", key = "k", ttl_ms = {} }).argument, "ttl_ms")
    equal(dozor.call(cache, { op = "get", key = "k" }), 1)
    dozor.stop(counter)
    dozor.stop(cache)
  end)

  it("fails only the call whose reply is too large", function()
    local bus = dozor.spawn "event_bus"
    for i = 1, 2 do dozor.call(bus, { op = "subscribe", topic = tostring(i):rep(9e6), pid = dozor.self() }) end
    raises("bad_message", dozor.call, bus, "topics")
    truthy(dozor.alive(bus))
    dozor.stop(bus)
  end)
end)

describe("dozor.reject", function()
  it("fails a call, drops a cast, and raises a Lua error again", function()
    local function reject(err) return dozor.reject(err) end
    local pid, sold_out = dozor.spawn(server { handle_call = reject, handle_cast = reject }), { code = "sold_out", message = "none left" }
    dozor.cast(pid, sold_out)
    raises("sold_out", dozor.call, pid, sold_out)
    equal(raises("call_failed", dozor.call, pid, "a bug").reason.message, "a bug")
  end)
end)

describe("the client functions of built-in behaviours", function()
  it("are fields of the behaviour's table", function()
    local all = dozor.behaviors
    local pid = dozor.spawn("cache")
    local cache = all.get "cache"
    equal({ cache.put(pid, "k", 5), cache.get(pid, "k"), cache.get(pid, "other"), cache.stats(pid).hits }, { true, 5, nil, 1 })
    equal({ cache.delete(pid, "k"), cache.clear(pid) }, { true, 0 })
    for _, key in ipairs { {}, 0 / 0, 5LL } do raises("bad_argument", cache.put, pid, key, 1) end
    raises("init_failed", dozor.spawn, "cache", { { ttl = 1 } })
    truthy(not pcall(cache.put, pid, nil, 1) and dozor.alive(pid))
    dozor.stop(pid)

    pid = dozor.spawn("counter")
    local counter = all.get "counter"
    equal({ counter.add(pid), counter.add(pid, 4), counter.set(pid, 7), counter.get(pid) }, { 1, 5, 5, 7 })
    dozor.stop(pid)

    pid = dozor.spawn("worker")
    all.get("worker").work(pid)
    equal(all.get("worker").status(pid), 1)
    dozor.stop(pid)

    pid = dozor.spawn("event_bus")
    local bus = all.get "event_bus"
    bus.subscribe(pid, "orders.*")
    equal(bus.topics(pid), { ["orders.*"] = 1 })
    bus.publish(pid, "orders.new", 12)
    equal(expect_message(), { type = "bus", topic = "orders.new", data = 12 })
    equal({ bus.unsubscribe(pid), bus.unsubscribe(pid) }, { true, false })
    dozor.stop(pid)

    pid = dozor.spawn("timer_service")
    local timers = all.get "timer_service"
    timers.after(pid, 1, "once")
    equal(expect_message(), "once")
    local id = timers.every(pid, 1000, "tick")
    equal(timers.list(pid)[1].id, id)
    equal(timers.cancel(pid, id), true)
    dozor.stop(pid)
  end)
end)

describe("timer_service", function()
  it("fires once or repeatedly, cancels, and drops the timers of receivers that have ended", function()
    local pid = dozor.spawn("timer_service")
    dozor.call(pid, { op = "after", ms = 5, to = dozor.self(), message = "once" })
    equal(expect_message(), "once")
    local id = dozor.call(pid, { op = "every", ms = 5, to = dozor.self(), message = "tick" })
    expect_message()
    expect_message()
    equal(dozor.call(pid, { op = "cancel", id = id }), true)
    equal(dozor.call(pid, { op = "cancel", id = id }), false)
    local other = dozor.spawn(probe())
    dozor.call(pid, { op = "every", ms = 1000, to = other, message = "x" })
    equal(#dozor.call(pid, "list"), 1)
    dozor.stop(other)
    wait_until(function() return #dozor.call(pid, "list") == 0 end)
    dozor.stop(pid)
  end)
end)
