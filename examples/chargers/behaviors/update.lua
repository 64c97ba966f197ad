--- update.lua - the update of one charger, as a child of a rollout. Once it has begun, it runs to its end.

local dozor = require "dozor"

---@class updates: dozor.Workflow
---@field ended fun(self: updates, outcome: "installed"|"failed")

---@param flow dozor.Flow
---@param update { charger: string, firmware: string }
local function run(flow, update)
  flow.ref("chargers", update.charger):install { id = flow.id, firmware = update.firmware }
  -- The charger's entity has the deadline, and sends this signal in any case.
  if flow.wait("ended", nil, { cancellable = false }) == "failed" then
    flow.fail { code = "not_installed" }
  end
end

return dozor.workflow { run = run, signals = { ended = { enum = { "installed", "failed" } } } }
