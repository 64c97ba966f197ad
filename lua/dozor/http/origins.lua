--- origins.lua - which pages may open a route's WebSocket. core/serve/origin.h defines a foreign origin.

local core = require "dozor.core"
local check = require "dozor.check"
local log = require "dozor.log"
local runtime_settings = require "dozor.runtime.settings"

local M = {}

local EXPECTED = 'a list of origins, such as { "https://app.example.com" }, or "any"'
local EXPECTED_ENTRY = "a page's origin, as http(s)://host[:port] without a path or a wildcard"
local DEFAULT_PORTS = { http = ":80", https = ":443" }
local LOGGED_BYTES = 200

--- Returns an origin in lower case, without its scheme's default port or its host name's final dot.
---@param origin string
---@return string
local function canonical(origin)
  origin = origin:lower():gsub("%.%f[:%z]", "")
  local port = DEFAULT_PORTS[origin:match "^%a+"]
  return port and origin:match(("^(.*)%s$"):format(port)) or origin
end

--- Converts a route's field `origins` for `admit`. Raises `bad_argument` for an entry that no browser sends,
--- such as one with a path or a wildcard.
---@param argument string
---@param origins any
---@return table<string, true>|"any"|nil
function M.read(argument, origins)
  if origins == nil or origins == "any" then return origins end
  check.list(argument, origins, EXPECTED)

  local allowed = {}
  for i, origin in ipairs(origins) do
    local is_origin = origin == "null" or type(origin) == "string" and origin:find "^%a[%w+.-]*://[^/*?#%s]+$"
    if not is_origin or origin:lower():find "^wss?:" then
      check.fail(("%s[%d]"):format(argument, i), EXPECTED_ENTRY, origin)
    end
    allowed[canonical(origin)] = true
  end
  return allowed
end

--- Logs only the node's first refusal, because any page can cause more.
---@param request dozor.Request
local function log_refusal(request)
  runtime_settings.fixed("refused_origin", function()
    local text = "refused a WebSocket from another site's page; if it is yours, list it in the route's "
      .. "`origins`, or let your proxy forward Host"
    local origin, host = request.headers.origin, request.headers.host or ""
    log.warn(
      text,
      { route = request.route, origin = origin:sub(1, LOGGED_BYTES), host = host:sub(1, LOGGED_BYTES) }
    )
    return true
  end)
end

--- Returns false if the request asks for a WebSocket from a foreign origin that is not allowed. Otherwise
--- the connection accepts a response with status 101, also a deferred one.
---@param allowed? table<string, true>|"any" the result of `read`
---@param request dozor.Request must have the headers `origin` and `upgrade`
---@return boolean
function M.admit(allowed, request)
  local headers = request.headers
  local is_refused = allowed ~= "any"
    and headers.upgrade:lower():find("websocket", 1, true)
    and not (allowed and allowed[canonical(headers.origin)])
    and core.is_foreign_origin(headers.origin, headers.host, headers["x-forwarded-host"], headers.forwarded)
  if is_refused then
    log_refusal(request)
    return false
  end

  core.allow_origin()
  return true
end

return M
