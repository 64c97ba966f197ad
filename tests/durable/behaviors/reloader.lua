--- Plays the process of a reload on its node: call { "prepare", name, spec } calls that function of shared_update.
local shared_update = require "dozor.routing.shared_update"

return {
  init = function() return {} end,
  handle_call = function(message) return { pcall(shared_update[message[1]], unpack(message, 2)) } end,
}
