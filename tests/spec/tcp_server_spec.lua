--- tcp_server_spec.lua - tcp_server runs a process for each connection, and a turn for each message.
--- Covers: core/serve/connection_log.c core/serve/timeouts.c core/serve/input.c core/serve/output.c

local dozor = require "dozor"
local client = require "client"
local test_seed = require "support.seed"

local tcp_server = dozor.behaviors.get "tcp_server"

local function start(options)
  options.port = options.port or 0
  local server = dozor.spawn("tcp_server", { options })
  return server, tcp_server.port(server)
end

local ended = {} -- the exit reasons of the "spec_link" processes

dozor.behaviors.register("spec_link", {
  init = function(...)
    local args = { ... }
    local connection = args[#args]
    if args[1] == "refuse" then error "not today" end
    return { connection = connection, count = 0, greeting = #args > 1 and args[1] }
  end,
  handle_call = function(msg, state, from)
    state.count = state.count + 1
    if msg == "count" then return state.count end
    if msg == "peer" then return state.connection.peer end
    if msg == "greeting" then return state.greeting end
    if msg == "silence" then return end
    if msg == "big" then return ("x"):rep(12000000) end
    if msg == "table" then return { 1, { a = true } } end
    if msg == "clash" then return { "a", ["1"] = "b" } end
    if msg == "crash" then error "boom" end
    if msg == "bye" then
      dozor.reply(from, "bye")
      dozor.exit "normal"
    end
    if msg == "later" then
      state.later = from
      return dozor.NOREPLY
    end
    if msg == "now" then
      dozor.spawn(function() dozor.reply(state.later, "it is late") end)
      return "now"
    end
    if msg == "push" then dozor.cast(state.connection.pid, "pushed") return "asked" end
    return msg
  end,
  terminate = function(reason) ended[#ended + 1] = reason end,
})

dozor.behaviors.register("spec_feed", {
  init = function(connection) return connection.pid end,
  handle_call = function(_, connection) return connection end,
})

--- Returns a new client of "spec_feed", and the pid of its connection.
local function connect_to_feed(port)
  local c = client.connect(port)
  return c, c:send "pid\n":receive "\n":match "<.*>"
end

--- Waits until the server has accepted `accepted` connections, and has closed at least one of them.
local function wait_until_one_is_closed(server, accepted)
  wait_until(function()
    local stats = tcp_server.stats(server)
    return stats.accepted == accepted and stats.connections < accepted
  end)
end

describe("tcp_server", function()
  it("replies to each line with the result of handle_call, from a process for each connection", function()
    local server, port = start { behavior = "spec_link", args = { "hello" } }
    local a, b = client.connect(port), client.connect(port)
    equal(a:send("one\r\ntwo\n"):receive "two\n", "one\ntwo\n")
    equal(a:send("count\n"):receive "\n", "3\n")
    equal(b:send("count\n"):receive "\n", "1\n")
    equal(b:send("greeting\n"):receive "\n", "hello\n")
    truthy(b:send("peer\n"):receive "\n":find "^127%.0%.0%.1:%d+\n$")
    equal(b:send("silence\ntable\n"):receive "\n", '[1,{"a":true}]\n')
    equal(tcp_server.stats(server), { address = "127.0.0.1:" .. port, connections = 2, accepted = 2 })
    dozor.stop(server)
    equal({ a:ended(), b:ended() }, { "", "" })
  end)

  it("closes the connection without a part of a reply whose keys are the same in JSON", function()
    for framing, request in pairs { lines = "clash\n", json = '"clash"\n', length = "\0\0\0\5clash" } do
      local server, port = start { behavior = "spec_link", framing = framing }
      equal(client.connect(port):send(request):ended(), "")
      dozor.stop(server)
    end
  end)

  it("sends replies in the order of the requests, whichever process replies and when", function()
    local server, port = start { behavior = "spec_link" }
    local c = client.connect(port)
    equal(c:send("later\nnow\nlast\n"):receive "last\n", "it is late\nnow\nlast\n")
    equal(c:send("push\n"):receive "asked\n":gsub("pushed\n", ""), "asked\n")
    dozor.stop(server)
  end)

  it("reassembles fragmented input, and replies to a client that has closed its side", function()
    local server, port = start { behavior = "spec_link" }
    local c = client.connect(port)
    for letter in ("in pieces"):gmatch "." do
      c:send(letter)
      dozor.sleep(1)
    end
    equal(c:send("\n"):receive "\n", "in pieces\n")
    c:send(("line\n"):rep(1000)):finish()
    equal(#c:ended(), 5000)
    wait_until(function() return tcp_server.stats(server).connections == 0 end)
    dozor.stop(server)
  end)

  it("ends the process with the connection, and the connection with the process", function()
    local server, port = start { behavior = "spec_link" }
    ended = {}
    local c = client.connect(port)
    c:send("x\n"):receive "\n"
    c:close()
    wait_until(function() return ended[1] == "normal" end)
    equal(client.connect(port):send("bye\nnobody\n"):ended(), "bye\n")
    equal(client.connect(port):send("crash\n"):ended(), "")
    local last = client.connect(port)
    last:send("x\n"):receive "\n"
    ended = {}
    dozor.stop(server)
    equal(ended, { "shutdown" })
    equal(last:ended(), "")
    truthy(not pcall(client.connect, port))
  end)

  it("supports JSON framing, and reports invalid JSON", function()
    local server, port = start { behavior = "spec_link", framing = "json" }
    local c = client.connect(port)
    local function echo(text) return c:send(text .. "\n"):receive "\n":sub(1, -2) end
    local texts = { '"a\\n\\u00e4\\"\\\\"', "[]", "{}", "[1,-2.5,null,true,false,[[],{}]]", "1e+300", "0.1", "-0", "9007199254740993", '{"k":[{"l":"m"}]}' }
    for _, text in ipairs(texts) do equal(dozor.json.decode(echo(text)), dozor.json.decode(text)) end
    equal(echo '"\\ud83d\\ude00 \\ud83d"', '"😀 �"')
    equal(#dozor.json.decode(echo(dozor.json.encode(dozor.json.decode("[" .. ("1,"):rep(70000) .. "1]")))), 70001)
    for _, bad in ipairs { "{", "[1,]", '{"a" 1}', "nul", "01", '"\\x"', '"\t"', "[1] 2", ("["):rep(100), '"', '{1:2}', "-", "1.", "1e" } do
      contains(echo(bad), '{"error":"invalid JSON at column ')
    end
    equal(echo "\n \n7", "7")
    dozor.stop(server)
  end)

  it("supports length-prefixed frames and raw bytes", function()
    local server, port = start { behavior = "spec_link", framing = "length" }
    local c = client.connect(port)
    equal(c:send("\0\0\0\5a\nb\0c\0\0\0\0"):receive "c%z%z%z%z", "\0\0\0\5a\nb\0c\0\0\0\0")
    dozor.stop(server)
    server, port = start { behavior = "spec_link", framing = "raw" }
    equal(client.connect(port):send("a\0b"):receive "b", "a\0b")
    dozor.stop(server)
  end)

  it("disconnects a client that sends too much, too slowly or nothing, without affecting others", function()
    local server, port = start { behavior = "spec_link", max_message_bytes = 100, idle_timeout_ms = 300, message_timeout_ms = 100 }
    local good = client.connect(port)
    equal(client.connect(port):send(("x"):rep(101)):ended(), "")
    local slow, began = client.connect(port), dozor.now()
    slow:send "half a line"
    equal(slow:ended(), "")
    truthy(dozor.now() - began < 300)
    equal(good:send("here\n"):receive "\n", "here\n")
    equal(good:ended(), "")
    wait_until(function() return tcp_server.stats(server).connections == 0 end)
    dozor.stop(server)
  end)

  it("a client that does not read has a bounded buffer, and is disconnected", function()
    local server, port = start { behavior = "spec_link", write_timeout_ms = 200 }
    local c = client.connect(port)
    c.socket:read_stop()
    for _ = 1, 100 do c:send(("x"):rep(500000) .. "\n") end
    wait_until_one_is_closed(server, 1)
    dozor.stop(server)
  end)

  it("clients that do not read share a total limit, and others are unaffected", function()
    local server, port = start { behavior = "spec_link", framing = "raw", max_unsent_total_bytes = 30000000 }
    local reader, lazy = client.connect(port), {}
    for i = 1, 4 do
      lazy[i] = client.connect(port, 65536)
      lazy[i].socket:read_stop()
      lazy[i]:send "big" -- 12 MB, more than the kernel buffers
    end
    wait_until_one_is_closed(server, 5)
    equal(reader:send "hello":receive "hello", "hello")
    truthy(tcp_server.stats(server).connections > 1)
    dozor.stop(server)
  end)

  it("clients that do not read share one copy of a large cast, which is freed however they leave", function()
    local server, port = start { behavior = "spec_feed", max_unsent_bytes = 12e6, max_unsent_total_bytes = 26e6 }

    -- Casts lines to six clients that do not read. Returns the clients, and the text that each should get.
    local function feed(name, line_count)
      local clients, connections, lines = {}, {}, {}
      for i = 1, 6 do
        clients[i], connections[i] = connect_to_feed(port)
        clients[i].socket:read_stop()
      end
      for i = 1, line_count do
        lines[i] = ("%s %05d "):format(name, i):rep(i % 2 == 0 and 10000 or 1) -- 100 KB or 10 bytes
        for _, connection in ipairs(connections) do dozor.cast(connection, lines[i]) end
        dozor.sleep(0) -- lets the connections run
      end
      return clients, table.concat(lines, "\n") .. "\n"
    end

    local function wait_until_all_have_left()
      wait_until(function() return tcp_server.stats(server).connections == 0 end)
    end

    feed("cut", 500) -- 25 MB exceed the limits
    wait_until_all_have_left()
    for _, c in ipairs((feed("end", 220))) do c:close() end
    wait_until_all_have_left()

    -- These 11 MB fit only if they are stored once, and if the earlier clients have left nothing behind.
    local clients, expected = feed("all", 220)
    for _, c in ipairs(clients) do
      local pieces, size = {}, 0
      dozor.await(function(done)
        c.socket:read_start(function(_, data)
          pieces[#pieces + 1], size = data, size + #(data or "")
          if not data or size >= #expected then
            c:close()
            done()
          end
        end)
      end, 10000)
      equal(size, #expected)
      truthy(table.concat(pieces) == expected)
    end
    dozor.stop(server)
  end)

  it("a connection takes its handler's large casts before the next handler runs", function()
    local line, handlers, cast_count, seen = ("x"):rep(100000), {}, 0, nil
    dozor.behaviors.register("spec_forwarder", { -- all of its connections run on this worker
      init = function(connection)
        handlers[#handlers + 1] = { pid = dozor.self(), connection = connection.pid }
        return connection.pid
      end,
      handle_call = function() return "ready" end,
      handle_info = function(msg, connection)
        if msg == "look" then
          seen = { cast_count = cast_count, mailbox = dozor.info(handlers[1].connection).mailbox }
        else
          cast_count = cast_count + 1
          dozor.cast(connection, msg .. line)
        end
      end,
    })
    local server, port = start { behavior = "spec_forwarder" }
    local c = client.connect(port)
    c:send "?\n":receive "\n"
    client.connect(port):send "?\n":receive "\n"

    for number = 1, 9 do dozor.send(handlers[1].pid, number) end
    dozor.send(handlers[2].pid, "look")
    wait_until(function() return seen end)
    equal(seen.mailbox, 0)
    truthy(seen.cast_count <= 3) -- the first handler has yielded after 256 KiB

    for number = 1, 9 do truthy(c:receive "\n" == number .. line .. "\n") end
    dozor.stop(server)
  end)

  it("a client that reads slowly receives all output", function()
    local server, port = start { behavior = "spec_link", framing = "raw", write_timeout_ms = 2000 }
    local c, size = client.connect(port, 65536), 0
    c.socket:read_stop()
    c:send "big"
    local function read(pause, wanted)
      dozor.await(function(done)
        c.socket:read_start(function(_, data)
          size = size + #(data or "")
          if pause then c.socket:read_stop() end
          if not data or size >= wanted then done() end
        end)
      end, 10000)
    end
    for _ = 1, 50 do -- for much longer than the limit
      dozor.sleep(60)
      read(true, 0)
    end
    read(false, 12000000)
    equal(size, 12000000)
    dozor.stop(server)
  end)

  it("a client that leaves before its reply frees its connection slot", function()
    local server, port = start { behavior = "spec_link", max_connections = 1, idle_timeout_ms = 200 }
    local gone = client.connect(port)
    equal(gone:send("1\nlater\n"):receive "\n", "1\n")
    gone:close()
    equal(client.connect(port):send("2\n"):receive "\n", "2\n")
    dozor.stop(server)
  end)

  it("makes clients beyond max_connections wait", function()
    local server, port = start { behavior = "spec_link", max_connections = 1 }
    local first, second = client.connect(port), client.connect(port)
    equal(first:send("1\n"):receive "\n", "1\n")
    second:send "2\n"
    dozor.sleep(50)
    equal(second.text, "")
    first:close()
    equal(second:receive "\n", "2\n")
    dozor.stop(server)
  end)

  it("reports invalid options, and why it cannot listen", function()
    local function wrong(options, argument)
      local err = raises("init_failed", dozor.spawn, "tcp_server", { options })
      equal({ err.reason.code, err.reason.argument }, { "bad_argument", argument })
    end
    wrong({ port = 0 }, "behavior")
    wrong({ port = 70000, behavior = "spec_link" }, "port")
    wrong({ port = 0, behavior = "spec_link", framing = "liens" }, "framing")
    wrong({ port = 0, behavior = "spec_link", host = "example.com" }, "host")
    wrong({ port = 0, behavior = "spec_link", framings = "lines" }, "options")
    wrong({ port = 0, behavior = "spec_link", max_connections = 0 }, "max_connections")
    wrong({ port = 0, behavior = "spec_link", args = { 1, nil, 3 } }, "args")
    wrong({ port = 0, behavior = "spec_link", args = { name = 1 } }, "args")
    wrong({ port = 0, behavior = "spec_link", idle_timeout_ms = "long" }, "idle_timeout_ms")
    wrong({ port = 0, behavior = "spec_link", tls = true }, "tls")
    wrong({ port = 0, behavior = "spec_link", tls = { cert = "c.pem" } }, "tls.key")
    wrong({ port = 0, behavior = "spec_link", tls = { cert = "c.pem", key = "k.pem", ca = "ca.pem" } }, "tls")
    wrong({ port = 0, behavior = "spec_link", tls = { cert = "c.pem", key = "k.pem", client_ca = "" } }, "tls.client_ca")
    local pair = { cert = "c.pem", key = "k.pem" }
    for field, sni in pairs { ["tls.sni"] = pair, ["tls.sni[1]"] = { "c.pem" }, ["tls.sni[2].key"] = { pair, { cert = "c.pem" } } } do
      wrong({ port = 0, behavior = "spec_link", tls = { cert = "c.pem", key = "k.pem", sni = sni } }, field)
    end
    equal(raises("init_failed", dozor.spawn, "tcp_server", { { port = 0, behavior = "no_such" } }).reason.code, "behavior_not_found")
    local server, port = start { behavior = "spec_link" }
    local reason = raises("init_failed", dozor.spawn, "tcp_server", { { port = port, behavior = "spec_link" } }).reason
    equal(reason.code, "address_in_use")
    contains(reason.message, "127.0.0.1:" .. port .. ": Address already in use")
    reason = raises("init_failed", dozor.spawn, "tcp_server", { { host = "nowhere", port = 0, behavior = "spec_link" } }).reason
    equal(reason.code, "bad_argument")
    dozor.stop(server)
    dozor.stop((start { behavior = "spec_link", port = port }))
  end)

  it("an error of tls names an unusable file, and never shows a key that was given instead of a path", function()
    local function reason_of(tls)
      return raises("init_failed", dozor.spawn, "tcp_server", { { port = 0, behavior = "spec_link", tls = tls } }).reason
    end

    local missing = reason_of { cert = "/nowhere/c.pem", key = "/nowhere/k.pem" }
    equal(missing.code, "invalid_config")
    contains(missing.message, "/nowhere/c.pem: No such file or directory")

    local key = "-----BEGIN PRIVATE KEY----- dummy -----END PRIVATE KEY-----"
    for _, tls in ipairs { key, { cert = "c.pem", key = key }, { cert = "c.pem", key = "line\ndummy" } } do
      local reason = reason_of(tls)
      equal({ reason.code, (reason.message:find "dummy") }, { "bad_argument" })
    end
  end)

  it("garbage on many connections does not affect other clients", function()
    math.randomseed(test_seed(7))
    for _, framing in ipairs { "lines", "json", "length", "raw", "http" } do
      local name = framing == "http" and "http_server" or "tcp_server"
      local options = { port = 0, behavior = "spec_link", framing = framing ~= "http" and framing or nil }
      local server = dozor.spawn(name, { options })
      local port = tcp_server.port(server)
      local bad = {}
      for i = 1, 40 do
        local bytes = {}
        for n = 1, 400 do bytes[n] = string.char(math.random(0, 255)) end
        bad[i] = client.connect(port):send(table.concat(bytes))
      end
      local good = client.connect(port)
      local question = ({ json = '"ok"\n', length = "\0\0\0\2ok", http = "GET / HTTP/1.1\r\nHost: spec\r\n\r\n" })[framing] or "ok\n"
      truthy(good:send(question):receive(framing == "http" and '"path":"/"' or "ok"), framing)
      for _, c in ipairs(bad) do c:close() end
      dozor.stop(server)
    end
  end)

  it("a connection whose process does not start is closed", function()
    local server, port = start { behavior = "spec_link", args = { "refuse" } }
    equal(client.connect(port):send("x\n"):ended(), "")
    dozor.stop(server)
  end)

  it("ends at once when it is killed", function()
    local server, port = start { behavior = "spec_link" }
    local c = client.connect(port)
    c:send("x\n"):receive "\n"
    dozor.kill(server)
    equal(c:ended(), "")
  end)
end)
