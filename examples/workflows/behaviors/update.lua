--- update.lua - the child workflow of a rollout, which updates one device.

local api = require "api"
local dozor = require "dozor"

local FINISH = { cancellable = false }

return dozor.workflow {
  input = dozor.object { device = { type = "string" } },
  signals = { rebooted = true },
  run = function(flow, update)
    local function install(key) api.post("/install", key, { device = update.device, update = flow.id }) end
    flow.step("install", install, FINISH)
    if not flow.wait("rebooted", 600000, FINISH) then flow.fail { code = "no_reboot" } end
  end,
}
