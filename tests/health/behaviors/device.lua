--- device.lua - a durable child that misbehaves on request, or while the environment variable BROKEN names one of its callbacks.

local dozor = require "dozor"

local M = { durable = { "data" } }

local function use(part)
  if os.getenv "BROKEN" == part then error("out of order", 0) end
end

function M.init()
  use "init"
  while os.getenv "BROKEN" == "slow init" do dozor.sleep(100) end
  return { data = "" }
end

function M.handle_call(request, state)
  use "call"
  if request.alarm_ms then dozor.set_alarm("ring", request.alarm_ms) end
  if request.exit then dozor.exit(request.exit) end
  if request.helper then dozor.supervisor.start(request.helper) end
  if request.bytes then state.data = ("x"):rep(request.bytes) end
  if request.sleep_ms then dozor.sleep(request.sleep_ms) end
  return true
end

function M.handle_cast()
  use "cast"
  while os.getenv "BROKEN" == "slow cast" do dozor.sleep(100) end
end

function M.handle_info() use "alarm" end

return M
