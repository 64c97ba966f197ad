--- arrivals_spec.lua - what has arrived in time is never a timeout, even if a neighbour's long turn delays the receiver.

local dozor = require "dozor"
local client = require "client"
local peers = require "peers"
local uv = dozor.uv

local TIMEOUT_MS = 300
local ATTEMPTS = 50

--- Returns the results of `wait`, which must time out after TIMEOUT_MS. As soon as it waits, a neighbour calls `cause_arrival`, and
--- then keeps the worker until that time has passed. If a busy machine starts the neighbour too late, the attempt is repeated.
local function wait_during_long_turn(cause_arrival, wait)
  for _ = 1, ATTEMPTS do
    local deadline, has_arrived = dozor.now() + TIMEOUT_MS, false
    local neighbour = dozor.spawn(function()
      for _ = 1, 5 do dozor.sleep(0) end -- call_all needs a few rounds to send its calls
      if dozor.now() >= deadline then return end
      cause_arrival()
      has_arrived = true
      uv.sleep(TIMEOUT_MS + 20)
    end, {}, { link = true })

    local results = { pcall(wait) }
    if has_arrived then return select(2, assert(unpack(results))) end
    assert(dozor.now() >= deadline, results[2])
    wait_until(function() return not dozor.info(neighbour) end)
  end
  error(("in %d attempts, the neighbour never ran within %d ms"):format(ATTEMPTS, TIMEOUT_MS))
end

--- Repeats `prepare` until it has taken less than `limit_ms`, and returns its results. A slower attempt may have failed.
local function within(limit_ms, prepare)
  for _ = 1, ATTEMPTS do
    local began = dozor.now()
    local results = { pcall(prepare) }
    if dozor.now() - began < limit_ms then return select(2, assert(unpack(results))) end
  end
  error(("each of %d attempts took %d ms or more"):format(ATTEMPTS, limit_ms))
end

--- Lets a `gated` process answer, and blocks the worker until it has.
local function opener(gated)
  local path = peers.folder() .. "/answered"
  local sink = dozor.spawn(function() dozor.sleep "infinity" end, {}, { link = true })
  return function()
    dozor.send(gated, { go = path, sink = sink })
    while not uv.fs_stat(path) do uv.sleep(1) end
  end, sink
end

--- Returns the server's end of the connection that `connect(port)` opens.
local function accept(connect)
  local accepted
  connect((peers.tcp(function() end, function(connection) accepted = connection end)))
  wait_until(function() return accepted end)
  return accepted
end

describe("after a neighbour's long turn", function()
  it("receive returns the message", function()
    for _, match in ipairs { false, function(msg) return msg[1] == "in time" end } do
      local gated = dozor.spawn("gated", { dozor.self() }, { spread = true })
      local open, sink = opener(gated)
      equal(wait_during_long_turn(open, function() return dozor.receive(TIMEOUT_MS, match or nil) end), { "in time" })
      dozor.stop(gated)
      dozor.stop(sink)
    end
  end)

  it("a call on the same worker returns its reply", function()
    local pending
    local callee = dozor.spawn(server { handle_call = function(_, _, from)
      pending = from
      return dozor.NOREPLY
    end })
    local function reply() dozor.reply(pending, "in time") end
    equal(wait_during_long_turn(reply, function() return dozor.call(callee, "question", TIMEOUT_MS) end), "in time")
    dozor.stop(callee)
  end)

  it("a call to another worker returns a reply that is queued behind many messages", function()
    local gated = dozor.spawn("gated", {}, { spread = true })
    local open, sink = opener(gated)
    equal(wait_during_long_turn(open, function() return dozor.call(gated, "question", TIMEOUT_MS) end), "in time")
    dozor.stop(gated)
    dozor.stop(sink)
  end)

  it("call_all returns the reply of a call by address", function()
    local sup = dozor.supervisor.start { name = "gates", children = { { id = "a", behavior = "gated" } } }
    local address = dozor.address("gates", "a")
    local open, sink = opener(dozor.call(address, "pid"))
    local function call_all() return dozor.call_all({ address }, "question", TIMEOUT_MS) end
    equal({ wait_during_long_turn(open, call_all) }, { { [address] = "in time" }, {} })
    dozor.supervisor.stop(sup)
    dozor.stop(sink)
  end)

  it("await returns the input of a dozor.uv socket", function()
    local tcp = uv.new_tcp()
    local peer = accept(function(port) dozor.await(function(done) tcp:connect("127.0.0.1", port, done) end) end)
    local function read()
      tcp:read_stop()
      return (select(2, dozor.await(function(done) tcp:read_start(done) end, TIMEOUT_MS)))
    end
    equal(wait_during_long_turn(function() peer:try_write "in time" end, read), "in time")
  end)

  it("LuaSocket returns input that takes several reads", function()
    local tcp, text = require("socket").tcp(), ("x"):rep(70000)
    local peer = accept(function(port) assert(tcp:connect("127.0.0.1", port)) end)
    peer:send_buffer_size(200000)
    tcp:settimeout(TIMEOUT_MS / 1000)
    local function write() equal(peer:try_write(text), #text) end
    local received, err = wait_during_long_turn(write, function() return tcp:receive(#text) end)
    equal({ received == text, err }, { true })
    tcp:close()
  end)

  it("the HTTP client returns the response", function()
    local gated = dozor.spawn("gated", {}, { spread = true })
    local url = "http://127.0.0.1:" .. dozor.call(gated, "listen")
    local open, sink = opener(gated)
    local function request() return dozor.http.request { url = url, timeout_ms = TIMEOUT_MS } end
    equal(wait_during_long_turn(open, request).body, "in time")
    dozor.stop(gated)
    dozor.stop(sink)
  end)

  it("servers answer the clients that were neither idle nor slow", function()
    dozor.behaviors.register("arrivals_echo", server { handle_call = function(msg)
      if msg == "block" then uv.sleep(2 * TIMEOUT_MS + 20) end
      if type(msg) == "string" then return msg end
      return msg.path == "/socket" and dozor.http.response { status = 101 } or "in time"
    end })
    local function connect(kind)
      local options = { port = 0, behavior = "arrivals_echo", idle_timeout_ms = 2 * TIMEOUT_MS, message_timeout_ms = 2 * TIMEOUT_MS }
      local pid = dozor.spawn(kind, { options })
      return pid, tonumber(dozor.call(pid, "stats").address:match "%d+$")
    end
    local tcp_server, tcp_port = connect "tcp_server"
    local http_server, http_port = connect "http_server"
    local idle, slow, http, socket = within(TIMEOUT_MS, function()
      local idle, slow, http, socket = client.connect(tcp_port), client.connect(tcp_port), client.connect(http_port), client.connect(http_port)
      slow:send "first\nin "
      assert(slow:receive "first\n")
      socket:send("GET /socket HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        .. "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
      assert(socket:receive "^HTTP/1.1 101.-\r\n\r\n")

      idle.socket:try_write "in time\n"
      slow.socket:try_write "time\n"
      http.socket:try_write "GET / HTTP/1.1\r\nHost: a\r\n\r\n"
      socket.socket:try_write "\x81\x87\0\0\0\0in time"
      return idle, slow, http, socket
    end)
    uv.sleep(2 * TIMEOUT_MS + 20)
    for _, connection in ipairs { idle, slow, http } do assert(connection:receive "in time") end
    equal(socket:receive "in time", "\x81\7in time") -- with no ping before it

    -- The idle time begins with the reply, and not with the long turn before it.
    within(4 * TIMEOUT_MS, function()
      local blocked = client.connect(tcp_port)
      assert(blocked:send("block\n"):receive "block\n")
      assert(blocked:send("again\n"):receive "again\n")
    end)
    client.close_all()
    dozor.stop(tcp_server)
    dozor.stop(http_server)
  end)
end)

describe("a server", function()
  it("answers new connections while any one of its workers is blocked", function()
    local folder = peers.folder()
    local sup = dozor.supervisor.start { children = {
      { id = "server", behavior = "tcp_server", args = { { port = 0, behavior = "blocker" } } },
    } }
    local port = dozor.behaviors.get("tcp_server").port(dozor.supervisor.child(sup, "server").pid)
    local function connect()
      local connection = client.connect(port)
      connection:send "worker\n"
      return connection, assert(connection:receive "%d+\n")
    end
    local connection_on, workers = {}, 0
    while workers < 2 do
      local connection, worker = connect()
      if not connection_on[worker] then connection_on[worker], workers = connection, workers + 1 end
    end

    for worker, connection in pairs(connection_on) do
      local path = folder .. "/" .. tonumber(worker)
      connection:send(path .. "\n")
      wait_until(function() return uv.fs_stat(path) end)
      for _ = 1, 4 do assert(select(2, connect()) ~= worker) end
      os.remove(path)
      assert(connection:receive "released\n")
    end
    client.close_all()
    dozor.supervisor.stop(sup)
  end)
end)

describe("after a neighbour's long turn", function()
  it("a call to another node returns its reply", function() -- the last test, because the host remains a node
    local folder = peers.folder()
    local script = assert(io.open(folder .. "/peer.lua", "w"))
    script:write [[
      local dozor, folder = require "dozor", ...
      dozor.cluster.start { node_name = "peer", port = 0 }
      local function answer(from, sink, gate)
        while not dozor.uv.fs_stat(gate) do dozor.sleep(1) end
        for _ = 1, 5000 do dozor.send(sink, "noise") end
        dozor.reply(from, "in time")
        dozor.info { name = "nobody", node = dozor.node_of(sink) } -- returns after the reply has arrived there
        io.open(folder .. "/answered", "w"):close()
      end
      dozor.spawn({ init = function() return {} end, handle_call = function(msg, _, from)
        if msg == "ping" then return "pong" end
        dozor.spawn(answer, { from, msg.sink, msg.gate })
        return dozor.NOREPLY
      end }, {}, { name = "gated" })
      print(dozor.node())
      io.stdout:flush()
      dozor.sleep "infinity"
    ]]
    script:close()
    local peer = peers.program({ uv.exepath(), "run", folder .. "/peer.lua", folder }, "(%S+)\n")
    dozor.cluster.start { node_name = "spec", port = 0, seeds = { peer } }
    local gated = { name = "gated", node = peer }
    wait_until(function() return pcall(dozor.call, gated, "ping") end)

    local sink = dozor.spawn(function() dozor.sleep "infinity" end, {}, { link = true })
    local gate = folder .. "/go"
    local function call()
      gate = gate .. "+" -- a repeated call has a gate of its own
      return dozor.call(gated, { sink = sink, gate = gate }, TIMEOUT_MS)
    end
    local function open()
      assert(io.open(gate, "w")):close()
      while not uv.fs_stat(folder .. "/answered") do uv.sleep(1) end
    end
    equal(wait_during_long_turn(open, call), "in time")
    dozor.stop(sink)
  end)
end)
