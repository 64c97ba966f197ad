--- os_process.lua - replies with the pid of the OS process in which it runs: call "pid" -> integer.

local dozor = require "dozor"

local M = {}

function M.init() end

function M.handle_call(msg)
  if msg == "pid" then return dozor.uv.os_getpid() end
end

return M
