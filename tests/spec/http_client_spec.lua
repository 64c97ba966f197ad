--- http_client_spec.lua - dozor.http.request against real servers, and against peers that misbehave.

local dozor = require "dozor"
local peers = require "peers"

local request = dozor.http.request

local function url_of(port, path) return ("http://127.0.0.1:%d%s"):format(port, path or "/") end

local function response_text(status, headers, body)
  return ("HTTP/1.1 %d X\r\n%sContent-Length: %d\r\n\r\n%s"):format(status, headers or "", #body, body)
end

--- Calls `on_request(connection, text)` for each complete request.
local function server(on_request)
  local received = {}
  return peers.tcp(function(connection, bytes)
    local text = (received[connection] or "") .. (bytes or "")
    local head = text:find("\r\n\r\n", 1, true)
    local is_complete = head and #text >= head + 3 + (text:sub(1, head):match "Content%-Length: (%d+)" or 0)
    received[connection] = not is_complete and text or nil
    if is_complete then on_request(connection, text) end
  end)
end

local function answering(text)
  return server(function(connection) connection:write(text) end)
end

--- Starts a server that echoes the whole request as the response body. The path "/STATUS/URL" redirects.
local function mirror()
  return server(function(connection, text)
    local status, location = text:match "^%u+ /(3%d%d)/(%S+)"
    local redirect = status and response_text(status, ("Location: %s\r\n"):format(location), "")
    connection:write(redirect or response_text(200, "", text))
  end)
end

--- Returns the output of the shell command `source`, compressed with gzip `times` times.
local function gzipped(source, times)
  local pipe = assert(io.popen(source .. (" | gzip"):rep(times or 1)))
  local bytes = pipe:read "*a"
  pipe:close()
  return bytes
end

--- Starts a server that closes each connection after its response.
local function closing(text)
  return server(function(connection)
    connection:write(text, function() connection:close() end)
  end)
end

local function from_hex(hex)
  return (hex:gsub("..", function(byte) return string.char(tonumber(byte, 16)) end))
end

--- TEXT in each coding. It is longer than the decoder's buffer.
local TEXT = ("ab"):rep(20000)
local DEFLATED = from_hex(
  "78daedc2310d00000002a0acda3f848f3118a40100000000000000000000000000000000000000000000000000"
    .. "000000000000000000000000006e3d8885d6"
)
local CODED = {
  { "gzip", gzipped "yes ab | head -n 20000 | tr -d '\\n'" },
  { "deflate", DEFLATED },
  { "deflate", DEFLATED:sub(3, -5) }, -- without zlib's header and checksum
  { "br", from_hex "1b3f9cf8a5c2c4e2b230007f1240" },
  { "zstd", from_hex "28b52ffd045855000010616201003b9c7487052aecb409" },
}

--- Calls `test(headers, body)` for each coding that the client offers, which depends on its libcurl.
local function each_coding(test)
  local offered = request(url_of((mirror()))).body:match "Accept%-Encoding: ([^\r]*)"
  contains(offered, "deflate, gzip")
  for _, coded in ipairs(CODED) do
    if offered:find(coded[1]) then test(("Content-Encoding: %s\r\n"):format(coded[1]), coded[2]) end
  end
end

it("a host does not load the HTTP client until it is used", function()
  local maps = assert(io.open "/proc/self/maps")
  local libraries = maps:read "*a"
  maps:close()
  equal(libraries:match "libcurl" or libraries:match "libpq", nil)
  equal(package.loaded["dozor.runtime.io"], nil)
end)

describe("a request", function()
  it("to a URL is a GET, and any status is a result", function()
    local headers = "X-Twice: a\r\nx-twice:  b \r\nSet-Cookie: a=1\r\nSet-Cookie: b=2\r\n"
    local url = url_of((answering(response_text(503, headers, "bu\0sy"))))
    equal(request(url), {
      status = 503,
      body = "bu\0sy",
      url = url,
      headers = { ["x-twice"] = "a, b", ["set-cookie"] = { "a=1", "b=2" }, ["content-length"] = "5" },
    })
    contains(request(url_of(mirror(), "/a?b=c")).body, "GET /a?b=c HTTP/1.1\r\n")
  end)

  it("sends its method, headers and body as they are", function()
    local url, body = url_of((mirror())), ("\0\255"):rep(600000)
    local sent =
      request { method = "put", url = url, body = body, headers = { ["X-N"] = 1798567890123456, empty = "" } }.body
    contains(sent, "PUT / HTTP/1.1\r\n")
    contains(sent, "\r\nx-n: 1798567890123456\r\n")
    contains(sent, "\r\nempty:\r\n")
    truthy(sent:sub(-#body) == body, "the same body")
    equal(sent:lower():match "content%-type" or sent:lower():match "expect", nil)
    contains(request { method = "POST", url = url }.body, "\r\nContent-Length: 0\r\n")
  end)

  it("sends and receives JSON", function()
    local sent = request { url = url_of((mirror())), json = { id = 7 } }.body
    contains(sent, "POST / ")
    contains(sent, "content-type: application/json\r\n")
    contains(sent, '{"id":7}')
    local labelled = "Content-Type: application/problem+JSON; charset=utf-8\r\n"
    equal(request(url_of((answering(response_text(200, labelled, "[1]"))))).json, { 1 })
    local broken = request(url_of((answering(response_text(200, labelled, "[1")))))
    equal({ broken.body, broken.json }, { "[1" })
  end)

  it("of HEAD expects no body, and interim responses are skipped", function()
    local text = "HTTP/1.1 103 Early\r\nLink: x\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n"
    local response = request { method = "HEAD", url = url_of((answering(text))) }
    equal({ response.status, response.headers, response.body }, { 200, { ["content-length"] = "9" }, "" })
  end)

  it("reuses the connection", function()
    local port, counts = mirror()
    for _ = 1, 5 do
      request(url_of(port))
    end
    equal(counts.opened, 1)
  end)

  it("has headers that describe the decoded body", function()
    local headers = "Content-Encoding: gzip\r\nX-Folded: a\r\n b\r\n"
    local url = url_of((answering(response_text(200, headers, gzipped "printf %01200d 0"))))
    equal(request(url).headers, { ["content-length"] = "1200", ["x-folded"] = "a b" })
    url = url_of((answering "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n"))
    equal(request(url).headers, { ["content-length"] = "2" })
  end)

  it("decodes each coding that it offers, also if the body arrives byte by byte", function()
    each_coding(function(headers, body)
      truthy(request(url_of((answering(response_text(200, headers, body))))).body == TEXT, headers)
      local chunks = body:gsub(".", "1\r\n%0\r\n") .. "0\r\n\r\n"
      local port = answering("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n" .. headers .. "\r\n" .. chunks)
      truthy(request(url_of(port)).body == TEXT, headers)
      equal(request(url_of((answering(response_text(200, headers, ""))))).body, "")
    end)
  end)

  it("decodes all members of a gzip body, and a raw deflate stream that has a checksum", function()
    local members = response_text(200, "Content-Encoding: X-GZIP\r\n", gzipped "printf a" .. gzipped "printf b")
    equal(request(url_of((answering(members)))).body, "ab")
    local headless = response_text(200, "Content-Encoding: deflate\r\n", DEFLATED:sub(3))
    truthy(request(url_of((answering(headless)))).body == TEXT, "the decoded text")
  end)

  it("returns a body with an unknown coding as it was sent, after one request", function()
    for _, method in ipairs { "GET", "POST" } do
      local seen = 0
      local port = server(function(connection)
        seen = seen + 1
        connection:write(response_text(200, "Content-Encoding: aws-chunked\r\n", "hi"))
      end)
      local response = request { method = method, url = url_of(port) }
      equal({ seen, response.body, response.headers["content-encoding"] }, { 1, "hi", "aws-chunked" })
    end
  end)

  it("returns a body with several unknown codings as it was sent", function()
    for _, label in ipairs { "text/plain; charset=utf-8", "UTF-8,aws-chunked", "utf-8\r\nContent-Encoding: utf-8" } do
      equal(request(url_of((answering(response_text(200, "Content-Encoding: " .. label .. "\r\n", "hi"))))).body, "hi")
    end
  end)

  it("follows a redirect whose compressed body is cut short, but never returns that body", function()
    local headers = ("Content-Encoding: gzip\r\nLocation: %s\r\n"):format(url_of((answering(response_text(200, "", "hi")))))
    local url = url_of((answering(response_text(302, headers, "\31\139\8\0"))))
    equal(request(url).body, "hi")
    contains(raises("connect_failed", request, { url = url, max_redirects = 0 }).message, "incomplete")
  end)

  it("offers no compression with a range, unless the caller does", function()
    local url = url_of((mirror()))
    local function offers(headers)
      local values = {}
      for value in request({ url = url, headers = headers }).body:lower():gmatch "\naccept%-encoding: ([^\r]*)" do
        table.insert(values, value)
      end
      return values
    end

    equal(offers { Range = "bytes=0-999" }, { "identity" })
    equal(offers { Range = "bytes=0-999", ["Accept-Encoding"] = "br" }, { "br" })
    contains(offers({})[1], "gzip")
  end)

  it("decodes a range that covers only the beginning of a compressed body", function()
    local stored_block = "\31\139\8\0\0\0\0\0\0\3\1\5\0\250\255hel" -- of "hello"
    local headers = "Content-Encoding: gzip\r\nContent-Range: bytes 0-17/28\r\n"
    local url = url_of((answering(response_text(206, headers, stored_block))))
    equal(request({ url = url, headers = { range = "bytes=0-17" } }).body, "hel")
  end)

  it("accepts a body that ends with the connection", function()
    equal(request(url_of((closing "HTTP/1.0 200 OK\n\nhi"))).body, "hi")
  end)

  it("ignores trailers", function()
    local head = "HTTP/1.1 200 OK\r\nX-Role: guest\r\nTransfer-Encoding: chunked\r\n\r\n"
    local response = request(url_of((answering(head .. "0\r\nX-Role: admin\r\nHTTP/1: 1\r\nX-New: 1\r\n\r\n"))))
    equal({ response.headers["x-role"], response.headers["x-new"] }, { "guest" })
  end)

  it("is resent after a reused connection closes only if its method is idempotent", function()
    for method, expected in pairs { POST = 1, PATCH = 1, LOCK = 1, PUT = 2, GET = 2 } do
      local seen = 0
      local port = server(function(connection, text)
        if text:find "^%u+ /charge" then seen = seen + 1 end
        if seen == 1 then return connection:close() end
        connection:write(response_text(200, "", ""))
      end)
      request(url_of(port))
      local ok, result = pcall(request, { method = method, url = url_of(port, "/charge") })
      equal({ method, seen, ok or result.code }, { method, expected, expected == 2 or "connect_failed" })
    end
  end)

  it("never gets a response that arrived while its connection was idle", function()
    local latest
    local port, counts = server(function(connection, text)
      latest = connection
      connection:write(response_text(200, "", text:match "^%u+ (%S+)"))
    end)
    for i, method in ipairs { "GET", "GET", "POST" } do
      equal(request { method = method, url = url_of(port, "/" .. i) }.body, "/" .. i)
      truthy(latest:try_write(response_text(200, "", "extra")))
    end
    equal(counts.opened, 3)
  end)

  it("is not sent on an idle connection that the server has just closed", function()
    local latest
    local port, counts = server(function(connection)
      latest = connection
      connection:write(response_text(200, "", "ok"))
    end)
    for _ = 1, 3 do
      equal(request { method = "POST", url = url_of(port) }.body, "ok")
      latest:close()
    end
    equal(counts.opened, 3)
  end)

  it("suspends only its own process", function()
    local waiting, callers = {}, {}
    local port = server(function(connection)
      waiting[#waiting + 1] = connection
      for i = 1, #waiting == 100 and 100 or 0 do -- no response until all requests have arrived
        waiting[i]:write(response_text(200, "Connection: close\r\n", "ok"))
      end
    end)
    for i = 1, 100 do
      callers[i] = function() return request(url_of(port)).body end
    end
    equal(table.concat(peers.together(callers)), ("ok"):rep(100))
  end)

  it("that is invalid raises an error without its secrets", function()
    local url = "http://127.0.0.1/"
    for _, options in ipairs {
      { url = url, headers = { authorization = "Bearer secret\n" } },
      { url = url, headers = { ["authorization: secret"] = "" } },
      { url = url, headers = "authorization: secret" },
      { url = url, method = "HEAD", body = "secret" },
      { url = url .. "?key=secret\n" },
    } do
      local err = raises("bad_argument", request, options)
      equal((err.message .. err.got):find "secret", nil)
    end
    local err = raises("bad_argument", dozor.http.response, { headers = { ["set-cookie"] = "secret\n" } })
    equal((err.message .. err.got):find "secret", nil)
  end)

  it("names the invalid field", function()
    local url = "http://127.0.0.1/"
    for field, options in pairs {
      url = { url = "file:///etc/passwd" },
      method = { url = url, method = "GET / HTTP/1.1\r\n" },
      ["headers['a']"] = { url = url, headers = { a = "1\r\nb: 2" } },
      ["a key of headers"] = { url = url, headers = { "a: 1" } },
      body = { url = url, body = {} },
      json = { url = url, body = "", json = {} },
      timeout_ms = { url = url, timeout_ms = -1 },
      max_body_bytes = { url = url, max_body_bytes = 0.5 },
      public_only = { url = url, public_only = "yes" },
      request = { url = url, timeout = 1 },
    } do
      equal(raises("bad_argument", request, options).argument, field)
    end
    raises("bad_argument", request, "http://127.0.0.1:99999/")
    raises("cannot_wait", string.gsub, "x", "x", function() request(url) end)
  end)
end)

describe("a redirect", function()
  it("changes the method as browsers do", function()
    local port = mirror()
    for status, methods in pairs { [301] = "GET PUT", [302] = "GET PUT", [303] = "GET GET", [307] = "POST PUT" } do
      local seen = {}
      for i, method in ipairs { "POST", "PUT" } do
        local response =
          request { method = method, url = url_of(port, "/" .. status .. "//to"), body = "data" }
        seen[i] = response.body:match "^%u+"
        equal({ response.url, response.body:sub(-4) == "data" }, { url_of(port, "/to"), seen[i] ~= "GET" })
      end
      equal(table.concat(seen, " "), methods)
    end
    equal(request { url = url_of(port, "/302//to"), max_redirects = 0 }.headers.location, "/to")
  end)

  it("sends credentials only to the same origin", function()
    local port, other = mirror(), mirror()
    local headers = { Authorization = "secret", Cookie = "secret", ["X-Key"] = "secret", Range = "bytes=1-" }
    contains(request { url = url_of(port, "/302//to"), headers = headers }.body, "authorization: secret")
    local sent = request { url = url_of(port, "/302/" .. url_of(other)), headers = headers }.body
    equal(sent:find "secret", nil)
    contains(sent, "range: bytes=1-")
    local with_password = url_of(port, "/302///127.0.0.1:" .. other):gsub("//", "//user:secret@", 1)
    equal(request(with_password).body:find "Authorization", nil)
  end)

  it("to a URL with spaces or non-ASCII bytes encodes them", function()
    local location = ("Location: %s\r\n"):format(url_of(mirror(), "/a b/č?c%20d"))
    local sent = request(url_of((answering(response_text(302, location, ""))))).body
    contains(sent:lower(), "get /a%20b/%c4%8d?c%20d http/1.1")
  end)

  it("is refused in a loop, and to other protocols", function()
    raises("too_large", request, url_of((answering(response_text(302, "Location: /\r\n", "")))))
    raises("connect_failed", request, url_of(mirror(), "/302/file:///etc/passwd"))
  end)
end)

describe("public_only", function()
  it("refuses private addresses in any spelling, before it connects", function()
    local port, counts = mirror()
    for _, host in ipairs { "127.0.0.1", "localhost", "2130706433", "0.0.0.0", "[::ffff:127.0.0.1]" } do
      local err =
        raises("connect_failed", request, { url = ("http://%s:%d"):format(host, port), public_only = true })
      contains(err.message, "is not a public address")
    end
    equal(counts.opened, 0)
  end)

  it("refuses a connection that another request has opened", function()
    local url = url_of((mirror()))
    request(url)
    contains(raises("connect_failed", request, { url = url, public_only = true }).message, "not a public")
  end)
end)

--- Calls `respond(connection, path)` for the first line of each request. Returns the URL, the certificate
--- and the server's process, which serves one connection at a time.
local function https_server(respond)
  local socket, ssl = require "socket", require "ssl"
  local cert, key = peers.certificate(peers.folder(), "server")
  local listener = assert(socket.bind("127.0.0.1", 0))
  local pid = dozor.spawn(function()
    while true do
      local options = { mode = "server", protocol = "any", certificate = cert, key = key }
      local connection = assert(ssl.wrap(listener:accept(), options))
      assert(connection:dohandshake())
      for line in function() return (connection:receive()) end do
        local path = line:match "^%u+ (%S+) HTTP"
        if path then respond(connection, path) end
      end
    end
  end)
  return "https://localhost:" .. select(2, listener:getsockname()), cert, pid
end

describe("HTTPS", function()
  it("refuses a redirect to HTTP", function()
    local port, counts = mirror()
    local text = response_text(307, ("Location: %s\r\nConnection: close\r\n"):format(url_of(port)), "")
    local url, cert, pid = https_server(function(connection) connection:send(text) end)
    contains(raises("tls_failed", request, { url = url, ca_file = cert }).message, "redirect from HTTPS")
    equal(counts.opened, 0)
    dozor.kill(pid)
  end)

  it("verifies the certificate and the host's name", function()
    local folder = peers.folder()
    local cert, key = peers.certificate(folder, "server")
    local port = peers.https(cert, key)
    local url = "https://localhost:" .. port
    contains(request { url = url, ca_file = cert }.body, "Cipher is")
    raises("tls_failed", request, url)
    raises("tls_failed", request, { url = url, ca_file = peers.certificate(folder, "other") })
    raises("tls_failed", request, { url = "https://127.0.0.1:" .. port, ca_file = cert })
    contains(raises("tls_failed", request, { url = url, ca_file = folder .. "/missing" }).message, "missing")
  end)

  it("presents a client certificate", function()
    local folder = peers.folder()
    local cert, key = peers.certificate(folder, "server")
    local own_cert, own_key = peers.certificate(folder, "client")
    local url = "https://localhost:" .. peers.https(cert, key, "-Verify", "1", "-CAfile", own_cert)
    contains(
      request { url = url, ca_file = cert, cert_file = own_cert, key_file = own_key }.body,
      "CN=client"
    )
    raises("tls_failed", request, { url = url, ca_file = cert, cert_file = own_cert, key_file = key })
  end)

  it("does not reuse a connection whose last TLS record continued beyond the response", function()
    local url, cert, pid = https_server(function(connection, path)
      connection:send "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n"
      connection:send(path .. response_text(200, "", "extra"))
    end)
    for i = 1, 3 do
      equal(request { method = "POST", url = url .. "/" .. i, ca_file = cert, timeout_ms = 5000 }.body, "/" .. i)
    end
    dozor.kill(pid)
  end)

  it("fails on a server that does not use TLS", function()
    local port = peers.tcp(function(connection) connection:write "HTTP/1.1 400 No\r\n\r\n" end)
    raises("tls_failed", request, "https://localhost:" .. port)
  end)
end)

describe("a bad peer gives an error and leaks no descriptor", function()
  local OK = "HTTP/1.1 200 OK\r\n"

  local function fails(code, port, options)
    local before = peers.sockets()
    options = options or {}
    options.url = url_of(port, "/secret"):gsub("//", "//user:secret@")
    local err = raises(code, request, options)
    contains(err.message, "GET http://127.0.0.1:" .. port .. ": ")
    equal(err.message:find "secret", nil)
    wait_until(function() return peers.sockets() <= before end)
  end

  it("no listener", function() fails("connect_failed", peers.closed_port()) end)
  it("no response", function() fails("timeout", peers.silent(), { timeout_ms = 50 }) end)
  it("a reset", function() fails("connect_failed", (peers.resetting())) end)
  it("not HTTP", function() fails("connect_failed", (answering "-ERR unknown command\r\n")) end)

  it("a truncated body", function()
    local port = server(function(connection)
      connection:write(OK .. "Content-Length: 9\r\n\r\nhalf", function() connection:close() end)
    end)
    fails("connect_failed", port)
  end)

  it("truncated headers", function()
    for _, text in ipairs { OK, OK .. "X-A: 1\r\n", OK .. "X-A", "HTTP/1.1 100 Continue\r\n\r\n" .. OK } do
      contains(raises("connect_failed", request, url_of((closing(text)))).message, "headers")
    end
  end)

  it("a compressed body that is cut short, or damaged", function()
    each_coding(function(headers, body)
      for _, bad in ipairs { body:sub(1, -2), body:sub(1, #body / 2), ("\255"):rep(20) } do
        fails("connect_failed", (closing(response_text(200, headers .. "Connection: close\r\n", bad))))
        fails("connect_failed", (closing(OK .. headers .. "\r\n" .. bad)))
      end
      fails("too_large", (closing(response_text(200, headers, body))), { max_body_bytes = #TEXT - 1 })
    end)
  end)

  it("an unknown transfer coding", function()
    fails("connect_failed", (closing(OK .. "Transfer-Encoding: compress\r\n\r\nhi")))
  end)

  it("an endless body", function() fails("too_large", (peers.endless(OK .. "\r\n", ("x"):rep(65536)))) end)
  it("endless headers", function() fails("too_large", (peers.endless(OK, ("a: b\r\n"):rep(5000)))) end)
  it("one endless header", function() fails("too_large", (peers.endless(OK, ("a"):rep(65536)))) end)

  it(
    "endless interim responses",
    function() fails("too_large", (peers.endless("", ("HTTP/1.1 100 Continue\r\n\r\n"):rep(1000)))) end
  )

  it(
    "an endless trickle of bytes",
    function() fails("timeout", peers.endless(OK .. "\r\n", "x", 5), { timeout_ms = 80 }) end
  )

  it("a compressed body that is too large when it is unpacked", function()
    local port = answering(response_text(200, "Content-Encoding: gzip\r\n", gzipped "head -c 3000000 /dev/zero"))
    fails("too_large", port, { max_body_bytes = 2999999 })
    equal(#request { url = url_of(port), max_body_bytes = 3000000 }.body, 3000000)
  end)

  it("a body that is compressed twice, whose decoding has no limit", function()
    local body = gzipped("echo", 2)
    for _, headers in ipairs {
      "Content-Encoding: gzip,gzip\r\n",
      "Content-Encoding: gzip, aws-chunked\r\n",
      "Content-Encoding: utf-8, none, gzip\r\n",
      "Content-Encoding: gzip\r\ncontent-encoding: GZIP\r\n",
      "Content-Encoding: gzip\r\nTransfer-Encoding: gzip\r\n",
    } do
      fails("connect_failed", answering(response_text(200, headers, body)), { timeout_ms = 5000 })
    end
  end)

  it("headers that would take seconds to parse in quadratic time", function()
    local location = ("Location: http://%s@127.0.0.1:%d/\r\n"):format(("a"):rep(40000), peers.closed_port())
    local repeating = answering(response_text(200, ("a:b\n"):rep(60000), ""))
    local redirecting = answering(response_text(302, location, ""))
    local began = os.clock() -- CPU time, which does not depend on the machine's load
    local ok, result = pcall(request, url_of(repeating)) -- newer versions of libcurl refuse so many headers
    equal(ok and #result.headers.a or result.code, ok and #"b, " * 60000 - 2 or "too_large")
    raises("connect_failed", request, url_of(redirecting))
    truthy(os.clock() - began < 1, "less than a second")
  end)

  it("processes that are killed while they wait", function()
    local port, counts = peers.silent()
    local before, pids = peers.sockets(), {}
    for i = 1, 100 do
      pids[i] = dozor.spawn(function() request(url_of(port)) end)
      if i == 50 then wait_until(function() return counts.opened == 50 end) end
      if i > 50 then dozor.kill(pids[i]) end -- at any stage of the connection
    end
    for i = 1, 50 do
      dozor.kill(pids[i])
    end
    wait_until(function() return counts.closed == counts.opened and peers.sockets() <= before end)
  end)
end)
