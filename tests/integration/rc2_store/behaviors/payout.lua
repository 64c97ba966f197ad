--- payout.lua - a workflow that waits for a signal unless its id is "stuck". Its step fails unless the script is check.lua.
local dozor = require "dozor"

return dozor.workflow {
  run = function(flow)
    if flow.id ~= "stuck" then flow.wait "approval" end
    return flow.step("pay", function() return assert(arg[0]:find "check.lua$", "the bank is down") and "paid" end)
  end,
}
