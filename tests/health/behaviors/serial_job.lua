--- serial_job.lua - a workflow whose step keeps the only place until it is cancelled.

local dozor = require "dozor"

return dozor.workflow {
  max_steps_per_worker = 1,
  run = function(flow) flow.step("work", function() dozor.sleep "infinity" end, { interruptible = true }) end,
}
