--- sockets_spec.lua - LuaSocket and LuaSec suspend only the calling process. Both ends of a connection run on
--- one worker here, so any operation that blocked would never end.

local dozor = require "dozor"
local peers = require "peers"
local socket = require "socket"
local ssl = require "ssl"

local function listen()
  local server = assert(socket.bind("127.0.0.1", 0, 128))
  return server, tonumber((select(2, server:getsockname())))
end

local function pair()
  local server, port = listen()
  local client = assert(socket.connect("127.0.0.1", port))
  local accepted = assert(server:accept())
  server:close()
  return client, accepted
end

local function tls_pair()
  local cert, key = peers.certificate(peers.folder(), "server")
  local client, accepted = pair()
  client = assert(ssl.wrap(client, { mode = "client", protocol = "any", verify = "peer", cafile = cert }))
  accepted = assert(ssl.wrap(accepted, { mode = "server", protocol = "any", certificate = cert, key = key }))
  equal(
    peers.together { function() return client:dohandshake() end, function() return accepted:dohandshake() end },
    { true, true }
  )
  return client, accepted
end

--- Runs `fn` in another process, after the calling process has begun to wait.
local function meanwhile(fn)
  return dozor.spawn(function()
    dozor.sleep(5)
    fn()
  end, {}, { link = true })
end

--- Starts a process, and returns when `fn` has begun to wait. The returned table receives the results of `fn`.
local function waiting(fn)
  local results, has_begun = {}, false
  local pid = dozor.spawn(function()
    has_begun = true
    results[1] = { fn() }
  end)
  wait_until(function() return has_begun and dozor.info(pid).status == "waiting" end)
  return pid, results
end

it("a TLS socket whose peer has died just after its request reports that it is closed", function()
  local client, accepted = tls_pair()
  client:send "request\n"
  require("ffi").C.dozor_shutdown(client:getfd(), 1) -- ends the output without TLS's closing alert
  equal(accepted:receive(), "request")
  equal({ accepted:send "response" }, { nil, "closed", 0 })
  equal(accepted:receive(), nil)
  equal({ accepted:receive() }, { nil, "closed", "" })
end)

for name, make in pairs { TCP = pair, TLS = tls_pair } do
  local TIMEOUT = name == "TLS" and "wantread" or "timeout"

  describe(name, function()
    it("receives with LuaSocket's patterns, across packets", function()
      local a, b = make()
      meanwhile(function()
        for _, piece in ipairs { "on", "e\r", "\n\ntw\ro\n12", "345re", "st" } do
          b:send(piece)
          socket.sleep(0.002)
        end
        b:close()
      end)
      equal({ a:receive(), a:receive "*l", a:receive("*l", "> ") }, { "one", "", "> two" })
      equal({ a:receive(0), a:receive(1, "long"), a:receive(7, "ab") }, { "", "long", "ab12345" })
      equal({ a:dirty(), (a:getstats()) }, { true, 16 })
      equal({ a:receive "*a" }, { "rest" })
      equal({ a:receive "*a" }, { nil, "closed", "" })
      contains(select(2, pcall(a.receive, a, "*x")), "invalid receive pattern")
    end)

    it("receives 0 bytes only once there is input, and otherwise reports why not", function()
      local a, b = make()
      a:settimeout(0)
      equal({ a:receive(0) }, { nil, TIMEOUT, "" })
      a:settimeout(nil)
      b:send "x"
      b:close()
      equal({ a:receive(0), (a:receive(1)) }, { "", "x" })
      equal({ a:receive(0) }, { nil, "closed", "" })
      equal({ b:receive(0) }, { nil, "closed", "" })
    end)

    it("returns partial results after a timeout and at the end", function()
      local a, b = make()
      b:send "par"
      socket.select { a }
      wait_until(function()
        a:settimeout(0)
        return select(3, a:receive(9)) == "par"
      end)
      a:settimeout(0.02)
      local began = dozor.now()
      equal({ a:receive(9, "par") }, { nil, TIMEOUT, "par" })
      truthy(dozor.now() - began >= 19, "the whole timeout")
      a:settimeout(nil)
      b:send "tial"
      b:close()
      equal({ a:receive("*l", "par") }, { nil, "closed", "partial" })
    end)

    it("sends more than the buffers hold, and ranges", function()
      local a, b = make()
      local data = ("0123456789abcdef"):rep(2 ^ 19)
      local results =
        peers.together { function() return a:send(data) end, function() return b:receive(#data) == data end }
      equal(results, { #data, true })
      equal(
        { a:send("abcdef", 2, 3), a:send("abcdef", -2), a:send("abc", 3, 1), a:send "", (a:send(42)) },
        { 3, 6, 2, 0, 2 }
      )
      equal(b:receive(6), "bcef42")
    end)

    it("reports how much was sent to a peer that does not read, and closes immediately", function()
      local a, b = make()
      a:settimeout(0.05)
      local sent, err, last = a:send(("x"):rep(2 ^ 25))
      equal({ sent, err }, { nil, name == "TLS" and "wantwrite" or "timeout" })
      truthy(last > 0 and last < 2 ^ 25, "a part")
      a:close()
      b:close()
    end)
  end)
end

describe("timeouts", function()
  local function trickle(block, total)
    local client = assert(socket.connect("127.0.0.1", (peers.endless("", "x", 5))))
    client:send "go"
    client:settimeout(block)
    client:settimeout(total, "t")
    equal({ client:gettimeout() }, { block or -1, total or -1 })
    return client:receive(40)
  end

  it("end an operation that a trickle keeps going", function()
    equal(select(2, trickle(nil, 0.05)), "timeout")
    equal(select(2, trickle(0.05, nil)), "timeout")
    equal(select(2, trickle(5, 0.05)), "timeout")
    equal(trickle(5, 20), ("x"):rep(40))
  end)

  it("apply to accept, connect and the handshake", function()
    local server = assert(socket.bind("127.0.0.1", 0, 0))
    local port = select(2, server:getsockname())
    server:settimeout(0.01)
    equal({ server:accept() }, { nil, "timeout" })
    local queued =
      assert(ssl.wrap(assert(socket.connect("127.0.0.1", port)), { mode = "client", protocol = "any" }))
    queued:settimeout(0.01)
    equal({ queued:dohandshake() }, { false, "wantread" })
    local late = socket.tcp() -- the backlog is full
    late:settimeout(0.02)
    equal({ late:connect("127.0.0.1", port) }, { nil, "timeout" })
  end)
end)

describe("the rest of LuaSocket", function()
  it("connects to each address of a name", function()
    local server, port = listen()
    local client = socket.tcp()
    equal({ client:connect("localhost", port) }, { 1 })
    equal({ client:getpeername() }, { "127.0.0.1", port, "inet" })
    client:send "hello\n"
    equal(server:accept():receive(), "hello")
    equal({ socket.connect("localhost", peers.closed_port()) }, { nil, "connection refused" })
  end)

  it("resolves names", function()
    local ip, info = socket.dns.toip "localhost"
    equal({ ip, info.ip[1] }, { "127.0.0.1", "127.0.0.1" })
    contains(socket.dns.tohostname "127.0.0.1", "localhost")
    contains(socket.dns.getnameinfo("127.0.0.1")[1], "localhost")
    equal(socket.dns.getaddrinfo "127.1", { { family = "inet", addr = "127.0.0.1" } })
    equal({ socket.dns.toip "" }, { nil, "host not found" })
    equal({ socket.connect("", 80) }, { nil, "host or service not provided, or not known" })
  end)

  it("waits for datagrams", function()
    local a, b = socket.udp4(), socket.udp()
    assert(a:setsockname("localhost", 0))
    meanwhile(function()
      assert(b:setpeername(a:getsockname()))
      b:send "ping"
    end)
    local data, ip, port = a:receivefrom()
    meanwhile(function() a:sendto("pong", ip, port) end)
    equal({ data, b:receive() }, { "ping", "pong" })
    b:settimeout(0.01)
    equal({ b:receive() }, { nil, "timeout" })
  end)

  it("waits on Unix sockets", function()
    local unix, path = require "socket.unix", peers.folder() .. "/socket"
    local server = unix.stream()
    assert(server:bind(path) and server:listen())
    meanwhile(function()
      local client = unix()
      assert(client:connect(path))
      socket.sleep(0.005)
      client:send "over\n"
    end)
    equal(server:accept():receive "*a", "over\n")
  end)

  it("selects", function()
    local a, b = pair()
    local c = pair()
    equal({ socket.select({ a, c }, nil, 0.01) }, { {}, {}, "timeout" })
    equal({ socket.select({ a }, { a }) }, { {}, { a, [a] = 1 } })
    meanwhile(function() b:send "1\n2\n" end)
    equal({ socket.select { c, a } }, { { a, [a] = 1 }, {} })
    a:receive()
    equal(socket.select({ a })[1], a) -- the second line is only in LuaSocket's buffer
    equal(select(3, socket.select(nil, nil, 0.001)), "timeout")
  end)

  it("waits inside protect and the finalizer of try", function()
    local try = socket.newtry(function() dozor.sleep(1) end)
    equal({ socket.protect(function() return try(1, 2), try(nil, "why") end)() }, { nil, "why" })
    equal(select(2, pcall(socket.protect(function() error("other", 0) end))), "other")
  end)

  it("waits inside a process's own coroutines, and blocks where Lua cannot wait", function()
    local a, b = pair()
    meanwhile(function() b:send "1\n" end)
    equal(coroutine.wrap(function() return a:receive() end)(), "1")
    a:settimeout(0.01)
    local function late() return select(2, a:receive()) end
    equal(("x"):gsub("x", late), "timeout")
    equal(("x"):gsub("x", function() return coroutine.wrap(late)() end), "timeout")
    local _, port = listen()
    equal(("x"):gsub("x", function() return tostring(socket.connect("localhost", port):send "") end), "0")
  end)
end)

describe("a socket", function()
  it("closes with the process that opened it", function()
    local port, counts = peers.silent()
    local before, kept = peers.sockets(), {}
    for i = 1, 20 do
      dozor.kill((waiting(function()
        kept[i] = assert(socket.connect("localhost", port))
        if i % 2 == 0 then kept[i] = ssl.wrap(kept[i], { mode = "client", protocol = "any" }) end
        return i % 2 == 0 and kept[i]:dohandshake() or kept[i]:receive()
      end)))
    end
    wait_until(function() return counts.closed == counts.opened and peers.sockets() <= before end)
  end)

  it("closes when a process ends while it waits on it", function()
    local a, b = pair()
    dozor.kill((waiting(function() return a:receive() end)))
    equal(select(2, a:receive()), "closed")
    equal(select(2, b:receive()), "closed")
  end)

  it("can be used by several processes, but only by one at a time", function()
    local a, b = pair()
    local _, results = waiting(function() return a:receive() end)
    contains(raises("socket_busy", a.send, a, "x").message, '"pool"')
    raises("socket_busy", socket.select, { a })
    b:send "one\ntwo\n"
    wait_until(function() return results[1] end)
    equal({ results[1][1], a:receive() }, { "one", "two" })
    equal(a:send "still open", 10)
  end)

  it("that never has to wait can be shared freely", function()
    local udp, senders = socket.udp4(), {}
    assert(udp:setsockname("127.0.0.1", 0))
    local ip, port = udp:getsockname()
    for i = 1, 3 do
      senders[i] = function()
        for _ = 1, 100 do
          assert(udp:sendto("metric", ip, port))
        end
        return true
      end
    end
    equal(peers.together(senders), { true, true, true })
  end)

  it("that is closed wakes the process that waits on it", function()
    local a = pair()
    local _, results = waiting(function() return a:receive() end)
    a:close()
    equal(wait_until(function() return results[1] end), { nil, "closed", "" })
  end)

  it("reports a reset", function()
    local client = assert(socket.connect("127.0.0.1", (peers.resetting())))
    client:send "x"
    equal({ client:receive() }, { nil, "closed", "" })
  end)

  it("whose peer sends endlessly lets other processes run, and times out", function()
    local server, port = listen()
    peers.program({ "bash", "-c", "echo up; exec cat /dev/zero >/dev/tcp/127.0.0.1/" .. port }, "up")
    local client, turns = server:accept(), 0
    local neighbour = dozor.spawn(function()
      while true do
        dozor.sleep(0)
        turns = turns + 1
      end
    end)
    equal({ client:receive "*l" }, { nil, "received more than 256 MB without a terminator", "" })
    dozor.kill(neighbour)
    truthy(turns >= 250, "a turn for each megabyte")
  end)

  it("whose peer sends endless short lines lets other processes run between them", function()
    local server, port = listen()
    peers.program({ "bash", "-c", "echo up; exec yes >/dev/tcp/127.0.0.1/" .. port }, "up")
    local client, turns = server:accept(), 0
    local neighbour = dozor.spawn(function()
      while true do
        dozor.sleep(0)
        turns = turns + 1
      end
    end)
    for _ = 1, 30000 do assert(client:receive()) end
    dozor.kill(neighbour)
    truthy(turns >= 30, "a turn for each thousand lines")
  end)
end)

describe("libraries work unchanged", function()
  it("socket.http", function()
    local pending = {}
    local port = peers.tcp(function(connection, bytes)
      if not (bytes and bytes:find "\r\n\r\n") then return end
      pending[#pending + 1] = connection
      for i = 1, #pending == 2 and 2 or 0 do -- no response until both requests have arrived
        pending[i]:write "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
      end
    end)
    local function get() return require("socket.http").request("http://localhost:" .. port) end
    equal(peers.together { get, get }, { "ok", "ok" })
  end)

  it("ssl.https, which refuses a wrong certificate", function()
    local folder = peers.folder()
    local cert, key = peers.certificate(folder, "server")
    local url, https = "https://localhost:" .. peers.https(cert, key), require "ssl.https"
    equal(select(2, https.request { url = url, verify = "peer", cafile = cert }), 200)
    local other = peers.certificate(folder, "other")
    equal(
      { https.request { url = url, verify = "peer", cafile = other } },
      { nil, "certificate verify failed" }
    )
  end)

  it("socket.smtp", function()
    local seen, replies = "", { DATA = "354 go on\r\n", QUIT = "221 bye\r\n" }
    local port = peers.tcp(function(connection, bytes) -- on this worker, so a client that blocks gets no reply
      if not bytes then return end
      seen = seen .. bytes
      local is_in_message = seen:find "DATA\r\n." and not seen:find "\r\n%.\r\n"
      if not is_in_message then connection:write(replies[bytes:sub(1, 4)] or "250 ok\r\n") end
    end, function(connection) connection:write "220 ready\r\n" end)
    local smtp = require "socket.smtp"
    local source = smtp.message { headers = { subject = "tea" }, body = "It is ready." }
    equal(smtp.send { from = "<a@example.org>", rcpt = "<b@example.org>", server = "localhost", port = port, source = source }, 1)
    contains(seen, "It is ready.")
  end)

  it("lua-redis", function()
    local redis, port = require "redis", peers.redis()
    local function pop() return redis.connect("127.0.0.1", port):blpop("jobs", 0)[2] end
    local function push()
      local client = redis.connect("localhost", port)
      wait_until(function() return tonumber(client:info().clients.blocked_clients) == 2 end)
      return client:rpush("jobs", "job", "job")
    end
    equal(peers.together { pop, pop, push }, { "job", "job", 2 })
  end)
end)
