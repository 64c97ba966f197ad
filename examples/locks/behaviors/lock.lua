--- lock.lua - the entity of a door lock, which has its state and its rules, and outlives its connections.

local dozor = require "dozor"

---@class locks
local Lock = { connection = dozor.none, wanted = "locked", last_event = 0, openings = 0 }

--- The latest connection wins. The reply tells the device what it may have missed.
function Lock:connect(pid)
  if self.connection and self.connection ~= pid then
    dozor.cast(self.connection, dozor.http.close(4000, "replaced"))
  end
  self.connection = pid
  return self:poll()
end

function Lock:poll() return { wanted = self.wanted } end

function Lock:set(wanted)
  self.wanted = wanted
  if self.connection then dozor.cast(self.connection, self:poll()) end
end

--- The device numbers its events, and repeats each until it has a reply.
function Lock:opened(number)
  if number > self.last_event then
    self.last_event = number
    self.openings = self.openings + 1
  end
  return { openings = self.openings }
end

return dozor.entity(Lock, {
  accepts = { set = { enum = { "locked", "open" } }, opened = { type = "integer", minimum = 1 } },
  history = {},
})
