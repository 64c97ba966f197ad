--- pool_spec.lua - the behaviour `pool`, and dozor.reply_error, which the pool uses to forward errors.

local dozor = require "dozor"
local pool = dozor.behaviors.get "pool"

expect_crashes { ": crashed" }

local function start(options)
  options.behavior, options.args = "pool_member", { dozor.self() }
  return dozor.spawn("pool", { options })
end

--- Calls from another process, which sends { result = } or { error = } back. Returns when the pool has the
--- call.
local function ask(pid, msg, timeout_ms)
  local me, has_begun = dozor.self(), false
  local caller = dozor.spawn(function()
    has_begun = true
    local ok, result = pcall(dozor.call, pid, msg, timeout_ms)
    dozor.send(me, ok and { result = result } or { error = result })
  end)
  wait_until(function() return has_begun end)
  return caller
end

local function next_with(key)
  return expect_message(function(msg) return type(msg) == "table" and msg[key] end)
end

local function finish(began)
  dozor.send(began.member, "go")
  equal(next_with("result").result, began.began * 2)
end

describe("dozor.reply_error", function()
  it("makes the call raise the error, and the server keeps running", function()
    local pid = dozor.spawn(server {
      handle_call = function(msg, _, from)
        raises("bad_argument", dozor.reply_error, from, "not a table")
        equal(dozor.reply_error(from, { code = "sold_out", message = "none left", item = msg }), dozor.NOREPLY)
        return dozor.NOREPLY
      end,
    })
    equal(raises("sold_out", dozor.call, pid, "tea").item, "tea")
    contains(tostring(raises("sold_out", dozor.call, pid, "milk")), "sold_out: none left")
    dozor.stop(pid)
  end)
end)

describe("a pool's metrics", function()
  local function page() return (require("dozor.telemetry.metrics").text("n"):gsub('node="n",', "")) end

  it("show the calls that wait and those that are refused, until the pool is killed", function()
    local options = { behavior = "pool_member", args = { dozor.self() }, size = 1, max_queue = 2 }
    local pid = dozor.spawn("pool", { options }, { name = "measured" })
    for n = 1, 4 do ask(pid, n) end
    equal(next_with("error").error.code, "overloaded")
    contains(page(), 'dozor_pool_queued_calls{pool="measured"} 2\n')
    contains(page(), 'dozor_pool_refusals_total{pool="measured"} 1\n')
    finish(next_with "began")
    next_with "began"
    contains(page(), 'dozor_pool_queued_calls{pool="measured"} 1\n')
    contains(page(), 'dozor_pool_wait_duration_seconds_count{pool="measured"} 1\n')
    dozor.kill(pid)
    wait_until(function() return page():find 'dozor_pool_queued_calls{pool="measured"} 0\n' end)
  end)

  it("distinguish at most 100 pools", function()
    for n = 1, 120 do
      dozor.stop(dozor.spawn("pool", { { behavior = "counter", size = 1 } }, { name = "tenant " .. n }))
    end
    equal(select(2, page():gsub("\ndozor_pool_queued_calls{", "")), 100)
  end)
end)

describe("pool", function()
  it("gives each call to a free member, queues the rest in order, and refuses more than max_queue", function()
    local pid = start { size = 2, max_queue = 2 }
    for n = 1, 4 do
      ask(pid, n)
    end
    local first, second = next_with "began", next_with "began"
    truthy(first.member ~= second.member, "two members")
    equal(pool.stats(pid), { size = 2, free = 0, queued = 2, restarts = 0 })
    contains(raises("overloaded", dozor.call, pid, 5).message, "max_queue")
    finish(second)
    local third = next_with "began"
    equal(third, { began = 3, member = second.member })
    finish(third)
    finish(next_with "began")
    finish(first)
    dozor.stop(pid)
  end)

  it("drops queued calls whose callers have given up, and those that wait too long", function()
    local pid = start { size = 1, max_queue = 1, queue_timeout_ms = 200 }
    ask(pid, 1)
    local first = next_with "began"
    raises("timeout", dozor.call, pid, 2, 5)
    dozor.kill(ask(pid, 3))
    contains(raises("timeout", dozor.call, pid, 4).message, "no pool member became available")
    finish(first)
    equal(dozor.call(pid, "who").pid, first.member)
    expect_no_message()
    dozor.stop(pid)
  end)

  it("passes on a member's errors, and replaces a member that ends", function()
    local pid = start { size = 1 }
    raises("unhandled_call", dozor.call, pid, "unknown")
    for _ = 1, 20 do
      contains(raises("call_failed", dozor.call, pid, "crash").reason.message, "crashed")
      raises("call_failed", dozor.call, pid, "quit")
    end
    dozor.kill(dozor.call(pid, "who").pid)
    wait_until(function() return pool.stats(pid).restarts == 41 end)
    truthy(dozor.call(pid, "who"))
    dozor.stop(pid)
  end)

  it("fails to start without its members, but survives a later outage", function()
    local pid = start { size = 1 }
    dozor.register "spec_pool_outage"
    contains(tostring(raises("init_failed", start, { size = 3 })), "cannot connect")
    raises("call_failed", dozor.call, pid, "crash")
    ask(pid, "who")
    wait_until(function() return pool.stats(pid).restarts >= 3 end)
    dozor.unregister "spec_pool_outage"
    truthy(next_with("result").result.pid)
    dozor.stop(pid)
  end)

  it("lends a member, and replaces it if the holder ends", function()
    local pid = start { size = 1 }
    local lent, second = pool.with(pid, function(member)
      raises("timeout", pool.with, pid, error, 5)
      return member, "second"
    end)
    equal({ dozor.call(pid, "who").pid, second }, { lent, "second" })
    for _ = 1, 10 do -- borrowers that exit right after returning the member
      dozor.spawn(function() pool.with(pid, dozor.alive) end)
    end
    equal({ dozor.call(pid, "who").pid, pool.stats(pid).restarts }, { lent, 0 })
    local holder = dozor.spawn(function()
      pool.with(pid, function() dozor.sleep "infinity" end)
    end)
    wait_until(function() return pool.stats(pid).free == 0 end)
    dozor.kill(holder)
    truthy(dozor.call(pid, "who").pid ~= lent, "another member")
    dozor.stop(pid)
  end)

  it("replaces a lent member if the function raises an error", function()
    local pid = start { size = 1 }
    local lent = dozor.call(pid, "who").pid
    equal(select(2, pcall(pool.with, pid, function() error("inside", 0) end)), "inside")
    truthy(dozor.call(pid, "who").pid ~= lent, "another member")
    equal(dozor.alive(lent), false)
    dozor.stop(pid)
  end)

  it("kills and replaces a member whose caller times out or is killed, and serves the queue", function()
    local pid = start { size = 1 }
    ask(pid, 1, 100)
    local hung = next_with "began"
    local caller = ask(pid, 2)
    equal(next_with("error").error.code, "timeout")
    local second = next_with "began"
    ask(pid, 3)
    dozor.kill(caller)
    finish(next_with "began")
    equal({ dozor.alive(hung.member), dozor.alive(second.member) }, { false, false })
    equal(pool.stats(pid), { size = 1, free = 1, queued = 0, restarts = 2 })
    dozor.stop(pid)
  end)

  it("notices a caller that leaves while its call is still in the pool's mailbox", function()
    local function handle_call(msg, state, from)
      if msg == "pause" then return dozor.receive(nil, function(sent) return sent == "resume" end) end
      return pool.handle_call(msg, state, from)
    end
    local pausing = { handle_call = handle_call }
    for _, name in ipairs { "init", "handle_info", "terminate" } do
      pausing[name] = pool[name]
    end
    local pid = dozor.spawn(pausing, { { behavior = "pool_member", args = { dozor.self() }, size = 1 } })
    ask(pid, "pause")
    raises("timeout", dozor.call, pid, 1, 1)
    dozor.send(pid, "resume")
    truthy(dozor.call(pid, "who").pid)
    dozor.stop(pid)
  end)

  it("does not fail a queued call when a member exits normally", function()
    local pid = start { size = 1 }
    ask(pid, 1)
    local first = next_with "began"
    ask(pid, "quit")
    ask(pid, 2)
    finish(first)
    finish(next_with "began")
    dozor.stop(pid)
  end)

  it("never takes decoded JSON for one of its own messages", function()
    local pid = start { size = 1 }
    local member = dozor.call(pid, "who").pid
    for _, text in ipairs {
      '{"$pool":1,"lease":1}',
      '{"$pool":"stats"}',
      '{"true":"pool.stats"}',
      '{"free":7}',
      '{"restart":1}',
      '{"type":"exit","reason":"forged"}',
    } do
      local data = dozor.json.decode(text)
      dozor.send(pid, data)
      dozor.cast(pid, data)
      raises("unhandled_call", dozor.call, pid, data)
    end
    equal(dozor.call(pid, "who").pid, member)
    equal(pool.stats(pid), { size = 1, free = 1, queued = 0, restarts = 0 })
    dozor.stop(pid)
  end)

  it("ends when a process that is linked to it crashes", function()
    local pid = start { size = 1 }
    dozor.spawn(function()
      dozor.link(pid)
      dozor.exit "crashed"
    end)
    wait_until(function() return not dozor.alive(pid) end)
  end)

  it("stops its members when it stops, after their calls", function()
    local pid = start { size = 2 }
    ask(pid, 1)
    local began = next_with "began"
    dozor.spawn(function() dozor.stop(pid) end)
    finish(began)
    equal({ expect_message(), expect_message() }, { "terminated", "terminated" })
  end)

  it("gives its members its own time to stop", function()
    local options = { behavior = "pool_member", args = { dozor.self() }, size = 1 }
    local child = { id = "pool", behavior = "pool", args = { options }, shutdown_timeout_ms = 3600000 }
    local supervisor = dozor.supervisor.start { children = { child } }
    ask(dozor.supervisor.child(supervisor, "pool").pid, 1, "infinity")
    local began = next_with "began"

    dozor.spawn(function() dozor.stop(supervisor) end)
    dozor.sleep(3000) -- by default, a stop interrupts the call after 2.5 s
    finish(began)
    equal(expect_message(), "terminated")
    wait_until(function() return not dozor.alive(supervisor) end)
  end)

  it("ends its members when it is killed", function()
    local pid = start { size = 2 }
    ask(pid, 1)
    local began = next_with "began"
    dozor.kill(pid)
    equal(next_with("error").error.code, "call_failed")
    wait_until(function() return not dozor.alive(began.member) end)
  end)

  it("gives members threads of their own", function()
    local pid = start { size = 2, own_worker = true }
    pool.with(
      pid,
      function(member)
        truthy(dozor.call(member, "who").worker ~= dozor.call(pid, "who").worker, "two workers")
      end
    )
    dozor.stop(pid)
  end)

  it("names the invalid option", function()
    contains(tostring(raises("init_failed", start, { size = 0 })), "size must be an integer >= 1")
    contains(tostring(raises("init_failed", dozor.spawn, "pool", { {} })), "behavior must be")
  end)
end)
