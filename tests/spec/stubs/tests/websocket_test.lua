--- websocket_test.lua - test.websocket and subprotocols: with the simulated clock, and with --real-time.

local dozor = require "dozor"
local test = require "dozor.test"

local function talk(options)
  local socket = assert(test.websocket("talker", "GET /talk", options))
  test.equal(socket:receive(), "welcome")
  return socket
end

test("messages of every type and size are echoed", function()
  local socket = talk()
  for _, size in ipairs { 0, 125, 126, 65535, 65536, 300000 } do
    socket:send(("x"):rep(size))
    test.equal({ socket:receive() }, { ("x"):rep(size), "text" })
  end
  socket:send { n = 1 }
  socket:send(dozor.http.binary "\255")
  test.equal({ socket:receive() }, { '{"n":1}', "text" })
  test.equal({ socket:receive() }, { "\255", "binary" })
end)

test("replies and pushed messages keep the server's order, and a deferred reply blocks no message", function()
  local socket = talk()
  socket:send "around"
  test.equal({ socket:receive(), socket:receive(), (socket:receive()) }, { "before", "reply", "after" })
  socket:send "defer"
  test.raises("timeout", socket.receive, socket, 10)
  socket:send "resume"
  test.equal({ socket:receive(), (socket:receive()) }, { "first", "second" })
end)

test("the close code tells why the server has closed", function()
  test.expect_crash "a bug in the route"
  for data, close in pairs { leave = { 4001, "bye" }, exit = { 1000, "" }, crash = { 1011, "" }, ["\255"] = { 1007, "" } } do
    local socket = talk()
    socket:send "last"
    socket:send(data)
    test.equal(socket:receive(), "last")
    for _ = 1, 2 do
      test.equal({ socket:receive() }, { nil, { code = close[1], reason = close[2] } })
    end
    test.raises("closed", socket.send, socket, "late")
  end
end)

test("close waits for the route's process, and leaves no process behind", function()
  local before = #dozor.processes()
  local socket = talk { args = { dozor.self() } }
  socket:close(4002)
  test.equal(dozor.receive(0), "ended")
  test.equal({ socket:receive() }, { nil, { code = 4002, reason = "" } })
  test.equal(#dozor.processes(), before)
end)

test("a refused upgrade returns nil and the response", function()
  local socket, response = test.websocket("talker", "GET /private", { headers = { user = "ann" }, args = { dozor.self() } })
  test.equal({ socket, response.status, response.json }, { nil, 401, { code = "unauthenticated", message = "ann" } })
  test.equal(dozor.receive(5000), "ended")
  test.equal(select(2, test.websocket("talker", "GET /nowhere")).status, 404)
end)

test("a route chooses its favourite among the offered subprotocols", function()
  for _, case in ipairs { { "ocpp2.0.1", { "ocpp1.6", "ocpp2.0.1" } }, { "ocpp1.6", { "mqtt", "ocpp1.6" } } } do
    local socket, response = test.websocket("talker", "GET /ocpp", { protocols = case[2] })
    test.equal({ socket.protocol, socket:receive(), response.headers.server }, { case[1], case[1], "talker" })
  end
  test.equal(talk({ protocols = { "ocpp1.6" } }).protocol, nil)
  for _, options in ipairs { {}, { protocols = { "ocpp1", "OCPP1.6" } } } do
    local _, response = test.websocket("talker", "GET /ocpp", options)
    test.equal({ response.status, response.json.code }, { 400, "invalid_input" })
  end
end)

test("a route with subprotocols refuses an incomplete upgrade request before its handler runs", function()
  local upgrade = { upgrade = "WebSocket", connection = "keep-alive, Upgrade", ["sec-websocket-version"] = "13",
    ["sec-websocket-key"] = ("A"):rep(22) .. "==" }
  local function status_of(request, without)
    local headers = { ["sec-websocket-protocol"] = "ocpp1.6" }
    for name, value in pairs(upgrade) do headers[name] = name ~= without and value or nil end
    return test.request("talker", request, { headers = headers }).status
  end
  for name in pairs(upgrade) do test.equal(status_of("GET /ocpp", name), 426) end
  test.equal(status_of "HEAD /ocpp", 426)
  test.equal(test.request("talker", "GET /ocpp").status, 426)
  test.equal(dozor.receive(0), nil) -- the handler casts a greeting to its caller
  test.equal(test.websocket("talker", "GET /ocpp", { headers = upgrade, protocols = { "ocpp1.6" } }).protocol, "ocpp1.6")
end)

test("misuse raises an error that says what to write", function()
  test.raises("GET /live", test.websocket, "talker", "/talk")
  test.raises("no_such", test.websocket, "no_such", "GET /")
  test.raises("a list of subprotocols", test.websocket, "talker", "GET /", { protocols = "mqtt" })
  test.raises("a list of subprotocols", dozor.http.routes, { ["GET /"] = { protocols = { "a b" }, handler = print } })
  test.raises("socket:send(data)", talk().send, "hello")
end)
