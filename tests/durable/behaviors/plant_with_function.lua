--- A spec that cannot be kept in the record of its exit. root_keeper_test.lua registers the behaviours.
local dozor = require "dozor"

return function()
  local function start_gauge() return dozor.spawn("valve", {}, { link = true }) end
  return {
    name = "plant",
    restart_intensity = { max_restarts = 0 },
    children = { { id = "pump", behavior = "pump" }, { id = "gauge", start = start_gauge } },
  }
end
