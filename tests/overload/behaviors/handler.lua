--- handler.lua - serves a connection of any protocol. It holds each message until the gate opens, and acknowledges it once it is recorded.

local dozor = require "dozor"

--- Only the pool's copy has a table for each point, so its worker fills first, as it does when many workers call it.
local function call_pool(message)
  for i = 2, #message.points do message.points[i] = message.points[1] end
  dozor.call("pool", message, "infinity")
end

local function handle(message)
  if os.getenv "WAY" == "pool" then call_pool(message) end
  dozor.call("gate", "pass", "infinity")
  dozor.call(dozor.address("ledgers", "all"), { record = message.id }, "infinity")
  return ("<done %s>"):format(message.id)
end

local routes = dozor.http.routes {
  ["POST /"] = function(request) return handle(request.json) end,
  ["GET /"] = function() return dozor.http.response { status = 101 } end,
  message = function(text) return handle(dozor.json.decode(text)) end,
}

return { init = function() return {} end, handle_call = os.getenv "SERVER" == "tcp_server" and handle or routes }
