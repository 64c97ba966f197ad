--- clients.lua - the connections of one wave of load. They send without waiting, and collect what the server replies.

local dozor = require "dozor"
local rows = require "rows"
local wait = require "support.wait"

local M = {}

function M.close(client)
  if not client.socket:is_closing() then client.socket:close() end
end

--- Returns the ids that the server has acknowledged to a client.
function M.acknowledged(client)
  local ids = {}
  for id in client.received:gmatch "<done (.-)>" do table.insert(ids, id) end
  return ids
end

--- True if a client has all its replies, or has been refused.
function M.has_finished(client)
  return client.socket:is_closing() or client.received:find "HTTP/1.1 5" or #M.acknowledged(client) == client.depth
end

local function connect(port, way, name, tail)
  local socket = dozor.uv.new_tcp()
  local client, has_sent = { socket = socket, received = "", depth = way.depth }, false
  local function send()
    has_sent = true
    for i = 1, way.depth do
      local head = ('{"id":"%s-%d",'):format(name, i)
      socket:write { way.header(#head + #tail) .. head, tail }
    end
  end

  local err = dozor.await(function(done) assert(socket:connect("127.0.0.1", port, done)) end, wait.limit_ms())
  assert(not err, err)
  socket:read_start(function(_, bytes)
    if not bytes then return M.close(client) end
    client.received = client.received .. bytes
    if not has_sent and client.received:find "^HTTP/1.1 101" then send() end
  end)
  if way.handshake then socket:write(way.handshake) else send() end
  return client
end

--- Connects one client for each name, and appends it to `into`.
function M.start(into, port, way, load, names)
  local tail = dozor.json.encode(rows.message(load)):sub(2) .. "\n" -- all messages share this string
  for _, name in ipairs(names) do table.insert(into, connect(port, way, name, tail)) end
end

return M
