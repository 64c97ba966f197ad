--- payment.lua - a workflow that calls the payment service only while it has a permit.

local api = require "api"
local dozor = require "dozor"

local function pay(flow)
  flow.wait "granted"
  flow.step("pay", function(key) api.post("/pay", key, { payment = flow.id }) end)
end

return dozor.workflow {
  signals = { granted = true },
  run = function(flow)
    local semaphore = flow.queue("semaphores", "payment service")
    local me = { supervisor = "payments", id = flow.id }
    semaphore:acquire(me)
    local ok, err = flow.try(pay, flow)
    semaphore:release(me)
    if not ok then flow.fail(err) end
  end,
}
