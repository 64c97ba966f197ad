--- api.lua - the HTTP API. Each connection runs this behaviour, on any node.

local dozor = require "dozor"
local http = dozor.http

local URL = { type = "string", maxLength = 2000 }

local function invalid(message) error { code = "invalid_input", message = message } end

local M = {}

function M.init(connection) return connection end

M.handle_call = http.routes {
  before = function(request)
    local name = request.params.name
    if #name > 64 or name:find "[^%w_-]" then invalid "a name has 1 to 64 of A-Z a-z 0-9 _ -" end
  end,

  ["PUT /customers/:name"] = {
    body = dozor.object { url = URL },
    handler = function(request)
      if not request.json.url:find "^https://[!-~]+$" then invalid "url must be an https URL" end
      return dozor.ref("customers", request.params.name):set_url(request.json.url)
    end,
  },

  ["GET /customers/:name"] = function(request) return dozor.ref("customers", request.params.name):status() end,

  ["POST /customers/:name/events"] = {
    body = { type = "object" },
    handler = function(request)
      local customer = dozor.ref("customers", request.params.name, { id = request.headers["idempotency-key"] })
      return http.response { status = 202, body = customer:accept(request.body) }
    end,
  },

  ["GET /customers/:name/receipts"] = function(request)
    local where = { { "customer", "=", request.params.name } }
    local rows, cursor = dozor.query("receipts", { where = where, order_by = "event", after = request.query.after })
    return { receipts = rows, next = cursor }
  end,

  ["GET /customers/:name/feed"] = function(request)
    dozor.groups.join("feed/" .. request.params.name)
    return http.event_stream()
  end,
}

function M.handle_info(receipt, connection) dozor.cast(connection.pid, http.event { data = receipt }) end

return M
