--- receipt.lua - the record of one delivered event. It can be queried for 3 days.

local dozor = require "dozor"

local M = { durable = true, indexes = { { "customer", "event" } } }

function M.init() return {} end

function M.handle_cast(receipt, state)
  dozor.set_alarm("expire", 3 * 24 * 3600 * 1000)
  dozor.groups.send("feed/" .. receipt.customer, receipt)
  for field, value in pairs(receipt) do state[field] = value end
end

function M.handle_info() dozor.forget() end

return M
