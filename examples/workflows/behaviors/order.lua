--- order.lua - an order that its customer can cancel until it has been packed.

local api = require "api"
local dozor = require "dozor"

local function finish(flow, action)
  local function post(key) api.post("/" .. action, key, { order = flow.id }) end
  flow.step(action, post, { cancellable = false })
end

local function deliver(flow)
  flow.wait "packed"
  finish(flow, "ship")
end

return dozor.workflow {
  signals = { packed = true },
  run = function(flow)
    flow.sleep("second thoughts", 60000)
    finish(flow, "charge")
    local ok, err = flow.try(deliver, flow)
    if ok then return end
    finish(flow, "refund")
    error(err)
  end,
}
