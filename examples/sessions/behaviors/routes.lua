--- routes.lua - the HTTP route. The first step of a new id starts its session.

local dozor = require "dozor"

local ID = { type = "string", format = "entity-id", maxLength = 64 }

local function step(request)
  if not dozor.validate(request.params.id, ID) then return nil end -- status 404
  return dozor.call(dozor.address("sessions", request.params.id, "world"), { steps = 1 }) .. "\n"
end

return { init = function() return {} end, handle_call = dozor.http.routes { ["POST /:id/step"] = step } }
