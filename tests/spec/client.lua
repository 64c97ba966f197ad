--- client.lua - a TCP client for tests, whose calls suspend the caller: client.connect(port) -> connection
---   send(text)              sends immediately
---   receive(pattern)        waits for a match, then consumes and returns the input up to the end of the match; nil if closed
---   ended()                 waits until the other side has closed, and returns the remaining input
---   pause(), resume()       stop reading, and read again
---   finish()                closes this side for sending
---   vanish()                drops all incoming packets from now on, like a machine that has lost power
---   close()

local dozor = require "dozor"

local LIMIT_MS = 10000

local M = {}
local opened = {}
local Connection = {}
Connection.__index = Connection

---@param port integer
---@param room? integer the size of the kernel's receive buffer, in bytes
function M.connect(port, room)
  local uv = dozor.uv
  local self = setmetatable({ socket = uv.new_tcp(), text = "" }, Connection)
  opened[#opened + 1] = self
  if room then
    self.socket:bind("127.0.0.1", 0)
    self.socket:recv_buffer_size(room)
  end
  local err = dozor.await(function(done) self.socket:connect("127.0.0.1", port, done) end, LIMIT_MS)
  assert(not err, err)
  return self:resume()
end

function Connection:pause()
  self.socket:read_stop()
  return self
end

function Connection:resume()
  self.socket:read_start(function(failure, data)
    self.text = self.text .. (data or "")
    self.over = self.over or failure ~= nil or data == nil
    if self.over then self:close() end -- as real clients do; a stopping server waits for this close
    local wake = self.wake
    self.wake = nil
    if wake then wake() end
  end)
  return self
end

function M.close_all()
  for _, connection in ipairs(opened) do connection:close() end
  opened = {}
end

function Connection:more()
  dozor.await(function(done) self.wake = done end, LIMIT_MS)
end

function Connection:send(text)
  self.socket:write(text)
  return self
end

function Connection:receive(pattern)
  while true do
    local _, last = self.text:find(pattern)
    if last then
      local found = self.text:sub(1, last)
      self.text = self.text:sub(last + 1)
      return found
    end
    if self.over then return nil end
    self:more()
  end
end

function Connection:ended()
  while not self.over do self:more() end
  return self.text
end

function Connection:finish()
  self.socket:shutdown()
  return self
end

--- No packet arrives with the highest TTL. A socket filter would need privileges on recent kernels.
function Connection:vanish()
  local ffi = require "ffi"
  local IPPROTO_IP, IP_MINTTL = 0, 21
  ffi.cdef 'int spec_setsockopt(int, int, int, const void *, unsigned) __asm__("setsockopt");'
  local ttl = ffi.new("int[1]", 255)
  assert(ffi.C.spec_setsockopt(self.socket:fileno(), IPPROTO_IP, IP_MINTTL, ttl, ffi.sizeof(ttl)) == 0)
end

function Connection:close()
  if not self.socket:is_closing() then self.socket:close() end
end

return M
