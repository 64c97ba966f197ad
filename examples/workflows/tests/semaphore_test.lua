--- semaphore_test.lua - tests of behaviors/semaphore.lua, on the simulated clock.

local dozor, test = require "dozor", require "dozor.test"

local SEMAPHORE = dozor.address("semaphores", "payment service")
local running, most

local function payment(id) return dozor.ref("payments", tostring(id)) end

--- Each request takes 10 s. Payment 1 gets this status, and the others succeed.
local function start(count, status)
  dozor.supervisor.start_shared { name = "semaphores", child_template = { behavior = "semaphore" } }
  dozor.supervisor.start_shared {
    name = "payments", child_template = { behavior = "payment" }, node_selector = "local_first",
  }
  running, most = 0, 0
  test.http(function(request)
    running = running + 1
    most = math.max(most, running)
    dozor.sleep(10000)
    running = running - 1
    return { status = request.json.payment == "1" and status or 200, json = {} }
  end)
  for id = 1, count do
    payment(id):start()
    dozor.sleep(100)
  end
end

local function expect_after(ms, done)
  dozor.sleep(ms)
  test.equal(dozor.count("payments", { { "workflow.status", "=", "done" } }), done)
  test.equal({ most, dozor.query("semaphores")[1].state.queue }, { 10, {} })
end

test("a cancelled payment gives up its permit, or its place", function()
  start(25, 503)
  payment(1):cancel()
  payment(15):cancel()
  expect_after(40000, 23)
  test.equal(payment(1):get().workflow.status, "cancelled")
  test.equal(payment(15):get().workflow.status, "cancelled")
end)

test("a failed payment gives up its permit, and is not retried without one", function()
  start(25, 422)
  test.raises("step_failed", function() payment(1):result() end)
  test.raises("already_finished", function() payment(1):retry() end)
  expect_after(30000, 24)
end)

test("the permit of a deleted payment is taken back", function()
  start(25)
  dozor.supervisor.forget_child("payments", "1")
  expect_after(70000, 24)
end)

test("the limit holds when the semaphore crashes, and when its node is lost", function()
  start(25)
  local node = test.start_node()
  dozor.kill(dozor.whereis(SEMAPHORE))
  dozor.supervisor.restart_child("semaphores", "payment service", node)
  test.equal(dozor.node_of(dozor.whereis(SEMAPHORE)), node)
  payment(1):result()
  test.crash_node(node)
  expect_after(45000, 25)
end)
