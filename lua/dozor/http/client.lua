--- client.lua - `dozor.http.request`: validation, redirects and the response table. The transfer itself
--- is made by core/net/http_client.c, or answered by `test.http`. Loaded on first use.

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local gate = require "dozor.runtime.gate"
local http_json = require "dozor.runtime.http_json"
local io = require "dozor.runtime.io"
local core_request = require "dozor.runtime.request"
local runtime_settings = require "dozor.runtime.settings"
local timings = require "dozor.runtime.timings"
local util = require "dozor.runtime.util"

local M = {}

local TIMEOUT_MS, MAX_BODY_BYTES, MAX_REDIRECTS = 30000, 16 * 1024 * 1024, 10

-- stylua: ignore
local OPTIONS = {
  "url", "method", "headers", "body", "json", "timeout_ms", "max_body_bytes", "max_redirects", "public_only",
  "ca_file", "cert_file", "key_file", "keep_nulls",
}
local TOKEN = "^[%w!#$%%&'*+.^_`|~-]+$" -- RFC 9110, 5.6.2
local HAS_BODY = { POST = true, PUT = true, PATCH = true }
local REDIRECTS = { [301] = true, [302] = true, [303] = true, [307] = true, [308] = true }
local NO_CONTENT = { [204] = true, [304] = true }
local SYSTEM_CA_FILE = os.getenv "SSL_CERT_FILE"

--- libcurl omits a header that has no value. Without these entries, libcurl would label every body as a form,
--- and wait for "100 Continue" before sending a large body.
local DEFAULT_HEADERS = { ["content-type"] = "", expect = "", ["user-agent"] = " dozor" }

--- The only headers that follow a redirect to another origin. Any other header may be a credential.
-- stylua: ignore
local CROSS_ORIGIN_HEADERS = {
  "accept", "accept-encoding", "accept-language", "cache-control", "content-encoding", "content-language",
  "content-type", "if-match", "if-modified-since", "if-none-match", "if-range", "if-unmodified-since",
  "range", "user-agent",
}

-- ----------------------------------------------------------------------------------------------- requests --

--- Returns "scheme://host:port" without any credentials; nil unless the URL is a valid HTTP or HTTPS URL.
local function origin_of(url)
  if url:find "[%c ]" then return nil end
  local scheme, authority = url:match "^([hH][tT][tT][pP][sS]?://)([^/?#]+)"
  return scheme and (scheme .. authority:gsub("^.*@", "")):lower()
end

local function is_https(origin) return origin:sub(1, 6) == "https:" end

local function header_value(name, value)
  if type(value) == "number" then return core.format_number(value) end
  if type(value) ~= "string" or value:find "[%z\r\n]" then
    check.fail_secret(("headers['%s']"):format(name), "a number, or a string without line breaks", value)
  end
  return value
end

local function read_headers(given)
  local headers = {}
  if given == nil then return headers end
  if type(given) ~= "table" then check.fail_secret("headers", "a table of names and values", given) end

  for name, value in pairs(given) do
    if type(name) ~= "string" or not name:find(TOKEN) then
      check.fail_secret("a key of headers", 'a header name, such as "content-type"', name)
    end
    headers[name:lower()] = header_value(name, value)
  end

  headers["content-length"] = nil -- libcurl computes it from the body
  return headers
end
M.read_headers = read_headers

local function read_count(options, name, default)
  local value = options[name]
  if value == nil then return default end
  if not util.is_integer(value, 0, 2 ^ 53 - 1) then check.fail(name, "an integer >= 0", value) end
  return value
end

local function read_path(options, name)
  if options[name] ~= nil then check.text(name, options[name]) end
  return options[name]
end

local function read_body(request, options)
  local body, method = options.body, options.method
  if body ~= nil and type(body) ~= "string" then
    check.fail("body", "a string (use the json option to send a table)", body)
  end
  if options.json ~= nil then
    if body then check.fail_secret("json", "omitted when body is set", options.json) end
    body = core.json_encode(options.json)
    request.headers["content-type"] = request.headers["content-type"] or "application/json"
  end

  if method == nil then method = body and "POST" or "GET" end
  if type(method) ~= "string" or not method:find(TOKEN) then
    check.fail("method", 'an HTTP method, such as "POST"', method)
  end
  request.method = method:upper()

  if body and request.method == "HEAD" then check.fail_secret("body", "omitted in a HEAD request", body) end
  if not body and HAS_BODY[request.method] then body = "" end
  request.body = body
end

local function read_request(options)
  if type(options) == "string" then options = { url = options } end
  if type(options) ~= "table" then check.fail("request", "a URL or a table with a url", options) end
  check.options("request", options, OPTIONS)

  local origin = type(options.url) == "string" and origin_of(options.url)
  if not origin then check.fail_secret("url", "an http:// or https:// URL without spaces", options.url) end
  if options.timeout_ms ~= nil then check.time("timeout_ms", options.timeout_ms) end
  local timeout_ms = options.timeout_ms or TIMEOUT_MS
  if options.public_only ~= nil and type(options.public_only) ~= "boolean" then
    check.fail("public_only", "true or false", options.public_only)
  end

  local request = {
    url = options.url,
    origin = origin,
    headers = read_headers(options.headers),
    timeout_ms = timeout_ms == "infinity" and math.huge or timeout_ms,
    max_body_bytes = read_count(options, "max_body_bytes", MAX_BODY_BYTES),
    max_redirects = read_count(options, "max_redirects", MAX_REDIRECTS),
    public_only = options.public_only,
    ca_file = read_path(options, "ca_file") or SYSTEM_CA_FILE,
    cert_file = read_path(options, "cert_file"),
    key_file = read_path(options, "key_file"),
    decode = http_json.decoder("keep_nulls", options.keep_nulls),
  }
  read_body(request, options)
  return request
end

--- Raises an error whose message names only the origin, because the path and query of a URL may be secret.
local function fail(request, code, message)
  errors.raise(code, ("%s %s: %s"):format(request.method, request.origin, message))
end

local function fail_timeout(request)
  fail(
    request,
    "timeout",
    ("no complete response within %s ms"):format(core.format_number(request.timeout_ms))
  )
end

-- ---------------------------------------------------------------------------------------------- responses --

--- Parses the response headers. The server controls the input, so this must take linear time, even if a name
--- is repeated many times.
local function parse_head(head)
  local headers = {}
  if head:find("\n ", 1, true) or head:find("\n\t", 1, true) then
    head = head:gsub("\r?\n[ \t]+", " ") -- a folded line continues the previous one: RFC 9112, 5.2
  end

  for name, value in head:gmatch "\n([^:%s]+):[ \t]*([^\r\n]*)" do
    name, value = name:lower(), value:match "^.*[^ \t]" or ""
    if not headers[name] and name ~= "set-cookie" then
      headers[name] = value
    else
      if type(headers[name]) ~= "table" then headers[name] = { headers[name] } end
      table.insert(headers[name], value)
    end
  end

  for name, values in pairs(headers) do -- cookies cannot be joined: RFC 9110, 5.3
    if type(values) == "table" and name ~= "set-cookie" then headers[name] = table.concat(values, ", ") end
  end
  return headers
end
M.parse_head = parse_head

--- The headers of a response whose body is already dechunked and, unless `is_undecoded`, decompressed.
local function decoded_headers(request, status, head, body, is_undecoded)
  local headers = parse_head(head)
  if request.method == "HEAD" or NO_CONTENT[status] then return headers end

  if not is_undecoded then headers["content-encoding"] = nil end
  headers["transfer-encoding"] = nil
  headers["content-length"] = tostring(#body)
  return headers
end

--- The decoded body, if it is labelled as JSON and is valid. Raises `too_large` if it would take too much
--- memory.
local function json_of(request, headers, body, decode)
  local media_type = (headers["content-type"] or ""):match "^[^;%s]*"
  if not body or not media_type:lower():find "[/+]json$" then return nil end

  local ok, value = pcall(decode, body)
  if ok then return value end
  local is_invalid = type(value) == "table" and value.code == "bad_argument"
  if not is_invalid then fail(request, "too_large", type(value) == "table" and value.message or value) end
end

local function response_of(request, status, headers, body)
  local json = json_of(request, headers, body, request.decode)
  return { status = status, headers = headers, body = body, json = json, url = request.url }
end

-- ------------------------------------------------------------------------------------------------ network --

local function header_lines(headers)
  local lines = ""
  for name, value in pairs(headers) do
    -- Libcurl's syntax for an empty value is "name;".
    lines = lines .. name .. (value:find "%S" and ": " .. value or ";") .. "\n"
  end

  -- By default, libcurl tells the server that it accepts compression. The server could then apply a Range
  -- header to the compressed body, so ask for an uncompressed body if the request has a Range header.
  if headers.range and not headers["accept-encoding"] then lines = lines .. "accept-encoding: identity\n" end

  for name, value in pairs(DEFAULT_HEADERS) do
    if not headers[name] then lines = lines .. name .. ":" .. value .. "\n" end
  end
  return lines
end

local function transfer(request, deadline)
  local outcome, status, head, body, location, is_undecoded = io.run(
    core.http_start,
    core.http_result,
    math.max(0, deadline - core.now()),
    request.url,
    request.method,
    header_lines(request.headers),
    request.body,
    request.ca_file,
    request.cert_file,
    request.key_file,
    request.max_body_bytes,
    request.public_only,
    request.max_redirects > 0
  )

  if outcome == "timeout" then fail_timeout(request) end
  if outcome == "cannot_wait" then
    local why = "cannot wait for a response inside table.sort, string.gsub, a finaliser or a callback"
    fail(request, outcome, why)
  end
  return status, head, body, location, is_undecoded
end

--- Encodes spaces and non-ASCII bytes after the host, as browsers do. libcurl encodes only relative URLs.
local function encoded_location(location)
  local before, rest = location:match "^([^/]*//[^/?#]*)(.*)$"
  if not before then return location end
  return before .. util.percent_encode(rest, "[ \128-\255]")
end

local function drop_credentials(request)
  local kept = {}
  for _, name in ipairs(CROSS_ORIGIN_HEADERS) do
    kept[name] = request.headers[name]
  end

  request.headers = kept
  request.cert_file = nil
  request.key_file = nil
end

--- Changes the method and the body as the Fetch standard does ("HTTP-redirect fetch").
local function redirect(request, status, location)
  location = encoded_location(location)
  local origin, headers = origin_of(location), request.headers
  if not origin then fail(request, "connect_failed", "redirected to an invalid or non-HTTP URL") end
  if is_https(request.origin) and not is_https(origin) then
    fail(request, "tls_failed", "refused a redirect from HTTPS to " .. origin)
  end

  local is_see_other = status == 303 and request.method ~= "HEAD"
  local is_moved_post = status < 303 and request.method == "POST"
  if is_see_other or is_moved_post then
    request.method = "GET"
    request.body = nil
    headers["content-type"] = nil
    headers["content-encoding"] = nil
  end

  if origin ~= request.origin then drop_credentials(request) end
  request.url = location
  request.origin = origin
end

local function send(request)
  local deadline = core.now() + request.timeout_ms
  for redirects = 0, request.max_redirects do
    local status, head, body, location, is_undecoded = transfer(request, deadline)
    if not status then
      local code, message = head, body
      -- The URL came from the server.
      if code == "bad_argument" and redirects > 0 then code = "connect_failed" end
      fail(request, code, message)
    end

    if not (location and REDIRECTS[status] and request.max_redirects > 0) then
      return response_of(request, status, decoded_headers(request, status, head, body, is_undecoded), body)
    end
    redirect(request, status, location)
  end

  fail(request, "too_large", ("more redirects than max_redirects (%d)"):format(request.max_redirects))
end

-- -------------------------------------------------------------------------------------------------- tests --

--- Calls the handler that `test.http` has installed; nil while there is none. Set by testing/stubs.lua.
---@type fun(timeout_ms: number, request: table): any, any
M.handler = nil

local function fail_unanswered(request, why)
  local how = "stub the response with test.http(function(request) return { status = 200 } end)"
  fail(request, "not_in_simulation", ("%s; %s"):format(why, how))
end

local function call_stub(request)
  local delivered, ok, reply = pcall(M.handler, request.timeout_ms, {
    method = request.method,
    url = request.url,
    headers = request.headers,
    body = request.body or "",
    json = json_of(request, request.headers, request.body, core.json_decode_omitting_nulls),
  })

  if not delivered and ok.code == "timeout" then fail_timeout(request) end
  if not delivered then
    fail(request, "connect_failed", "the test.http handler has exited: " .. ok.message)
  end
  if not ok then error(reply, 0) end
  if not reply then fail_unanswered(request, "the test.http handler returned no response") end
  if #reply.body > request.max_body_bytes then
    local message = "the response body is larger than max_body_bytes (%d)"
    fail(request, "too_large", message:format(request.max_body_bytes))
  end

  return response_of(request, reply.status, reply.headers, reply.body)
end

-- ------------------------------------------------------------------------------------ traces and timings --

--- Adds the trace context. A `public_only` request goes to a stranger, who must learn nothing about the
--- trace.
local function add_trace_headers(request)
  local trace, headers = core.trace(), request.headers
  if not trace or request.public_only or headers.traceparent then return end
  headers.traceparent, headers.tracestate = trace:match "^(%S+) (.+)$"
  headers.traceparent = headers.traceparent or trace
end

--- The span follows OpenTelemetry's semantic conventions for HTTP, but its URL ends after the port.
local function describe_span(request, authority)
  local host, port = authority:match "^(.*):(%d+)$"
  local default_port = is_https(request.origin) and 443 or 80
  core.describe_span(request.method, "http.request.method", request.method, "url.full", request.origin)
  core.describe_span(nil, "server.address", host or authority, "server.port", tonumber(port) or default_port)
end

--- Clients choose the URLs of `public_only` requests, so those share one label.
local function begin_measurement(request)
  local attempt = core_request.attempts[core.self()]
  local child = attempt and attempt.workflow or core.own_path()
  local authority = request.origin:match "//(.*)"
  local label = request.public_only and "(public_only)" or authority
  if timings.begin("http_client", timings.CLIENT, child, label) then describe_span(request, authority) end
end

--- Makes a request that belongs to no trace, and is not timed.
---@param options dozor.ClientRequest
---@return dozor.ClientResponse
function M.send_unmeasured(options) return send(read_request(options)) end

--- See `dozor.http.request`.
---@param options string|dozor.ClientRequest
---@return dozor.ClientResponse
function M.request(options)
  core.check_effect "dozor.http.request"
  local request = read_request(options)

  runtime_settings.catch_up()
  if core.simulated and not M.handler then
    fail_unanswered(request, "tests and simulations have no network")
  end

  gate.pass()
  begin_measurement(request)
  add_trace_headers(request)

  local ok, result = pcall(M.handler and call_stub or send, request)
  if not ok then
    core.end_measurement(type(result) == "table" and tostring(result.code) or "error")
    error(result, 0)
  end

  core.describe_span(nil, "http.response.status_code", result.status)
  core.end_measurement(result.status >= 500 and tostring(result.status) or nil)
  return result
end

return M
