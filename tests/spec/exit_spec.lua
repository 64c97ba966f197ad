--- exit_spec.lua - how a process ends: the reason that an error becomes, terminate, exit and stop.

local dozor = require "dozor"

--- Runs `fn` as a process, and returns its exit reason.
local function reason_of(fn)
  local _, ref = dozor.spawn(fn, {}, { monitor = true })
  local down = expect_message()
  equal(down.ref, ref)
  return down.reason
end

local function reason_for(value)
  return reason_of(function() error(value, 0) end)
end

describe("a raised value", function()
  it("that is not a table becomes the message of the reason", function()
    expect_crashes { "text", "42", "error object" }
    local reason = reason_for "text"
    equal({ reason.code, reason.message }, { "error", "text" })
    contains(reason.traceback, "stack traceback")
    equal(reason_for(42).message, "42")
    equal(reason_for(nil).message, "(error object is a nil value)")
    equal(reason_for(true).message, "(error object is a boolean value)")
  end)

  it("that is a table without a code gets the code `error` and a message", function()
    expect_crashes { "{ a = 1 }", "code = 404", "9007199254740992", "list", "x = 1", "fn = ", "self = " }
    equal(reason_for({ a = 1 }).message, "{ a = 1 }")
    equal(reason_for({ "x", code = 404, deep = { { 1 } } }).message, '{ "x", code = 404, deep = { { ... } } }')
    equal(reason_for({ 0.1 + 0.2, [2 ^ 53] = 1 }).message, "{ 0.30000000000000004, [9007199254740992] = 1 }")
    equal(reason_for(2 ^ 53).message, "9007199254740992")
    local reason = reason_for { "list" }
    equal({ reason.code, reason[1] }, { "error", "list" })
    reason = reason_for(setmetatable({ x = 1 }, { __index = { code = "inherited" } }))
    equal({ reason.code, reason.x }, { "error", 1 })
    equal(type(reason_for({ fn = print }).fn), "string")
    local cycle = {}
    cycle.self = cycle
    equal(type(reason_for(cycle)), "table")
  end)

  it("that is a table with a code keeps its own traceback, and gets no message", function()
    expect_crashes { "mine" }
    equal(reason_for({ code = "mine", a = 1 }).message, nil)
    equal(reason_for { code = "mine", traceback = "own" }, { code = "mine", traceback = "own" })
  end)

  it("that has __tostring is described by it, if that yields a string", function()
    expect_crashes { "own text", "kept", "x = 2", "{}", "xxxx" }
    local function object(fields, text) return reason_for(setmetatable(fields, { __tostring = text })) end
    local reason = object({ x = 1 }, function(self) return "own text " .. self.x end)
    equal({ reason.code, reason.message, reason.x }, { "error", "own text 1", 1 })
    equal(object({ message = "kept" }, function() return "other" end).message, "kept")
    reason = object({ x = 2 }, function() error "again" end)
    equal({ reason.message, reason.x }, { "{ x = 2 }", 2 })
    equal(object({}, function() return 5 end).message, "{}")
    equal(#object({}, function() return ("x"):rep(2 ^ 25) end).message, 4096)
  end)

  it("that is too large keeps its code and the start of its message", function()
    expect_crashes { "big", "too large" }
    local blob = ("x"):rep(17 * 2 ^ 20)
    local reason = reason_for { code = "big", message = ("m"):rep(5000), blob = blob }
    equal({ reason.code, #reason.message, reason.blob }, { "big", 4096 })
    reason = reason_for { blob = blob }
    equal({ reason.code, reason.message }, { "error", "the error is too large for an exit reason" })
    contains(reason.traceback, "stack traceback")
  end)

  it("becomes the reason of a behaviour in the same way", function()
    expect_crashes { "odd", "42", "error object" }
    local function crash(value)
      dozor.cast(dozor.spawn(server { handle_cast = function() error(value) end }, {}, { monitor = true }), 1)
      return expect_message().reason
    end
    local reason = crash { code = "odd", n = 7, fn = print }
    equal(
      { reason.code, reason.n, type(reason.fn), type(reason.traceback) },
      { "odd", 7, "string", "string" }
    )
    truthy(crash(42).message:find "42$")
    equal(crash(nil).code, "error")
  end)
end)

describe("terminate", function()
  it("gets the state of the last callback that returned", function()
    expect_crashes { "assertion failed" }
    local me = dozor.self()
    local pid = dozor.spawn {
      init = function() return "first" end,
      handle_cast = function(msg) return assert(msg) end,
      terminate = function(_, state) dozor.send(me, state) end,
    }
    dozor.cast(pid, "second")
    dozor.cast(pid, false)
    equal(expect_message(), "second")
  end)

  it("runs after a crash, before the caller and the monitors are notified", function()
    local me = dozor.self()
    local pid, ref = dozor.spawn(
      probe { terminate = function(reason, state) dozor.send(me, { reason.code, state.count }) end },
      {},
      { monitor = true }
    )
    dozor.cast(pid, "inc")
    local err = raises("call_failed", dozor.call, pid, { "fail", "boom" })
    equal(err.reason.code, "error")
    contains(err.reason.traceback, "stack traceback")
    contains(err, "boom")
    equal(dozor.receive(0), { "error", 1 })
    local down = dozor.receive(0)
    equal({ down.type, down.ref, down.pid, down.reason.code }, { "down", ref, pid, "error" })
    equal(dozor.alive(pid), false)
    raises("noproc", dozor.call, pid, "get")
  end)

  it("cannot change the reason with an error or an exit", function()
    expect_crashes { "first", "second" }
    local function start(terminate)
      local behavior = server { handle_cast = function() error { code = "first" } end, terminate = terminate }
      return (dozor.spawn(behavior, {}, { monitor = true }))
    end
    for _, terminate in ipairs { function() error "second" end, function() dozor.exit "second" end } do
      dozor.stop(start(terminate))
      equal(expect_message().reason, "normal")
      dozor.stop(start(terminate), "first")
      equal(expect_message().reason, "first")
      dozor.cast(start(terminate), 1)
      equal(expect_message().reason.code, "first")
    end
  end)

  it("may wait, and stop returns only after it has finished", function()
    local me = dozor.self()
    local behavior = {
      init = function() return "state" end,
      terminate = function(reason, state)
        dozor.sleep(5)
        dozor.send(me, { reason, state })
      end,
    }
    dozor.stop(dozor.spawn(behavior))
    equal(dozor.receive(0), { "normal", "state" })
    dozor.stop(dozor.spawn(behavior), "shutdown")
    equal(dozor.receive(0), { "shutdown", "state" })
  end)

  it("is not resumed after a kill", function()
    local me, resume = dozor.self(), nil
    local pid = dozor.spawn(server {
      terminate = function()
        dozor.await(function(done) resume = done end)
        dozor.send(me, "resumed")
      end,
    })
    dozor.monitor(pid)
    dozor.spawn(function() pcall(dozor.stop, pid) end)
    wait_until(function() return resume end)
    dozor.kill(pid)
    equal(dozor.receive(0).type, "down")
    resume()
    expect_no_message()
  end)
end)

describe("exit", function()
  it("cannot be caught in a loop, a coroutine or a C function", function()
    local went_on = false
    local function attempt(fn)
      return reason_of(function()
        fn()
        went_on = true
      end)
    end
    local function in_loop()
      while true do
        pcall(dozor.exit, "loop")
      end
    end
    equal(attempt(in_loop), "loop")
    equal(attempt(function() coroutine.wrap(pcall)(dozor.exit, "coroutine") end), "coroutine")
    equal(
      attempt(function()
        pcall(table.sort, { 1, 2, 3 }, function() dozor.exit "sort" end)
      end),
      "sort"
    )
    equal(attempt(function() pcall(dozor.kill, dozor.self()) end), "killed")
    equal(went_on, false)
  end)

  it("leaves the process's locals to the closures that outlive it", function()
    local getters = {}
    for i = 1, 10 do
      reason_of(function()
        local own = { i }
        getters[i] = function() return own end
        dozor.exit()
      end)
    end
    collectgarbage()
    for i, get in ipairs(getters) do
      equal(get(), { i })
    end
  end)

  it("does not pass on a coroutine that the process has obtained or has given other globals", function()
    local function look() return coroutine.running(), getfenv(0) end
    local first, second, globals
    reason_of(function()
      first = look()
      dozor.exit()
    end)
    reason_of(function() second = look() end)
    equal(first == second, false)

    reason_of(function()
      setfenv(0, {})
      dozor.exit()
    end)
    reason_of(function() globals = select(2, look()) end)
    equal(globals == _G, true)
  end)

  it("is finished before the next ready process runs", function()
    local order = {}
    local behavior = server {
      handle_cast = function(name)
        table.insert(order, name)
        dozor.exit()
      end,
      terminate = function() table.insert(order, "terminate") end,
    }
    local a, b = dozor.spawn(behavior), dozor.spawn(behavior, {}, { monitor = true })
    dozor.cast(a, "a")
    dozor.cast(b, "b")
    expect_message()
    equal(order, { "a", "terminate", "b", "terminate" })
  end)

  it("passes its reason on unchanged, to monitors and to the caller", function()
    equal(reason_of(function() dozor.exit() end), "normal")
    equal(reason_of(function() dozor.exit { code = "shutdown", x = 1 } end), { code = "shutdown", x = 1 })
    local pid = dozor.spawn(server { handle_call = function() dozor.exit "bye" end }, {}, { monitor = true })
    equal(raises("call_failed", dozor.call, pid, 1).reason, "bye")
    equal(expect_message().reason, "bye")
  end)

  it("raises an error for a reason that cannot be sent, and the process goes on", function()
    equal(raises("bad_message", dozor.exit, { fn = print }).path, "reason.fn")
    equal(dozor.alive(dozor.self()), true)
  end)
end)

describe("stop", function()
  it("of the calling process is an exit", function()
    equal(reason_of(function() dozor.stop(dozor.self(), "enough") end), "enough")
    local function stop_by_name()
      dozor.register "me"
      dozor.stop "me"
      error "the process went on"
    end
    equal(reason_of(stop_by_name), "normal")
  end)

  it("ends a process with the reason `killed` after the timeout", function()
    local pid = dozor.spawn(
      server { terminate = function() dozor.sleep "infinity" end },
      {},
      { monitor = true }
    )
    dozor.stop(pid, "normal", 20)
    equal(dozor.receive(0).reason, "killed")
  end)
end)
