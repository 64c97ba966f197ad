--- deployment.lua - a workflow that holds the lock of its site while it changes that site.

local api = require "api"
local dozor = require "dozor"

local function deploy(flow)
  flow.wait "granted"
  for _, action in ipairs { "upload", "activate" } do
    local function post(key) api.post("/" .. action, key, { release = flow.id }) end
    flow.step(action, post, { cancellable = false })
  end
end

return dozor.workflow {
  input = dozor.object { site = { type = "string" } },
  signals = { granted = true },
  run = function(flow, deployment)
    local lock = flow.queue("locks", deployment.site)
    lock:acquire(flow.id)
    local ok, err = flow.try(deploy, flow)
    lock:release(flow.id)
    if not ok then flow.fail(err) end
  end,
}
