--- pool_caller.lua - calls a pool for pool_test.lua.

local dozor = require "dozor"

return {
  init = function() return {} end,
  handle_cast = function(msg) pcall(dozor.call, msg.pool, "work", msg.timeout_ms) end,
}
