--- job.lua - a workflow whose result and errors contain a secret.

local dozor = require "dozor"

return dozor.workflow {
  input = { type = "object", properties = { fails = { type = "boolean" } }, additionalProperties = true },
  run = function(flow, job)
    return flow.step("work", function()
      if job.fails then error { code = "upstream", message = "a secret" } end
      return "a secret"
    end)
  end,
}
