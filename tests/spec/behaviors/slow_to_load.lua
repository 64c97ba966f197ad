-- A behaviour that sleeps while it loads. Each process replies with a value that identifies the load it came from.
local dozor = require "dozor"
local load = tostring {}
dozor.sleep(5)
return { init = function() return load end, handle_call = function(_, state) return state end }
