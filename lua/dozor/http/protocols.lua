--- protocols.lua - the negotiation of a WebSocket's subprotocol (RFC 6455, section 4.2.2).

local check = require "dozor.check"
local http_errors = require "dozor.http.errors"
local util = require "dozor.runtime.util"

local M = {}

local HEADER = "sec-websocket-protocol"

--- Raises `bad_argument` unless the value is a list of subprotocols.
---@param argument string
---@param protocols any
function M.check(argument, protocols)
  local expected = 'a list of subprotocols, such as { "ocpp1.6" }'
  if type(protocols) ~= "table" or #protocols == 0 then check.fail(argument, expected, protocols) end
  for key, name in pairs(protocols) do
    local is_token = type(name) == "string" and name:find "^[%w!#$%%&'*+.^_`|~-]+$"
    if not (is_token and util.is_integer(key, 1, #protocols)) then check.fail(argument, expected, name) end
  end
end

local function choose(protocols, request)
  local is_offered = {}
  for name in (request.headers[HEADER] or ""):gmatch "[^,%s]+" do
    is_offered[name] = true
  end
  for _, name in ipairs(protocols) do
    if is_offered[name] then return name end
  end
  local message = "the client must offer one of these subprotocols: " .. table.concat(protocols, ", ")
  error(http_errors.invalid_input(message))
end

--- The response is copied, because a route may return the same table to every client.
local function announce(protocol, response, ...)
  if type(response) == "table" and response[true] == "response" and response.status == 101 then
    local headers = { [HEADER] = protocol }
    for name, value in pairs(response.headers or {}) do
      headers[name:lower()] = value
    end
    response = util.merge(util.merge({}, response), { headers = headers })
  end
  return response, ...
end

--- Returns a route's handler that sets `request.protocol`, and names it in a response with status 101.
---@param protocols string[] in the server's order of preference
---@param handler dozor.RouteHandler
---@return dozor.RouteHandler
function M.negotiating(protocols, handler)
  return function(request, state, from)
    request.protocol = choose(protocols, request)
    return announce(request.protocol, handler(request, state, from))
  end
end

return M
