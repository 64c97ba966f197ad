--- calls_spec.lua - which handler gets a message, what its results mean, and how processes share a worker.

local dozor = require "dozor"

expect_crashes { "a function cannot be sent" }

local function serve(handle_call) return dozor.spawn(server { handle_call = handle_call }) end

describe("a message", function()
  it("goes to the handler for its kind, in the order of sending", function()
    local got = {}
    local function record(kind)
      return function(msg) table.insert(got, { kind, msg }) end
    end
    local pid = dozor.spawn(
      server { handle_call = record "call", handle_cast = record "cast", handle_info = record "info" }
    )
    dozor.send(pid, 1)
    dozor.cast(pid, 2)
    raises("unhandled_call", dozor.call, pid, 3)
    equal(got, { { "info", 1 }, { "cast", 2 }, { "call", 3 } })
    dozor.stop(pid)
  end)

  it("without a handler is counted and dropped", function()
    local pid = dozor.spawn(server {})
    dozor.send(pid, 1)
    dozor.cast(pid, 1)
    raises("unhandled_call", dozor.call, pid, 1)
    equal(dozor.info(pid).handled, 3)
    dozor.stop(pid)
  end)

  it("that cannot be sent is not delivered", function()
    local pid = dozor.spawn(probe())
    equal(raises("bad_message", dozor.call, pid, { fn = print }).path, "message.fn")
    equal(raises("bad_message", dozor.cast, pid, print).path, "message")
    equal(raises("bad_message", dozor.send, "nobody", print).path, "message")
    equal({ dozor.info(pid).handled, dozor.info(pid).mailbox }, { 0, 0 })
    dozor.stop(pid)
  end)

  it("for a full mailbox is dropped, or refused if it is a call", function()
    local pid = dozor.spawn(probe(), nil, { mailbox_limit = 10 })
    for _ = 1, 20 do
      dozor.cast(pid, "inc")
    end
    raises("overloaded", dozor.call, pid, "get")
    wait_until(function() return dozor.info(pid).mailbox == 0 end)
    equal(dozor.call(pid, "get"), 10)
    dozor.stop(pid)
  end)

  it("for an unknown name is an error only if it is a call", function()
    dozor.send("nobody", 1)
    dozor.cast("nobody", 1)
    dozor.kill "nobody"
    dozor.stop "nobody"
    equal(dozor.info "nobody", nil)
    local err = raises("noproc", dozor.call, "nobody", 1)
    equal({ err.dest, err.message }, { "nobody", "no process is registered as nobody" })
    equal(raises("noproc", dozor.call, { name = "nobody", node = dozor.node() }, 1).dest.name, "nobody")
  end)
end)

describe("a handler", function()
  it("keeps the state unless it returns a new one", function()
    local pid = dozor.spawn {
      init = function() return "first" end,
      handle_call = function(msg, state) return state, msg.state end,
      handle_cast = function(msg) return msg.state end,
      handle_info = function() return nil end,
    }
    equal(dozor.call(pid, {}), "first")
    equal(dozor.call(pid, { state = "second" }), "first")
    dozor.cast(pid, {})
    equal(dozor.call(pid, {}), "second")
    dozor.cast(pid, { state = "third" })
    dozor.send(pid, 1)
    equal(dozor.call(pid, { state = false }), "third")
    equal(dozor.call(pid, {}), false)
    dozor.stop(pid)
  end)

  it("gets the message, the state and `from`, however many parameters it declares", function()
    local function reply_of(handle_call)
      local pid = dozor.spawn { init = function() return "state" end, handle_call = handle_call }
      local reply = dozor.call(pid, "msg")
      dozor.stop(pid)
      return reply
    end
    equal(reply_of(function(msg) return msg end), "msg")
    equal(reply_of(function(_, state) return state end), "state")
    truthy(reply_of(function(_, _, from) return from end):find "^<ref ")
    equal(reply_of(function(...) return select("#", ...) end), 3)
  end)

  it("that waits finishes before the next call begins", function()
    local me, order = dozor.self(), {}
    local pid = serve(function(msg)
      table.insert(order, "in " .. msg)
      dozor.sleep(2)
      table.insert(order, "out " .. msg)
      return msg
    end)
    for i = 1, 3 do
      dozor.spawn(function() dozor.send(me, dozor.call(pid, i)) end)
    end
    equal({ expect_message(), expect_message(), expect_message() }, { 1, 2, 3 })
    equal(order, { "in 1", "out 1", "in 2", "out 2", "in 3", "out 3" })
    dozor.stop(pid)
  end)

  it("that outlasts a call's timeout does not disturb the next call", function()
    local function handle(msg)
      if msg == "slow" then dozor.receive() end
      dozor.sleep(1)
      return msg
    end
    for _, handle_call in ipairs { handle, function(msg, state, _) return handle(msg), state end } do
      local pid = serve(handle_call)
      for i = 1, 20 do
        equal(dozor.call(pid, i), i)
      end
      equal(raises("timeout", dozor.call, pid, "slow", 10).timeout_ms, 10)
      dozor.send(pid, "go on")
      equal(dozor.call(pid, "next", "infinity"), "next")
      equal(dozor.call(pid, "last", math.huge), "last")
      expect_no_message(0)
      dozor.stop(pid)
    end
  end)

  it("may kill or stop its caller", function()
    local went_on = false
    local pid = serve(function(msg)
      if msg.reason == "killed" then dozor.kill(msg.caller) end
      if msg.reason == "enough" then dozor.stop(msg.caller, "enough", 100) end
      return true
    end)
    for _, reason in ipairs { "killed", "enough" } do
      local caller = dozor.spawn(function()
        dozor.receive()
        dozor.call(pid, { reason = reason, caller = dozor.self() })
        went_on = true
      end, {}, { monitor = true })
      dozor.send(caller, "go")
      equal(expect_message().reason, reason)
      equal({ dozor.alive(caller), dozor.alive(pid), went_on }, { false, true, false })
    end
    dozor.stop(pid)
  end)

  it("may be the start of a long chain of calls", function()
    local chain = { serve(function(n) return n end) }
    for i = 1, 50 do
      chain[i + 1] = serve(function(n) return dozor.call(chain[i], n) + 1 end)
    end
    for i = 1, 3 do
      equal(dozor.call(chain[51], i), i + 50)
    end
    for _, pid in ipairs(chain) do
      dozor.stop(pid)
    end
  end)
end)

describe("a reply", function()
  it("of any size arrives, and so does a large request", function()
    local pid = serve(function(msg) return ("x"):rep(tonumber(msg) or #msg) end)
    for _, size in ipairs { 0, 1, 30, 31, 32, 100, 255, 256, 4096, 70000, 1000000 } do
      equal(#dozor.call(pid, size), size)
    end
    equal(#dozor.call(pid, ("y"):rep(100000)), 100000)
    dozor.stop(pid)
  end)

  it("of any type arrives at a caller that had to wait", function()
    local pid = serve(function(msg)
      dozor.sleep(1)
      return msg
    end)
    for _, value in ipairs { 1, 1.5, true, false, "text", { 1, { a = 2 } }, ("x"):rep(100000) } do
      equal(dozor.call(pid, value), value)
    end
    equal(dozor.call(pid, nil), nil)
    dozor.stop(pid)
  end)

  it("that cannot be sent crashes the handler's process", function()
    local err = raises("call_failed", dozor.call, serve(function() return print end), 1)
    equal({ err.reason.code, err.reason.path }, { "bad_message", "reply" })
  end)

  it("from dozor.reply takes precedence over the handler's result", function()
    local pid = serve(function(_, _, from)
      dozor.reply(from, "first")
      return "second"
    end)
    for _ = 1, 5 do
      equal(dozor.call(pid, 1), "first")
    end
    expect_no_message(0)
    dozor.stop(pid)
  end)

  it("is delivered once, to the matching call", function()
    local froms, got = {}, {}
    local pid = serve(function(i, _, from)
      froms[i] = from
      return dozor.NOREPLY
    end)
    for i = 1, 2 do
      dozor.spawn(function() got[i] = { dozor.call(pid, i), (dozor.receive(0)) } end)
    end
    wait_until(function() return froms[1] and froms[2] end)
    dozor.reply(froms[2], "second")
    dozor.reply(froms[1], "first")
    dozor.reply(froms[1], "again")
    wait_until(function() return got[1] and got[2] end)
    equal(got, { { "first" }, { "second" } })
    equal(raises("bad_message", dozor.reply, froms[1], print).path, "reply")
    dozor.stop(pid)
  end)

  it("is not awaited by a caller that has left while its call was queued", function()
    local froms, callers, left = {}, {}, 0
    local pid = dozor.spawn {
      init = function() return {} end,
      handle_cast = function() dozor.receive "infinity" end,
      handle_call = function(i, _, from)
        if i == "count" then
          local count = 0
          for _, each in ipairs(froms) do count = count + (dozor.is_waiting(each.from) and 1 or 0) end
          return count
        end
        table.insert(froms, { i = i, from = from, was_waiting = dozor.is_waiting(from) })
        return dozor.NOREPLY
      end,
    }
    dozor.cast(pid, "block")
    for i = 1, 300 do -- a third times out, a third is killed, and a third stays
      callers[i] = dozor.spawn(function()
        pcall(dozor.call, pid, i, i % 3 == 0 and 10 or "infinity")
        left = left + 1
      end)
    end
    wait_until(function() return left == 100 end)
    for i = 1, 300, 3 do dozor.kill(callers[i]) end
    wait_until(function() return not dozor.alive(callers[298]) end)

    dozor.send(pid, "go on")
    equal({ dozor.call(pid, "count"), dozor.call(pid, "count"), #froms }, { 100, 100, 300 })
    for _, each in ipairs(froms) do equal(each.was_waiting, each.i % 3 == 2) end
    dozor.kill(pid)
    wait_until(function() return left == 200 end)
  end)

  it("can be deferred with a new state, until the caller times out or the process ends", function()
    local pid = dozor.spawn {
      init = function() return { deferred = 0 } end,
      handle_call = function(msg, state, from)
        if msg == "count" then return state.deferred end
        return dozor.NOREPLY, { deferred = state.deferred + 1, from = from }
      end,
      handle_cast = function(msg, state) dozor.reply(state.from, msg) end,
    }
    local function once_deferred(count, fn)
      dozor.spawn(function()
        wait_until(function() return dozor.call(pid, "count") == count end)
        fn()
      end)
    end
    once_deferred(1, function() dozor.cast(pid, { 1, 2 }) end)
    equal(dozor.call(pid, "later"), { 1, 2 })
    raises("timeout", dozor.call, pid, "never", 10)
    once_deferred(3, function() dozor.kill(pid) end)
    equal(raises("call_failed", dozor.call, pid, "until it ends").reason, "killed")
  end)
end)

describe("the other processes of a worker run", function()
  it("while a process works through a long queue", function()
    local handled, seen = 0, nil
    local busy = dozor.spawn(server { handle_cast = function() handled = handled + 1 end })
    for i = 1, 500 do
      dozor.cast(busy, i)
    end
    dozor.spawn(function() seen = handled end)
    wait_until(function() return handled == 500 end)
    truthy(seen < 500, seen)
    dozor.stop(busy)
  end)

  it("while a process calls in a loop", function()
    local pid = serve(function(msg) return msg end)
    local calls, turns = 0, 0
    local caller = dozor.spawn(function()
      while turns < 100 do
        calls = calls + dozor.call(pid, 1)
      end
    end)
    for i = 1, 100 do
      turns = i
      dozor.send(dozor.self(), i)
      dozor.receive()
      dozor.sleep(0)
    end
    truthy(calls < 100 * 1024, calls)
    wait_for_exit(caller)
    dozor.stop(pid)
  end)

  it("while a process sends in a loop", function()
    local handled, backlog = 0, 0
    local sink = dozor.spawn(server { handle_cast = function() handled = handled + 1 end })
    dozor.spawn(function()
      for sent = 1, 5000 do
        dozor.cast(sink, sent)
        backlog = math.max(backlog, sent - handled)
      end
    end)
    wait_until(function() return handled == 5000 end)
    truthy(backlog < 5000, backlog)
    dozor.stop(sink)
  end)
end)
