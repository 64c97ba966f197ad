--- meter.lua - one electricity meter: reads its device every second and keeps the total.
---
---     call "read"               -> kilowatt hours counted so far
---     call "off", call "on"     the same, and switches the consumer behind the meter off or on
---     cast { telegram = text }  a reading that the device sends by itself, such as "kwh=0.25"
---
--- The device is simulated: each reading brings between 0 and 2 watt hours. What it has counted is saved with each change, so it
--- outlives the process, its box, and the program.

local dozor = require "dozor"

local M = { durable = { "kwh", "off" } }

local READ_EVERY_MS = 1000

function M.init(id)
  dozor.send_after(math.random(READ_EVERY_MS), dozor.self(), "poll") -- ten thousand meters, not all at once
  return { id = id, kwh = 0 }
end

function M.handle_info(msg, meter)
  if msg ~= "poll" then return end
  if not meter.off then meter.kwh = meter.kwh + math.random() * 0.002 end
  dozor.send_after(READ_EVERY_MS, dozor.self(), "poll")
end

function M.handle_call(msg, meter)
  if msg == "on" or msg == "off" then meter.off = msg == "off" end
  return meter.kwh
end

function M.handle_cast(msg, meter)
  meter.kwh = meter.kwh + msg.telegram:match("^kwh=(%d+%.?%d*)$") -- anything else is a crash, and that is fine
end

return M
