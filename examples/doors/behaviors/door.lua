--- door.lua - an entity with a long poll and an alarm. Run its tests: dozor test examples/doors

local dozor = require "dozor"

---@class doors
local Door = { is_open = false, waiting = {} }

--- Replies as soon as the door is open. Waiting changes no saved field, so after a crash or a move, the
--- caller's reference repeats the call.
function Door:wait_until_open(_, from)
  if self.is_open then return true end
  table.insert(self.waiting, from)
  return dozor.NOREPLY
end

function Door:open()
  self.is_open = true
  for _, from in ipairs(self.waiting) do
    dozor.reply(from, true)
  end
  self.waiting = {}
end

function Door:close() self.is_open = false end

---@param ms integer
function Door:open_for(ms)
  self:open()
  dozor.set_alarm("close", ms)
end

return dozor.entity(Door, { unsaved = { "waiting" } })
