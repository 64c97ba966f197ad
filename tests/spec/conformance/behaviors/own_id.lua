--- own_id.lua - reports its dozor.child_id() to the journal in init and terminate, and to every caller.

local dozor = require "dozor"

local function note(sign) dozor.call("journal", sign .. tostring(dozor.child_id())) end

return {
  init = function() note "+" end,
  handle_call = function() return dozor.child_id() or false end,
  terminate = function() note "-" end,
}
