--- Adds numbers to a saved sum. { alarm = ms } sets an alarm that adds 1000.

local dozor = require "dozor"

local M = { durable = { "sum" } }

function M.init() return { sum = 0 } end

function M.handle_call(message, till)
  if type(message) == "table" then
    dozor.set_alarm("bonus", message.alarm)
  else
    till.sum = till.sum + message
  end
  return till.sum
end

function M.handle_info(_, till) till.sum = till.sum + 1000 end

return M
