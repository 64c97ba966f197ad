--- dashboard.lua - a handler for http_server that shows the cluster in a browser. `dozor dashboard` and the
--- host option `dashboard` start one.
---
---     { id = "dashboard", behavior = "http_server",
---       args = { { port = 8080, behavior = "dashboard", args = { { key = "..." } } } } }
---
--- Access is granted to processes of the user who runs this node, and of root, on this machine; and to
--- clients that bring the key, as http://HOST:PORT/?key=... does. Without a key nobody else.
---
--- GET /metrics, /healthz and /readyz answer everybody, as the behaviour "metrics" does.

local dozor = require "dozor"
local core = require "dozor.core"
local dashboard = require "dozor.operate.dashboard.server"
local json_line = require("dozor.operate.text").json
local metrics = dozor.behaviors.get "metrics"

local M = { version = 1 }

local TYPES = {
  html = "text/html; charset=utf-8",
  css = "text/css; charset=utf-8",
  js = "text/javascript; charset=utf-8",
  svg = "image/svg+xml",
}
local POLICY = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
  .. "connect-src 'self'; frame-ancestors 'none'"
local GATHER_MS = 200 -- events within this time are sent together

local REFUSED = [[
This dashboard answers the user who runs the node, on its own machine.
Everybody else needs a key: `dozor dashboard` prints an address with one.
]]

-- -------------------------------------------------------------------------------------------- who may ask --

--- True for a request from a page of another site.
local function is_foreign(request)
  local host, origin = request.headers.host or "", request.headers.origin
  return origin ~= nil and origin:gsub("^%a+://", "") ~= host
end

--- False for a host name, which another site could point here (DNS rebinding).
local function is_plain_address(host)
  return host:find "^[%d.]+:?%d*$" or host:find "^%[[%x:]+%]:?%d*$" or host:find "^localhost:?%d*$"
end

--- Each port its own: browsers keep one jar for all ports of a host.
local function cookie_name(request)
  return "dozor-" .. ((request.headers.host or ""):match ":(%d+)$" or "80")
end

local function brings_key(request, key)
  local cookies = "; " .. (request.headers.cookie or "") .. ";"
  local from, to = cookies:find("; " .. cookie_name(request) .. "=", 1, true)
  return from ~= nil and cookies:match("^[^;]*", to + 1) == key
end

local function is_welcome(request, state)
  if is_foreign(request) then return false end
  if state.key and brings_key(request, state.key) then return true end
  if not is_plain_address(request.headers.host or "") then return false end
  -- as long as the connection lasts
  if state.is_own == nil then state.is_own = dashboard.is_own_user(state.peer) end
  return state.is_own
end

-- -------------------------------------------------------------------------------------------- live events --

--- Sends the cluster's events, as rows of the time line.
local function follow(state)
  local me, live = dozor.self(), state.live
  dozor.on_event(function(event)
    event.node = event.node or dozor.node()
    if #live == 0 then dozor.send_after(GATHER_MS, me, "tell") end
    live[#live + 1] = event
  end, { cluster = true })
end

function M.handle_info(message, state)
  if message ~= "tell" then return end
  local events = {}
  for i, event in ipairs(state.live) do
    events[i], state.live[i] = event, nil
  end
  -- a browser hangs up on text that is no UTF-8
  dozor.cast(state.connection, json_line(dashboard.rows(events)))
end

-- ----------------------------------------------------------------------------------------------- requests --

local function file(name)
  local text = name:find "^[%w-]+%.%l+$" and core.embedded("dashboard/assets/" .. name)
  if not text then return nil end
  return {
    headers = {
      ["content-type"] = TYPES[name:match "%l+$"],
      ["cache-control"] = "no-cache",
      ["content-security-policy"] = POLICY,
      ["x-content-type-options"] = "nosniff",
      ["referrer-policy"] = "no-referrer",
    },
    body = text,
  }
end

local function answer(value)
  return value and { headers = { ["cache-control"] = "no-store" }, body = value } or nil
end

local answer_asked = dozor.http.routes {
  ["GET /"] = function() return file "index.html" end,
  ["GET /:file"] = function(request) return file(request.params.file) end,
  ["GET /ask/:question"] = function(request, state)
    local question = dashboard.questions[request.params.question]
    return question and answer(question(request.query, state.server))
  end,
  ["POST /do/:action"] = function(request)
    return answer(dashboard.act(request.params.action, request.query.to))
  end,
  ["GET /live"] = function(_, state)
    follow(state)
    return { status = 101 }
  end,
}

---@param options? { key?: string, server?: dozor.Pid } the nodes keep their last day until `server` ends; by
---   default, until this node does
function M.init(options, connection)
  if not connection then
    options, connection = {}, options
  end
  return {
    key = options.key,
    server = options.server,
    connection = connection.pid,
    peer = connection.peer,
    live = {},
  }
end

function M.handle_call(request, state)
  if type(request) == "string" then return end -- from the WebSocket, which only sends events
  if request.path == "/metrics" or request.path == "/healthz" or request.path == "/readyz" then
    return metrics.handle_call(request)
  end
  if state.key and request.query.key == state.key then
    return {
      status = 303,
      headers = {
        location = "/",
        ["set-cookie"] = ("%s=%s; HttpOnly; SameSite=Strict; Path=/"):format(cookie_name(request), state.key),
      },
    }
  end
  if not is_welcome(request, state) then return { status = 403, body = REFUSED } end
  return answer_asked(request, state)
end

return M
