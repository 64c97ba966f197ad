--- A workflow for workflow_test.lua that can run on any node. Its step reports to the process "observer".

local dozor = require "dozor"

return dozor.workflow {
  run = function(flow, state)
    state.node = flow.step("work", function(key)
      dozor.send(dozor.global.whereis "observer", key)
      dozor.sleep(2000)
      return dozor.node()
    end, { max_attempts = state.max_attempts })
    flow.step("more", function() dozor.sleep(state.more_ms) end, { max_attempts = state.max_attempts })
  end,
}
