--- http.lua - `dozor.http`: responses, routes and files for behaviours that http_server runs, and the client.
--- `_meta/dozor.lua` documents the functions.

local core = require "dozor.core"
local check = require "dozor.check"
local http_errors = require "dozor.http.errors"
local http_json = require "dozor.runtime.http_json"
local origins = require "dozor.http.origins"
local protocols = require "dozor.http.protocols"
local schema = require "dozor.runtime.schema"
local util = require "dozor.runtime.util"

local M = {}

--- The key by which the core's server recognizes this module's values. A boolean key survives serialization,
--- and cannot occur in decoded JSON.
local KIND = true
local REASON_BYTES = 123 -- RFC 6455, section 5.5

local name_route, is_integer, unescaped = core.name_route, util.is_integer, util.percent_decode
local with_traceback = http_errors.with_traceback

-- ---------------------------------------------------------------------------------------------- responses --

local RESPONSE_FIELDS = { "status", "headers", "body", "stream" }
local HEADER_VALUE = "a number, a string without line breaks, or a list of those"

local function check_header_value(name, value)
  if type(value) ~= "number" and (type(value) ~= "string" or value:find "[%z\r\n]") then
    check.fail_secret("the header " .. name, HEADER_VALUE, value)
  end
end

local function check_headers(headers)
  if type(headers) ~= "table" then
    check.fail_secret("headers", "a table that maps header names to values", headers)
  end

  for name, value in pairs(headers) do
    if type(name) ~= "string" or not name:find "^[%w!#$%%&'*+.^_`|~-]+$" then
      check.fail_secret("a header name", 'a token such as "content-type"', name)
    end
    if type(value) == "table" then
      check.list("the header " .. name, value, HEADER_VALUE)
      for _, each in ipairs(value) do
        check_header_value(name, each)
      end
    else
      check_header_value(name, value)
    end
  end
end

---@param fields? dozor.Response
---@return dozor.Response
function M.response(fields)
  fields = check.options("response", fields, RESPONSE_FIELDS)
  local status, headers, stream = fields.status, fields.headers, fields.stream
  if status ~= nil and status ~= 101 and not is_integer(status, 200, 999) then
    check.fail("status", "an integer from 200 to 999, or 101 for a WebSocket", status)
  end
  if headers ~= nil then check_headers(headers) end
  if stream ~= nil and type(stream) ~= "boolean" then check.fail("stream", "a boolean", stream) end

  return {
    [KIND] = "response",
    status = status or 200,
    headers = headers,
    body = fields.body,
    stream = stream,
  }
end

-- --------------------------------------------------------------------------------- streams and WebSockets --

local function message(kind, data)
  if type(data) ~= "string" then check.fail("data", "a string", data) end
  return { [KIND] = kind, body = data }
end

---@param data string
function M.text(data) return message("text", data) end

---@param data string
function M.binary(data) return message("binary", data) end

---@param code? integer
---@param reason? string
function M.close(code, reason)
  if code == nil then code = 1000 end
  if not (is_integer(code, 1000, 1003) or is_integer(code, 1007, 1014) or is_integer(code, 3000, 4999)) then
    check.fail("code", "an integer from 1000 to 1003, 1007 to 1014, or 3000 to 4999", code)
  end
  if reason ~= nil and (type(reason) ~= "string" or #reason > REASON_BYTES) then
    check.fail("reason", ("a string of at most %d bytes"):format(REASON_BYTES), reason)
  end

  return { [KIND] = "close", status = code, body = reason }
end

---@param text? string
function M.decode_form(text)
  if text ~= nil and type(text) ~= "string" then check.fail_secret("text", "a string or nil", text) end
  return require("dozor.http.forms").decode(text or "")
end

function M.allow_origin() core.allow_origin() end

---@param headers? table<string, string|number|string[]>
---@return dozor.Response
function M.event_stream(headers)
  -- The last header keeps nginx from buffering the events.
  ---@type table<string, any>
  local all =
    { ["content-type"] = "text/event-stream", ["cache-control"] = "no-cache", ["x-accel-buffering"] = "no" }
  if headers ~= nil then check_headers(headers) end
  for name, value in pairs(headers or {}) do
    all[name:lower()] = value
  end

  return M.response { headers = all, stream = true }
end

local EVENT_FIELDS = { "event", "id", "retry_ms", "data" }

local function event_line(field, name, value)
  if value == nil then return "" end
  if type(value) ~= "number" and (type(value) ~= "string" or value:find "[%z\r\n]") then
    check.fail(field, "a number, or a string without line breaks", value)
  end
  return ("%s: %s\n"):format(name, type(value) == "number" and core.format_number(value) or value)
end

---@param event dozor.ServerSentEvent
---@return string
function M.event(event)
  event = check.options("event", event, EVENT_FIELDS)
  if event.retry_ms ~= nil and not is_integer(event.retry_ms, 0, 2 ^ 31) then
    check.fail("retry_ms", "an integer >= 0", event.retry_ms)
  end

  local data = event.data
  if data ~= nil and type(data) ~= "string" then data = core.json_encode_reply(data) end
  if data and (data:find("\n", 1, true) or data:find("\r", 1, true)) then -- much faster than gsub
    data = data:gsub("\r\n?", "\n"):gsub("\n", "\ndata: ")
  end
  return event_line("event", "event", event.event)
    .. event_line("id", "id", event.id)
    .. event_line("retry_ms", "retry", event.retry_ms)
    .. (data and "data: " .. data .. "\n" or "")
    .. "\n"
end

---@param folder string
---@return fun(request: dozor.Request, state: any, from: dozor.From): any
function M.files(folder) return require("dozor.http.files").route(M, folder) end

-- ------------------------------------------------------------------------------------------------- routes --

--- Returns the child of a route tree's node for one segment, and creates it if necessary. A segment is
--- literal text, or `:name` for any one segment, or `*` for the rest of the path.
local function branch(node, segment)
  local parent, key = node.texts, segment
  if segment == "*" then
    parent, key = node, "rest"
  elseif segment:sub(1, 1) == ":" then
    parent, key = node, "any"
  end

  parent[key] = parent[key] or { texts = {} }
  return parent[key]
end

--- The name of the parameter that a segment of a route stands for; nil for literal text.
local function parameter_of(route, segment, is_last)
  if segment == "*" and is_last then return "rest" end
  if segment:find "%*" then check.fail("route", "a path in which * is the whole last segment", route) end
  if segment:find "%?" then check.fail("route", "a path without a query (see request.query)", route) end
  if segment == ":" then check.fail("route", "a path with a name after each :", route) end
  return segment:match "^:(.+)$"
end

--- Returns a function that raises `invalid_input` unless a request's decoded body matches the schema.
local function body_validator(body_schema, argument)
  local error_of = schema.json_checker(body_schema, argument, "the request body")
  return function(json)
    if json == nil then
      error(http_errors.invalid_input "the request must have a body with the content type application/json")
    end
    local err = error_of(json)
    if err then error(err) end
  end
end

---@param operations table<string, string[]>
---@return dozor.ExposedRoute
function M.expose(operations)
  return { [KIND] = "exposed", exposed = require("dozor.http.expose").read(operations) }
end

--- Returns the route for `dozor.http.expose`. A reply is always sent as JSON, even if it is a string, nil, or
--- looks like a response.
local function exposed_route(pattern, exposed, settings)
  local expose = require "dozor.http.expose"
  expose.check_route(pattern, settings.before)

  local serve = expose.server(exposed, settings.statuses)
  local route =
    { pattern = pattern, exposed = exposed, admit = expose.admit, decode = core.json_decode_omitting_nulls }

  function route.handler(request)
    local status, value = serve(request)
    local headers = { ["content-type"] = "application/json" }
    return M.response { status = status, headers = headers, body = core.json_encode_reply(value) }
  end
  return route
end

--- Refuses a request that is not a WebSocket upgrade. A handler may replace a client's previous connection,
--- so it must not run for a plain request.
local function admit_upgrade(request)
  if not protocols.is_upgrade(request) then return 426, "Upgrade Required\n" end
end

--- Refuses a compressed form, whose parts could be split wrongly. Any other body is stored as it was sent.
local function admit_upload(request)
  local headers = request.headers
  local is_encoded = core.is_encoded(headers["content-encoding"])
  if is_encoded and (headers["content-type"] or ""):lower():find "^multipart/form%-data" then
    return 415, "the server decodes no Content-Encoding of a form\n"
  end
end

local function add_upload(argument, route, settings)
  for _, field in ipairs { "body", "keep_nulls", "protocols" } do
    if route[field] ~= nil then check.fail(argument .. "." .. field, "nil beside `upload`", route[field]) end
  end

  settings.uploads = require "dozor.http.upload"
  if settings.statuses.no_space == nil then settings.statuses.no_space = 507 end
  route.admit, route.decode = admit_upload, nil
  route.handler = settings.uploads.receiving(argument .. ".upload", route.upload, route.handler)
end

local ROUTE_FIELDS = { "handler", "body", "keep_nulls", "protocols", "origins", "upload" }

--- Returns a route without its path: the `handler`, and how to `decode` and `validate` its body.
local function read_definition(pattern, definition, settings)
  local argument = ("routes['%s']"):format(pattern)
  if type(definition) == "function" then definition = { handler = definition } end
  if type(definition) ~= "table" then
    check.fail(argument, "a function or { body =, handler = }", definition)
  end
  if definition[KIND] == "exposed" then return exposed_route(pattern, definition.exposed, settings) end

  check.options(argument, definition, ROUTE_FIELDS)
  check.func(argument .. ".handler", definition.handler)

  local route = util.merge({ pattern = pattern }, definition)
  route.decode = http_json.decoder(argument .. ".keep_nulls", route.keep_nulls)
  if route.body ~= nil then route.validate = body_validator(route.body, argument .. ".body") end
  route.origins = origins.read(argument .. ".origins", route.origins)
  if route.upload ~= nil then add_upload(argument, route, settings) end

  if route.protocols ~= nil then
    protocols.check(argument .. ".protocols", route.protocols)
    route.admit = admit_upgrade
    route.handler = protocols.negotiating(route.protocols, route.handler)
  end
  return route
end

--- Adds a route to the tree, and returns its summary.
local function add(root, route, definition, settings)
  local method, path = tostring(route):match "^(%u+) (/.*)$"
  if not method then
    local expected = 'a method and a path, as in "GET /meters/:id", or one of before, errors and message'
    check.fail("route", expected, route)
  end
  local entry = read_definition(route, definition, settings)

  local node, names, is_used = root, {}, {}
  for segment, after in path:gmatch "/([^/]*)()" do
    local name = parameter_of(route, segment, after > #path)
    if name then
      if is_used[name] then check.fail("route", "a path whose parameters have different names", route) end
      is_used[name] = true
      names[#names + 1] = name
    end
    node = branch(node, segment)
  end

  node.methods = node.methods or {}
  local other = node.methods[method]
  if other then
    check.fail("route", ('different from "%s" in more than its parameter names'):format(other.pattern), route)
  end

  entry.names = names
  node.methods[method] = entry
  return {
    pattern = route,
    body = entry.body,
    protocols = entry.protocols,
    exposed = entry.exposed,
    upload = entry.upload ~= nil,
  }
end

--- Returns the tree node's route for the method. If there is none, adds its other methods to `found.allowed`.
local function route_of(node, method, found)
  local methods = node.methods
  if not methods then return nil end
  if methods[method] then return methods[method] end
  if method == "HEAD" and methods.GET then return methods.GET end

  found.allowed = found.allowed or {}
  for other in pairs(methods) do
    found.allowed[other] = true
  end
end

--- Finds the route for a method and the path from position `at`, and appends the parameter values to `found`.
--- Literal text takes precedence over `:name`, and `:name` over `*`. A raw path is split before its escapes
--- are decoded, so %2F is a slash inside a segment.
local function find(node, method, path, at, found, is_raw)
  if at > #path then return route_of(node, method, found) end

  local stop = path:find("/", at + 1, true) or #path + 1
  local segment, count = path:sub(at + 1, stop - 1), #found
  if is_raw then segment = unescaped(segment) end

  local text = node.texts[segment]
  local hit = text and find(text, method, path, stop, found, is_raw)
  if hit then return hit end

  if node.any and segment ~= "" then
    found[count + 1] = segment
    hit = find(node.any, method, path, stop, found, is_raw)
    if hit then return hit end
  end

  -- Discard the parameter values that the failed branches have collected.
  for i = #found, count + 1, -1 do
    found[i] = nil
  end
  if not node.rest then return nil end
  found[count + 1] = is_raw and unescaped(path:sub(at + 1)) or path:sub(at + 1)
  return route_of(node.rest, method, found)
end

local function no_route(allowed)
  if not allowed then return M.response { status = 404, body = "Not Found\n" } end
  local headers = { allow = table.concat(util.sorted_keys(allowed), ", ") }
  return M.response { status = 405, headers = headers, body = "Method Not Allowed" }
end

--- Sets `request.json` if the body is JSON, unless the server has already decoded it as the route needs it.
--- Raises `invalid_input` for invalid JSON, or returns a response with status 415 if it may be compressed.
local function decode_body(route, request)
  local body, headers = request.body, request.headers
  if not body or body == "" then return end
  if request.json ~= nil and not route.keep_nulls then return end
  if not (headers and http_json.is_json(headers["content-type"])) then return end

  local ok, result = pcall(route.decode, body)
  if ok then
    request.json = result
    return
  end

  if result.code ~= "bad_argument" then error(result, 0) end
  if core.is_encoded(headers["content-encoding"]) then
    local text = "the body is not JSON, and the server decodes no Content-Encoding\n"
    return M.response { status = 415, body = text }
  end
  error(http_errors.invalid_input("the request body has " .. result.message))
end

--- Runs a route. `before` runs first, so that the body of an unauthenticated request is never decoded.
local function run(route, before, request, state, from)
  local headers = request.headers
  if headers and headers.upgrade and headers.origin and not origins.admit(route.origins, request) then
    return M.response { status = 403, body = "Forbidden: this origin may not open the WebSocket\n" }
  end

  if before then
    local response = before(request, state, from)
    if response ~= nil then return response end
  end

  if route.admit then
    local status, body = route.admit(request)
    if status then return M.response { status = status, body = body } end
  end

  local refusal = route.decode and decode_body(route, request)
  if refusal then return refusal end

  if route.validate then route.validate(request.json) end
  return route.handler(request, state, from)
end

--- Returns the results of a route, or the response to its error. If the route has already replied, for
--- example with a stream, only a crash can end the response.
local function finish(statuses, request, from, ok, ...)
  if ok then return ... end

  local err = ...
  if from ~= nil and not core.awaits(from) then error(err, 0) end
  local status, body = http_errors.describe(statuses, err, request)
  if not status then error(err, 0) end
  return M.response { status = status, body = body }
end

local IS_SETTING = { before = true, errors = true, message = true }

--- Builds a `handle_call` from a table of routes. See `dozor.http.routes` in _meta/dozor.lua.
---@param routes dozor.Routes
---@return fun(request: dozor.Request, state: any, from: dozor.From): any, any
function M.routes(routes)
  if type(routes) ~= "table" then check.fail("routes", "a table of functions", routes) end

  local root = { texts = {} }
  local before, on_message = routes.before, routes.message
  if before ~= nil then check.func("routes.before", before) end
  if on_message ~= nil then check.func("routes.message", on_message) end
  local statuses = http_errors.statuses(routes.errors)

  local summaries, settings = {}, { before = before, statuses = statuses }
  for route, definition in pairs(routes) do
    if not IS_SETTING[route] then summaries[#summaries + 1] = add(root, route, definition, settings) end
  end

  local uploads = settings.uploads -- the module, if a route has `upload`
  local summary =
    { routes = summaries, statuses = statuses, on_wrapped = uploads and uploads.warn_of_wrapper }

  local function router(request, state, from)
    -- After a WebSocket upgrade, the connection's messages arrive as calls too.
    if type(request) == "string" or request[KIND] then
      if not on_message then return end
      if type(request) == "string" then return on_message(request, state, from, "text") end
      return on_message(request.body, state, from, "binary")
    end

    local found = {}
    -- Ignore `raw_path` if a wrapper around the router has changed `path`.
    local is_raw = request.raw_path and unescaped(request.raw_path) == request.path
    local route = find(root, request.method, is_raw and request.raw_path or request.path, 1, found, is_raw)
    if uploads then
      if from and not summary.is_bound then uploads.warn_of_wrapper() end
      if request.has_unread_body and not (route and route.upload) then
        uploads.note_refusal(from)
        return M.response { status = 413, body = "the request body exceeds max_message_bytes\n" }
      end
    end
    if not route then return no_route(found.allowed) end

    name_route(route.pattern)
    request.route = route.pattern
    request.params = {}
    for i, name in ipairs(route.names) do
      request.params[name] = found[i]
    end

    -- `finish` takes a caller that no longer waits for one that the route has answered. That is wrong if the
    -- caller has left while its call was queued.
    local is_awaited = from ~= nil and core.awaits(from)
    local caller = is_awaited and from or nil
    return finish(statuses, request, caller, xpcall(run, with_traceback, route, before, request, state, from))
  end

  http_json.routers[router] = summary
  return router
end

-- ------------------------------------------------------------------------------------------------- client --

--- Sends a request to another server and waits for the response. See `_meta/dozor.lua`.
---@param request string|dozor.ClientRequest
---@return dozor.ClientResponse
function M.request(request) return require("dozor.http.client").request(request) end

return M
