--- A workflow with one place, whose only attempt takes a second and returns its node.
local dozor = require "dozor"

local function work()
  dozor.sleep(1000)
  return dozor.node()
end

return dozor.workflow { max_steps_per_worker = 1, run = function(flow) return flow.step("work", work, { max_attempts = 1 }) end }
