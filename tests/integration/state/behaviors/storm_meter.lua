--- storm_meter.lua - a durable child that keeps a running total.

local M = { durable = { "kwh" } }

function M.init()
  return { kwh = 0 }
end

function M.handle_call(kwh, s)
  s.kwh = s.kwh + kwh
  return s.kwh
end

return M
