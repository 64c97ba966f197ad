--- workflow_update_test.lua - workflows during and after a deployment. Only the test's node has the new release of
--- gift_stock and gift_order.

local dozor = require "dozor"
local test = require "dozor.test"
local W = require "workflows"

local function gifts(behavior) return { name = "gifts", child_template = { behavior = behavior } } end

local function start_old_node(spec)
  local node = test.start_node()
  dozor.call(dozor.spawn("agent", nil, { node = node }), { "supervisor.start_shared", spec }, "infinity")
  return node
end

for behavior, message in pairs { gift_stock = { hold = { count = 1, gift = true } }, gift_order = { start = { gift = true } } } do
  test("a call is retried while only the receiver's node refuses its argument: " .. behavior, function()
    local old = start_old_node(gifts(behavior))
    dozor.supervisor.ensure_child("gifts", "tea")
    dozor.supervisor.start_shared(gifts(behavior))
    W.start(function(flow) flow.call("wrap", dozor.address("gifts", "tea"), message) end)
    test.eventually(function() return W.get().workflow.failures == 2 end) -- the refusal of a second attempt would be saved
    test.equal(W.get().workflow.error.field, "gift")
    test.crash_node(old)
    test.equal(W.ended().workflow.status, "done")
  end)
end

test("invalid_input is final if the operation raises it, or if the workflow's node lacks the receiver's code", function()
  start_old_node(gifts "gift_stock")
  W.start(function(flow, order) flow.ref("gifts", "tea"):hold(order) end, { count = 1, gift = true })
  test.equal(W.ended().workflow.error.code, "invalid_input")
  dozor.supervisor.start_shared(gifts "gift_stock")
  W.ref("2"):start { count = 0 }
  test.equal(W.ended("2").workflow.error.code, "invalid_input")
end)
