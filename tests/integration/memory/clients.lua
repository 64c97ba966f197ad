--- clients.lua LOAD - the clients of ../memory.sh. Each load wants over 150 MB of the node, and lasts until this
--- program is killed.

local dozor = require "dozor"

local function request(line, body, announced)
  local form = "%s HTTP/1.1\r\nHost: test\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
  return form:format(line, announced or #body, body)
end

local points = request("POST /slow", "[" .. ("[1,2]"):rep(30000, ",") .. "]")
local stalled = request("POST /slow", (" "):rep(900000), 1000000)
local pipeline = request("POST /slow", "[]"):rep(600)
local remember = request("GET /remember", "")

-- `bytes` returns what a client sends first. It sends that again after each reply, `repeats` times.
local LOADS = {
  json = { clients = 60, bytes = function() return points end },
  sessions = { clients = 40, bytes = function() return remember end, repeats = 50 },
  readers = { clients = 100, bytes = function(i) return request("GET /reports/" .. 1000 + i, "") end },
  bodies = { clients = 170, bytes = function() return stalled end },
  pipelines = { clients = 3000, bytes = function() return pipeline end },
}

local load, sockets = assert(LOADS[...]), {}
local busy = load.repeats and load.clients or 0

local function converse(socket, bytes)
  local left = load.repeats
  socket:read_start(function(_, reply)
    left = reply and left - 1 or 0
    if left > 0 then return socket:write(bytes) end
    socket:read_stop()
    busy = busy - 1
  end)
end

for i = 1, load.clients do
  local socket, bytes = dozor.uv.new_tcp "inet", load.bytes(i)
  sockets[i] = socket
  socket:recv_buffer_size(4096)
  socket:connect("127.0.0.1", 8080, function(err)
    assert(not err, err)
    socket:write(bytes)
    if load.repeats then converse(socket, bytes) end
  end)
end

while busy > 0 do dozor.sleep(10) end
io.stderr:write "the load is on\n"
dozor.sleep "infinity"
return sockets
