--- routed_holder.lua - like holder.lua, but its router decodes the JSON, instead of the server.

local dozor = require "dozor"

return {
  init = function() return {} end,
  handle_call = dozor.http.routes { ["POST /"] = dozor.behaviors.get("holder").handle_call },
}
