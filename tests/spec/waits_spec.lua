--- waits_spec.lua - receive and await, waits inside coroutines, and the places where a process cannot wait.

local dozor = require "dozor"

expect_crashes { "attempt to yield from outside a coroutine" }

local function send_to_self(...)
  for _, msg in ipairs { ... } do
    dozor.send(dozor.self(), msg)
  end
end

describe("receive", function()
  it("with a match times out no earlier than asked, and leaves the other messages", function()
    local before = dozor.now()
    equal({ dozor.receive(10) }, { nil, "timeout" })
    send_to_self(1, 2)
    equal({ dozor.receive(10, function(msg) return msg == 99 end) }, { nil, "timeout" })
    truthy(dozor.now() - before >= 19)
    equal({ dozor.receive(0), dozor.receive(0) }, { 1, 2 })
  end)

  it("returns a message of any type, and tells nil apart from a timeout", function()
    for _, value in ipairs { 1, false, "text", { 1 } } do
      dozor.send_after(1, dozor.self(), value)
      equal(dozor.receive(5000), value)
    end
    dozor.send_after(1, dozor.self(), nil)
    equal({ dozor.receive(5000) }, {})
    dozor.send(dozor.self(), nil)
    equal({ dozor.receive(0) }, {})
  end)

  it("in a handler takes a plain message from behind a cast", function()
    local me = dozor.self()
    local pid = dozor.spawn(server {
      handle_cast = function(msg) dozor.send(me, { "cast", msg, (dozor.receive(20)) }) end,
      handle_info = function(msg) dozor.send(me, { "info", msg }) end,
    })
    dozor.cast(pid, 1)
    dozor.cast(pid, 2)
    dozor.send(pid, "a")
    equal({ expect_message(), expect_message() }, { { "cast", 1, "a" }, { "cast", 2 } })
    dozor.stop(pid)
  end)

  it("passes notifications and calls to a match as tables", function()
    local function of_type(name)
      return function(msg) return msg.type == name end
    end
    dozor.trap_exit(true)
    local me, reason = dozor.self(), { code = "odd" }
    local pid, ref = spawn_idle({ link = true, monitor = true }, reason)
    dozor.send(pid, "end")
    wait_for_exit(pid)
    equal(dozor.receive(0, of_type "down"), { type = "down", pid = pid, ref = ref, reason = reason })
    equal(dozor.receive(0), { type = "exit", pid = pid, reason = reason })

    dozor.spawn(function() dozor.send(me, dozor.call(me, "request")) end)
    local call = expect_message(of_type "call")
    equal(call.message, "request")
    dozor.reply(call.from, "reply")
    equal(expect_message(), "reply")
  end)

  it("leaves a message in the mailbox if the match raises an error", function()
    send_to_self(1, 2)
    equal(pcall(dozor.receive, 0, function() error "in match" end), false)
    equal({ dozor.receive(0), dozor.receive(0) }, { 1, 2 })
  end)

  it("goes on with the next message if the match has taken the one it was given", function()
    send_to_self(1, 2, 3)
    local function match(msg)
      if msg == 1 then dozor.receive(0) end
      return msg == 3
    end
    equal(dozor.receive(0, match), 3)
    equal(dozor.receive(0), 2)
    expect_no_message(0)
  end)

  it("by fields takes the oldest match, whatever earlier receives have skipped or removed", function()
    local ending = ("z"):rep(40) -- a worker remembers only the end of a long string that it has searched for
    local tags, seed = { "red", "green", "re", "", "a" .. ending, "b" .. ending }, 1
    local function draw(count)
      seed = seed * 16807 % 2147483647
      return seed % count + 1
    end

    local function exercise()
      local queued = {}
      for number = 1, 2000 do
        local step, tag = draw(7), tags[draw(2) == 1 and 1 or draw(#tags)]
        if step <= 3 then
          table.insert(queued, { tag = tag, number = number, padding = ("r"):rep(draw(2) == 1 and 200 or 0) })
          send_to_self(queued[#queued])
        elseif step == 4 then
          equal((dozor.receive(0)), table.remove(queued, 1))
        else
          local at = 1
          while queued[at] and queued[at].tag ~= tag do at = at + 1 end
          equal((dozor.receive(0, { tag = tag })), queued[at] and table.remove(queued, at))
        end
        if draw(20) == 1 then dozor.sleep(0) end
      end
    end

    -- The two processes share a worker, and take turns.
    local refs = {}
    for i = 1, 2 do refs[i] = select(2, dozor.spawn(exercise, nil, { monitor = true })) end
    for _, ref in ipairs(refs) do equal(dozor.receive(60000, { ref = ref }).reason, "normal") end
  end)
end)

describe("await", function()
  it("uses only the first call of done", function()
    local function twice(done)
      done(1, nil, 3)
      done(4)
    end
    equal({ dozor.await(twice) }, { 1, nil, 3 })
  end)

  it("ignores the done of an earlier await that has timed out", function()
    local late
    raises("timeout", dozor.await, function(done) late = done end, 10)
    late(1)
    equal(dozor.await(function(done) done(2) end), 2)
  end)
end)

describe("inside a C function", function()
  local function in_sort(fn) return raises("cannot_wait", table.sort, { 1, 2 }, fn) end

  it("a wait raises an error that names the call", function()
    for name, fn in pairs {
      sleep = function() dozor.sleep(1) end,
      receive = function() dozor.receive(1) end,
      call = function() dozor.call("x", 1) end,
      spawn = function() dozor.spawn "counter" end,
      await = function()
        dozor.await(function() end)
      end,
    } do
      local err = in_sort(fn)
      equal(err.call, name)
      contains(err.message, "inside table.sort, string.gsub, a finaliser")
    end
    equal(raises("cannot_wait", string.gsub, "abc", ".", function() dozor.sleep(1) end).call, "sleep")
  end)

  it("a call to a live process is refused, also from a coroutine, but a cast is sent", function()
    local pid = dozor.spawn(probe())
    local function call() dozor.call(pid, "get") end
    equal(in_sort(call).call, "call")
    in_sort(function() coroutine.wrap(call)() end)
    table.sort({ 1, 2 }, function() dozor.cast(pid, "inc") end)
    truthy(dozor.call(pid, "get") > 0)
    dozor.stop(pid)
  end)

  it("a coroutine can catch the error of each wait", function()
    local codes = {}
    local co = coroutine.create(function()
      codes.sleep = select(2, pcall(dozor.sleep, 1)).code
      codes.receive = select(2, pcall(dozor.receive, 1)).code
    end)
    table.sort({ 1, 2 }, function() coroutine.resume(co) end)
    equal(codes, { sleep = "cannot_wait", receive = "cannot_wait" })
  end)
end)

describe("a coroutine that waits", function()
  it("passes values through resume and yield", function()
    local pid = dozor.spawn(probe())
    local co = coroutine.create(function(a)
      local b = coroutine.yield(a + dozor.call(pid, { "echo", 1 }))
      dozor.sleep(1)
      return b, nil, nil
    end)
    equal({ coroutine.resume(co, 10) }, { true, 11 })
    equal(select("#", coroutine.resume(co, "b")), 4)
    equal(coroutine.status(co), "dead")
    dozor.stop(pid)
  end)

  it("can be an iterator", function()
    local function count()
      for i = 1, 3 do
        dozor.sleep(1)
        coroutine.yield(i)
      end
    end
    local got = {}
    for value in coroutine.wrap(count) do
      table.insert(got, value)
    end
    equal(got, { 1, 2, 3 })
  end)

  it("passes errors on to its resumer", function()
    local ok, err = coroutine.resume(coroutine.create(function() error "in it" end))
    equal(ok, false)
    contains(err, "in it")
    local pid = dozor.spawn(server { handle_call = function() return dozor.NOREPLY end })
    raises("timeout", coroutine.wrap(function() dozor.call(pid, 1, 1) end))
    dozor.stop(pid)
  end)
end)

describe("a yield that nothing would resume", function()
  local function yields() error(coroutine.yield(1, 2)) end
  local source = debug.getinfo(yields, "S")
  local MESSAGE = ("%s:%d: "):format(source.short_src, source.linedefined)
    .. "attempt to yield from outside a coroutine (nothing would resume this process)"

  it("ends a plain process with an error that gives the line", function()
    package.preload["spec.quiet"] = function() end
    local function after_require()
      require "spec.quiet"
      yields()
    end
    for _, fn in ipairs { yields, function() pcall(yields) end, after_require } do
      local pid = dozor.spawn(fn, {}, { monitor = true })
      local reason = expect_message().reason
      equal({ reason.code, reason.message, dozor.alive(pid) }, { "error", MESSAGE, false })
    end
  end)

  it("fails a call or a start", function()
    local pid, ref = dozor.spawn(server { handle_call = yields, terminate = yields }, {}, { monitor = true })
    equal(raises("call_failed", dozor.call, pid, 1).reason.message, MESSAGE)
    equal(expect_message().ref, ref)
    raises("init_failed", dozor.spawn, { init = yields })
  end)
end)
