--- http_json.lua - decides which request bodies are JSON, and tracks the handlers that decode them
--- themselves.

local M = {}

--- The functions that `dozor.http.routes` has returned, as a set. Such a function decodes a request's JSON
--- once it has found the route, so a connection whose handle_call is one of them leaves the body undecoded.
---@type table<function, true>
M.routers = setmetatable({}, { __mode = "k" })

--- True for application/json and for types with the suffix +json (RFC 6839), as in core/serve/http.c.
---@param content_type? string
---@return boolean
function M.is_json(content_type)
  if content_type == "application/json" then return true end
  local media_type = (content_type or ""):match("^[^;%s]*"):lower()
  return media_type == "application/json" or media_type:find ".%+json$" ~= nil
end

return M
