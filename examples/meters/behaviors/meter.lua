--- meter.lua - one prepaid electricity meter. It reads its device every second, and takes payments.
---
---     call { pay = cents }      -> the cents paid so far
---     call "read"               -> { kwh =, paid = }
---     cast { telegram = text }  a reading that the device sends by itself, such as "kwh=0.25"
---
--- The device is simulated: each reading adds between 0 and 2 watt hours.

local dozor = require "dozor"

local M = { durable = { "kwh", "paid" } } -- these fields survive the process and its box

local READ_EVERY_MS = 1000

function M.init(id)
  dozor.send_after(math.random(READ_EVERY_MS), dozor.self(), "first poll") -- a random delay spreads out the meters' readings
  return { id = id, kwh = 0, paid = 0 }
end

function M.handle_info(msg, meter)
  if msg == "first poll" then dozor.send_interval(READ_EVERY_MS, "poll") end
  meter.kwh = meter.kwh + math.random() * 0.002
end

function M.handle_call(msg, meter)
  if msg == "read" then return { kwh = meter.kwh, paid = meter.paid } end
  meter.paid = meter.paid + msg.pay
  return meter.paid
end

function M.handle_cast(msg, meter)
  meter.kwh = meter.kwh + msg.telegram:match "^kwh=([%d.]+)$" -- a malformed telegram crashes the meter, which is fine
end

return M
