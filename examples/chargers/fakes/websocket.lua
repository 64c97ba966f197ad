--- websocket.lua - as much of a WebSocket client as the fake chargers need, with the methods of the socket
--- that `test.websocket` returns. Only the process that has opened a socket can use it.

local dozor = require "dozor"

local TEXT, CLOSE, PING, PONG = 1, 8, 9, 10 -- RFC 6455, section 5.2
local CONNECT_MS = 3000

local Socket = {}
Socket.__index = Socket

--- Waits until `is_enough(input)`. Returns false if the connection ends first, and raises `timeout`.
function Socket:fill(is_enough, timeout_ms)
  while not is_enough(self.input) do
    if self.has_ended then return false end
    dozor.await(function(done) self.wake = done end, timeout_ms)
  end
  return true
end

function Socket:take(count, timeout_ms)
  if not self:fill(function(input) return #input >= count end, timeout_ms) then return nil end
  local bytes = self.input:sub(1, count)
  self.input = self.input:sub(count + 1)
  return bytes
end

--- A client must mask its frames. A mask of zeros leaves the payload as it is.
function Socket:write(opcode, payload)
  local size = #payload
  local length = size < 126 and string.char(128 + size)
    or string.char(254, math.floor(size / 256), size % 256)
  self.tcp:write(string.char(128 + opcode) .. length .. "\0\0\0\0" .. payload)
end

function Socket:send(value) self:write(TEXT, dozor.json.encode(value)) end

--- Returns the next message, which must be shorter than 64 KiB, or nil if the server has closed the socket.
function Socket:receive(timeout_ms)
  local head = self:take(2, timeout_ms)
  local length = head and (head:byte(2) == 126 and self:take(2, timeout_ms) or "\0" .. head:sub(2))
  local payload = length and self:take(length:byte(1) * 256 + length:byte(2), timeout_ms)
  local opcode = head and payload and head:byte() % 16
  if not opcode or opcode == CLOSE then return nil end
  if opcode ~= PING then return payload end
  self:write(PONG, payload)
  return self:receive(timeout_ms)
end

function Socket:close() self.tcp:close() end

function Socket:upgrade(port, path, options)
  local failure = dozor.await(function(done) self.tcp:connect("127.0.0.1", port, done) end, CONNECT_MS)
  if failure then error { code = "connect_failed" } end
  self.tcp:read_start(function(_, bytes)
    self.input = self.input .. (bytes or "")
    self.has_ended = not bytes
    if self.wake then self.wake() end
  end)
  local lines = {
    ("GET %s HTTP/1.1"):format(path),
    "Host: 127.0.0.1",
    "Connection: upgrade",
    "Upgrade: websocket",
    "Sec-WebSocket-Version: 13",
    "Sec-WebSocket-Key: " .. dozor.crypto.base64_encode(dozor.crypto.random_bytes(16)),
    "Sec-WebSocket-Protocol: " .. table.concat(options.protocols, ", "),
    "Authorization: " .. options.headers.authorization,
  }
  self.tcp:write(table.concat(lines, "\r\n") .. "\r\n\r\n")
  self:fill(function(input) return input:find "\r\n\r\n" end, CONNECT_MS)
  self.input = self.input:match "^HTTP/1%.1 101 .-\r\n\r\n(.*)" or error { code = "refused" }
end

local M = {}

--- Opens a WebSocket to a port of this machine. Raises `connect_failed`, `refused` or `timeout`.
function M.open(port, path, options)
  local socket = setmetatable({ tcp = dozor.uv.new_tcp(), input = "" }, Socket)
  local ok, err = pcall(socket.upgrade, socket, port, path, options)
  if ok then return socket end
  socket:close()
  error(err, 0)
end

return M
