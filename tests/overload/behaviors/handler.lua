--- handler.lua - serves a connection of any protocol. It holds each message until the gate opens, and acknowledges it once it is recorded.

local dozor = require "dozor"

local function handle(message)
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
