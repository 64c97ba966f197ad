--- test_socket.lua - the WebSocket client behind `test.websocket`. A process exchanges bytes with one of the
--- server's own connections, which has messages in place of a socket (core/serve/connection.h).

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local http = require "dozor.http"
local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"

local M = {}

local OPCODES = { text = 1, binary = 2, close = 8 } -- RFC 6455, section 5.2
local TYPES = { [OPCODES.text] = "text", [OPCODES.binary] = "binary" }
local NO_CLOSE_FRAME = { code = 1006, reason = "" } -- RFC 6455, section 7.1.5
local END_OF_INPUT = false

--- The options of the connection. It has no timeouts, and therefore sends no pings.
local SERVER = {
  framing = "http",
  host = "127.0.0.1",
  port = 0,
  thread = 0,
  max_connections = 1,
  max_pending = 64,
  max_message_bytes = 15 * 2 ^ 20,
  max_input_total_bytes = 2 ^ 50,
  max_unsent_bytes = 2 ^ 50,
  max_unsent_total_bytes = 2 ^ 50,
}

-- ------------------------------------------------------------------------------------------------- frames --

local function big_endian(number, width)
  local bytes = {}
  for i = width, 1, -1 do
    bytes[i] = number % 256
    number = math.floor(number / 256)
  end
  return string.char(unpack(bytes))
end

local function number_of(bytes)
  local number = 0
  for i = 1, #bytes do
    number = number * 256 + bytes:byte(i)
  end
  return number
end

--- A client must mask its frames. A mask of zeros leaves the payload as it is.
local function frame_of(kind, payload)
  local length = string.char(128 + 127) .. big_endian(#payload, 8)
  if #payload < 126 then length = string.char(128 + #payload) end
  return string.char(128 + OPCODES[kind]) .. length .. "\0\0\0\0" .. payload
end

--- Returns the opcode and the payload of the frame at `at`, and the next position; nothing if the frame is
--- incomplete. The server never fragments a message.
local function read_frame(bytes, at)
  local first, length = bytes:byte(at, at + 1)
  if not length then return end

  local width = ({ [126] = 2, [127] = 8 })[length] or 0
  local from = at + 2 + width
  if width > 0 then length = number_of(bytes:sub(at + 2, from - 1)) end
  if from + length - 1 > #bytes then return end
  return first % 16, bytes:sub(from, from + length - 1), from + length
end

-- ------------------------------------------------------------------------------------- the client process --

---@class dozor.http.TestClient
---@field connection dozor.Pid
---@field phase "handshake"|"open"|"ended"
---@field input string the bytes that are not parsed yet
---@field response? string the response to the upgrade request
---@field messages { data: string, type: string }[] received, and not taken yet
---@field close? { code: integer, reason: string } from the server's close frame
---@field waiting { request: string, from: dozor.From }[]

local client = {}

function client.init(behavior, args, request)
  local options = util.merge({ behavior = behavior, args = args }, SERVER)
  local placement = { monitor = true, worker = core.thread() }
  local connection = assert(spawn.start("@connection", { options }, placement, "infinity"))
  process.send(connection, request)
  return { connection = connection, phase = "handshake", input = "", messages = {}, waiting = {} }
end

--- A response other than 101 is complete once its body has arrived.
local function read_response(state)
  local _, head_end = state.input:find("\r\n\r\n", 1, true)
  if not head_end then return end

  local length = state.input:sub(1, head_end):match "\r\nContent%-Length: (%d+)"
  local last = head_end + (tonumber(length) or 0)
  if last > #state.input then return end

  state.response = state.input:sub(1, last)
  state.input = state.input:sub(last + 1)
  state.phase = state.response:find "^HTTP/1%.1 101" and "open" or "ended"
end

local function read_frames(state)
  local at = 1
  while true do
    local opcode, payload, after = read_frame(state.input, at)
    if not (payload and after) then break end
    at = after
    if opcode == OPCODES.close then
      state.close = { code = number_of(payload:sub(1, 2)), reason = payload:sub(3) }
    elseif TYPES[opcode] then
      table.insert(state.messages, { data = payload, type = TYPES[opcode] })
    end
  end

  state.input = state.input:sub(at)
end

--- Returns the reply to a request, or nil if the request must wait.
local function reply_to(request, state)
  if request == "response" and state.response then return state.response end
  if request == "receive" and state.messages[1] then return table.remove(state.messages, 1) end
  if state.phase == "ended" then return { close = state.close or NO_CLOSE_FRAME } end
end

--- Replies to the requests that need no longer wait. A caller that has timed out must not take a message.
local function serve_waiting(state)
  local still_waiting = {}
  for _, waiter in ipairs(state.waiting) do
    if core.awaits(waiter.from) then
      local reply = reply_to(waiter.request, state)
      if reply then
        process.reply(waiter.from, reply)
      else
        table.insert(still_waiting, waiter)
      end
    end
  end
  state.waiting = still_waiting
end

function client.handle_call(request, state, from)
  if type(request) == "table" then
    if state.phase ~= "open" or state.close then return false end
    process.send(state.connection, request.frame)
    return true
  end

  table.insert(state.waiting, { request = request, from = from })
  serve_waiting(state)
  return process.NOREPLY
end

--- The message is the connection's output, or its `down`.
function client.handle_info(message, state)
  if type(message) == "string" then
    state.input = state.input .. message
  else
    state.phase = "ended"
  end

  if state.phase == "handshake" then read_response(state) end
  if state.phase == "open" then read_frames(state) end
  serve_waiting(state)
end

function client.terminate(_, state) process.send(state.connection, END_OF_INPUT) end

-- --------------------------------------------------------------------------------------------- the socket --

local Socket = {}
Socket.__index = Socket

local function check_self(self, method)
  if getmetatable(self) ~= Socket then
    check.fail("self", ("the socket; write socket:%s"):format(method), self)
  end
end

--- Returns false if the WebSocket is closed.
local function write(self, kind, payload)
  return not self.closed and process.call(self.client, { frame = frame_of(kind, payload) })
end

local function finish(self, close)
  if not self.closed then process.stop(self.client) end
  self.closed = close
end

function Socket:send(data)
  check_self(self, "send(data)")
  local kind = type(data) == "table" and data[true] or "text"
  if data == nil or kind ~= "text" and kind ~= "binary" then
    check.fail("data", "a string, a value to send as JSON, or the result of dozor.http.binary", data)
  end

  if type(data) == "table" and data[true] then data = data.body end
  if type(data) ~= "string" then data = core.json_encode(data) end
  if not write(self, kind, data) then errors.raise("closed", "the WebSocket is closed") end
end

function Socket:receive(timeout_ms)
  check_self(self, "receive()")
  if self.closed then return nil, self.closed end

  local reply = process.call(self.client, "receive", timeout_ms or self.timeout_ms)
  if reply.data then return reply.data, reply.type end
  finish(self, reply.close)
  return nil, reply.close
end

function Socket:close(code, reason)
  check_self(self, "close()")
  local close = http.close(code, reason)
  if self.closed then return end
  write(self, "close", big_endian(close.status, 2) .. (close.body or ""))
  finish(self, process.call(self.client, "end", self.timeout_ms).close)
end

--- Sends an upgrade request to a new connection. Returns the response's bytes, and the socket if the
--- behaviour has accepted the upgrade.
---@param behavior string
---@param args any[]
---@param request string
---@param timeout_ms dozor.Time
---@return string response, dozor.TestSocket? socket
function M.open(behavior, args, request, timeout_ms)
  local pid = process.spawn(client, { behavior, args, request })
  local ok, response = pcall(process.call, pid, "response", timeout_ms)
  if ok and type(response) == "string" and response:find "^HTTP/1%.1 101" then
    return response, setmetatable({ client = pid, timeout_ms = timeout_ms }, Socket)
  end

  process.stop(pid)
  if not ok then error(response, 0) end
  if type(response) ~= "string" then
    errors.raise("closed", "the connection was closed without a response")
  end
  return response
end

return M
