--- http_json.lua - decides which HTTP bodies are JSON, decodes them, and tracks the handlers that decode
--- request bodies themselves.

local core = require "dozor.core"
local check = require "dozor.check"

local M = {}

--- The description of a router that `dozor openapi` needs. It contains no handlers, because a handler could
--- refer to the router, and so keep the weak key in `M.routers` alive.
---@class dozor.http.RouterSummary
---@field routes { pattern: string, body: any, protocols: string[]?, exposed: table?, upload: boolean }[]
---@field statuses table<string, integer|false> by error code
---@field on_wrapped? fun() set if a route has `upload`; warns that a wrapped router gets no large bodies
---@field is_bound? boolean the router is the `handle_call` of a behaviour

--- The routers, which are the functions that `dozor.http.routes` has returned. A router decodes a request's
--- JSON itself, after it has found the route. So if a connection's handle_call is a router, the connection
--- leaves the body undecoded.
---@type table<function, dozor.http.RouterSummary>
M.routers = setmetatable({}, { __mode = "k" })

--- Notes that a behaviour with this `handle_call` is about to run, and warns if it wraps a router that has
--- uploads. A router that the wrapper does not refer to directly warns at its first request instead.
---@param handle_call? function
---@return boolean is_router, boolean takes_uploads
function M.bind(handle_call)
  local router = M.routers[handle_call]
  if router then
    router.is_bound = true
    return true, router.on_wrapped ~= nil
  end

  for i = 1, type(handle_call) == "function" and debug.getinfo(handle_call, "u").nups or 0 do
    local wrapped = M.routers[
      select(2, debug.getupvalue(handle_call --[[@as function]], i))
    ]
    if wrapped and wrapped.on_wrapped then wrapped.on_wrapped() end
  end
  return false, false
end

--- True for application/json and for types with the suffix +json (RFC 6839), as in core/serve/http.c.
---@param content_type? string
---@return boolean
function M.is_json(content_type)
  if content_type == "application/json" then return true end
  local media_type = (content_type or ""):match("^[^;%s]*"):lower()
  return media_type == "application/json" or media_type:find ".%+json$" ~= nil
end

--- Validates the option `keep_nulls`, and returns the function that decodes a body. By default, that function
--- omits the null fields of objects, because `dozor.json.null` would count as true in a condition.
---@param argument string the option's name in errors
---@param keep_nulls? boolean
---@return fun(body: string): any
function M.decoder(argument, keep_nulls)
  if keep_nulls ~= nil and type(keep_nulls) ~= "boolean" then
    check.fail(argument, "true or false", keep_nulls)
  end
  return keep_nulls and core.json_decode or core.json_decode_omitting_nulls
end

return M
