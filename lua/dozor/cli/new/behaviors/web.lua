--- web.lua - the routes. Each HTTP connection runs this behaviour.

local dozor = require "dozor"

local M = {}

function M.init() return {} end

--- The address of a page; nil, which becomes 404, for a name like "favicon.ico".
local function page_of(request)
  local name = request.params.page
  return #name <= 64 and name:find "^[%w-]+$" and dozor.address("pages", name) or nil
end

M.handle_call = dozor.http.routes {
  -- With an id, the call is sent again if a node dies under it, and still counts only once.
  ["GET /:page"] = function(request)
    local page, id = page_of(request), request.headers["idempotency-key"] or dozor.unique_id()
    return page and dozor.call(page, { visitor = request.query.visitor }, { id = id })
  end,

  -- A call that changes nothing needs no id to be safe to repeat.
  ["GET /:page/count"] = function(request)
    local page = page_of(request)
    return page and { count = dozor.call(page, "count", { retry = true }) }
  end,
}

return M
