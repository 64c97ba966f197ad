--- web.lua - the HTTP routes. Each HTTP connection runs this behaviour.

local dozor = require "dozor"

local M = {}

function M.init() return {} end

--- A visit is counted once, even if the page's node fails during the call. A client that repeats its own
--- request sends an Idempotency-Key, which becomes the request id. That id and the reply are saved for
--- 24 hours, so limit the size of everything that a client supplies.
---@param request dozor.Request
---@param visit Visit
---@return string greeting
local function count_visit(request, visit)
  local key = request.headers["idempotency-key"]
  if key and (#key > 120 or not key:find "^[!-~]+$") then
    local message = "Idempotency-Key must have 1 to 120 ASCII characters, without spaces"
    error { code = "invalid_input", field = "Idempotency-Key", message = message }
  end
  -- Two clients may choose the same key, so the id also names the visitor. If your service has accounts,
  -- use the authenticated user instead.
  local id = key and ("%s %s"):format(key, visit.visitor or "")
  return dozor.ref("pages", request.params.page, { id = id }):visit(visit)
end

M.handle_call = dozor.http.routes {
  -- An error with one of these codes becomes a JSON response. So do invalid_input, timeout and overloaded.
  errors = { no_such_page = 404 },

  -- Runs before every route. This is also the place for authentication.
  before = function(request)
    local name = request.params.page
    if name and (#name > 64 or not name:find "^[%w-]+$") then
      error { code = "no_such_page", message = "a page's name has 1 to 64 letters, digits and hyphens" }
    end
  end,

  -- If the page refuses the argument, the response has status 400 and names the invalid field.
  ["GET /:page"] = function(request) return count_visit(request, { visitor = request.query.visitor }) end,

  -- The handler runs only if the body matches this JSON Schema.
  ["POST /:page"] = {
    body = { type = "object", required = { "visitor" } },
    handler = function(request) return count_visit(request, request.json) end,
  },

  ["GET /:page/count"] = function(request)
    return { count = dozor.ref("pages", request.params.page):get_count() }
  end,
}

return M
