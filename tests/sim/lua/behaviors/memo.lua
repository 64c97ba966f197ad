--- A durable child that forwards each durable message, and then forgets itself.

local dozor = require "dozor"
local verdict = require "verdict"

local M = { durable = { "is_used" }, history = {} }

--- The alarm is saved at once, so a start without a message would leave a record.
function M.init()
  dozor.set_alarm("never", 3600000)
  return { is_used = false }
end

function M.handle_info() end

function M.handle_cast(message, memo)
  if memo.is_used then verdict.fail("a forgotten state comes back", "%s", dozor.child_id()) end
  memo.is_used = true
  dozor.enqueue(message.witness, { sender = message.sender, number = 1 })
  dozor.forget()
end

return M
