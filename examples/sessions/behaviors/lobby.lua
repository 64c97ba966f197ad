--- lobby.lua - deletes abandoned sessions. It is outside their subtrees, because it waits for them to stop.

local dozor = require "dozor"

return {
  init = function() return {} end,
  handle_cast = function(msg) dozor.supervisor.forget_child("sessions", msg.close) end,
}
