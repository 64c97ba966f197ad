--- office.lua - exposed routes, with and without mistakes. The header `user` stands for a credential.

local dozor = require "dozor"
local http = dozor.http

return {
  init = function() return {} end,
  handle_call = http.routes {
    before = function(request) request.client = request.headers.user end,
    errors = { over_limit = 403 },
    ["POST /api/:supervisor/:id/:operation"] = http.expose {
      accounts = { "open", "get", "add", "note", "echo", "give" },
      jobs = { "start", "get", "await" },
      batches = { "start", "get", "await", "result", "cancel", "pause", "resume", "approve", "poke" },
    },
    ["POST /wrong/:supervisor/:id/:operation"] = http.expose { accounts = { "get", "wpie", "loose" }, missing = { "get" } },
  },
}
