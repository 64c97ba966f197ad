--- os_pid.lua - replies to any call with the OS process id of its node.

local dozor = require "dozor"

local M = {}

function M.init() end

function M.handle_call() return dozor.uv.os_getpid() end

return M
