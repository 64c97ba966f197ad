--- api.lua - the HTTP API. Each connection runs this behaviour, on any node.

local dozor = require "dozor"
local http = dozor.http

local MAX_EVENT_BYTES = 4096
local STATUS_OF = { no_endpoint = 404, id_conflict = 422, outbox_full = 429 }

local function problem(status, message) return http.response { status = status, body = { error = message } } end

local function is_name(name) return #name <= 64 and not name:find "[^%w_-]" end
local function bad_name() return problem(400, "a name has 1 to 64 of A-Z a-z 0-9 _ -") end

--- Calls the customer in the path. With an id, the call is safe to repeat if the customer's node is lost.
local function ask(request, msg, options, status)
  local name = request.params.customer
  if not is_name(name) then return bad_name() end
  local ok, reply = pcall(dozor.call, dozor.address("customers", name), msg, options)
  if ok then return http.response { status = status, body = reply } end
  return problem(STATUS_OF[reply.code] or error(reply), reply.message)
end

local M = {}

function M.init(connection) return connection end

M.handle_call = http.routes {
  ["PUT /customers/:customer"] = function(request)
    local url = type(request.json) == "table" and request.json.url
    if type(url) ~= "string" or #url > 2000 or not url:find "^https://[!-~]+$" then
      return problem(400, 'the body must be JSON such as {"url": "https://example.org/hook"}')
    end
    return ask(request, { url = url }, { retry = true }, 200)
  end,

  ["GET /customers/:customer"] = function(request) return ask(request, "status", { retry = true }, 200) end,

  ["POST /customers/:customer/events"] = function(request)
    if request.json == nil then return problem(400, "the body must be JSON") end
    if #request.body > MAX_EVENT_BYTES then return problem(413, "an event has at most 4096 bytes") end
    local key = request.headers["idempotency-key"] or dozor.unique_id()
    if key == "" or #key > 255 then return problem(400, "an Idempotency-Key has 1 to 255 bytes") end
    return ask(request, { event = request.body }, { id = key }, 202)
  end,

  ["GET /customers/:customer/feed"] = function(request)
    if not is_name(request.params.customer) then return bad_name() end
    dozor.groups.join("feed/" .. request.params.customer)
    return http.event_stream()
  end,
}

function M.handle_info(event, connection) dozor.cast(connection.pid, http.event(event)) end

return M
