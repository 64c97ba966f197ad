--- A durable child for cron_test.lua. It asks the process "observer" which alarm to set in `init` and in `restored`, and what to do
--- when the alarm fires.

local core = require "dozor.core"
local dozor = require "dozor"

local M = { durable = { "runs" } }

local function ask(question) return dozor.call(dozor.global.whereis "observer", question, "infinity") end

--- Sets the wall clock that the alarms on this worker use, or restores the real one.
local function set_clock(ms)
  local shift_ms = ms and ms - dozor.wall_ms()
  core.wall_ms = ms and function() return dozor.wall_ms() + shift_ms end or dozor.wall_ms
end

local function obey(order)
  if order.clock ~= nil then set_clock(order.clock) end
  if order.set ~= nil then dozor.set_alarm("job", order.set) end
  if order.cancel then dozor.cancel_alarm "job" end
  if order.fail then error "a planned crash" end
end

function M.init()
  obey(ask { event = "init" })
  return { runs = 0 }
end

function M.restored() obey(ask { event = "restored" }) end

function M.handle_call(order, job)
  local ok, err = pcall(obey, order)
  return { runs = job.runs, alarm = dozor.get_alarm "job", err = not ok and err or nil }
end

function M.handle_info(_, job)
  job.runs = job.runs + 1
  obey(ask { event = "alarm", at = core.wall_ms(), next = dozor.get_alarm "job" })
end

return M
