--- step.lua - a child that reports its starts and orderly stops to the journal, and exits on request.

local dozor = require "dozor"

return {
  init = function(id)
    dozor.call("journal", "+" .. id)
    return id
  end,
  handle_call = function(_, id) return id, id end,
  handle_cast = function(reason) dozor.exit(reason) end,
  terminate = function(reason, id)
    if reason == "shutdown" then pcall(dozor.call, "journal", "-" .. id) end
  end,
}
