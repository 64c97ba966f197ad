--- web.lua - the HTTP routes. Each HTTP connection runs this behaviour.

local dozor = require "dozor"

local M = {}

function M.init() return {} end

--- Returns the address of the requested page, or nil (a 404 response) for a name such as "favicon.ico".
local function page_of(request)
  local name = request.params.page
  return #name <= 64 and name:find "^[%w-]+$" and dozor.address("pages", name) or nil
end

local function bad_request(text) return dozor.http.response { status = 400, body = text .. "\n" } end

M.handle_call = dozor.http.routes {
  -- A call with an id is retried if the page's node fails, and the visit is still counted only once.
  -- The id and the reply are saved for 24 hours, so limit the size of everything that a client supplies.
  ["GET /:page"] = function(request)
    local page = page_of(request)
    if not page then return nil end
    local visitor = request.query.visitor
    if visitor and (#visitor < 1 or #visitor > 64) then
      return bad_request "visitor must have 1 to 64 bytes"
    end
    local key = request.headers["idempotency-key"] or dozor.unique_id()
    if #key > 128 or not key:find "^[!-~]+$" then
      return bad_request "Idempotency-Key must have 1 to 128 ASCII characters, without spaces"
    end
    -- Two clients may choose the same key, so the id also names the visitor. If your service has accounts,
    -- use the authenticated user instead.
    local id = ("%s %s"):format(key, visitor or "")
    return dozor.call(page, { visitor = visitor }, { id = id })
  end,

  -- A read-only call is safe to retry, so it needs no id.
  ["GET /:page/count"] = function(request)
    local page = page_of(request)
    return page and { count = dozor.call(page, "count", { retry = true }) }
  end,
}

return M
