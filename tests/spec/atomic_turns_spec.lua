--- atomic_turns_spec.lua - where other Lua code can run on a worker during a turn. docs/look-up/processes.md lists these places.

local dozor = require "dozor"

local REPEATS = 1100 -- more than any count after which a function gives way

--- Calls fn() in this turn, while another process of this worker is ready. Returns true if that process has run meanwhile.
local function lets_others_run(fn)
  local has_run = false
  local neighbour = dozor.spawn(function()
    dozor.receive()
    has_run = true
  end)
  dozor.send(neighbour, "go")
  assert(not has_run)
  fn()
  local result = has_run
  wait_for_exit(neighbour)
  return result
end

local function repeated(fn, count)
  return function()
    for _ = 1, count or REPEATS do fn() end
  end
end

local function sink() return dozor.spawn(server { handle_cast = function() end, handle_info = function() end }) end

describe("no other process runs in", function()
  local crypto, counter = dozor.crypto, dozor.metrics.counter "atomic_turns_total"

  for name, fn in pairs {
    ["a long computation that allocates"] = function()
      for i = 1, 100 do local _ = { tostring(i) } end
    end,
    ["self, node, node_of, now, wall_ms, unique_id and address"] = function(other)
      return dozor.self(), dozor.node(), dozor.node_of(other), dozor.now(), dozor.wall_ms(), dozor.unique_id(), dozor.address("a", "b")
    end,
    ["processes, alive and whereis"] = function(other)
      return dozor.processes(), dozor.alive(other), dozor.whereis "nobody", dozor.global.whereis "nobody"
    end,
    ["register, registered and unregister"] = function()
      dozor.register "atomic"
      dozor.registered()
      dozor.unregister "atomic"
    end,
    ["link, unlink, trap_exit, monitor and demonitor"] = function(other)
      dozor.link(other)
      dozor.unlink(other)
      dozor.trap_exit(false)
      dozor.demonitor(dozor.monitor(other))
    end,
    ["send_after, send_interval and cancel_timer"] = function(other)
      dozor.cancel_timer(dozor.send_interval(1, "never"))
      dozor.send_after(0, other, "now")
      dozor.cancel_timer(dozor.send_after(1000, dozor.address("a", "b"), "never"))
    end,
    ["log, json, crypto, check and a metric's methods"] = function()
      dozor.log.debug("text", { table = { 1 } })
      dozor.check.text("name", crypto.sha256(dozor.json.encode(dozor.json.decode "[1]")))
      counter:inc()
    end,
    ["require of a loaded module"] = function() return require "expect" end,
    ["a process's own coroutines"] = function() coroutine.wrap(coroutine.yield)() end,
    ["io.write"] = function() io.write "" end,
  } do
    it(name, function()
      local other = sink()
      equal(lets_others_run(repeated(function() fn(other) end)), false)
      dozor.stop(other)
    end)
  end

  it("a read of dozor's settings, as in a durable handler's enqueue, while a function of every_worker is pending", function()
    local settings = require "dozor.runtime.settings"
    require("dozor.core").set_everywhere("run:pending", { module = "pending" }) -- as if another worker had called every_worker
    package.preload.pending = function() return true end
    settings.get "shared:orders"
    equal(package.loaded.pending, nil)
    settings.catch_up()
    equal(package.loaded.pending, true)
  end)

  it("a send where Lua cannot yield", function()
    local other = sink()
    equal(lets_others_run(function() ("x"):rep(REPEATS):gsub(".", function() dozor.send(other, 1) end) end), false)
    dozor.stop(other)
  end)

  it_in_real_time("dozor.uv, whose callbacks wait for the end of the turn", function()
    local timer, has_fired = dozor.uv.new_timer(), false
    timer:start(0, 0, function() has_fired = true end)
    equal(lets_others_run(function() dozor.uv.sleep(5) end), false)
    wait_until(function() return has_fired end)

    has_fired = false
    timer:start(0, 0, function() has_fired = true end)
    dozor.uv.sleep(5)
    equal(has_fired, false)
    timer:close()
  end)
end)

describe("other code can run in", function()
  it("a function that waits", function()
    truthy(lets_others_run(function() dozor.sleep(0) end))
  end)

  it("kill", function()
    local other = sink()
    truthy(lets_others_run(function() dozor.kill(other) end))
  end)

  it("call and spawn, even if they run the other process at once", function()
    local runs = 0
    local function note()
      runs = runs + 1
      return {}
    end
    local other = dozor.spawn { init = note, handle_call = note }
    equal(runs, 1)
    dozor.call(other, 1)
    equal(runs, 2)
    dozor.stop(other)
  end)

  for _, name in ipairs { "send", "cast" } do
    it(name .. ", after many messages", function()
      local other = sink()
      equal(lets_others_run(function() dozor[name](other, 1) end), false)
      truthy(lets_others_run(repeated(function() dozor[name](other, 1) end)))
      dozor.stop(other)
    end)

    it(name .. ", at the first message to a long mailbox", function()
      local other = dozor.spawn(function() dozor.sleep "infinity" end)
      wait_for_exit(dozor.spawn(repeated(function() dozor.send(other, 1) end)))
      truthy(lets_others_run(function() dozor[name](other, 1) end))
      dozor.kill(other)
    end)
  end

  it("reply and reply_error", function()
    local me = dozor.self()
    local caller = dozor.spawn(function() dozor.call(me, 1) end)
    local from = dozor.receive().from
    truthy(lets_others_run(repeated(function() dozor.reply(from, 1) end)))
    truthy(lets_others_run(repeated(function() dozor.reply_error(from, { code = "late" }) end)))
    wait_for_exit(caller)
  end)

  it("require of a module that waits while it loads", function()
    package.preload.slow_to_load = function() dozor.sleep(0) end
    truthy(lets_others_run(function() require "slow_to_load" end))
  end)

  it("the first use of a part of dozor, which applies every_worker", function()
    local core = require "dozor.core"
    core.set_everywhere("run:atomic", { module = "set_up" }) -- as if another worker had called every_worker
    package.preload.set_up = function() return true end
    equal(package.loaded.set_up, nil)
    truthy(dozor.pool)
    equal(package.loaded.set_up, true)
  end)

  it_in_real_time("print", function()
    truthy(lets_others_run(repeated(print, 200)))
  end)

  it("any allocation, for a finaliser", function()
    local has_run = false
    getmetatable(newproxy(true)).__gc = function() has_run = true end
    local kept = {}
    for i = 1, 1e7 do
      kept[i % 10] = { i }
      if has_run then break end
    end
    truthy(has_run)
  end)
end)
