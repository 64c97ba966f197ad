--- leaver.lua - makes its node leave the cluster gracefully.

local dozor = require "dozor"

return {
  init = function() return {} end,
  handle_cast = function() dozor.spawn(dozor.cluster.stop) end,
}
