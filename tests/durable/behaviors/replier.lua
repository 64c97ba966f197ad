--- replier.lua - replies to another process's call, and exits. For ended_calls_test.lua.

local dozor = require "dozor"

local M = {}

function M.init(from)
  dozor.reply(from, true)
  dozor.send(dozor.self(), "exit")
  return {}
end

function M.handle_info() dozor.exit() end

return M
