local dozor = require "dozor"

expect_crashes { "no driver for this disk", "a bug" }

describe("the registry of behaviours", function()
  it("finds the built-in ones by name", function()
    for _, name in ipairs { "pool", "program", "cache" } do
      truthy(dozor.behaviors.has(name), name)
      equal(type(dozor.behaviors.get(name)), "table")
    end
    equal({ dozor.behaviors.has "dozor/worker", dozor.behaviors.has "dozor/counter" }, { false, false })
    equal(dozor.behaviors.has("no_such_thing"), false)
    equal(dozor.behaviors.get("no_such_thing"), nil)
  end)

  it("keeps no second copy of a long text that a file builds while it loads", function()
    local source = [[
      local text = ("x"):rep(5 * 2 ^ 20)
      return { init = function() return #text end }
    ]]
    collectgarbage()
    local before_kib = collectgarbage "count"
    local behavior = require("dozor.runtime.behaviors").compile("spec_long", source, "spec_long.lua")
    truthy(collectgarbage "count" - before_kib < 6 * 1024, "one copy")
    equal(behavior.init(), 5 * 2 ^ 20)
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
    raises("bad_argument", dozor.behaviors.register, "", probe())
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
  it("keeps the order of use through replacements, also for the key false and the value nil", function()
    local cache, pid = dozor.behaviors.get "cache", dozor.spawn("cache", { { max_entries = 3 } })
    cache.put(pid, false, "old", 0)
    cache.put(pid, 1, nil)
    cache.put(pid, "a", false)
    cache.put(pid, false, "new")
    cache.put(pid, true, "evicts 1")

    equal({ cache.delete(pid, 1), cache.get(pid, "a"), cache.get(pid, false) }, { false, false, "new" })
    cache.put(pid, 1, nil)
    equal({ cache.delete(pid, true), cache.delete(pid, 1) }, { false, true })
    equal(cache.stats(pid), { entries = 2, hits = 2, misses = 0, evicted = 2, expired = 0 })
    dozor.stop(pid)
  end)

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

describe("a built-in behaviour", function()
  local OPS = { "add", "set", "get", "put", "delete", "signal" }
  local FIELDS = { "by", "to", "key", "ttl_ms", "pid", "id", "signal", "ref" }
  local VALUES = { "", "x", "<x", "<a@127.0.0.1:1/1.1.1>", "sigKILL", 0, -1, 0 / 0, math.huge, false, true, {}, { name = 1 },
    { name = "x", node = "y" }, dozor.json.null }

  --- Each operation without fields, and with each value in one field while the other fields are valid.
  local function hostile_messages(receiver)
    local list = { "sweep", "program_ended", { type = "down" }, { type = "exit" }, unpack(VALUES) }
    for _, op in ipairs(OPS) do
      list[#list + 1] = { op = op }
      for _, field in ipairs(FIELDS) do
        for _, value in ipairs(VALUES) do
          local msg = { op = op, type = "down", to = receiver, pid = receiver, key = "k" }
          msg[field] = value
          list[#list + 1] = msg
        end
      end
    end
    return list
  end

  for _, name in ipairs { "cache", "counter", "program", "worker" } do
    local define = name == "program" and it_in_real_time or it
    define("survives any message: " .. name, function()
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
  end)
end)
