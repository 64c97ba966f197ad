--- http_server_spec.lua - HTTP requests delivered as messages, and the handling of malformed input.
--- Covers: core/serve/handler.c core/serve/pipeline.c core/serve/pushes.c

local dozor = require "dozor"
local client = require "client"

local response = dozor.http.response
local http_server = dozor.behaviors.get "http_server"

local function start(options)
  options = options or {}
  options.port, options.behavior = 0, "spec_page"
  local server = dozor.spawn("http_server", { options })
  return server, http_server.port(server)
end

local ended = 0 -- the number of "spec_page" processes that have exited
local large_responses = 0

dozor.behaviors.register("spec_page", {
  init = function(connection) return { count = 0, connection = connection.pid } end,
  handle_info = function(how)
    if how == "crash" then error "boom" end
    dozor.exit(how)
  end,
  terminate = function() ended = ended + 1 end,
  handle_call = dozor.http.routes {
    ["POST /json"] = function(request) return request.json end,
    ["HEAD /sized"] = function() return response { headers = { ["Content-Length"] = 77, connection = "keep-alive", x = "y" } } end,
    ["GET /greet"] = function(_, state)
      dozor.cast(state.connection, "welcome")
      return response { status = 101 }
    end,
    ["GET /stream"] = function(request, state)
      dozor.send("spec_late", { connection = state.connection, handler = dozor.self() })
      dozor.cast(state.connection, "early")
      if request.query.events then return dozor.http.event_stream() end
      return response { stream = true, body = "first", headers = { ["content-length"] = request.query.length } }
    end,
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
      return response { status = 302, headers = { location = "/", ["Set-Cookie"] = { "a=1", "b=2" }, ["content-length"] = 7 } }
    end,
    ["GET /html"] = function() return response { headers = { ["content-type"] = "text/html" }, body = "<p>" } end,
    ["GET /bytes/:count"] = function(request)
      large_responses = large_responses + 1
      return ("x"):rep(tonumber(request.params.count))
    end,
    ["GET /gone"] = function() return response { status = 204 } end,
    ["GET /reset"] = function() return response { status = 205, body = "unsent" } end,
    ["GET /dated"] = function() return response { headers = { Date = "Sun, 06 Nov 1994 08:49:37 GMT" } } end,
    ["GET /plain"] = function() return response { status = 426, headers = { upgrade = "TLS/1.3" } } end,
    ["GET /chat"] = { protocols = { "chat" }, handler = error },
    ["GET /last"] = function() return response { headers = { connection = "close" }, body = { 1 } } end,
    ["GET /clash"] = function() return { "a", ["1"] = "b" } end,
    ["GET /null"] = function() return dozor.json.null end,
    ["GET /nothing"] = function() end,
    ["GET /split"] = function()
      local made = response { headers = {} }
      made.headers.x = "a\r\nSet-Cookie: b"
      return made
    end,
    ["GET /live"] = function() return response { status = 101 } end,
    ["GET /late"] = function(_, _, from)
      dozor.send("spec_late", from)
      return dozor.NOREPLY
    end,
    message = function(text, state, from, kind)
      if text == "late" then
        dozor.send("spec_late", from)
        return dozor.NOREPLY
      end
      if text == "kind" then return kind end
      if text == "as text" then return dozor.http.text(text) end
      if text == "as binary" then return dozor.http.binary(text) end
      if text == "close" then return dozor.http.close(4001, "why") end
      if text == "cast close" then return dozor.cast(state.connection, dozor.http.close(1008)) end
      if text == "exit" then dozor.exit "normal" end
      if text == "crash later" then return dozor.send(dozor.self(), "crash") end
      if text == "crash" then error "boom" end
      if text == "push" then dozor.cast(state.connection, "pushed") return "asked" end
      if text == "raw bytes" then return "\255\196\141\196" end
      if text == "bytes" then return { "\255\196\141\196" } end
      return text == "table" and { 1, 2 } or text
    end,
    ["GET /crash"] = function() error "boom" end,
  },
})

--- Reads one response. Returns the status, the headers by lower-case name, and the body.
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

--- Closes the clients first, because a stopping server waits one second for open connections.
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

  it("cuts off a request that outlasts the shutdown timeout", function()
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

  it("turns requests into messages, and the results of handle_call into responses", function()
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
      method = "GET", path = "/echo", query = { a = "1", b = "x y z", c = "" }, route = "GET /echo", params = {}, body = "",
      headers = { host = "spec", ["x-two"] = "a, b", cookie = "c=1; d=2", empty = "" }, raw_query = "a=1&b=x%20y+z&&c",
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

  it("chooses among the routes for the request's method, and allows the methods of all matching routes", function()
    local function say(text) return function(request) return text .. " " .. tostring(request.params.id or request.params.rest) end end
    local route = dozor.http.routes {
      ["GET /users/:id"] = say "profile", ["POST /users/search"] = say "results", ["PUT /users/*"] = say "upload",
    }
    local function ask(method) return route { method = method, path = "/users/search" } end
    equal({ ask "GET", ask "HEAD", ask "POST", ask "PUT" }, { "profile search", "profile search", "results nil", "upload search" })
    equal({ ask("DELETE").status, ask("DELETE").headers.allow }, { 405, "GET, POST, PUT" })
  end)

  it("refuses routes that are ambiguous or cannot mean what they say", function()
    for _, route in ipairs { "GET /a/*/b", "GET /a/*.css", "GET /a/*name", "GET /:", "GET /:a/:a", "GET /:rest/*", "GET /a?b=:b", 1 } do
      equal(raises("bad_argument", dozor.http.routes, { [route] = print }).argument, "route")
    end
    local message = raises("bad_argument", dozor.http.routes, { ["GET /u/:id"] = print, ["GET /u/:name"] = print }).message
    contains(message, "GET /u/:id")
    contains(message, "GET /u/:name")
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
    status, headers = receive(c:send "HEAD /sized HTTP/1.1\r\nHost: spec\r\n\r\n", true)
    equal({ status, headers["content-length"], headers.x }, { 200, "77", "y" })
    c:send "HEAD / HTTP/1.1\r\nHost: spec\r\n\r\n"
    status, headers = receive(c, true)
    equal({ status, headers["content-length"] }, { 200, "6" })
    equal(select(3, get(c, "/")), "page 2")
    status, headers, body = get(c, "/last")
    equal({ status, headers.connection, body, c:ended() }, { 200, "close", "[1]", "" })
    stop(server)
  end)

  it("accepts bodies with a length or chunked, whole or in pieces, and decodes JSON", function()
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

  it("decodes JSON only for a request that has a route, and always for a handle_call without routes", function()
    local function post(c, path, text)
      c:send(("POST %s HTTP/1.1\r\nHost: spec\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"):format(path, #text, text))
      local status, _, body = receive(c)
      return status, body
    end
    local server, port = start()
    local c = client.connect(port)
    equal({ (post(c, "/no/route", "[1")), (post(c, "/html", "[1")), (post(c, "/json", "[1")) }, { 404, 405, 400 })
    contains(select(2, post(c, "/json", "[1")), "invalid JSON at line 1, column 3")
    equal({ post(c, "/json", "false") }, { 200, "false" })
    stop(server)
    dozor.behaviors.register("spec_plain", { init = function() return {} end, handle_call = function(request) return request.json end })
    server = dozor.spawn("http_server", { { port = 0, behavior = "spec_plain" } })
    c = client.connect(http_server.port(server))
    equal({ (post(c, "/", "[1")), post(c, "/", "[ 1 ]") }, { 400, 200, "[1]" })
    stop(server)
  end)

  it("refuses JSON that has a Content-Encoding only if it does not parse, and passes any other such body on", function()
    dozor.behaviors.register("spec_any", { init = function() return {} end, handle_call = function() return "ok" end })
    for _, behavior in ipairs { "spec_page", "spec_any" } do
      local server = dozor.spawn("http_server", { { port = 0, behavior = behavior } })
      local c = client.connect(http_server.port(server))
      local function post(type, coding, body)
        local text = "POST /echo HTTP/1.1\r\nHost: spec\r\nContent-Type: %s\r\nContent-Encoding: %s\r\nContent-Length: 1\r\n\r\n%s"
        return (receive(c:send(text:format(type, coding:gsub("\n", "\r\nContent-Encoding: "), body))))
      end
      for coding, status in pairs {
        gzip = 415,
        utf8 = 415,
        ["identity\ngzip"] = 415,
        ["identity,gzip"] = 415,
        ["Identity\nidentity"] = 400,
        ["identity , identity"] = 400,
        [""] = 400,
      } do
        equal({ post("application/json", coding, "\31"), post("application/json", coding, "1"), post("text/csv", coding, "\31") }, { status, 200, 200 })
      end
      stop(server)
    end
  end)

  it("sends one Date line, no body with a 205, and the required protocol with a 426", function()
    local server, port = start()
    local c = client.connect(port)
    equal(select(2, get(c, "/dated")).date, "Sun, 06 Nov 1994 08:49:37 GMT")
    local status, headers = get(c, "/reset")
    equal({ status, headers["content-length"], select(3, get(c, "/")) }, { 205, "0", "page 1" })

    for path, expected in pairs { ["/live"] = { "websocket", "13" }, ["/chat"] = { "websocket", "13" }, ["/plain"] = { "TLS/1.3" } } do
      status, headers = get(c, path)
      equal({ status, headers.connection, { headers.upgrade, headers["sec-websocket-version"] } }, { 426, "Upgrade", expected })
    end
    stop(server)
  end)

  it("responds to pipelined requests in order, and supports old clients", function()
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

  it("refuses ambiguous and malformed requests", function()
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

  it("the requests of a supervised server are the work of its supervisor", function()
    local child = { id = "http", name = "spec_http", behavior = "http_server", args = { { port = 0, behavior = "spec_page" } } }
    local sup = dozor.supervisor.start { name = "spec_site", children = { child } }
    local port = http_server.port "spec_http"
    local function figures() return require("dozor.inspect.work").of_node().work.spec_site end
    wait_until(function() return figures() and figures().finished == 1 end) -- the call for the port is counted only after its reply
    equal((get(client.connect(port), "/crash")), 500)
    wait_until(function() return figures().failed == 1 end)
    equal((get(client.connect(port), "/")), 200)
    wait_until(function() return figures().finished == 2 end)
    client.close_all()
    dozor.supervisor.stop(sup)
  end)

  it("a crash returns 500, a split header is never sent, and other connections are unaffected", function()
    local server, port = start()
    local good = client.connect(port)
    equal((get(good, "/")), 200)
    local c = client.connect(port)
    local status, headers, body = get(c, "/crash")
    equal({ status, headers.connection, body, c:ended() }, { 500, "close", "Internal Server Error\n", "" })
    c = client.connect(port)
    status, headers = get(c, "/split")
    equal({ status, headers["set-cookie"] or "none", c:ended() }, { 500, "none", "" })
    equal(select(3, get(good, "/")), "page 2")
    stop(server)
  end)

  it("reads JSON after a byte order mark, and keeps the body's bytes", function()
    local server, port = start()
    local body = '\u{feff}{"item":"tea"}'
    local head = "POST /echo HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n"
    local request = dozor.json.decode(client.connect(port):send(head:format(#body) .. body):ended():match "\r\n\r\n(.*)")
    equal({ request.json, request.body }, { { item = "tea" }, body })
    stop(server)
  end)

  it("returns 500 for a table with two keys that are the same in JSON", function()
    local server, port = start()
    local status, _, body = get(client.connect(port), "/clash")
    equal({ status, body }, { 500, "Internal Server Error\n" })
    stop(server)
  end)

  it("limits the unfinished bodies of all clients together, and still serves small requests", function()
    local server, port = start { max_input_total_bytes = 250000 }
    local head, data = "POST /echo HTTP/1.1\r\nHost: spec\r\n", ("x"):rep(50000)
    for _, case in ipairs {
      { begun = head .. "Content-Length: 100001\r\n\r\n" .. data .. data, rest = "x" },
      { begun = head .. "Transfer-Encoding: chunked\r\n\r\nc351\r\n" .. data, rest = "x\r\n0\r\n\r\n" },
    } do
      local clients = {}
      for i = 1, 4 do clients[i] = client.connect(port):send(case.begun) end
      wait_until(function()
        local refused = 0
        for _, c in ipairs(clients) do refused = refused + (c.text ~= "" and 1 or 0) end
        return refused >= 3
      end)
      local small = client.connect(port):send(head .. "Expect: 100-continue\r\nContent-Length: 2\r\n\r\n")
      truthy(small:receive "100 Continue\r\n\r\n")
      equal((receive(small:send "ok")), 200)
      for _, c in ipairs(clients) do
        if c.text ~= "" then equal({ receive(c) == 503, c:ended() }, { true, "" }) end
        c:close()
      end
      small:close()
      wait_until(function() return http_server.stats(server).connections == 0 end)
      local c = client.connect(port):send(case.begun .. case.rest)
      equal((receive(c)), 200) -- the memory is free again
      c:close()
    end
    stop(server)
  end)

  describe("with unanswered requests", function()
    local held

    dozor.behaviors.register("spec_holder", {
      init = function() return {} end,
      handle_call = function(_, _, from)
        table.insert(held, from)
        return dozor.NOREPLY
      end,
    })

    local function start_holder()
      held = {}
      local server = dozor.spawn("http_server", {
        { port = 0, behavior = "spec_holder", max_input_total_bytes = 1000000, message_timeout_ms = 500 } })
      return server, http_server.port(server)
    end

    local function post(bytes) return ("POST / HTTP/1.1\r\nHost: spec\r\nContent-Length: %d\r\n\r\n"):format(bytes) .. ("x"):rep(bytes) end

    local function wait_for_requests(count) wait_until(function() return #held >= count end) end

    it("stops reading ahead at half of the total, and does not time the client out", function()
      local server, port = start_holder()
      local c = client.connect(port)
      dozor.spawn(function() c:send(post(110000):rep(20)) end)
      wait_for_requests(4)
      client.connect(port):send("GET"):ended() -- message_timeout_ms has passed
      for i = 1, 20 do
        wait_for_requests(i)
        truthy(#held - i < 5)
        dozor.reply(held[i], "reply " .. i)
        equal(select(3, receive(c)), "reply " .. i)
      end
      c:close()
      stop(server)
    end)

    it("refuses a body that does not fit, and reads ahead again when another client has made room", function()
      local server, port = start_holder()
      local large = client.connect(port):send(post(450000))
      wait_for_requests(1)
      local paused = client.connect(port)
      dozor.spawn(function() paused:send(post(100000):rep(3)) end)
      wait_for_requests(2)
      local refused = client.connect(port):send(post(400000))
      equal({ receive(refused), #held }, { 503, 2 })
      dozor.reply(held[1], "done")
      wait_for_requests(4)
      for i = 2, 4 do dozor.reply(held[i], "done") end
      for _, c in ipairs { large, paused, refused } do c:close() end
      stop(server)
    end)
  end)

  it("counts the fragments of a WebSocket message as unfinished input", function()
    local server, port = start { max_input_total_bytes = 100000 }
    local c = client.connect(port)
    c:send "GET /live HTTP/1.1\r\nHost: spec\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    equal((receive(c:send "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n", true)), 101)
    local fragment = "\228\0\0\0\0" .. ("x"):rep(100)
    equal(c:send("\1" .. fragment .. ("\0" .. fragment):rep(600)):ended(), "\136\2\3\243")
    stop(server)
  end)

  it("disconnects a client that sends its request too slowly", function()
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

  local function open_websocket(port)
    local c = client.connect(port)
    c:send("GET /live HTTP/1.1\r\nHost: spec\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
      .. "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
    equal((receive(c, true)), 101)
    return c
  end

  --- Returns a short frame with a mask of zeros.
  local function plain_frame(head, text) return string.char(head, 128 + #text) .. "\0\0\0\0" .. text end

  it("applies message_timeout_ms to a whole WebSocket message, whatever follows its first fragment", function()
    local server, port = start { message_timeout_ms = 200, idle_timeout_ms = 3600000 }
    for _, filler in ipairs { plain_frame(0x00, "x"), plain_frame(0x89, ""), plain_frame(0x8a, ""), "" } do
      local c = open_websocket(port):send(plain_frame(0x01, "x"))
      wait_until(function() return c.over or not c:send(filler) end)
    end

    equal(open_websocket(port):send("\129"):ended(), "") -- no ping prolongs an incomplete frame
    stop(server)
  end)

  it("does not count a slow handler's time against the next WebSocket message", function()
    local server, port = start { message_timeout_ms = 500 }
    dozor.register("spec_late", dozor.self())
    local c = open_websocket(port):send(plain_frame(0x81, "late") .. plain_frame(0x01, "in "))
    local from = dozor.receive(10000)
    dozor.sleep(600)
    c:send(plain_frame(0x80, "pieces"))
    dozor.reply(from, "at last")
    equal(c:receive "pieces", "\129\7at last\129\9in pieces")
    dozor.unregister "spec_late"
    stop(server)
  end)

  it("speaks WebSocket once a route has accepted it", function()
    local server, port = start { idle_timeout_ms = 200, max_message_bytes = 70000 }
    local function frame(head, text, length)
      local masked = {}
      for i = 1, #text do masked[i] = string.char(bit.bxor(text:byte(i), ("\1\2\3\4"):byte((i - 1) % 4 + 1))) end
      return string.char(head) .. (length or string.char(128 + #text)) .. "\1\2\3\4" .. table.concat(masked)
    end
    local function open(path, connection)
      local c = client.connect(port)
      c:send("GET " .. (path or "/live"))
      c:send(" HTTP/1.1\r\nHost: spec\r\nConnection: " .. (connection or "keep-alive, Upgrade"))
      c:send "\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
      c:send "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
      local status, headers = receive(c, true)
      equal({ status, headers.upgrade, headers["sec-websocket-accept"] }, { 101, "websocket", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=" })
      return c
    end
    local c = open()
    equal(c:send(frame(0x81, "hello")):receive "hello", "\129\5hello")
    equal(c:send(frame(0x01, "in ") .. frame(0x89, "ping") .. frame(0x80, "pieces")):receive "pieces", "\138\4ping\129\9in pieces")
    equal(c:send(frame(0x82, "\255\0")):receive "\255%z", "\130\2\255\0")
    equal(c:send(frame(0x82, "kind")):receive "binary", "\130\6binary")
    equal(c:send(frame(0x81, "kind")):receive "text", "\129\4text")
    equal(c:send(frame(0x82, "as text")):receive "text", "\129\7as text")
    equal(c:send(frame(0x81, "as binary")):receive "binary", "\130\9as binary")
    equal(open():send(frame(0x81, "close") .. frame(0x81, "more")):ended(), "\136\5\15\161why")
    equal(open("/greet"):receive "welcome", "\129\7welcome")
    equal(open("/greet", "TE, Upgrade , keep-alive"):receive "welcome", "\129\7welcome")
    equal(c:send(frame(0x81, "table")):receive "]", "\129\5[1,2]")
    equal(c:send(frame(0x81, "bytes")):receive "]", '\129\12["\u{fffd}\196\141\u{fffd}"]')
    equal(c:send(frame(0x81, "raw bytes")):receive "\141%?", "\129\4?\196\141?")
    local long = ("x"):rep(70000)
    equal(#c:send(frame(0x81, long, "\255\0\0\0\0\0\1\17\112")):receive(long), 70010)
    equal(c:send(frame(0x81, "push")):receive "asked", "\129\6pushed\129\5asked")
    equal(c:receive "\137%z", "\137\0") -- the server pings an idle connection
    c:send(frame(0x8a, ""))
    equal(c:receive "\137%z", "\137\0")
    equal(c:send(frame(0x88, "\3\232bye")):ended(), "\136\2\3\232")
    local function code(bytes) return c:byte(#c - 1) * 256 + c:byte(#c), bytes end
    for bytes, expected in pairs {
      ["\129\5hello"] = 1002, [frame(0xc1, "x")] = 1002, [frame(0x83, "x")] = 1002, [frame(0x80, "x")] = 1002, [frame(0x09, "x")] = 1002,
      [frame(0x01, "x") .. frame(0x81, "x")] = 1002, [frame(0x81, "\237\160\128")] = 1007, [frame(0x81, "\192\128")] = 1007,
      [frame(0x81, "", "\255\127\0\0\0\0\0\0\0")] = 1009, [frame(0x81, "crash")] = 1011, [frame(0x81, "crash later")] = 1011,
      [frame(0x81, "exit")] = 1000, [frame(0x81, "cast close")] = 1008,
    } do
      c = open():send(bytes):ended()
      equal({ code(bytes) }, { expected, bytes })
    end
    c = open()
    dozor.stop(server)
    equal(c:ended(), "\136\2\3\233")
  end)

  it("reads nothing after a WebSocket upgrade request until it has responded", function()
    local server, port = start()
    local c = client.connect(port)
    dozor.register("spec_late", dozor.self())
    c:send "GET /late HTTP/1.1\r\nHost: spec\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    c:send "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    local from = dozor.receive(5000)
    c:send(("x"):rep(2 ^ 26))
    local left, before = c.socket:get_write_queue_size(), nil
    repeat -- wait until the kernel accepts no more data
      before = left
      dozor.sleep(100)
      left = c.socket:get_write_queue_size()
    until left == before
    truthy(left > 0)
    dozor.reply(from, response { status = 101 })
    equal((receive(c, true)), 101)
    stop(server)
    dozor.unregister "spec_late"
  end)

  it("the lines of a repeated Connection header form one list", function()
    local server, port = start()
    local rest = "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
    equal((get(client.connect(port), "/live", "Connection: keep-alive\r\nConnection: Upgrade\r\n" .. rest)), 101)
    stop(server)
  end)

  it("a connection stays HTTP unless a WebSocket is both requested and accepted", function()
    local server, port = start()
    local c = client.connect(port)
    equal((get(c, "/live")), 426)
    equal(select(3, get(c, "/", "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n")), "page 1")
    equal(select(3, get(c, "/")), "page 2")
    stop(server)
  end)
end)

describe("dozor.http.response", function()
  it("cannot be forged by a client's JSON", function()
    local server, port = start()
    local c = client.connect(port)
    for _, text in ipairs {
      '{"status":302,"headers":{"set-cookie":"a=b"},"body":"<p>"}', '{"body":"tea"}', '{"true":"response","status":500}',
      dozor.json.encode(response { status = 500 }),
    } do
      c:send(("POST /json HTTP/1.1\r\nHost: spec\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"):format(#text, text))
      local status, headers, body = receive(c)
      equal({ status, headers["content-type"], dozor.json.decode(body) }, { 200, "application/json", dozor.json.decode(text) })
    end
    stop(server)
  end)

  it("survives being sent in a message", function()
    local server, port = start()
    dozor.register("spec_late", dozor.self())
    local c = client.connect(port):send(GET:format "/late")
    local from = dozor.receive(5000)
    dozor.send(dozor.self(), response { status = 401, body = { error = "no" } })
    dozor.reply(from, dozor.receive(5000))
    local status, _, body = receive(c)
    equal({ status, body }, { 401, '{"error":"no"}' })
    dozor.unregister "spec_late"
    stop(server)
  end)

  it("names what is wrong with its arguments", function()
    for _, fields in ipairs {
      { status = 99 }, { status = "200" }, { error = "no" }, { stream = 1 }, { headers = { ["a b"] = "c" } }, { headers = { a = "b\nc" } },
      { headers = { a = { "b", true } } },
    } do
      raises("bad_argument", response, fields)
    end
    raises("bad_argument", dozor.http.close, 1005)
    raises("bad_argument", dozor.http.close, 1000, ("x"):rep(124))
    raises("bad_argument", dozor.http.event, { id = "1\ndata: forged" })
  end)
end)

describe("a streamed response", function()
  local function open(port, request)
    dozor.register("spec_late", dozor.self())
    local c = client.connect(port):send(request or GET:format "/stream")
    local pids = dozor.receive(5000)
    dozor.unregister "spec_late"
    return c, pids, select(2, receive(c, true))
  end
  local BEGINNING = "5\r\nfirst\r\n5\r\nearly\r\n"

  it("sends casts and calls as chunks until it is closed, and is the last on its connection", function()
    local server, port = start { idle_timeout_ms = 300 }
    local c, pids, headers = open(port, GET:format "/stream" .. GET:format "/")
    equal({ headers["transfer-encoding"], headers.connection }, { "chunked", "close" })
    equal(client.connect(port):ended(), "") -- the idle timeout has passed, but does not apply to the stream
    dozor.cast(pids.connection, "")
    dozor.call(pids.connection, { 1 })
    dozor.cast(pids.connection, dozor.http.close())
    equal(c:ended(), BEGINNING .. "3\r\n[1]\r\n0\r\n\r\n")
    stop(server)
  end)

  it("is complete after a normal exit, and visibly cut short after a crash", function()
    local server, port = start()
    for how, ending in pairs { normal = "0\r\n\r\n", crash = "" } do
      local c, pids = open(port)
      dozor.send(pids.handler, how)
      equal(c:ended(), BEGINNING .. ending)
    end
    stop(server)
  end)

  it("has no chunks with a length or for HTTP/1.0, and no body for HEAD", function()
    local server, port = start()
    equal(open(port, GET:format "/stream?length=10"):ended(), "firstearly")
    equal(open(port, "HEAD /stream HTTP/1.1\r\nHost: spec\r\n\r\n"):ended(), "")
    local c, pids = open(port, "GET /stream HTTP/1.0\r\n\r\n")
    dozor.cast(pids.connection, dozor.http.close())
    equal(c:ended(), "firstearly")
    stop(server)
  end)

  it("ends its process when the client leaves or does not read", function()
    local server, port = start { max_unsent_bytes = 100000 }
    local before = ended
    open(port):close()
    wait_until(function() return ended == before + 1 end)
    local c, pids = open(port)
    c.socket:read_stop()
    wait_until(function()
      dozor.cast(pids.connection, ("x"):rep(1000000))
      return ended == before + 2
    end)
    stop(server)
  end)

  it("of events gets heartbeats between lines, which detect a client that has vanished", function()
    local server, port = start { idle_timeout_ms = 200, write_timeout_ms = 300 }
    local c, pids = open(port, GET:format "/stream?events")
    equal(client.connect(port):ended(), "") -- a heartbeat was due, in the middle of a line
    dozor.cast(pids.connection, "\n")
    equal(c:receive ":\n\r\n", "5\r\nearly\r\n1\r\n\n\r\n2\r\n:\n\r\n")
    equal(c:receive ":\n\r\n", "2\r\n:\n\r\n")
    c:vanish()
    wait_until(function() return not dozor.alive(pids.handler) end)
    stop(server)
  end)

  it("carries server-sent events, and ends when the server stops", function()
    local server, port = start()
    local c, _, headers = open(port, GET:format "/stream?events")
    equal(headers["content-type"], "text/event-stream")
    equal(dozor.http.event { event = "a", id = 7, data = "b\r\nc\rd\n" }, "event: a\nid: 7\ndata: b\ndata: c\ndata: d\ndata: \n\n")
    equal(dozor.http.event { data = "a\rb" }, "data: a\ndata: b\n\n")
    equal(dozor.http.event { data = "a\nb" }, "data: a\ndata: b\n\n")
    equal(dozor.http.event { retry_ms = 5, data = { 1 } }, "retry: 5\ndata: [1]\n\n")
    dozor.stop(server)
    equal(c:ended(), "5\r\nearly\r\n0\r\n\r\n")
  end)
end)

it("pipelined responses keep their order and their bytes, whether their bodies are copied or not", function()
  local server, port = start()
  local sizes, requests = { 3, 65535, 65536, 65537, 1, 5e6, 2 ^ 20, 2 }, ""
  for _, size in ipairs(sizes) do requests = requests .. GET:format("/bytes/" .. size) end
  local c = client.connect(port, 65536)
  c:send(requests .. GET:format("/bytes/70000"):gsub("GET", "HEAD") .. "GET /bytes/70001 HTTP/1.0\r\n\r\n")

  for _, size in ipairs(sizes) do
    local status, _, body = receive(c)
    equal({ size, status, body == ("x"):rep(size) }, { size, 200, true })
  end
  equal(select(2, receive(c, true))["content-length"], "70000")
  equal((receive(c, true)), 200)
  truthy(c:ended() == ("x"):rep(70001))
  stop(server)
end)

it("slow clients share a long response, also after the first of them has left", function()
  local server, port = start { max_unsent_total_bytes = 25e6 }
  local slow, before = {}, large_responses
  for i = 1, 4 do
    slow[i] = client.connect(port, 65536):pause():send(GET:format "/bytes/10000000") -- more than the kernel buffers
    wait_until(function() return large_responses == before + i end)
  end

  slow[1]:close()
  wait_until(function() return http_server.stats(server).connections < 4 end)
  local status, _, body = receive(slow[4]:resume())
  equal({ status, body == ("x"):rep(1e7) }, { 200, true })
  equal(http_server.stats(server).connections, 3)
  stop(server)
end)

describe("a long request", function()
  local connection -- the process of the latest connection
  dozor.behaviors.register("spec_mirror", {
    init = function(info)
      connection = info.pid
      return {}
    end,
    handle_call = function(request) return request.body or "" end,
  })

  local function start_mirror()
    connection = nil
    local server = dozor.spawn("http_server", { { port = 0, behavior = "spec_mirror", max_message_bytes = 2 ^ 21 } })
    local c = client.connect(http_server.port(server))
    wait_until(function() return connection end)
    return server, c
  end

  local function body_of(length) return ("0123456789abcdefg"):rep(length / 17 + 1):sub(1, length) end
  local function post(body) return ("POST / HTTP/1.1\r\nHost: spec\r\nContent-Length: %d\r\n\r\n"):format(#body) .. body end

  it("arrives whole between others, whichever buffers it fills", function()
    local server, c = start_mirror()
    local lengths = { 16200, 16384, 3, 65480, 65536, 131020, 131072, 5, 1048576, 70000 }
    for _, length in ipairs(lengths) do c:send(post(body_of(length))) end
    for _, length in ipairs(lengths) do truthy(select(3, receive(c)) == body_of(length), length) end
    stop(server)
  end)

  it("takes no room for a read that it may not need", function()
    for sent, most in pairs { [1000] = 16384, [2 ^ 20 - 1000] = 2 ^ 20 + 16384 } do
      local server, c = start_mirror()
      local request, idle = post(body_of(2 ^ 20 + 1000)), dozor.info(connection).memory_bytes
      dozor.await(function(done) c.socket:write(request:sub(1, sent), done) end)
      wait_until(function() return dozor.info(connection).memory_bytes >= idle + sent end)
      for _ = 1, 100 do truthy(dozor.info(connection).memory_bytes <= idle + most) end

      truthy(select(3, receive(c:send(request:sub(sent + 1)))) == body_of(2 ^ 20 + 1000))
      stop(server)
    end
  end)
end)

describe("dozor.http.files", function()
  local big = ("0123456789abcdefg"):rep(560000) -- the odd period reveals a piece from the wrong offset
  local latest -- the process of the latest connection

  local function init()
    latest = dozor.self()
    return {}
  end

  local function with_files(test, options)
    local top = assert(dozor.uv.fs_mkdtemp((os.getenv "TMPDIR" or "/tmp") .. "/files-XXXXXX"))
    assert(os.execute(([[cd '%s' && mkdir -p www/sub www/odd/index.html www-private && echo secret | tee secret www/.env www-private/a > /dev/null &&
      printf home > www/index.html && printf below > www/sub/index.html && : > www/empty && mkfifo www/fifo &&
      ln -s ../secret www/out && ln -s .. www/up && ln -s ../www-private www/beside && ln -s .env www/env && ln -s index.html www/in.css]])
      :format(top)) == 0)
    local file = assert(io.open(top .. "/www/big", "wb"))
    file:write(big)
    file:close()
    local files = dozor.http.files(top .. "/www")
    local name = "spec_files_" .. top:match "%w+$"
    dozor.behaviors.register(name, { init = init, handle_call = dozor.http.routes {
      ["GET /s/*"] = files,
      ["HEAD /as-get/*"] = function(request, state, from)
        request.method = "GET"
        return files(request, state, from)
      end,
      ["GET /crash"] = function() error "boom" end,
    } })
    options = options or {}
    options.port, options.behavior, options.max_unsent_bytes = 0, name, 300000
    local server = dozor.spawn("http_server", { options })
    local ok, err = pcall(test, http_server.port(server), server, top)
    stop(server)
    os.execute(("rm -r '%s'"):format(top))
    assert(ok, err)
  end

  local function write(path, mode, text)
    local file = assert(io.open(path, mode))
    file:write(text)
    file:close()
  end

  local function is_open(top)
    local folder = dozor.uv.fs_scandir "/proc/self/fd"
    for fd in function() return dozor.uv.fs_scandir_next(folder) end do
      if (dozor.uv.fs_readlink("/proc/self/fd/" .. fd) or ""):find(top, 1, true) then return true end
    end
  end

  it("serves files with their type, index pages, and 304 for a known version", function()
    with_files(function(port)
      local c = client.connect(port)
      local status, headers, body = get(c, "/s/")
      equal({ status, headers["content-type"], body }, { 200, "text/html; charset=utf-8", "home" })
      equal((get(c, "/s/index.html", "If-None-Match: " .. headers.etag .. "\r\n")), 304)
      status, headers = get(c, "/s/sub")
      equal({ status, headers.location, (select(3, get(c, "/s/sub/"))) }, { 301, "./sub/", "below" })
      equal({ select(3, get(c, "/s/in.css")), (select(3, get(c, "/s/empty"))) }, { "home", "" })
      equal(select(2, receive(c:send "HEAD /s/big HTTP/1.1\r\nHost: spec\r\n\r\n", true))["content-length"], tostring(#big))
    end)
  end)

  it("keeps the query when it redirects to a folder", function()
    with_files(function(port)
      equal(select(2, get(client.connect(port), "/s/sub?a=1&a=%20")).location, "./sub/?a=1&a=%20")
    end)
  end)

  it("checks If-Match and If-None-Match", function()
    with_files(function(port)
      local c = client.connect(port)
      local etag = select(2, get(c, "/s/")).etag
      for header, status in pairs {
        ["If-Match: *"] = 200, ['If-Match: "old", ' .. etag] = 200, ['If-Match: "old"'] = 412, ["If-Match: W/" .. etag] = 412,
        ["If-None-Match: *"] = 304, ["If-None-Match: W/" .. etag] = 304, ['If-None-Match: "old"'] = 200,
        ['If-Match: "old"\r\nIf-None-Match: *'] = 412, ["If-None-Match: *\r\nRange: bytes=1-"] = 304,
      } do
        equal({ header, (get(c, "/s/", header .. "\r\n")) }, { header, status })
      end
    end)
  end)

  it("gives another ETag to a changed file that has the same size and mtime", function()
    with_files(function(port, _, top)
      local c, path = client.connect(port), top .. "/www/index.html"
      local function release(text)
        write(path, "wb", text)
        assert(dozor.uv.fs_utime(path, 1, 1))
        return select(2, get(c, "/s/")).etag
      end

      local old = release "1f3a"
      wait_until(function() return release "77b0" ~= old end) -- the kernel's clock for files advances in ticks
      equal(select(3, get(c, "/s/", "If-None-Match: " .. old .. "\r\n")), "77b0")
    end)
  end)

  it("serves one range of a file, and keeps the connection", function()
    with_files(function(port, _, top)
      local c, size = client.connect(port), #big
      local whole = select(2, receive(c:send "HEAD /s/big HTTP/1.1\r\nHost: spec\r\nRange: bytes=0-1\r\n\r\n", true))
      equal({ whole["accept-ranges"], whole["content-length"] }, { "bytes", tostring(size) })

      for range, span in pairs {
        ["bytes=0-1"] = { 0, 1 }, ["Bytes=5-5"] = { 5, 5 }, ["bytes=7-300007"] = { 7, 300007 },
        ["bytes=-300000"] = { size - 300000, size - 1 }, ["bytes=9000001-"] = { 9000001, size - 1 },
        ["bytes=9500000-" .. ("9"):rep(400)] = { 9500000, size - 1 },
      } do
        local status, headers, body = get(c, "/s/big", ("Range: %s\r\nIf-Range: %s\r\n"):format(range, whole.etag))
        equal({ range, status, headers["content-range"] }, { range, 206, ("bytes %d-%d/%d"):format(span[1], span[2], size) })
        truthy(body == big:sub(span[1] + 1, span[2] + 1))
      end
      equal(select(3, get(c, "/s/", "Range: bytes=-99\r\n")), "home")
      wait_until(function() return not is_open(top) end)
    end)
  end)

  it("streams a large range to a caller that is no connection", function()
    with_files(function(_, _, top)
      local handler, body = dozor.spawn("spec_files_" .. top:match "%w+$"), ""
      local request = { method = "GET", path = "/s/big", query = {}, headers = { range = "bytes=7-300007" } }
      local me = dozor.self()
      local caller = dozor.spawn({
        init = function() return {} end,
        handle_cast = function() dozor.send(me, dozor.call(handler, request).status) end,
        handle_call = function(chunk)
          dozor.send(me, chunk)
          return true
        end,
      })

      dozor.cast(caller, "download")
      equal(expect_message(), 206)
      while #body < 300001 do body = body .. expect_message() end
      truthy(body == big:sub(8, 300008))
      wait_until(function() return not is_open(top) end)
      dozor.stop(caller)
      dozor.stop(handler)
    end)
  end)

  it("responds with 416 to a range after the end, and with the whole file to one that it cannot use", function()
    with_files(function(port)
      local c = client.connect(port)
      for _, range in ipairs { "4-", "9-12", "-0", ("9"):rep(400) .. "-" } do
        local status, headers = get(c, "/s/", ("Range: bytes=%s\r\n"):format(range))
        equal({ range, status, headers["content-range"] }, { range, 416, "bytes */4" })
      end

      for _, range in ipairs { "bytes=0-1,3-", "bytes=2-1", "bytes=-", "bytes=a-", "lines=0-1", 'bytes=1-\r\nIf-Range: "old"' } do
        local status, _, body = get(c, "/s/", ("Range: %s\r\n"):format(range))
        equal({ range, status, body }, { range, 200, "home" })
      end
      equal((get(c, "/s/empty", "Range: bytes=-5\r\n")), 200)
    end)
  end)

  it("serves nothing outside the folder, nothing hidden and no special file", function()
    with_files(function(port, _, top)
      local c = client.connect(port)
      for _, path in ipairs { "../secret", "%2e%2e/secret", "..%2fsecret", "sub/../../secret", top .. "/secret", "out", "up/secret", "beside/a",
        ".env", "env", "fifo", "index.html%00.png", "missing", "odd/", ("x"):rep(5000) } do
        equal({ path, (get(c, "/s/" .. path)) }, { path, 404 })
      end
      truthy(not is_open(top))
    end)
  end)

  it("gives a file the same ETag by its own name and through links inside the folder", function()
    with_files(function(port, _, top)
      assert(dozor.uv.fs_symlink("sub", top .. "/www/alias"))
      assert(dozor.uv.fs_symlink("index.html", top .. "/www/sub/link"))
      local c = client.connect(port)
      local etag = select(2, get(c, "/s/sub/index.html")).etag
      for _, path in ipairs { "alias/index.html", "sub/link", "sub//index.html" } do
        local _, headers, body = get(c, "/s/" .. path)
        equal({ path, headers.etag, body }, { path, etag, "below" })
      end
      truthy(not is_open(top))
    end)
  end)

  it("opens only a regular file without links in its name directly", function()
    with_files(function(_, _, top)
      local open_plain_file = require("dozor.core").open_plain_file
      local fd, size = open_plain_file(top .. "/www", "sub/index.html")
      equal({ size, (dozor.uv.fs_read(fd, 100, 0)) }, { 5, "below" })
      dozor.uv.fs_close(fd)

      for _, name in ipairs { "in.css", "up/secret", "sub", "sub/", "/index.html", "fifo", "sub/missing", "index.html/a", ("x"):rep(5000) } do
        equal({ name, open_plain_file(top .. "/www", name) }, { name })
      end
      truthy(not is_open(top))
    end)
  end)

  it("follows its folder when a deployment replaces that with a link", function()
    with_files(function(port, _, top)
      local c = client.connect(port)
      equal(select(3, get(c, "/s/")), "home")
      assert(dozor.uv.fs_rename(top .. "/www", top .. "/release"))
      assert(dozor.uv.fs_symlink("release/sub", top .. "/www"))
      equal({ select(3, get(c, "/s/")), (get(c, "/s/big")) }, { "below", 404 })
      truthy(not is_open(top))
    end)
  end)

  it("streams a large file at the client's pace, also while the server stops, and closes it when the client leaves", function()
    with_files(function(port, server, top)
      local gone = client.connect(port, 65536)
      equal((receive(gone:send(GET:format "/s/big"), true)), 200)
      gone:close()
      wait_until(function() return not is_open(top) end)
      local c = client.connect(port)
      equal((receive(c:send(GET:format "/s/big"), true)), 200)
      dozor.stop(server, "shutdown", 60000)
      truthy(c:ended() == big)
    end)
  end)

  it("keeps the connection after a large file, and sends pipelined responses in order", function()
    with_files(function(port, _, top)
      local c = client.connect(port, 65536)
      c:send(GET:format "/s/big" .. GET:format "/s/" .. GET:format "/s/big")
      truthy(select(3, receive(c)) == big)
      equal(select(3, receive(c)), "home")
      truthy(select(3, receive(c)) == big)
      wait_until(function() return not is_open(top) end)
    end)
  end)

  --- Returns a client that has requested the large file, and reads nothing.
  local function stalled_download(port, top)
    local c = client.connect(port, 65536):pause()
    c:send(GET:format "/s/big")
    wait_until(function() return is_open(top) end)
    return c
  end

  it("closes the connection early if a large file shrinks", function()
    with_files(function(port, _, top)
      local c = stalled_download(port, top)
      write(top .. "/www/big", "wb", "")
      equal((receive(c:resume(), true)), 200)
      truthy(#c:ended() < #big)
      truthy(not is_open(top))
    end)
  end)

  it("sends the announced bytes of a large file that grows, and then is replaced", function()
    with_files(function(port, _, top)
      local c = stalled_download(port, top)
      write(top .. "/www/big", "ab", "more")
      write(top .. "/new", "wb", "new")
      assert(dozor.uv.fs_rename(top .. "/new", top .. "/www/big"))
      truthy(select(3, receive(c:resume())) == big)
      equal(select(3, get(c, "/s/big")), "new")
      truthy(not is_open(top))
    end)
  end)

  it("closes a large file whose client reads nothing for write_timeout_ms", function()
    with_files(function(port, _, top)
      local c = client.connect(port, 65536)
      equal((receive(c:send(GET:format "/s/big"), true)), 200)
      c:pause()
      wait_until(function() return not is_open(top) end)
      truthy(#c:resume():ended() < #big)
    end, { write_timeout_ms = 200 })
  end)

  it("sends no body for HEAD, even if the route takes the request for a GET", function()
    with_files(function(port, _, top)
      local c = client.connect(port)
      equal(select(2, receive(c:send "HEAD /as-get/big HTTP/1.1\r\nHost: spec\r\n\r\n", true))["content-length"], tostring(#big))
      equal(select(3, get(c, "/s/")), "home")
      truthy(not is_open(top))
    end)
  end)

  it("closes the connection after a large file if the client asks for that", function()
    with_files(function(port, _, top)
      local c = client.connect(port)
      equal(select(2, receive(c:send "GET /s/big HTTP/1.0\r\n\r\n", true)).connection, "close")
      truthy(c:ended() == big)
      truthy(not is_open(top))
    end)
  end)

  it("finishes a large file although the pipelined responses after it exceed max_unsent_bytes", function()
    with_files(function(port, _, top)
      local medium = big:sub(1, 200000)
      write(top .. "/www/medium", "wb", medium)
      local c = client.connect(port, 65536):send(GET:format "/s/big" .. GET:format("/s/medium"):rep(5))
      truthy(select(3, receive(c)) == big)
      truthy(select(3, receive(c)) == medium)
      truthy(select(3, receive(c)) == medium)
      equal(c:ended(), "")
    end)
  end)

  it("finishes a large file although a pipelined request after it crashes the handler", function()
    with_files(function(port)
      local c = client.connect(port, 65536):send(GET:format "/s/big" .. GET:format "/crash")
      truthy(select(3, receive(c)) == big)
      equal((receive(c)), 500)
    end)
  end)

  it("closes a file at once when the process that streams it is killed", function()
    with_files(function(port, _, top)
      local c = client.connect(port, 65536)
      equal((receive(c:send(GET:format "/s/big"), true)), 200)
      c:pause()
      collectgarbage "stop"
      dozor.kill(latest)
      local is_closed = pcall(wait_until, function() return not is_open(top) end)
      collectgarbage "restart"
      truthy(is_closed, "the file closed")
    end)
  end)
end)

describe("a stopping server", function()
  it("closes a connection that stays open after a response which was in progress", function()
    local HOUR_MS, BYTES = 3600000, 12e6 -- more than the sockets can hold
    local server, port = start { idle_timeout_ms = HOUR_MS, message_timeout_ms = HOUR_MS, write_timeout_ms = HOUR_MS }
    local c = client.connect(port, 262144):pause()
    local before = large_responses
    c:send(GET:format("/bytes/" .. BYTES))
    wait_until(function() return large_responses > before end)

    local stopper = dozor.spawn(function() dozor.stop(server, "shutdown", HOUR_MS) end)
    wait_until(function() return not pcall(function() client.connect(port):close() end) end)

    local _, headers = receive(c:resume(), true)
    equal(headers.connection, nil)
    equal(#c:ended(), BYTES)
    wait_until(function() return not dozor.alive(stopper) end)
    client.close_all()
  end)
end)

describe("a server in a group that an update restarts", function()
  it("finishes a request that calls an older sibling by its address", function()
    local S, is_open = dozor.supervisor, false
    dozor.behaviors.register("spec_stock", { init = function(n) return { n = n } end, handle_call = function(_, state) return state.n end })
    dozor.behaviors.register("spec_shop", {
      init = function() return {} end,
      handle_call = function()
        is_open = true
        wait_until(function() return S.child("shop", "web").status == "stopping" end)
        return dozor.call(dozor.address("shop", "stock"), "get")
      end,
    })
    local function spec(n)
      local web = { id = "web", behavior = "http_server", args = { { port = 0, behavior = "spec_shop" } } }
      return { name = "shop", strategy = "rest_for_one", children = { { id = "stock", behavior = "spec_stock", args = { n } }, web } }
    end

    S.start(spec "old")
    local me, url = dozor.self(), "http://127.0.0.1:" .. http_server.port(S.child("shop", "web").pid)
    dozor.spawn(function() dozor.send(me, (select(2, pcall(dozor.http.request, { url = url })))) end)
    wait_until(function() return is_open end)
    S.update("shop", spec "new")
    equal(expect_message().body, "old")
    S.stop "shop"
  end)
end)
