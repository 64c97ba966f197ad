--- door_test.lua - tests of a long poll, an alarm, a saved state, a crash and a WebSocket.

local dozor = require "dozor"
local test = require "dozor.test"

dozor.supervisor.start_shared { name = "doors", child_template = { behavior = "door" } }
local door = dozor.ref("doors", "front", { timeout_ms = 1000 })

test("a door closes by itself", function()
  door:open_for(5000)
  test.equal(door:wait_until_open(), true)
  dozor.sleep(6000)
  test.raises("timeout", function() door:wait_until_open() end)
end)

test("a caller waits until the door opens, even if the door is killed meanwhile", function()
  local tester = dozor.self()
  dozor.spawn(function() dozor.send(tester, door:wait_until_open()) end)
  test.equal(dozor.receive(100), nil)

  dozor.kill(dozor.whereis(door))
  door:open()
  test.equal(dozor.receive(), true)
end)

test("a saved state is used", function()
  test.restore(door, { state = { is_open = true } })
  test.equal(door:wait_until_open(), true)
end)

test("a door crashes if it gets no time, and stays closed", function()
  test.expect_crash "when must be a delay"
  test.raises("call_failed", function() door:open_for() end)
  test.raises("timeout", function() door:wait_until_open() end)
end)

test("the WebSocket echoes until it gets bye", function()
  local socket, response = test.websocket("intercom", "GET /echo", { protocols = { "echo.v1" } })
  assert(socket, "refused with status " .. response.status)

  socket:send "hello"
  test.equal(socket:receive(), "hello")
  socket:send "bye"
  test.equal({ socket:receive() }, { nil, { code = 4000, reason = "done" } })
end)
