--- slow_echo.lua - replies with the message after one second.

local dozor = require "dozor"

return {
  init = function() return {} end,
  handle_call = function(msg)
    dozor.sleep(1000)
    return msg
  end,
}
