--- retention.lua - the daily job: deletes audit rows after 30 days. Its alarm survives restarts and moves,
--- and fires again if the statement fails.

local dozor = require "dozor"
local postgres = dozor.behaviors.get "postgres"

local DAY_MS = 24 * 3600 * 1000

local M = {}

function M.init()
  dozor.set_alarm("purge", DAY_MS) -- ignored if the alarm is saved already
  return {}
end

function M.handle_info()
  local _, count = postgres.query("db", "DELETE FROM deliveries WHERE at < now() - interval '30 days'")
  dozor.log.info("deleted old audit rows", { count = count })
  dozor.set_alarm("purge", DAY_MS)
end

return M
