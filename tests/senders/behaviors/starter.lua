--- starter.lua - starts the shared supervisor of each cast on its own node.

local dozor = require "dozor"

return {
  init = function() return {} end,
  handle_cast = function(spec) dozor.supervisor.start_shared(spec) end,
  handle_call = function() return true end,
}
