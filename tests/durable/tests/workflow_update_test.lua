--- workflow_update_test.lua - workflows during and after a deployment. Only the test's node has the new release of
--- gift_stock and gift_order.

local dozor = require "dozor"
local store = require "dozor.store.client"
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

-- keep_ms

local function kept_for(seconds) return dozor.workflow { keep_ms = seconds and seconds * 1000 or nil, run = function() end } end

-- Each case has the keep_ms of its releases in seconds, which are deployed 10 s apart, and the workflow's lifetime.
for name, case in pairs {
  lengthened = { 30, 60, lifetime = 60 },
  shortened = { 60, 30, lifetime = 60 },
  removed = { 30, false },
  added = { false, 30, lifetime = 30 },
  ["added and rolled back"] = { false, 30, false },
  ["added and shortened"] = { false, 90, 30, lifetime = 30 },
  ["lengthened and rolled back"] = { 15, 90, 15, lifetime = 20 },
  ["removed and rolled back"] = { 15, false, 15, lifetime = 20 },
} do
  test("a finished workflow follows a keep_ms that is " .. name, function()
    W.start_shared("orders", kept_for(case[1]))
    W.ref():start()
    local ended_at = dozor.now()
    for i = 2, #case do
      dozor.sleep(10000)
      W.deploy(kept_for(case[i]))
    end
    local function age() return math.floor((dozor.now() - ended_at) / 5000) * 5 end
    while dozor.count "orders" == 1 and age() < 100 do dozor.sleep(1000) end
    test.equal(age(), case.lifetime or 100)
  end)
end

test("an added keep_ms deletes nothing until every node has it", function()
  local old = start_old_node(gifts "gift_order")
  for id = 1, 5 do dozor.ref("gifts", "old" .. id):start() end
  dozor.supervisor.start_shared(gifts "gift_order")
  dozor.sleep(70000) -- they go to sleep
  for id = 1, 5 do
    dozor.ref("gifts", "old" .. id):get()
    dozor.ref("gifts", "new" .. id):start()
  end
  dozor.sleep(15000)
  test.equal(dozor.count "gifts", 10)
  test.crash_node(old)
  dozor.sleep(20000)
  test.equal(dozor.count "gifts", 0)
end)

test("a restart continues the pass for an added keep_ms, and does not repeat it", function()
  W.start_shared("orders", kept_for(false))
  W.ref():start()
  local scan, pages = store.scan, {}
  function store.scan(name, after, ...)
    if name ~= "list" then return scan(name, after, ...) end
    table.insert(pages, after)
    if #pages == 2 then
      dozor.supervisor.stop "orders"
      error { code = "store_unavailable" }
    end
    return scan(name, after, ...)
  end
  W.deploy(kept_for(3600))
  dozor.sleep(10000)
  for _ = 1, 2 do
    W.start_again "orders"
    dozor.sleep(10000)
    dozor.supervisor.stop "orders"
  end
  store.scan = scan
  test.equal(pages, { "orders/", "orders/1", "orders/1" })
end)
