--- Saves nothing, and replies with its pid.

local dozor = require "dozor"

return { init = function() return {} end, handle_call = function() return dozor.self() end }
