--- web.lua - the HTTP routes. Each HTTP connection runs this behaviour.

local dozor = require "dozor"

local M = {}

function M.init() return {} end

--- Returns the address of the requested page, or nil (a 404 response) for a name such as "favicon.ico".
local function page_of(request)
  local name = request.params.page
  return #name <= 64 and name:find "^[%w-]+$" and dozor.address("pages", name) or nil
end

M.handle_call = dozor.http.routes {
  -- A call with an id is retried if the page's node fails, and the visit is still counted only once.
  ["GET /:page"] = function(request)
    local page, id = page_of(request), request.headers["idempotency-key"] or dozor.unique_id()
    return page and dozor.call(page, { visitor = request.query.visitor }, { id = id })
  end,

  -- A read-only call is safe to retry, so it needs no id.
  ["GET /:page/count"] = function(request)
    local page = page_of(request)
    return page and { count = dozor.call(page, "count", { retry = true }) }
  end,
}

return M
