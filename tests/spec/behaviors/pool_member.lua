--- pool_member.lua - a member for pool_spec.lua. It reports to the test's process, and runs that process's commands.

local dozor = require "dozor"

local M = {}

function M.init(test)
  if dozor.whereis "spec_pool_outage" then error "cannot connect" end
  return { test = test }
end

function M.handle_call(msg, state)
  if msg == "crash" then error "crashed" end
  if msg == "quit" then dozor.exit() end
  if msg == "who" then return { pid = dozor.self(), worker = dozor.info(dozor.self()).worker } end
  if type(msg) ~= "number" then return end
  dozor.send(state.test, { began = msg, member = dozor.self() })
  dozor.receive()
  return msg * 2
end

function M.terminate(_, state) dozor.send(state.test, "terminated") end

return M
