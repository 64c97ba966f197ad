local dozor = require "dozor"

describe("json", function()
  it("encodes and decodes plain data", function()
    equal(dozor.json.decode(dozor.json.encode { a = { 1, 2.5, "x", true } }), { a = { 1, 2.5, "x", true } })
    equal(dozor.json.encode(1763847689123), "1763847689123")
    equal(dozor.json.encode(0.1), "0.1")
  end)

  it("NaN and infinity become null, and 64-bit integers become strings", function()
    equal(dozor.json.encode { 0 / 0, math.huge }, "[null,null]")
    equal(dozor.json.encode { n = 9007199254740993LL }, '{"n":"9007199254740993"}')
  end)

  it("lists with holes become arrays with nulls", function()
    equal(dozor.json.encode { 1, nil, 3 }, "[1,null,3]")
  end)

  it("a value that JSON cannot represent is an error", function()
    truthy(not pcall(dozor.json.encode, { print }))
  end)
end)

describe("log", function()
  it("accepts a message and fields of any type", function()
    dozor.log.debug("debug line", { pid = dozor.self(), t = {}, n = 1 })
    raises("bad_argument", dozor.log.error, "text", 5)
  end)
end)

describe_in_real_time("uv", function()
  it("a timer's callback runs as the process that created it", function()
    local timer = dozor.uv.new_timer()
    local me, seen = dozor.self(), nil
    timer:start(1, 0, function()
      seen = dozor.self()
      dozor.send(me, "tick")
    end)
    equal(expect_message(), "tick")
    equal(seen, me)
    timer:close()
  end)

  it("await waits for a callback", function()
    local stat = dozor.await(function(done)
      dozor.uv.fs_stat("/", function(err, result) done(err == nil and result.type) end)
    end)
    equal(stat, "directory")
  end)

  it("a callback may not wait", function()
    local timer = dozor.uv.new_timer()
    local code = dozor.await(function(done)
      timer:start(1, 0, function()
        local _, err = pcall(dozor.sleep, 1)
        done(err.code)
      end)
    end)
    equal(code, "cannot_wait")
    timer:close()
  end)

  it("an error in a callback ends the process, and its handles close with it", function()
    local timer
    local pid, ref = dozor.spawn(function()
      timer = dozor.uv.new_timer()
      timer:start(1, 1, function() error("in a callback") end)
      dozor.receive("infinity")
    end, {}, { monitor = true })
    local down = expect_message()
    equal({ down.pid, down.ref }, { pid, ref })
    contains(down.reason.message, "in a callback")
    truthy(dozor.uv.is_closing(timer))
  end)

  it("refuses a handle that has closed with its process", function()
    local uv, made = dozor.uv, {}
    local _, ref = dozor.spawn(function()
      for _, kind in ipairs { "tcp", "pipe", "udp", "idle", "signal", "fs_poll" } do made[kind] = uv["new_" .. kind]() end
    end, {}, { monitor = true })
    truthy(dozor.receive(10000, function(msg) return type(msg) == "table" and msg.ref == ref end))
    local function refused(ok, _, code) equal({ ok or false, code }, { false, "EINVAL" }) end
    refused(made.tcp:connect("127.0.0.1", 1, error))
    refused(uv.pipe_connect(made.pipe, "nowhere", error))
    refused(made.udp:send("x", "127.0.0.1", 1, error))
    refused(made.idle:start(error))
    refused(made.signal:start("sigusr1", error))
    refused(made.fs_poll:start(".", 1, error))
    equal(made.signal:stop(), 0)
  end)

  it("handles close when their process is killed", function()
    local timer, ticks = nil, 0
    local pid = dozor.spawn(function()
      timer = dozor.uv.new_timer()
      timer:start(1, 1, function() ticks = ticks + 1 end)
      dozor.receive("infinity")
    end)
    wait_until(function() return ticks > 2 end)
    dozor.kill(pid)
    wait_until(function() return dozor.uv.is_closing(timer) end)
    local stopped_at = ticks
    dozor.sleep(10)
    equal(ticks, stopped_at)
  end)

  it("sockets work between two processes", function()
    local uv = dozor.uv
    local server = uv.new_tcp()
    server:bind("127.0.0.1", 0)
    server:listen(8, function()
      local client = uv.new_tcp()
      server:accept(client)
      client:read_start(function(_, data)
        if data then client:write(data:upper()) else client:close() end
      end)
    end)
    local port = server:getsockname().port
    local answer = dozor.await(function(done)
      local socket = uv.new_tcp()
      socket:connect("127.0.0.1", port, function()
        socket:read_start(function(_, data)
          socket:close()
          done(data)
        end)
        socket:write("hello")
      end)
    end, 3000)
    equal(answer, "HELLO")
    server:close()
  end)

  -- Returns the state of an OS process, such as "Z" or "S", or nil if the process no longer exists.
  local function state_of(program)
    local file = io.open("/proc/" .. program .. "/stat")
    local state = file and file:read("*a"):match("%) (%a)")
    if file then file:close() end
    return state
  end

  it("a program ends with the process that started it and leaves no zombie, unless it is detached", function()
    local me = dozor.self()
    local function start(options)
      local pid = dozor.spawn(function()
        for _, on_exit in ipairs { function() end, false } do
          local handle, program = dozor.uv.spawn("sleep", options, on_exit or nil)
          truthy(handle, program)
          dozor.send(me, program)
        end
        dozor.receive()
      end)
      local programs = { expect_message(), expect_message() }
      dozor.kill(pid)
      return programs
    end
    for _, program in ipairs(start { args = { "100" } }) do
      wait_until(function() return state_of(program) == nil end)
    end
    for _, program in ipairs(start { args = { "100" }, detached = true }) do
      truthy(state_of(program))
      dozor.uv.kill(program, "sigkill")
      wait_until(function() return state_of(program) == nil end)
    end
  end)

  it("a timer started late in a long turn counts from its own start", function()
    local uv = dozor.uv
    local t = dozor.now()
    while dozor.now() - t < 100 do end
    local timer, began = uv.new_timer(), uv.hrtime()
    dozor.await(function(done) timer:start(50, 0, done) end)
    truthy((uv.hrtime() - began) / 1e6 >= 49)
    timer:close()
  end)

  it("terminate can wait for a callback", function()
    local seen
    local pid = dozor.spawn(server { terminate = function()
      local timer = dozor.uv.new_timer()
      seen = dozor.await(function(done) timer:start(1, 0, function() done "called" end) end, 5000)
    end })
    dozor.stop(pid)
    equal(seen, "called")
  end)

  it("a callback cannot resume a coroutine in which its process waits", function()
    local seen
    local wrapped = coroutine.wrap(function() dozor.sleep(30) return "slept" end)
    local co = coroutine.create(function() return wrapped() end)
    local timer = dozor.uv.new_timer()
    timer:start(1, 0, function() seen = { coroutine.resume(co), select(2, coroutine.resume(co)), (pcall(wrapped)) } end)
    equal({ coroutine.resume(co) }, { true, "slept" })
    equal(seen, { false, "cannot resume non-suspended coroutine", false })
    timer:close()
  end)

  it("is what require \"luv\" gives", function()
    equal(require "luv" == dozor.uv, true)
  end)

  it("functions that would take over the event loop raise an error that names the alternative", function()
    for _, name in ipairs { "run", "stop", "walk", "loop_close" } do
      contains(raises("bad_argument", dozor.uv[name]).message, "uv." .. name .. ": remove this call; dozor runs the event loop")
    end
  end)
end)

describe("cluster functions without a cluster", function()
  it("report only the local node", function()
    equal(dozor.node(), "local@127.0.0.1:0")
    equal(dozor.cluster.status(), "stopped")
    local nodes = dozor.cluster.nodes()
    equal(#nodes, 1)
    equal(nodes[1].id, dozor.node())
    equal(dozor.cluster.node("nobody@127.0.0.1:1"), nil)
    dozor.cluster.stop()
  end)

  it("refuse a bad config", function()
    raises("bad_argument", dozor.cluster.start)
    raises("invalid_config", dozor.cluster.start, { node_name = "a", port = 14399, seed = {} })
  end)
end)
