--- A durable child with one alarm, which dozor may refuse to set. With the feature old_code, the node n2 has no handle_info.

local dozor = require "dozor"
local mix = require "swarm.mix"

local M = { durable = { "is_open" }, history = { keep_ms = 10000 } }

function M.init(supervisor, id) return { key = supervisor .. "/" .. id } end

--- "open" replies whether the alarm is set. "audit" replies whether the alarm has either fired or is still set.
function M.handle_call(message, order)
  if message == "audit" then return not order.is_open or dozor.cancel_alarm "expire" end
  order.is_open = order.is_open or pcall(dozor.set_alarm, "expire", 4000)
  return order.is_open
end

function M.handle_info(_, order)
  order.is_open = false
  dozor.sim.remember("rang " .. order.key .. " expire", true)
end

if mix.old_code and dozor.node():find "^n2@" then M.handle_info = nil end

return M
