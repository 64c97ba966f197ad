--- workflow_places_test.lua - max_steps_per_worker. All tests use one supervisor's places, so a leak also fails the later ones.

local dozor = require "dozor"
local coordinator = require "dozor.routing.coordinator"
local queries = require "dozor.inspect.queries"
local test = require "dozor.test"
local W = require "workflows"

local S = dozor.supervisor

local log, began_at
local behavior_count = 0

--- Takes a second, and logs its name with the second in which it has begun.
local function work(name)
  table.insert(log, ("%s@%d"):format(name, (dozor.now() - began_at) / 1000))
  dozor.sleep(1000)
end

local function one_step(flow, order)
  flow.step("work", function() work(order.id) end, { max_attempts = 1, timeout_ms = 1500, interruptible = true })
end

local function spec(limit, run)
  behavior_count = behavior_count + 1
  local name = "limited_" .. behavior_count
  dozor.behaviors.register(name, dozor.workflow { max_steps_per_worker = limit, run = run or one_step })
  return { name = "orders", child_template = { behavior = name } }
end

local function start(ids, supervisor)
  if supervisor then S.start_shared(supervisor) end
  log, began_at = {}, dozor.now()
  for id in ids:gmatch "." do W.ref(id):start { id = id } end
end

local function waiting() return queries.summary().waiting_steps.orders end

--- Waits until the workflows are done, and returns the log.
local function finish(ids)
  for id in ids:gmatch "." do test.equal(W.ended(id, 120000).workflow.status, "done") end
  test.equal(waiting(), nil)
  return table.concat(log, " ")
end

test("the limit must be a positive integer", function()
  for _, limit in ipairs { 0, 1.5, "2", false } do test.raises("an integer >= 1", spec, limit) end
end)

test("steps begin in order, and waiting uses no attempt and no timeout", function()
  start("abcdefghi", spec(2))
  test.equal(waiting(), 7)
  test.equal(W.await("i").workflow.status, "done")
  test.equal(finish "abcdefghi", "a@0 b@0 c@1 d@1 e@2 f@2 g@3 h@3 i@4")
  test.equal(W.rows("step", "orders/i")[1].attempts, 1)
end)

test("each item of a list needs a place", function()
  start("a", spec(2, function(flow) flow.map("work", { 1, 2, 3, 4, 5 }, work) end))
  test.equal(W.get("a").workflow.items.running, 2)
  test.equal(finish "a", "1@0 2@0 3@1 4@1 5@2")
end)

test("a retry gives up its place, and waits for another without spinning", function()
  start("abcd", spec(1, function(flow, order)
    flow.step("work", function()
      work(order.id)
      assert(#log > 1, "503")
    end, { max_attempts = 2 })
  end))
  test.equal(finish "abcd", "a@0 b@1 c@2 d@3 a@4")
  assert(W.saves "a" < 10)
end)

test("calls and children need no place", function()
  S.start_shared { name = "stock", child_template = { behavior = "stock" } }
  start("ab", spec(1, function(flow, order)
    one_step(flow, order)
    if order.id == "a" then flow.call("hold", W.STOCK, "defer") end
    if order.id == "b" then flow.child("delegate", "orders", { id = "c" }) end
    if order.id == "c" then flow.call("release", W.STOCK, "reply") end
  end))
  test.equal(finish "ab", "a@0 b@1 c@2")
end)

for name, remove in pairs {
  cancelled = function(id) W.ref(id):cancel() end,
  stopped = function(id) S.terminate_child("orders", id) end,
} do
  test("a workflow leaves the queue and frees its place when it is " .. name, function()
    start("abcd", spec(1))
    remove "b"
    test.equal(waiting(), 2)
    remove "a"
    test.equal(finish "cd", "a@0 c@0 d@1")
  end)
end

test("a kill frees the place, and uses an attempt only if that had begun", function()
  start("abc", spec(1))
  dozor.kill(dozor.whereis(W.address "b"))
  dozor.kill(dozor.whereis(W.address "a"))
  test.equal(finish("bc"):match "^(.*)@", "a@0 c@0 b")
  test.equal(W.ended("a", 120000).workflow.error.code, "outcome_unknown")
end)

test("a paused workflow leaves the queue", function()
  start("abc", spec(1))
  W.ref("b"):pause()
  test.equal(finish "ac", "a@0 c@1")
  W.ref("b"):resume()
  test.equal(finish "b", "a@0 c@1 b@2")
end)

test("a workflow that goes to sleep in the queue continues by itself", function()
  local sleepy = spec(1)
  sleepy.idle_timeout_ms = 500
  start("abcdef", sleepy)
  dozor.sleep(30000)
  test.equal(#log, 6)
  finish "abcdef"
end)

test("a reload restarts running and waiting workflows, and repeats no step", function()
  start("abcdef", spec(2))
  local reloader, pids = dozor.spawn("reloader", {}), {}
  for id in ("abcdef"):gmatch "." do table.insert(pids, dozor.whereis(W.address(id))) end
  assert(unpack(dozor.call(reloader, { "update", "orders", { outdated = pids } }, "infinity")))
  for _, pid in ipairs(pids) do assert(not dozor.alive(pid)) end
  finish "abcdef"
  test.equal(#log, 6)
  start "xyz"
  test.equal(finish "xyz", "x@0 y@0 z@1")
end)

test("a drain lets the running step end, and moves the waiting ones", function()
  local orders = { name = "orders", child_template = { behavior = "serial_order" } }
  start("abc", orders)
  local node = test.start_node()
  assert(waiting())
  dozor.call(dozor.spawn("agent", nil, { node = node }), { "supervisor.start_shared", orders }, "infinity")
  coordinator.call("drain", true)
  finish "abc"
  coordinator.call("drain", false)
  test.equal({ W.ref("a"):result(), W.ref("c"):result() }, { dozor.node(), node })

  test.crash_node(node)
  start "de" -- one for each worker
  finish "de"
end)
