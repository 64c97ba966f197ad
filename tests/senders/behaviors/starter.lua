--- starter.lua - starts the shared supervisor of each call on its own node.

local dozor = require "dozor"

return {
  init = function() return {} end,
  handle_call = function(spec)
    dozor.supervisor.start_shared(spec)
    return true
  end,
}
