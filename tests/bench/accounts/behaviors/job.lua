local dozor = require "dozor"

local function count() return 1 end

return dozor.workflow {
  run = function(flow, job)
    job.steps = 0
    for _ = 1, 10 do
      local counted = flow.step("count", count)
      job.steps = job.steps + counted
    end
  end,
}
