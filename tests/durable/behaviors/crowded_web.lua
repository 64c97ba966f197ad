--- Routes that need a child with a weight; see weights_test.lua.

local dozor = require "dozor"

local function add(request) return { pid = dozor.supervisor.ensure_child("feeds", request.params.id, {}) } end
local function ask(request) return dozor.call(dozor.address("feeds", request.params.id), "stats", 3000) end

return {
  init = function() return {} end,
  handle_call = dozor.http.routes { ["POST /feeds/:id"] = add, ["GET /feeds/:id"] = ask },
}
