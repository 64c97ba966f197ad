--- origin_test.lua - which pages may open a WebSocket. unit/serve/test_origin.c covers the comparison of host names.

local dozor = require "dozor"
local test = require "dozor.test"
local http = dozor.http

local APP, OTHER = "https://app.example", "https://other.example"
local UPGRADE = http.response { status = 101 }

local function upgrade() return UPGRADE end

local function upgrade_later(_, _, from)
  dozor.send(dozor.self(), { from = from })
  return dozor.NOREPLY
end

local router = http.routes {
  before = function(request) return request.query.deny and http.response { status = 401 } or nil end,
  ["GET /default"] = upgrade,
  ["GET /listed"] = { origins = { "HTTPS://App.example:443", "http://localhost:5173", "null" }, handler = upgrade },
  ["GET /any"] = { origins = "any", protocols = { "v1" }, handler = upgrade },
  ["GET /later"] = { origins = { APP }, handler = upgrade_later },
  ["GET /page"] = function() return "text" end,
}

local function register(name, handle_call)
  local function handle_info(message) dozor.reply(message.from, UPGRADE) end
  dozor.behaviors.register(name, { init = function() return {} end, handle_call = handle_call, handle_info = handle_info })
end

register("routed", router)
register("wrapped", function(request, state, from) return router(request, state, from) end)
register("bare", upgrade)
register("bare_later", upgrade_later)
register("choosy", function(request)
  if request.headers.origin == APP then http.allow_origin() end
  return UPGRADE
end)

--- Returns the status of an upgrade that is sent to shop.example.
local function status(behavior, path, origin, forwarded_host, forwarded)
  local headers = { host = "shop.example:8080", origin = origin, ["x-forwarded-host"] = forwarded_host, forwarded = forwarded }
  local socket, response = test.websocket(behavior, "GET " .. path, { headers = headers, protocols = { "v1" } })
  if socket then socket:close() end
  return response.status
end

test("by default only the server's own pages and other clients get in, with or without routes", function()
  for _, behavior in ipairs { "routed", "bare", "bare_later" } do
    test.equal(status(behavior, "/default"), 101)
    test.equal(status(behavior, "/default", "https://shop.example"), 101)
    test.equal(status(behavior, "/default", "capacitor://localhost"), 101)
    test.equal(status(behavior, "/default", APP, "app.example"), 101)
    test.equal(status(behavior, "/default", APP, nil, "for=192.0.2.1;host=app.example"), 101)
    test.equal(status(behavior, "/default", "https://shop.example."), 101)

    test.equal(status(behavior, "/default", OTHER), 403)
    test.equal(status(behavior, "/default", "null"), 403)
  end
end)

test("a route refuses ahead of `before`, and only an upgrade", function()
  test.equal(status("routed", "/default?deny=1", OTHER), 403)
  test.equal(status("routed", "/listed?deny=1", APP), 401)
  test.equal(test.request("routed", "GET /page", { headers = { origin = OTHER } }).status, 200)
end)

test("a route's origins get in, also behind a wrapper and with a deferred reply", function()
  for _, behavior in ipairs { "routed", "wrapped" } do
    test.equal(status(behavior, "/listed", APP), 101)
    test.equal(status(behavior, "/listed", APP .. "."), 101)
    test.equal(status(behavior, "/listed", "null"), 101)
    test.equal(status(behavior, "/listed", "https://shop.example"), 101)
    test.equal(status(behavior, "/later", APP), 101)
    test.equal(status(behavior, "/any", OTHER), 101)

    test.equal(status(behavior, "/listed", OTHER), 403)
    test.equal(status(behavior, "/listed", "http://app.example"), 403)
    test.equal(status(behavior, "/listed", "http://localhost:5174"), 403)
    test.equal(status(behavior, "/later", OTHER), 403)
  end
end)

test("a behaviour without routes admits an origin with allow_origin", function()
  test.equal(status("choosy", "/", APP), 101)
  test.equal(status("choosy", "/", OTHER), 403)
end)

test("origins that no browser sends are refused when the routes are built", function()
  for _, origins in ipairs { APP, true, { "*" }, { "wss://app.example" }, { "app.example" }, { APP .. "/" }, { "https://*.example" }, { 7 }, { [APP] = true } } do
    test.raises("bad_argument", http.routes, { ["GET /"] = { origins = origins, handler = upgrade } })
  end
end)
