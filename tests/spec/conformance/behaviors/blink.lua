--- blink.lua - a child that reports its start to the journal, and then ends at once.

local dozor = require "dozor"

return {
  init = function(id)
    dozor.call("journal", "+" .. id)
    dozor.send(dozor.self(), "work")
    return id
  end,
  handle_info = function() dozor.exit "normal" end,
}
