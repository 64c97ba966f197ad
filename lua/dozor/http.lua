--- http.lua - for behaviours that http_server runs.

local check = require "dozor.check"

local M = {}

local NOT_FOUND = { status = 404, body = "Not Found" }

--- The branch of the tree for one segment of a route: its text, or `:name` for any text, or `*` for all the
--- rest.
local function branch(node, segment)
  local kind = segment == "*" and "rest" or segment:sub(1, 1) == ":" and "any"
  if not kind then
    node.texts[segment] = node.texts[segment] or { texts = {} }
    return node.texts[segment]
  end
  node[kind] = node[kind] or { texts = {} }
  return node[kind]
end

local function add(root, route, handler)
  check.func(("routes['%s']"):format(route), handler)
  local method, path = route:match "^(%u+) (/.*)$"
  if not method then check.fail("route", 'a method and a path, as in "GET /meters/:id"', route) end
  local node, names = root, {}
  for segment in path:gmatch "/([^/]*)" do
    node = branch(node, segment)
    if segment:sub(1, 1) == ":" or segment == "*" then
      names[#names + 1] = segment == "*" and "rest" or segment:sub(2)
    end
  end
  node.methods = node.methods or {}
  node.methods[method] = { handler = handler, names = names }
end

local function char_of(hex) return string.char(tonumber(hex, 16)) end
local function unescaped(text) return (text:gsub("%%(%x%x)", char_of)) end

--- The route node of a path, with the values of `:name` parts in `found`. A literal part wins over `:name`,
--- and that over `*`. A raw path is split before its escapes are resolved: %2F is a slash inside a segment.
local function find(node, path, at, found, is_raw)
  if at > #path then return node.methods and node end
  local stop = path:find("/", at + 1, true) or #path + 1
  local segment, count = path:sub(at + 1, stop - 1), #found
  if is_raw then segment = unescaped(segment) end
  local text = node.texts[segment]
  local hit = text and find(text, path, stop, found, is_raw)
  if hit then return hit end
  if node.any and segment ~= "" then
    found[count + 1] = segment
    hit = find(node.any, path, stop, found, is_raw)
    if hit then return hit end
  end
  for i = #found, count + 1, -1 do
    found[i] = nil
  end
  if not node.rest then return nil end
  found[count + 1] = is_raw and unescaped(path:sub(at + 1)) or path:sub(at + 1)
  return node.rest
end

local function allowed(methods)
  local list = {}
  for method in pairs(methods) do
    list[#list + 1] = method
  end
  table.sort(list)
  return table.concat(list, ", ")
end

--- Makes a handle_call of routes: { ["GET /meters/:id"] = function(request, state, from) ... end }. `:id` is
--- any text between two slashes, found in request.params.id; `*` at the end is all the rest, in
--- request.params.rest. HEAD uses the route of GET. Their escapes are resolved, so they may hold any byte, a
--- slash too.
--- `message` gets the messages of a WebSocket, once a route has accepted it with { status = 101 }.
---@param routes table<string, fun(request: dozor.Request, state: any, from: dozor.From): any, any>
---@return fun(request: dozor.Request, state: any, from: dozor.From): any, any
function M.routes(routes)
  if type(routes) ~= "table" then check.fail("routes", "a table of functions", routes) end
  local root = { texts = {} }
  local on_message = routes.message
  for route, handler in pairs(routes) do
    if route ~= "message" then
      add(root, route, handler)
    else
      check.func("routes.message", handler)
    end
  end
  return function(request, state, from)
    if type(request) == "string" then
      if on_message then return on_message(request, state, from) end
      return
    end
    local found = {}
    -- a wrapper may have changed the path
    local is_raw = request.raw_path and unescaped(request.raw_path) == request.path
    local node = find(root, is_raw and request.raw_path or request.path, 1, found, is_raw)
    if not node then return NOT_FOUND end
    local route = node.methods[request.method] or request.method == "HEAD" and node.methods.GET
    if not route then
      return { status = 405, headers = { allow = allowed(node.methods) }, body = "Method Not Allowed" }
    end
    request.params = {}
    for i, name in ipairs(route.names) do
      request.params[name] = found[i]
    end
    return route.handler(request, state, from)
  end
end

--- Sends a request to another server and waits for the response. See `_meta/dozor.lua`.
---@param request string|dozor.ClientRequest
---@return dozor.ClientResponse
function M.request(request) return require("dozor.runtime.http_client").request(request) end

return M
