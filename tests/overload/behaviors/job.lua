--- job.lua - a workflow whose step holds a message until the gate opens. It has one attempt, so a kill loses its record.

local dozor = require "dozor"
local rows = require "rows"

return dozor.workflow {
  run = function(flow, job)
    flow.step("upload", function()
      local message = dozor.json.decode(dozor.json.encode(rows.message(job.load)))
      message.padding = job.id .. message.padding -- equal strings would share their memory
      dozor.call("gate", "pass", "infinity")
      dozor.call(dozor.address("ledgers", "all"), { record = job.id }, "infinity")
      return #message.points
    end, { max_attempts = 1, timeout_ms = 3600000 })
  end,
}
