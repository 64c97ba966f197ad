--- front.lua - handles both servers' connections, and passes what a client sends to each public function that takes data.

local dozor = require "dozor"

--- JSON cannot carry bytes that are not UTF-8, but a form or a raw body can. A "~" in the text stands for one.
local function value_of(request)
  local value = request.json
  if value.text and value.text:find "^~" then value.text = ("\128"):rep(#value.text) end
  return value
end

local function box(request) return dozor.address("boxes", request.params.id) end

local function call(address, msg, options) return { reply = dozor.call(address, msg, options or { retry = true }) } end

--- Rejects the text, or accepts it; only the cost matters.
local function try(fn, ...) return (pcall(fn, ...)) end

local routes = dozor.http.routes {
  ["POST /echo"] = { body = { type = "object" }, handler = function(request) return { value_of(request) } end },
  ["POST /crash"] = function(request) error { code = "refused", value = value_of(request), message = value_of(request).text } end,
  ["POST /log"] = function(request)
    dozor.log.warn(value_of(request).text or "a value", { value = value_of(request) })
    return true
  end,
  ["POST /parse"] = function(request)
    local text = value_of(request).text or request.body
    return {
      try(dozor.address, "boxes", text),
      try(dozor.crypto.base64_decode, text),
      try(dozor.http.decode_form, (text:gsub(",", "&"))),
      try(dozor.query, "boxes", { after = text }),
      try(dozor.query, "boxes", { where = { { text, "=", text } } }),
      try(dozor.http.request, { url = text }),
    }
  end,
  ["POST /fetch/:port"] = function(request)
    return { status = dozor.http.request({ url = "http://127.0.0.1:" .. request.params.port }).status }
  end,
  ["PUT /boxes/:id"] = function(request) return call(box(request), { put = value_of(request) }, { id = "put" }) end,
  ["GET /boxes/:id"] = function(request) return { dozor.call(box(request), "get", { retry = true }) ~= false } end,
  ["GET /boxes"] = function() return { #dozor.query("boxes", { where = { { "kind", "=", "box" } } }) } end,
  ["POST /boxes/:id/crash"] = function(request) return { try(dozor.call, box(request), { crash = value_of(request) }) } end,
  ["POST /boxes/:id/alarm"] = function(request) return call(box(request), "alarm") end,
  ["POST /boxes/:id/messages"] = function(request)
    dozor.enqueue(box(request), value_of(request))
    return true
  end,
  ["PUT /claims/:id"] = function(request) return call(dozor.address("claims", request.params.id), { start = value_of(request) }) end,
  ["POST /claims/:id"] = function(request)
    return call(dozor.address("claims", request.params.id), { signal = "other", value = value_of(request) })
  end,
  ["GET /files/:language/*"] = dozor.http.files ".",
  ["GET /socket"] = function() return dozor.http.response { status = 101 } end,
  message = function(text) return ("read %d\n"):format(#dozor.json.encode(dozor.json.decode(text))) end,
}

return {
  init = function(connection) return connection end,
  handle_call = function(request, ...)
    if type(request) == "table" and not request.method then return { is_read = true } end -- a line of the TCP server
    return routes(request, ...)
  end,
}
