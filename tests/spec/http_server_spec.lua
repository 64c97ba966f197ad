--- http_server_spec.lua - requests as messages, and what servers are sent that is no request.

local dozor = require "dozor"
local client = require "client"

local http_server = dozor.behaviors.get "http_server"

local function start(options)
  options = options or {}
  options.port, options.behavior = 0, "spec_page"
  local server = dozor.spawn("http_server", { options })
  return server, http_server.port(server)
end

dozor.behaviors.register("spec_page", {
  init = function(connection) return { count = 0, connection = connection.pid } end,
  handle_call = dozor.http.routes {
    ["GET /"] = function(_, state)
      state.count = state.count + 1
      return "page " .. state.count
    end,
    ["GET /echo"] = function(request) return request end,
    ["POST /echo"] = function(request) return request end,
    ["GET /meters/:id"] = function(request) return { meter = request.params.id } end,
    ["GET /meters/new"] = function() return "a form" end,
    ["GET /meters/:id/readings/*"] = function(request) return { request.params.id, request.params.rest } end,
    ["GET /moved"] = function()
      return { status = 302, headers = { location = "/", ["Set-Cookie"] = { "a=1", "b=2" }, ["content-length"] = 7 } }
    end,
    ["GET /html"] = function() return { headers = { ["content-type"] = "text/html" }, body = "<p>" } end,
    ["GET /gone"] = function() return { status = 204 } end,
    ["GET /last"] = function() return { headers = { connection = "close" }, body = { 1 } } end,
    ["GET /null"] = function() return dozor.json.null end,
    ["GET /nothing"] = function() end,
    ["GET /split"] = function() return { headers = { x = "a\r\nSet-Cookie: b" } } end,
    ["GET /live"] = function() return { status = 101 } end,
    ["GET /late"] = function(_, _, from)
      dozor.send("spec_late", from)
      return dozor.NOREPLY
    end,
    message = function(text, state)
      if text == "crash" then error "boom" end
      if text == "push" then dozor.cast(state.connection, "pushed") return "asked" end
      if text == "bytes" then return { "\255\196\141\196" } end
      return text == "table" and { 1, 2 } or text
    end,
    ["GET /crash"] = function() error "boom" end,
  },
})

--- One response: status, headers by name in lower case, body.
local function receive(c, without_body)
  local head = c:receive "\r\n\r\n"
  if not head then return nil end
  local headers = {}
  for name, value in head:gmatch "\n([%w-]+): ([^\r]*)" do
    name = name:lower()
    headers[name] = headers[name] and headers[name] .. ";" .. value or value
  end
  local length = tonumber(headers["content-length"]) or 0
  while not without_body and #c.text < length do c:more() end
  local body = without_body and "" or c.text:sub(1, length)
  c.text = c.text:sub(#body + 1)
  return tonumber(head:match "^HTTP/1%.1 (%d+)"), headers, body
end

local function get(c, path, more)
  c:send(("GET %s HTTP/1.1\r\nHost: spec\r\n%s\r\n"):format(path, more or ""))
  return receive(c)
end

--- Without the second for which a stopping server waits for clients that keep their connections.
local function stop(server)
  client.close_all()
  dozor.stop(server)
end

local GET = "GET %s HTTP/1.1\r\nHost: spec\r\n\r\n"

describe("an http_server that is stopped", function()
  local function late(port, text)
    dozor.register("spec_late", dozor.self())
    local c = client.connect(port):send(text or GET:format "/late")
    local from = dozor.receive(5000)
    dozor.unregister "spec_late"
    return c, from
  end

  local function await_refusal(port)
    wait_until(function()
      local socket = dozor.uv.new_tcp()
      local free = socket:bind("127.0.0.1", port) and socket:listen(1, print)
      socket:close()
      return free
    end)
  end

  it("answers pending, pipelined and half-received requests, the last with Connection: close", function()
    local server, port = start()
    local half = client.connect(port):send "GET / HTTP/1.1\r\nHo"
    local c, from = late(port, GET:format "/late" .. GET:format "/")
    dozor.spawn(function() dozor.stop(server) end)
    await_refusal(port)
    dozor.reply(from, "done")
    local status, headers, body = receive(c)
    equal({ status, headers.connection or "kept", body }, { 200, "kept", "done" })
    status, headers, body = receive(c)
    equal({ status, headers.connection, body, c:ended() }, { 200, "close", "page 1", "" })
    status, headers = receive(half:send "st: spec\r\n\r\n")
    equal({ status, headers.connection, half:ended() }, { 200, "close", "" })
    wait_until(function() return not dozor.alive(server) end)
  end)

  it("answers connections that wait in the backlog, and closes idle ones", function()
    local server, port = start { max_connections = 1 }
    local idle = client.connect(port)
    equal((get(idle, "/")), 200)
    local queued = client.connect(port):send(GET:format "/")
    dozor.stop(server)
    local status, headers = receive(queued)
    equal({ status, headers.connection, idle:ended() }, { 200, "close", "" })
  end)

  it("fails no request of clients that keep their connections busy", function()
    local server, port = start()
    local me, served = dozor.self(), 0
    for _ = 1, 8 do
      dozor.spawn(function()
        local c = client.connect(port)
        local status, headers
        repeat
          status, headers = get(c, "/")
          served = served + 1
        until status ~= 200 or headers.connection == "close"
        dozor.send(me, status or "no response")
      end)
    end
    wait_until(function() return served > 200 and http_server.stats(server).connections == 8 end)
    dozor.stop(server)
    for _ = 1, 8 do equal(dozor.receive(5000), 200) end
  end)

  it("cuts off a request that outlasts the time to stop", function()
    local server, port = start()
    local c = late(port)
    dozor.stop(server, "shutdown", 50)
    equal(c:ended(), "")
  end)
end)

describe("http_server", function()
  it("counts message_timeout_ms from a request's first byte, however long the connection was idle", function()
    local server, port = start { message_timeout_ms = 500 }
    local c = client.connect(port)
    equal((get(c, "/")), 200)
    dozor.sleep(600)
    c:send "POST /echo HTTP/1.1\r\nHost: spec\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n"
    truthy(c:receive "100 Continue\r\n\r\n")
    equal((receive(c:send "ok")), 200)
    stop(server)
  end)

  it("makes messages of requests, and responses of what handle_call returns", function()
    local server, port = start()
    local c = client.connect(port)
    local status, headers, body = get(c, "/")
    equal({ status, headers["content-type"], body }, { 200, "text/plain; charset=utf-8", "page 1" })
    truthy(headers.date:find "^%a%a%a, %d%d %a%a%a %d%d%d%d %d%d:%d%d:%d%d GMT$")
    equal(select(3, get(c, "/")), "page 2") -- the same process
    truthy(select(3, get(c, "http://spec/echo?a=1")):find '"path":"/echo"', "the whole address, as proxies write it")
    equal(select(3, get(c, "http://spec")), "page 3")
    status, headers, body = get(c, "/echo?a=1&b=x%20y+z&&c", "X-Two: a\r\nx-two:  b \r\nCookie: c=1\r\nCookie: d=2\r\nEmpty:\r\n")
    equal({ status, headers["content-type"] }, { 200, "application/json" })
    equal(dozor.json.decode(body), {
      method = "GET", path = "/echo", query = { a = "1", b = "x y z", c = "" }, params = {}, body = "",
      headers = { host = "spec", ["x-two"] = "a, b", cookie = "c=1; d=2", empty = "" },
    })
    stop(server)
  end)

  it("finds the route", function()
    local server, port = start()
    local c = client.connect(port)
    local function body(path) return (select(3, get(c, path))) end
    equal(body "/meters/a%2Db", '{"meter":"a-b"}')
    equal(body "/m%65ters/a%2Fb%252F%", '{"meter":"a/b%2F%"}')
    equal(body "/meters/%2f/readings/a%20b/c", '["/","a b/c"]')
    equal(body "/meters/new", "a form")
    equal(body "/meters/7/readings/2026/12", '["7","2026/12"]')
    equal({ (get(c, "/meters")), (get(c, "/meters/7/8")), (get(c, "/nothing")) }, { 404, 404, 404 })
    c:send "DELETE /echo HTTP/1.1\r\nHost: spec\r\n\r\n"
    local status, headers = receive(c)
    equal({ status, headers.allow }, { 405, "GET, POST" })
    local route = dozor.http.routes { ["GET /:id"] = function(request) return request.params.id end }
    equal(route { method = "GET", path = "/a b", raw_path = "/v1/a%20b" }, "a b")
    raises("bad_argument", dozor.http.routes, { ["/no/method"] = print })
    raises("bad_argument", dozor.http.routes, { ["GET /"] = "text" })
    stop(server)
  end)

  it("writes statuses, headers and bodies as they are given", function()
    local server, port = start()
    local c = client.connect(port)
    local status, headers, body = get(c, "/moved")
    equal({ status, headers.location, headers["set-cookie"], headers["content-length"], body }, { 302, "/", "a=1;b=2", "0", "" })
    status, headers, body = get(c, "/html")
    equal({ status, headers["content-type"], body }, { 200, "text/html", "<p>" })
    status, headers = get(c, "/gone")
    equal({ status, headers["content-length"] }, { 204, nil })
    equal(select(3, get(c, "/null")), "null")
    c:send "HEAD / HTTP/1.1\r\nHost: spec\r\n\r\n"
    status, headers = receive(c, true)
    equal({ status, headers["content-length"] }, { 200, "6" })
    equal(select(3, get(c, "/")), "page 2")
    status, headers, body = get(c, "/last")
    equal({ status, headers.connection, body, c:ended() }, { 200, "close", "[1]", "" })
    stop(server)
  end)

  it("takes bodies with a length and in chunks, whole and in pieces, and JSON as a value", function()
    local server, port = start()
    local c = client.connect(port)
    c:send "POST /echo HTTP/1.1\r\nHost: spec\r\nContent-Type: application/json\r\nContent-Length: 9\r\n\r\n{\"a\":"
    c:send "[1]}"
    equal(dozor.json.decode(select(3, receive(c))).json, { a = { 1 } })
    for letter in ("POST /echo HTTP/1.1\r\nHost: spec\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2;x=y\r\nde\r\n0\r\nT: r\r\n\r\n"):gmatch "." do
      c:send(letter)
    end
    equal(dozor.json.decode(select(3, receive(c))).body, "abcde")
    local function post(type, text)
      c:send(("POST /echo HTTP/1.1\r\nHost: spec\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s"):format(type, #text, text))
      local status, _, body = receive(c)
      return status == 200 and dozor.json.decode(body).json or status
    end
    equal({ post("application/jsonl", "1\n2\n"), post("application/json-seq", "\0301\n"), post("application/json", "1\n2\n") }, { 200, 200, 400 })
    equal({ post("Application/JSON ; charset=utf-8", "1"), post("application/merge-patch+json", "2") }, { 1, 2 })
    equal(post("application/json", "0." .. ("0"):rep(70) .. "1"), 1e-71)
    c:send "POST /echo HTTP/1.1\r\nHost: spec\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n"
    equal(c:receive "\r\n\r\n", "HTTP/1.1 100 Continue\r\n\r\n")
    equal(dozor.json.decode(select(3, receive(c:send "ok"))).body, "ok")
    stop(server)
  end)

  it("answers requests that come at once in their order, and old clients", function()
    local server, port = start()
    local c = client.connect(port)
    c:send(("GET / HTTP/1.1\r\nHost: spec\r\n\r\n"):rep(200))
    for i = 1, 200 do equal(select(3, receive(c)), "page " .. i) end
    c:send "GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n"
    equal(select(2, receive(c)).connection, "keep-alive")
    c:send "GET / HTTP/1.0\r\n\r\nGET / HTTP/1.0\r\n\r\n"
    local _, headers, body = receive(c)
    equal({ headers.connection, body, c:ended() }, { "close", "page 202", "" })
    stop(server)
  end)

  it("refuses what two servers might read in two ways, and whatever is no request", function()
    local server, port = start()
    local line = "GET / HTTP/1.1\r\nHost: spec\r\n"
    local refused = {
      "nonsense\r\n\r\n", "GET / HTTP/1.1\r\n\r\n", "GET /\r\n\r\n", "GET / HTTP/3.1\r\nHost: spec\r\n\r\n", "\22\3\1\2\0\1\0\1\252\3\3",
      line .. "Content-Length : 5\r\n\r\n", line .. "X Y: 5\r\n\r\n", line .. "X: a\r\n b\r\n\r\n", line .. "Content-Length: -1\r\n\r\n",
      line .. "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n", line .. "Content-Length: 5\r\nContent-Length: 6\r\n\r\n",
      line .. "Transfer-Encoding: gzip, chunked\r\n\r\n", "GET / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
      line .. "Transfer-Encoding: chunked\r\n\r\nxyz\r\n", line .. "Host: other\r\n\r\n",
      "GET /\196\141 HTTP/1.1\r\nHost: spec\r\n\r\n", "GET / HTTP/1.1\r\nHost: a b\r\n\r\n", "OPTIONS / RTSP/1.0\r\n\r\n", "GET / HTTP/1.1\nHost: spec\n\n", line .. "\n", line .. "X: a\n\r\n",
      line .. "Content-Length: 5\r\n\rXhello", line .. "A:\rXContent-Length: 5\r\n\r\nhello", line .. "Content-Length:\r\n 5\r\n\r\nhello",
      line .. ": a\r\n\r\n", line .. "X: a\0b\r\n\r\n", line .. "Transfer-Encoding:\r\n\r\n", line .. "Content-Length: +5\r\n\r\nhello",
      line .. "Transfer-Encoding: chunked\r\nContent-Length: 0\r\n\r\n0\r\n\r\n", line .. ("Transfer-Encoding: chunked\r\n"):rep(2) .. "\r\n0\r\n\r\n",
    }
    for _, chunks in ipairs {
      "5\r\nhelloXX0\r\n\r\n", "5;a\nxx\r\nhello\r\n0\r\n\r\n", '5;a="\n"\r\nhello\r\n0\r\n\r\n', "5\rXhello\r\n0\r\n\r\n", "5\nhello\r\n0\r\n\r\n",
      "5\r\nhello\n0\r\n\r\n", "5\r\nhello0\r\n\r\n", "5\r\nhello\r\n0\r\n\n", "5\r\nhello\r\n0\r\n\rX", "0x5\r\nhello\r\n0\r\n\r\n", " 5\r\nhello\r\n0\r\n\r\n",
      "5\r\nhello\r\n0\r\nT: a\r\n b\r\n\r\n", "10000000000000005\r\nhello\r\n0\r\n\r\n", "5 5\r\nhello\r\n0\r\n\r\n", "5\r\nhello\r\n\r\n0\r\n\r\n",
    } do
      refused[#refused + 1] = line .. "Transfer-Encoding: chunked\r\n\r\n" .. chunks
    end
    local statuses = {
      [line .. ("X: y\r\n"):rep(101) .. "\r\n"] = 431, [line .. "X: " .. ("y"):rep(20000)] = 431, [line .. "X: " .. ("y"):rep(20000) .. "\r\n\r\n"] = 431,
      ["GET /" .. ("y"):rep(40000)] = 414, ["BREW / HTTP/1.1\r\nHost: spec\r\n\r\n"] = 501, ["CONNECT spec:80 HTTP/1.1\r\nHost: spec\r\n\r\n"] = 501,
    }
    for _, text in ipairs(refused) do statuses[text] = 400 end
    for text, expected in pairs(statuses) do
      local c = client.connect(port):send(text)
      local status, headers = receive(c)
      equal({ text:sub(1, 100), status, headers and headers.connection }, { text:sub(1, 100), expected, "close" })
      equal(c:ended(), "")
    end
    for _, body in ipairs { "Content-Length: 2000000\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n" .. ("10000\r\n" .. ("x"):rep(65536) .. "\r\n"):rep(17) } do
      equal((receive(client.connect(port):send("POST /echo HTTP/1.1\r\nHost: spec\r\n" .. body))), 413)
    end
    stop(server)
  end)

  it("a crash answers 500, a header that would be two is never sent, and other connections go on", function()
    local server, port = start()
    local good = client.connect(port)
    equal((get(good, "/")), 200)
    local c = client.connect(port)
    local status, headers, body = get(c, "/crash")
    equal({ status, headers.connection, body, c:ended() }, { 500, "close", "Internal Server Error", "" })
    c = client.connect(port)
    status, headers = get(c, "/split")
    equal({ status, headers["set-cookie"] or "none", c:ended() }, { 500, "none", "" })
    equal(select(3, get(good, "/")), "page 2")
    stop(server)
  end)

  it("cuts off who sends a request too slowly", function()
    local server, port = start { message_timeout_ms = 200 }
    local c = client.connect(port)
    local began = dozor.now()
    c:send "GET / HTTP/1.1\r\n"
    while not c.over and dozor.now() - began < 5000 do
      c:send "X: y\r\n"
      dozor.sleep(20)
    end
    truthy(c.over)
    equal(c.text, "")
    stop(server)
  end)

  it("speaks WebSocket once a route has accepted it", function()
    local server, port = start { idle_timeout_ms = 200, max_message_bytes = 70000 }
    local function frame(head, text, length)
      local masked = {}
      for i = 1, #text do masked[i] = string.char(bit.bxor(text:byte(i), ("\1\2\3\4"):byte((i - 1) % 4 + 1))) end
      return string.char(head) .. (length or string.char(128 + #text)) .. "\1\2\3\4" .. table.concat(masked)
    end
    local function open()
      local c = client.connect(port)
      c:send "GET /live HTTP/1.1\r\nHost: spec\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
      c:send "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
      local status, headers = receive(c, true)
      equal({ status, headers.upgrade, headers["sec-websocket-accept"] }, { 101, "websocket", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=" })
      return c
    end
    local c = open()
    equal(c:send(frame(0x81, "hello")):receive "hello", "\129\5hello")
    equal(c:send(frame(0x01, "in ") .. frame(0x89, "ping") .. frame(0x80, "pieces")):receive "pieces", "\138\4ping\129\9in pieces")
    equal(c:send(frame(0x82, "\255\0")):receive "\255%z", "\130\2\255\0")
    equal(c:send(frame(0x81, "table")):receive "]", "\129\5[1,2]")
    equal(c:send(frame(0x81, "bytes")):receive "]", '\129\8["?\196\141?"]')
    local long = ("x"):rep(70000)
    equal(#c:send(frame(0x81, long, "\255\0\0\0\0\0\1\17\112")):receive(long), 70010)
    equal(c:send(frame(0x81, "push")):receive "asked", "\129\6pushed\129\5asked")
    equal(c:receive "\137%z", "\137\0") -- nothing came for a while: is it still there?
    c:send(frame(0x8a, ""))
    equal(c:receive "\137%z", "\137\0")
    equal(c:send(frame(0x88, "\3\232bye")):ended(), "\136\2\3\232")
    local function code(bytes) return c:byte(#c - 1) * 256 + c:byte(#c), bytes end
    for bytes, expected in pairs {
      ["\129\5hello"] = 1002, [frame(0xc1, "x")] = 1002, [frame(0x83, "x")] = 1002, [frame(0x80, "x")] = 1002, [frame(0x09, "x")] = 1002,
      [frame(0x01, "x") .. frame(0x81, "x")] = 1002, [frame(0x81, "\237\160\128")] = 1007, [frame(0x81, "\192\128")] = 1007,
      [frame(0x81, "", "\255\127\0\0\0\0\0\0\0")] = 1009, [frame(0x81, "crash")] = 1011,
    } do
      c = open():send(bytes):ended()
      equal({ code(bytes) }, { expected, bytes })
    end
    c = open()
    dozor.stop(server)
    equal(c:ended(), "\136\2\3\233")
  end)

  it("reads nothing behind the request for a WebSocket until that is answered", function()
    local server, port = start()
    local c = client.connect(port)
    dozor.register("spec_late", dozor.self())
    c:send "GET /late HTTP/1.1\r\nHost: spec\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    c:send "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    local from = dozor.receive(5000)
    c:send(("x"):rep(2 ^ 26))
    local left, before = c.socket:get_write_queue_size(), nil
    repeat -- what the system takes, it takes at once
      before = left
      dozor.sleep(100)
      left = c.socket:get_write_queue_size()
    until left == before
    truthy(left > 0)
    dozor.reply(from, { status = 101 })
    equal((receive(c, true)), 101)
    stop(server)
    dozor.unregister "spec_late"
  end)

  it("a WebSocket that no route accepts, or nobody asked for, stays with HTTP", function()
    local server, port = start()
    local c = client.connect(port)
    equal((get(c, "/live")), 426)
    equal(select(3, get(c, "/", "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n")), "page 1")
    equal(select(3, get(c, "/")), "page 2")
    stop(server)
  end)
end)
