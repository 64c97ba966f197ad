--- room.lua - a chat room that saves its latest lines, and broadcasts each new one to its group.

local dozor = require "dozor"

---@class rooms
local Room = { lines = dozor.json.list(), count = 0 } -- an empty list is sent as [], not {}

--- Numbers the line, so that a client can notice a gap.
function Room:say(text)
  self.count = self.count + 1
  local line = { number = self.count, text = text }

  table.insert(self.lines, line)
  if #self.lines > 20 then table.remove(self.lines, 1) end
  dozor.groups.send(self.id, line)
end

function Room:history() return self.lines end

return dozor.entity(Room, { accepts = { say = { type = "string", maxLength = 500 } } })
