--- uv_spec.lua - luv on a worker's loop: which process a callback runs as, and what closes with a process.

local dozor = require "dozor"
local uv = dozor.uv

describe("luv", function()
  it("is one module under three names, without the functions that control the loop", function()
    truthy(require "luv" == uv and require "dozor.uv" == uv)
    for _, name in ipairs { "run", "stop", "walk", "loop_close", "loop_configure" } do
      raises("bad_argument", uv[name])
    end
    truthy(uv.hrtime() > 0)
    equal(uv.fs_stat("/").type, "directory")
  end)

  it("reports its errors as it does outside dozor", function()
    local stat, message = uv.fs_stat "/nowhere at all"
    equal(stat, nil)
    contains(message, "ENOENT")
    contains(select(2, pcall(uv.fs_stat)), "bad argument")
    local timer = uv.new_timer()
    equal(pcall(timer.start, timer, "x"), false)
    timer:close()
  end)
end)

describe("a callback", function()
  it("runs as the process that passed it, and may not wait", function()
    local idle = uv.new_idle()
    idle:start(function()
      idle:close()
      dozor.send(dozor.self(), { dozor.self(), select(2, pcall(dozor.sleep, 1)).code })
    end)
    equal(expect_message(), { dozor.self(), "cannot_wait" })
  end)

  for _, case in ipairs { { delay_ms = 0, work_ms = 0 }, { delay_ms = 1, work_ms = 3 } } do
    it(("that restarts its timer after %d ms lets the processes run"):format(case.delay_ms), function()
      local calls, last_ms = 0, 0
      for _, timer in ipairs { uv.new_timer(), uv.new_timer() } do
        local function poll()
          calls = calls + 1
          truthy(uv.now() >= last_ms, "a clock that does not go back")
          if case.work_ms > 0 then uv.sleep(case.work_ms) end
          timer:start(case.delay_ms, 0, poll)
          last_ms = uv.now()
        end
        poll()
      end
      wait_until(function() return calls > 20 end)
    end)
  end

  it("can end an await", function()
    local err, stat = dozor.await(function(done) uv.fs_stat("/", done) end, 5000)
    equal({ err, stat.type }, { nil, "directory" })
  end)
end)

it("handles close with the process that created them", function()
  local timers = {}
  local pid = dozor.spawn(server {
    init = function()
      for i = 1, 5 do
        timers[i] = uv.new_timer()
        timers[i]:start(1e6, 0, function() end)
      end
      timers[5]:close()
    end,
  })
  local mine = uv.new_timer()
  for i = 1, 4 do
    equal(timers[i]:is_closing(), false)
  end
  dozor.kill(pid)
  for i = 1, 4 do
    equal(timers[i]:is_closing(), true)
  end
  equal(mine:is_closing(), false)
  mine:close()
end)

describe("libuv does not abort the program", function()
  local function open_pipe(fd)
    local pipe = uv.new_pipe()
    assert(pipe:open(fd))
    return pipe
  end

  it("for an empty list, which a stream treats as an empty string", function()
    local fds = uv.socketpair()
    local writer, reader = open_pipe(fds[1]), open_pipe(fds[2])
    equal(dozor.await(function(done) writer:write({}, done) end, 5000), nil)
    truthy(uv.write(writer, {}))
    equal(writer:try_write {}, 0)
    equal(select(3, writer:write2({}, reader)), "EINVAL")
    equal(select(3, uv.try_write2(writer, {}, reader)), nil)
    contains(raises("bad_argument", writer.write, writer, { line = "x" }), "a list of strings")

    writer:write { "a", "b" }
    equal(select(2, dozor.await(function(done) reader:read_start(done) end, 5000)), "ab")
  end)

  it("for an empty list, which is an empty datagram", function()
    local udp = uv.new_udp()
    assert(udp:bind("127.0.0.1", 0))
    local port = udp:getsockname().port
    equal(udp:try_send({}, "127.0.0.1", port), 0)
    equal(dozor.await(function(done) uv.udp_send(udp, {}, "127.0.0.1", port, done) end, 5000), nil)
    equal(select(2, dozor.await(function(done) udp:recv_start(done) end, 5000)), "")
  end)

  it("for a pipe that reads a file", function()
    for _, path in ipairs { "/dev/null", ROOT .. "README.md", ROOT .. "docs" } do
      local pipe = open_pipe(assert(uv.fs_open(path, "r", 0)))
      contains(select(2, pipe:read_start(print)), "use fs_read")
    end
  end)

  it("for a listener that listens again or connects", function()
    local listener = uv.new_tcp()
    assert(listener:bind("127.0.0.1", 0))
    assert(listener:listen(8, print))
    contains(select(2, listener:listen(8, print)), "already listening")
    contains(select(2, uv.tcp_connect(listener, "127.0.0.1", 9, print)), "is listening")
  end)

  it("for a closed pipe that is given to a program", function()
    local pipe = uv.new_pipe()
    pipe:close()
    contains(select(2, uv.spawn("true", { stdio = { nil, pipe } })), "a handle in stdio is closed")
  end)

  it("for a closed socket that joins a multicast group", function()
    local udp = uv.new_udp()
    udp:close()
    contains(select(2, udp:set_membership("239.255.0.1", "127.0.0.1", "join")), "the handle is closed")
  end)
end)
