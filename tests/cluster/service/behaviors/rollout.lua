-- A rollout updates its devices, five at a time, each in a child workflow.
local dozor = require "dozor"

return dozor.workflow {
  run = function(flow, rollout)
    local inputs, sum = {}, 0
    for device = 1, rollout.devices do
      inputs[device] = { device = device }
    end
    for _, device in ipairs((flow.children("update", "updates", inputs, { max_concurrency = 5 }))) do
      sum = sum + device
    end
    return sum
  end,
}
