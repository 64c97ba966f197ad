--- full_worker_spec.lua - which work a full worker refuses, and which it still admits. Run with --store memory, --workers 1 and
--- --worker-memory-mb 64. Each test is the process "gate", for which the load waits.

local client = require "client"
local core = require "dozor.core"
local dozor = require "dozor"

local WAIT_MS = 60000

it("delays the behaviour that fills it, but runs the messages and alarms of another", function()
  dozor.register "gate"
  dozor.supervisor.start_shared { name = "fillers", child_template = { behavior = "filler" } }
  dozor.supervisor.start_shared { name = "ringers", child_template = { behavior = "ringer" } }
  for i = 1, 100 do dozor.enqueue(dozor.address("fillers", "f" .. i), { fill = {} }) end
  wait_until(function() return core.has_full_worker(WAIT_MS) end, WAIT_MS)

  dozor.enqueue(dozor.address("ringers", "asleep"), { arm = {} })
  wait_until(function() return dozor.count("ringers", { { "has_rung", "=", true } }) == 1 end, WAIT_MS)
  local calls = {}
  for call in function() return dozor.receive(0) end do table.insert(calls, call) end
  truthy(#calls < 64, #calls .. " turns of 1 MB in 64 MB")

  for i = 1, 100 do dozor.reply((calls[i] or dozor.receive(WAIT_MS)).from, true) end
  wait_until(function() return dozor.count("fillers", { { "is_done", "=", true } }) == 100 end, WAIT_MS)
  dozor.supervisor.stop "fillers"
  dozor.supervisor.stop "ringers"
end, 3 * WAIT_MS)

--- Sends 100 requests that overlap, and returns how many were admitted. Those must succeed, and the others must get 503.
local function count_admitted(path)
  dozor.register "gate"
  local server = dozor.spawn("http_server", { { port = 0, behavior = "borrower" } })
  local port, admitted, count = dozor.behaviors.get("tcp_server").port(server), {}, 0
  for _ = 1, 100 do
    local connection = client.connect(port)
    connection:send(("GET %s HTTP/1.1\r\nHost: a\r\n\r\n"):format(path))
    wait_until(function()
      admitted[connection] = dozor.receive(0)
      return admitted[connection] or connection.text:find " 503 "
    end, WAIT_MS)
  end

  for connection, call in pairs(admitted) do
    dozor.reply(call.from, true)
    contains(connection:receive "served", " 200 ")
    count = count + 1
  end

  local url = ("http://127.0.0.1:%d/unknown"):format(port)
  wait_until(function() return dozor.http.request({ url = url }).status == 404 end, WAIT_MS) -- the worker serves again
  client.close_all()
  dozor.stop(server)
  return count
end

it("refuses requests that register their data in a module's table", function()
  local count = count_admitted "/register"
  truthy(count >= 40 and count < 64, count .. " requests of 1 MB in 64 MB")
end, 2 * WAIT_MS)

it("admits requests that share a module's large cache", function() equal(count_admitted "/cache", 100) end, 2 * WAIT_MS)
