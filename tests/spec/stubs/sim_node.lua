local dozor = require "dozor"
local test = require "dozor.test"

if ... == "stubs" then
  test.http(function() return dozor.node() end)
  test.stub("mailer", { send = function() return dozor.node() end })
end

dozor.sim.check("a WebSocket echoes", function()
  local socket = assert(test.websocket("talker", "GET /talk"))
  socket:send "hello"
  local greeting, echo = socket:receive(), socket:receive()
  socket:close()
  return greeting == "welcome" and echo == "hello"
end)

dozor.sim.check("requests and stubs are answered by node a", function()
  return dozor.http.request("https://api.example/").body == "a@127.0.0.1:4001"
    and require("mailer").send() == "a@127.0.0.1:4001"
end)
