--- payout.lua - a workflow that runs a step, and then waits for a signal. The step's result shows which script has run it.
local dozor = require("dozor")

return dozor.workflow({
  run = function(flow)
    local script = flow.step("reserve", function() return arg[0]:match("(%w+)%.lua$") end)
    return { reserved_by = script, approved_by = flow.wait("approval") }
  end,
})
