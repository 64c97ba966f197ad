--- bystander.lua - reports each cast to the collector that the cast names.

local dozor = require "dozor"

return {
  init = function() return {} end,
  handle_cast = function(collector) dozor.send(collector, { "bystander" }) end,
}
