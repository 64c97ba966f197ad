-- A durable counter. Each call raises it, and returns the new count and the node.
local dozor = require "dozor"

return {
  durable = { "count" },
  init = function() return { count = 0 } end,
  handle_call = function(_, state)
    state.count = state.count + 1
    return state.count .. " " .. dozor.node()
  end,
}
