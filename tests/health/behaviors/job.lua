--- job.lua - a workflow that fails as its input asks, while the environment variable BROKEN is "job".

local dozor = require "dozor"

local function work()
  if os.getenv "BROKEN" == "job" then error("out of order", 0) end
end

local function hang()
  while os.getenv "BROKEN" == "job" do dozor.sleep(1000) end
end

return dozor.workflow {
  run = function(flow, job)
    if job.has_child then return flow.children("delegate", "jobs", { { waits = true } }) end
    if job.waits then return flow.wait "go" end
    if job.hangs then return flow.step("work", hang) end
    if job.rejects then return flow.fail "sold_out" end
    if job.compensates then return (flow.try(flow.step, "work", work, { max_attempts = 1 })) end
    flow.step("work", work, { max_attempts = job.attempts, backoff = job.backoff })
  end,
}
