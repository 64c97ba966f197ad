--- export.lua - polling: starts a job in another service, and asks for its result once a minute.

local api = require "api"
local dozor = require "dozor"

return dozor.workflow {
  run = function(flow)
    flow.step("submit", function(key) api.post("/submit", key, { job = flow.id }) end)
    for _ = 1, 120 do
      flow.sleep("pause", 60000)
      local url = flow.step("poll", function(key) return api.post("/poll", key, { job = flow.id }).url end)
      if url then return url end
    end
    flow.fail { code = "too_slow" }
  end,
}
