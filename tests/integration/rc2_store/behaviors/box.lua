--- box.lua - a durable child that keeps a value, and counts its changes and its alarms.
local dozor = require "dozor"

local M = { durable = { "value", "changes", "rings" } }

function M.init(_, label) return { label = label, changes = 0, rings = 0 } end

function M.handle_call(message, box)
  if message == "state" then return box end
  if message == "token" then return dozor.fencing_token() end
  if message.failures then message.when = require("dozor.durable.alarm_failures").retry(2 ^ 42, message.failures) end
  if message.alarm then dozor.set_alarm(message.alarm, message.when) end
  box.value = message.value
  box.changes = box.changes + 1
  return box.changes
end

function M.handle_cast(message, box) M.handle_call(message, box) end

function M.handle_info(_, box) box.rings = box.rings + 1 end

return M
