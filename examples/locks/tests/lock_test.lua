--- lock_test.lua - plays a lock over its WebSocket. Run: dozor test examples/locks

local dozor = require "dozor"
local test = require "dozor.test"

dozor.uv.os_setenv("LOCKS_SECRET", "only for the tests")
dozor.supervisor.start_shared { name = "locks", child_template = { behavior = "lock" } }

local function connect(id)
  local key = dozor.crypto.hex_encode(dozor.crypto.hmac_sha256("only for the tests", id))
  local options = { headers = { ["x-key"] = key }, protocols = { "lock.v1" } }
  local socket, response = test.websocket("link", "GET /locks/" .. id, options)
  assert(socket, "refused with status " .. response.status)
  return socket, dozor.json.decode(socket:receive()).wanted
end

test("a lock that reconnects gets the command that it has missed", function()
  connect("front"):close()
  dozor.ref("locks", "front"):set "open"
  test.equal(select(2, connect "front"), "open")
end)

test("an event that is repeated on a new connection counts once", function()
  for _ = 1, 2 do
    local socket = connect "front"
    socket:send { operation = "opened", argument = 1 }
    test.equal(socket:receive(), '{"openings":1}')
  end
end)

test("a lock cannot give itself a command", function()
  local socket = connect "front"
  socket:send { operation = "set", argument = "open" }
  test.equal(select(2, socket:receive()).code, 1008)
end)
