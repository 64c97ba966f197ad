-- The update of one device. RELEASE=2 selects the next version of the service, which has another step.
local dozor = require "dozor"

return dozor.workflow {
  version = tonumber(os.getenv "RELEASE"),
  run = function(flow, update)
    local fleet = flow.ref("fleets", "main")
    fleet:begin()
    flow.step("flash", function() dozor.sleep(5) end)
    if flow.version >= 2 then flow.step("verify", function() return true end) end
    fleet:finish { device = update.device, version = flow.version }
    return update.device
  end,
}
