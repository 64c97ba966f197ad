--- converter.lua - works on each call for as many milliseconds as the call says.

local dozor = require "dozor"

return {
  init = function(start_ms) return { dozor.sleep(start_ms or 0) } end,
  handle_call = function(ms)
    dozor.sleep(ms)
    return "converted"
  end,
}
