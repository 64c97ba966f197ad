--- forwarder.lua - turns a cast into a call, and ignores the outcome. For work_test.lua, which needs a process on another node.

local dozor = require "dozor"

local M = {}

function M.init() return {} end

function M.handle_cast(cast) pcall(dozor.call, cast.to, cast.message, cast.timeout_ms) end

return M
