--- http_routes_spec.lua - what dozor.http.routes does around a route: `before`, `errors` and the validation of bodies.
--- Covers: core/vm/lib/http.c

local dozor = require "dozor"

local http = dozor.http
local servers = 0

expect_crashes { "boom" }

--- Runs `fn(send)` while a server has these routes. `send(method, path, body, headers)` returns the status and the decoded body.
local function serving(routes, fn)
  servers = servers + 1
  local name = "spec_routes_" .. servers
  dozor.behaviors.register(name, server { handle_call = http.routes(routes) })
  local pid = dozor.spawn("http_server", { { port = 0, behavior = name } })
  local url = "http://127.0.0.1:" .. dozor.behaviors.get("http_server").port(pid)
  fn(function(method, path, body, headers)
    headers = headers or { ["content-type"] = body and "application/json" }
    headers.connection = "close"
    local response = http.request { method = method, url = url .. path, body = body, headers = headers }
    local is_json = response.headers["content-type"] == "application/json"
    return response.status, is_json and dozor.json.decode(response.body) or response.body
  end)
  dozor.stop(pid)
end

--- Calls a single route directly. Returns the status and the body.
local function respond(handler, errors, path)
  local router = http.routes { errors = errors, ["GET /:name"] = handler }
  local response = router { method = "GET", path = path or "/x", query = {} }
  return response.status, response.body
end

local function raising(err) return function() error(err) end end

local TOO_LARGE = "; an integer outside the range from -9007199254740991 to 9007199254740991 would lose digits"

describe("before", function()
  it_in_real_time("answers in place of the route, or passes data to it", function()
    local ran = 0
    serving({
      before = function(request)
        request.user = request.headers.authorization
        if request.route == "GET /public/:page" and request.params.page == "home" then return end
        if not request.user then return http.response { status = 401, body = "who?" } end
      end,
      ["GET /public/:page"] = function() return "open" end,
      ["POST /me"] = function(request)
        ran = ran + 1
        return request.user
      end,
    }, function(send)
      equal({ send("POST", "/me") }, { 401, "who?" })
      equal({ send("POST", "/me", "[1") }, { 401, "who?" }) -- the body is not decoded first
      equal(ran, 0)
      equal({ send("POST", "/me", nil, { authorization = "ann" }) }, { 200, "ann" })
      equal({ (send("GET", "/public/home")), (send("GET", "/public/other")), (send("GET", "/nowhere")) }, { 200, 401, 404 })
    end)
  end)

  it("keeps the route from running when it returns false or raises an error", function()
    local function route() error "the route ran" end
    local request = { method = "GET", path = "/" }
    equal(http.routes { before = function() return false end, ["GET /"] = route }(request), false)
    equal(http.routes { before = raising { code = "denied" }, errors = { denied = 403 }, ["GET /"] = route }(request).status, 403)
  end)
end)

describe("errors", function()
  it("turns a callee's error and a timeout into JSON, and the connection's process lives on", function()
    local callee = dozor.spawn(server {
      handle_call = function(msg, _, from)
        if msg == "wait" then return dozor.NOREPLY end
        return dozor.reply_error(from, { code = "sold_out", message = "no seats", internal = "secret" })
      end,
    })
    local router = http.routes {
      errors = { sold_out = 409 },
      ["GET /:msg"] = function(request) return dozor.call(callee, request.params.msg, request.query.ms) end,
    }
    local connection = dozor.spawn(server { handle_call = router })
    local refused = dozor.call(connection, { method = "GET", path = "/buy", query = {} })
    equal({ refused.status, refused.body }, { 409, { code = "sold_out", message = "no seats" } })
    local late = dozor.call(connection, { method = "GET", path = "/wait", query = { ms = 1 } })
    equal({ late.status, late.body }, { 504, { code = "timeout", message = "the request timed out, and may still take effect" } })
    dozor.stop(connection)
    dozor.stop(callee)
  end)

  it("has defaults, which can be changed and removed", function()
    for code, status in pairs { invalid_input = 400, not_started = 404, already_finished = 409, id_conflict = 422, overloaded = 503,
      noconnection = 503, store_unavailable = 503, timeout = 504, too_large = 413, unauthenticated = 401, unauthorized = 403 } do
      equal((respond(raising { code = code })), status)
      equal((respond(raising { code = code }, { [code] = 429 })), 429)
      raises(code, respond, raising { code = code, message = "m" }, { [code] = false })
    end
  end)

  it("blames the client for a start or a signal that a workflow has refused", function()
    for code, status in pairs { invalid_input = 400, not_cancellable = 409, too_large = 413, too_many_signals = 429 } do
      equal(respond(raising { code = code, is_reply = true }), status)
    end
  end)

  it("sends neither dozor's own messages nor those of server errors", function()
    for _, code in ipairs { "id_conflict", "too_large", "overloaded", "timeout", "broken" } do
      local _, body = respond(raising { code = code, message = "secret", field = "secret", dest = "secret" }, { broken = 500 })
      equal({ body.code, dozor.json.encode(body):find "secret" }, { code })
    end
    equal({ respond(raising { code = "gone", message = { "secret" } }, { gone = 410 }) }, { 410, { code = "gone" } })
  end)

  it("blames the client for an invalid id, cursor or limit", function()
    local function address(request) return dozor.address("orders", request.params.name) end
    local invalid_name = { code = "invalid_input", field = "name", message = "name must have 1 to 255 bytes, and no NUL byte" }
    equal({ respond(address, nil, "/a\0b") }, { 400, invalid_name })
    equal({ respond(address, nil, "/" .. ("x"):rep(256)) }, { 400, invalid_name })
    equal({ respond(function() dozor.call("nobody", "hello", { id = ("k"):rep(256) }) end) },
      { 400, { code = "invalid_input", message = "the request id must have 1 to 255 bytes" } })
    equal({ respond(function() dozor.check.fail("options.after", "a cursor", "junk") end) },
      { 400, { code = "invalid_input", message = "the cursor is not valid" } })
    equal({ respond(function() dozor.query("orders", { limit = 5000 }) end) },
      { 400, { code = "invalid_input", field = "limit", message = "limit must be an integer from 1 to 1000" } })
    contains(raises("bad_argument", dozor.address, "orders", "a\0b").message, 'got "a\\0b"')
  end)

  it("answers 503 if a call has failed because its node was lost, but not after a crash", function()
    local lost = raising { code = "call_failed", reason = "noconnection" }
    local status, body = respond(lost)
    equal({ status, body.code, (respond(lost, { call_failed = 502 })) }, { 503, "noconnection", 502 })
    raises("call_failed", respond, raising { code = "call_failed", message = "a crash", reason = { code = "error" } })
  end)

  it_in_real_time("names the field of the body that is not a valid id", function()
    serving({ ["POST /"] = function(request) return dozor.address("events", request.json.event) end }, function(send)
      local status, body = send("POST", "/", '{"event": "a\\u0000b", "seats": 1}')
      equal({ status, body.field }, { 400, "event" })
    end)
  end)

  it("does not blame the client for any other invalid argument", function()
    raises("bad_argument", respond, function(request) return dozor.address("orders", request.params.misspelt) end)
    raises("bad_argument", respond, function() return dozor.address("", "17") end)
    raises("bad_argument", respond, function() return dozor.json.decode "[1" end)
  end)

  it("lets any other error crash the process, with the route's traceback", function()
    for _, err in ipairs { "boom", { code = "unlisted", message = "boom" } } do
      local line = debug.getinfo(1, "l").currentline + 1
      local router = http.routes { ["GET /"] = function() error(err) end }
      local reason = raises("call_failed", dozor.call, dozor.spawn(server { handle_call = router }), { method = "GET", path = "/" }).reason
      equal(reason.code, err.code or "error")
      contains(reason.message, "boom")
      contains(reason.traceback, "http_routes_spec.lua:" .. line .. ":")
    end
  end)

  it("crashes if the route has already replied", function()
    expect_crashes { "timeout" }
    local connection = dozor.spawn(server {
      handle_call = http.routes {
        ["GET /"] = function(_, _, from)
          dozor.reply(from, http.event_stream())
          error { code = "timeout" }
        end,
      },
    }, {}, { monitor = true })
    truthy(dozor.call(connection, { method = "GET", path = "/" }).stream)
    equal(expect_message().reason.code, "timeout")
  end)

  it("leaves a route's new state, and its exit, alone", function()
    local router = http.routes {
      ["GET /"] = function(_, state) return state, "new" end,
      ["GET /exit"] = function() dozor.exit "done" end,
    }
    equal({ router({ method = "GET", path = "/" }, "old") }, { "old", "new" })
    equal(raises("call_failed", dozor.call, dozor.spawn(server { handle_call = router }), { method = "GET", path = "/exit" }).reason, "done")
  end)

  it("is checked when the routes are defined", function()
    rejects("routes.errors.sold_out", "a status from 400 to 599, or false", "200", function()
      local _ = http.routes { errors = { sold_out = 200 } }
    end)
    equal(raises("bad_argument", http.routes, { errors = { "sold_out" } }).argument, "a key of routes.errors")
    equal(raises("bad_argument", http.routes, { errors = 409 }).argument, "routes.errors")
    equal(raises("bad_argument", http.routes, { before = true }).argument, "routes.before")
    contains(raises("bad_argument", http.routes, { error = {} }).message, "before, errors and message")
  end)
end)

--- Returns "valid", or the message and the field of the 400 response.
local function verdict(schema, text)
  local router = http.routes { ["POST /"] = { body = schema, handler = function() return "valid" end } }
  local response = router { method = "POST", path = "/", headers = { ["content-type"] = "application/json" }, body = text }
  if response == "valid" then return response end
  equal({ response.status, response.body.code }, { 400, "invalid_input" })
  return response.body.message, response.body.field
end

describe("a schema", function()
  it_in_real_time("keeps invalid bodies from the handler, and names the field", function()
    local seat = { type = "object", required = { "row" }, properties = { row = { type = "integer" } } }
    local order = { type = "object", properties = { seats = { type = "array", items = seat } } }
    local ran = 0
    local function handler(request)
      ran = ran + 1
      return request.json
    end
    serving({ ["POST /"] = { body = order, handler = handler } }, function(send)
      equal({ send("POST", "/", '{"seats":[{"row":1},{"row":"2"}]}') },
        { 400, { code = "invalid_input", field = "seats[1].row", message = "seats[1].row must be an integer" } })
      equal(select(2, send("POST", "/", '{"seats":[{}]}')).message, "seats[0].row is required")
      contains(select(2, send("POST", "/", "{")).message, "invalid JSON")
      contains(select(2, send("POST", "/")).message, "application/json")
      contains(select(2, send("POST", "/", "{}", { ["content-type"] = "text/plain" })).message, "application/json")
      equal(ran, 0)
      equal({ send("POST", "/", '{"seats":[{"row":1}]}') }, { 200, { seats = { { row = 1 } } } })
    end)
  end)

  it("tells every type from every other", function()
    local samples = {
      object = { "{}", '{"1":1}' }, array = { "[]", "[null]", "[false]" }, string = { '"1"' }, boolean = { "true", "false" },
      null = { "null" }, integer = { "-3", "2.0" }, number = { "1.5" },
    }
    for wanted in pairs(samples) do
      for kind, texts in pairs(samples) do
        for _, text in ipairs(texts) do
          local is_valid = kind == wanted or wanted == "number" and kind == "integer"
          equal({ wanted, text, verdict({ type = wanted }, text) == "valid" }, { wanted, text, is_valid })
        end
      end
    end
    equal(verdict({ type = { "string", "null" } }, "null"), "valid")
    equal({ verdict({ type = { "string", "null" } }, "1") }, { "the request body must be a string or null" })
  end)

  it("recognizes the lists of a body that was decoded before it was sent to the process", function()
    local schema = { properties = { full = { type = "array" }, empty = { type = "array" }, map = { type = "object" } } }
    local pid = dozor.spawn(server { handle_call = http.routes { ["POST /"] = { body = schema, handler = function() return "valid" end } } })
    equal(dozor.call(pid, { method = "POST", path = "/", json = dozor.json.decode '{"full":[1],"empty":[],"map":{}}' }), "valid")
    dozor.stop(pid)
  end)

  it("checks each bound on both of its sides", function()
    for _, case in ipairs {
      { { minimum = 1 }, "1", "0.5", "must be at least 1" },
      { { maximum = 1.5 }, "1.5", "2", "must be at most 1.5" },
      { { exclusiveMinimum = 0 }, "0.1", "0", "must be greater than 0" },
      { { exclusiveMaximum = 5 }, "4", "5", "must be less than 5" },
      { { type = "number" }, "1e308", "1e999", "is out of range" },
      { { type = "integer" }, "1e15", "1e999", "must be an integer" },
      { { type = "integer" }, "9007199254740991", "9007199254740993", "must be an integer" .. TOO_LARGE },
      { { type = "integer" }, "-9007199254740991.0", "-9007199254740993.0", "must be an integer" .. TOO_LARGE },
      { { type = "number" }, "1e18", "-1234567890123456789", "must be a number" .. TOO_LARGE },
      { { minLength = 2 }, '"ab"', '"č"', "must have at least 2 characters" },
      { { maxLength = 1 }, '"😀"', '"ab"', "must have at most 1 character" },
      { { maxLength = 1 }, '""', '"a\128\128"', "has invalid JSON at line 1, column 3: invalid UTF-8 encoding in string" },
      { { minItems = 1 }, "[0]", "[]", "must have at least 1 item" },
      { { maxItems = 2 }, "[null,null]", "[null,null,null]", "must have at most 2 items" },
      { { enum = { "1", false, dozor.json.null } }, "false", "1", 'must be one of ["1",false,null]' },
    } do
      equal(verdict(case[1], case[2]), "valid")
      equal(verdict(case[1], case[3]), "the request body " .. case[4])
    end
  end)

  it("applies additionalProperties only to the fields that properties does not list", function()
    local closed = { properties = { a = true, never = false }, additionalProperties = false }
    equal(verdict(closed, '{"a":[1]}'), "valid")
    equal({ verdict(closed, '{"a":1,"c":1,"b":false}') }, { "b is not allowed", "b" })
    equal(#select(2, verdict(closed, ('{"%s":1}'):format(("k"):rep(1000)))), 64)
    equal(verdict({ properties = { never = false } }, '{"never":1}'), "never is not allowed")
    equal(verdict({ properties = { a = true } }, '{"b":1}'), "valid")
    equal(verdict({ properties = { a = true }, additionalProperties = { type = "string" } }, '{"a":1,"b":2}'), "b must be a string")
    equal(verdict({ required = { "a", "b" } }, '{"a":0,"b":false}'), "valid")
  end)

  it("is refused when the routes are defined, if a keyword is unknown or misused", function()
    local function refusal(schema)
      local err = raises("bad_argument", http.routes, { ["POST /"] = { body = schema, handler = print } })
      return (err.message:gsub("^routes%['POST /'%]%.", ""))
    end
    contains(refusal { properties = { a = { items = { pattern = "x" } } } }, "body.properties.a.items: unknown key 'pattern'")
    contains(refusal { additionalProperties = { maxlength = 1 } }, "did you mean 'maxLength'?")
    contains(refusal { type = "text" }, "body.type must be one of array, boolean, integer")
    contains(refusal { type = "string", maximum = 5 }, "body.maximum must be absent, because it applies only to a number")
    contains(refusal { exclusiveMinimum = true }, "body.exclusiveMinimum must be a number")
    contains(refusal { minItems = -1 }, "body.minItems must be an integer >= 0")
    contains(refusal { required = true }, "body.required must be a list of field names")
    contains(refusal { required = { name = "yes" } }, "body.required must be a list of field names")
    contains(refusal { enum = {} }, "body.enum must be a list")
    contains(refusal { enum = { {} } }, "body.enum must be a list of strings")
    contains(refusal { properties = { "name" } }, "body.properties must be a table that maps field names")
    contains(refusal { properties = { name = "string" } }, "body.properties.name must be a schema")
    contains(refusal "object", "body must be a schema")
    local endless = {}
    endless.items = endless
    contains(refusal(endless), "at most 32 levels")
    contains(raises("bad_argument", http.routes, { ["POST /"] = { body = {} } }).message, "handler must be a function")
    contains(raises("bad_argument", http.routes, { ["POST /"] = { schema = {}, handler = print } }).message, "unknown key 'schema'")
  end)
end)

describe("a null field", function()
  local test = require "dozor.test"
  local BODY, OMITTED = '{"a":1,"a": null,"b":[null,{"c":null}]}', '{"b":[null,{}]}'
  local LOSSLESS = dozor.json.decode(BODY)
  local JSON = { ["content-type"] = "application/json" }
  local function encoded(request) return dozor.json.encode(request.json) end
  local routes = {
    ["POST /"] = encoded,
    ["POST /kept"] = { keep_nulls = true, body = { required = { "a" } }, handler = function(request) return request.json end },
  }

  it("is omitted from a request before validation, unless the route keeps it", function()
    local router = http.routes(routes)
    dozor.behaviors.register("spec_nulls", server { handle_call = router })
    dozor.behaviors.register("spec_nulls_wrapped", server { handle_call = function(...) return router(...) end })
    for _, behavior in ipairs { "spec_nulls", "spec_nulls_wrapped" } do
      equal(test.request(behavior, "POST /", { body = BODY, headers = JSON }).body, OMITTED)
      equal(test.request(behavior, "POST /kept", { body = BODY, headers = JSON, keep_nulls = true }).json, LOSSLESS)
      equal(test.request(behavior, "POST /kept", { body = BODY, headers = JSON }).json, dozor.json.decode(OMITTED))
    end
    equal(verdict({ required = { "a" } }, BODY), "a is required")
    equal(verdict({ properties = { a = { type = "string" } } }, BODY), "valid")
    contains(verdict(true, '{"a":nul}'), "invalid JSON")
    contains(raises("bad_argument", http.routes, { ["POST /"] = { keep_nulls = 1, handler = print } }).message, "keep_nulls")
  end)

  it_in_real_time("is omitted from a response, unless the request keeps it", function()
    dozor.behaviors.register("spec_null_server", server { handle_call = http.routes(routes) })
    local pid = dozor.spawn("http_server", { { port = 0, behavior = "spec_null_server" } })
    local url = ("http://127.0.0.1:%d/kept"):format(dozor.behaviors.get("http_server").port(pid))
    local headers = { connection = "close" }
    equal(http.request({ url = url, json = LOSSLESS, headers = headers }).json, dozor.json.decode(OMITTED))
    equal(http.request({ url = url, json = LOSSLESS, headers = headers, keep_nulls = true }).json, LOSSLESS)
    dozor.stop(pid)
  end)
end)

describe("test.request", function()
  local test = require "dozor.test"
  local function echo(request) return { request.path, request.raw_path or false, request.query, request.headers.key, request.json } end
  local function answering(...)
    local count, reply = select("#", ...), ...
    return function() return unpack({ reply }, 1, count) end
  end
  dozor.behaviors.register("spec_plain", { init = function(name) return { name } end,
    handle_call = function(request, state) return { state[1], request.json } end })
  dozor.behaviors.register("spec_routed", server { handle_call = http.routes {
    errors = { gone = 410 },
    ["POST /echo/:name"] = echo,
    ["GET /text"] = answering "hello",
    ["GET /number"] = answering(7),
    ["GET /false"] = answering(false),
    ["GET /status"] = answering { status = "paid" },
    ["GET /nil"] = answering(nil),
    ["GET /nothing"] = answering(),
    ["GET /created"] = answering(http.response { status = 201, headers = { Location = "/7" }, body = { id = 7 } }),
    ["GET /empty"] = answering(http.response { status = 204 }),
    ["GET /upgrade"] = answering(http.response { status = 101 }),
    ["GET /gone"] = raising { code = "gone" },
    ["GET /crash"] = raising "a bug",
  } })

  it_in_real_time("returns what a client of http_server gets", function()
    local cases = {
      { "spec_plain", "POST /", { json = { a = 1 } } },
      { "spec_routed", "POST /echo/a%2Fb?x=1&y=c+d", { json = { 1, 2 }, headers = { Key = "k" } } },
      { "spec_routed", "POST /echo/a", { body = "{", headers = { ["Content-Type"] = "application/json" } } },
      { "spec_plain", "POST /", { body = "{", headers = { ["Content-Type"] = "application/json" } } },
      { "spec_plain", "FETCH /" },
      { "spec_routed", "POST /echo/a?=1&x", { json = {} } },
      { "spec_routed", "GET /upgrade" },
      { "spec_routed", "PUT /text" },
      { "spec_routed", "HEAD /created" },
    }
    for path in ("text number false status nil nothing created empty gone crash unknown"):gmatch "%a+" do
      cases[#cases + 1] = { "spec_routed", "GET /" .. path }
    end
    for _, case in ipairs(cases) do
      local behavior, line, options = case[1], case[2], case[3] or {}
      local pid = dozor.spawn("http_server", { { port = 0, behavior = behavior, args = { "first" } } })
      local url = "http://127.0.0.1:" .. dozor.behaviors.get("http_server").port(pid) .. line:match "/.*"
      local real = http.request { method = line:match "%u+", url = url, json = options.json, body = options.body, headers = options.headers }
      dozor.stop(pid)
      options.args = { "first" }
      local got = test.request(behavior, line, options)
      local function view(r) return { line, r.status, #r.body, r.json or r.body, r.headers["content-type"], r.headers.location } end
      equal(view(got), view(real))
    end
  end)

  it("passes lists that stay lists when they are emptied", function()
    dozor.behaviors.register("spec_emptying", server { handle_call = function(request)
      table.remove(request.json.items)
      return request.json
    end })
    equal(test.request("spec_emptying", "POST /", { json = { items = { 1 } } }).body, '{"items":[]}')
  end)

  it("rejects a request without a method, and raises a timeout", function()
    contains(raises("bad_argument", test.request, "spec_routed", "/text").message, "a method and a path")
    dozor.behaviors.register("spec_silent", server { handle_call = answering(dozor.NOREPLY) })
    raises("timeout", test.request, "spec_silent", "GET /", { timeout_ms = 10 })
  end)
end)
