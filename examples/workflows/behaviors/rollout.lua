--- rollout.lua - a batch: updates five devices at a time, and stops after the third failure.

local dozor = require "dozor"

return dozor.workflow {
  input = dozor.object { devices = { type = "array", items = { type = "string" }, maxItems = 10000 } },
  run = function(flow, rollout)
    local inputs, failed = {}, {}
    for i, device in ipairs(rollout.devices) do inputs[i] = { device = device } end
    local _, failures = flow.children("update", "updates", inputs, { max_concurrency = 5, max_failures = 2 })
    for i, failure in ipairs(failures) do failed[i] = rollout.devices[failure.index] end
    return failed
  end,
}
