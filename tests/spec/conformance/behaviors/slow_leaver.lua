--- slow_leaver.lua - shuts down the node on which it is spawned, with a hook that takes a second.

local dozor = require "dozor"

return {
  init = function()
    dozor.on_shutdown(function() dozor.sleep(1000) end)
    dozor.shutdown()
  end,
}
