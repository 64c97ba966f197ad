--- workflow_planned_test.lua - a planned operation, or the start of a node, uses up none of a step's attempts.

local command = require "support.command"
local dozor = require "dozor"
local find = require "dozor.inspect.find"
local handover = require "dozor.planned.handover"
local start_order = require "dozor.routing.start_order"
local test = require "dozor.test"
local W = require "workflows"

local S = dozor.supervisor
local HOUR_MS = 3600000
local POOL = dozor.address("workers", "pool")

--- Starts a workflow with one step. Returns a job, whose `keys` has an entry for each attempt. An attempt calls
--- `work(ms)`, with an hour until the test sets `job.is_quick`.
local function start_job(max_attempts, work)
  local job = { keys = {} }
  local function attempt(key)
    table.insert(job.keys, key)
    return (work or dozor.sleep)(job.is_quick and 0 or HOUR_MS) or "converted"
  end

  W.start(function(flow) return flow.step("convert", attempt, { max_attempts = max_attempts }) end)
  return job
end

local function await_attempts(job, count)
  test.eventually(function() return #job.keys >= count or dozor.sleep(100) end)
  dozor.sleep(500)
end

local function run(...)
  local code, output = command(...)
  assert(code == 0, output)
  return output
end

--- Runs the operation twice during the attempts of a job that has two, and expects the job to succeed.
local function expect_excused(job, operate)
  await_attempts(job, 1)
  for round = 1, 2 do
    local count = #job.keys
    job.is_quick = round == 2
    operate(round)
    await_attempts(job, count + 1)
    test.equal(W.get().workflow.failures, nil)
  end

  test.equal(W.ended().workflow.result, "converted")
  test.equal(job.keys[#job.keys], job.keys[1])
end

local function error_code() return W.ended().workflow.error.code end

-- The workflow itself is stopped

test("a restart repeats the attempt with its key, and names the workflow", function()
  expect_excused(start_job(2), function()
    local output = run("restart", "orders/1")
    assert(output:find "interrupted[^\n]*: orders/1\n", output)
  end)
  test.equal(W.rows("step")[1].attempts, 3)
  assert(not run("restart", "orders/1"):find "interrupted")
end)

test("a restart uses up no attempt of a list's items", function()
  local ms = HOUR_MS
  W.start(function(flow) flow.map("convert", { 1, 2, 3 }, function() dozor.sleep(ms) end, { max_attempts = 2 }) end)
  run("restart", "orders/1")
  dozor.sleep(500)
  ms = 0
  run("restart", "orders/1")
  test.equal(W.ended().workflow.status, "done")
end)

test("a single attempt is not repeated after a restart", function()
  local job = start_job(1)
  run("restart", "orders/1")
  test.equal({ error_code(), #job.keys }, { "outcome_unknown", 1 })
end)

test("kills count, also after a restart", function()
  local job = start_job(2)
  run("restart", "orders/1")
  for count = 2, 3 do
    await_attempts(job, count)
    run("kill", "orders/1")
  end
  test.equal({ error_code(), #job.keys }, { "outcome_unknown", 3 })
end)

test("the attempt that retry has granted is repeated after a restart", function()
  local is_broken = true
  local job = start_job(2, function(ms) return is_broken and error("503", 0) or dozor.sleep(ms) end)
  test.equal(error_code(), "step_failed")

  is_broken = false
  W.ref():retry()
  expect_excused(job, function() run("restart", "orders/1") end)
end)

test("a cancellation waits for the repeat of an interrupted attempt", function()
  local job = start_job(2)
  W.ref():cancel()
  expect_excused(job, function() run("restart", "orders/1") end)
end)

--- Begins a handover of the workflow, and cancels it.
local function cancel_handover()
  local share = find.one("orders/1").sup
  local plan = { supervisor = share, ids = { "1" }, deadline = dozor.now() + 1000 }
  test.equal(handover.prepare(plan).busy, { "orders/1" })
  handover.cancel(plan)
  dozor.sleep(5000)
end

test("a kill counts after a move that was cancelled", function()
  local job = start_job(2)
  cancel_handover()
  run("kill", "orders/1")
  await_attempts(job, 2)
  test.equal(W.get().workflow.failures, 1)
  job.is_quick = true
  run("restart", "orders/1")
  test.equal(W.ended().workflow.status, "done")
end)

test("a stop that comes after the end of its handover uses up no attempt", function()
  expect_excused(start_job(2), function()
    cancel_handover()
    dozor.stop(dozor.whereis(W.address()), "shutdown")
  end)
end)

-- The step's callee is stopped

local function pool_child() return { id = "pool", behavior = "pool", args = { { behavior = "converter", size = 1 } } } end

--- Starts a shared pool that runs on any of this many other nodes.
local function start_remote_pool(node_count)
  local spec = { name = "workers", children = { pool_child() }, node_selector = { where = { role = "work" } } }
  for _ = 1, node_count do
    local node = test.start_node { attributes = { role = "work" } }
    dozor.call(dozor.spawn("agent", nil, { node = node }), { "supervisor.start_shared", spec }, "infinity")
  end
  S.start_shared(spec)
end

local function pool_node() return dozor.node_of(dozor.whereis(POOL)) end

local function call_pool(ms) return dozor.call(POOL, ms, "infinity") end

local CALLS = {
  ["a call to the pool"] = call_pool,
  ["a call to a lent member"] = function(ms)
    return dozor.pool.with(POOL, function(member) return dozor.call(member, ms, "infinity") end, "infinity")
  end,
  ["a series of calls to a lent member"] = function(ms)
    local function poll(member)
      for _ = 1, ms / 20000 do
        dozor.sleep(20000)
        dozor.call(member, 0)
      end
    end
    dozor.pool.with(POOL, poll, "infinity")
  end,
}

local OPERATIONS = {
  restart = function() run("restart", "workers/pool") end,
  drain = function() run("drain", pool_node()) end,
  ["node's stop"] = function() dozor.cast(dozor.spawn("agent", {}, { node = pool_node() }), { "shutdown", 0 }) end,
}

for call_name, call in pairs(CALLS) do
  for operation_name, operate in pairs(OPERATIONS) do
    test(("a %s may cut off %s"):format(operation_name, call_name), function()
      start_remote_pool(operation_name == "restart" and 1 or 3)
      expect_excused(start_job(2, call), operate)
    end)
  end

  test("restart --members waits for " .. call_name, function()
    start_remote_pool(1)
    local job = start_job(2, function() return call(20000) end)
    await_attempts(job, 1)
    run("restart", "workers/pool", "--members")
    test.equal({ W.ended().workflow.status, #job.keys }, { "done", 1 })
  end)

  test("a kill of the pool counts, during " .. call_name, function()
    start_remote_pool(1)
    local job = start_job(2, call)
    for count = 1, 2 do
      await_attempts(job, count)
      run("kill", "workers/pool")
    end
    test.equal({ error_code(), #job.keys }, { "step_failed", 2 })
  end)
end

test("the crash of the pool's node counts", function()
  start_remote_pool(2)
  local job = start_job(2, call_pool)
  await_attempts(job, 1)
  job.is_quick = true
  test.crash_node(pool_node())
  test.equal(W.ended().workflow.status, "done")
  test.equal(W.rows("step")[1].last_error.reason, "noconnection")
end)

test("a command names a pool on another node that it has interrupted", function()
  start_remote_pool(2)
  local job = start_job(1, call_pool)
  await_attempts(job, 1)
  local output = run("drain", pool_node())
  assert(output:find "interrupted[^\n]*: workers/pool\n", output)
  test.equal({ error_code(), #job.keys }, { "outcome_unknown", 1 })
end)

test("an update that no command has begun may cut off a call, also one of the attempt's helper", function()
  test.expect_crash "call_failed"
  local function spec(size)
    return { name = "local", children = { { id = "pool", name = "pool", behavior = "pool", args = { { behavior = "converter", size = size } } } } }
  end
  S.start(spec(1))

  local job = start_job(2, function(ms)
    local attempt = dozor.self()
    dozor.spawn(function() dozor.send(attempt, dozor.call("pool", ms, "infinity")) end, nil, { link = true })
    return dozor.receive()
  end)
  expect_excused(job, function(round) S.update("local", spec(round + 1)) end)
end)

for _, start in ipairs { "start", "start_shared" } do
  test(("an update from code may cut off a call to a lent member, after %s"):format(start), function()
    local function spec(size)
      local child = { id = "pool", name = "pool", behavior = "pool", args = { { behavior = "converter", size = size } } }
      return { name = "workers", children = { child } }
    end
    S[start](spec(1))

    local job = start_job(2, function(ms)
      return dozor.pool.with("pool", function(member) return dozor.call(member, ms, "infinity") end, "infinity")
    end)
    expect_excused(job, function(round) S.update("workers", spec(round + 1)) end)
  end)
end

test("a step's own update does not excuse it", function()
  local function spec(ms) return { name = "local", children = { { id = "c", behavior = "converter", args = { ms } } } } end
  S.start(spec(0))

  local count = 0
  local job = start_job(2, function()
    count = count + 1
    S.update("local", spec(count))
    return dozor.call("nobody", 0)
  end)
  test.equal({ error_code(), #job.keys }, { "step_failed", 2 })
end)

local WRAPPERS = {
  ["as it is"] = function(err) return err end,
  ["as a reason"] = function(err) return { code = "call_failed", reason = err } end,
  ["as a cause"] = function(err) return { code = "child_start_failed", cause = err } end,
}

for name, wrap in pairs(WRAPPERS) do
  test("the error of an earlier operation counts if it is raised again " .. name, function()
    start_remote_pool(1)
    local saved
    local job = start_job(2, function(ms)
      saved = saved or select(2, pcall(call_pool, ms))
      error(wrap(saved))
    end)
    await_attempts(job, 1)
    run("restart", "workers/pool")
    test.equal({ error_code(), saved.is_planned }, { "step_failed", true })
    assert(#job.keys > 2)
  end)
end

test("a cancellation takes effect although an entity has saved an interruption as its reply", function()
  start_remote_pool(1)
  local function relay(ms, state, from)
    state.calls = state.calls + 1
    return dozor.reply_error(from, (select(2, pcall(call_pool, ms))))
  end
  local behavior = { durable = { "calls" }, init = function() return { calls = 0 } end, handle_call = relay }
  W.start_shared("documents", behavior, { keep_ids_ms = W.DAY_MS })

  local job = start_job(100, function(ms)
    return dozor.call(dozor.address("documents", "1"), ms, { id = "once", timeout_ms = "infinity" })
  end)
  await_attempts(job, 1)
  run("restart", "workers/pool")
  W.ref():cancel()
  test.equal(W.ended().workflow.status, "cancelled")
end)

test("a handover that is not registered as an operation may cut off a call", function()
  local child = { id = "converter", name = "converter", behavior = "converter" }
  local supervisor = S.start { children = { child } }
  expect_excused(start_job(2, function(ms) return dozor.call("converter", ms, "infinity") end), function()
    handover.prepare { supervisor = supervisor, ids = { "converter" }, deadline = dozor.now() + 1000 }
    S.terminate_child(supervisor, "converter")
    S.start_child(supervisor, child)
  end)
end)

test("a name may be missing for longer than its calls wait, while a command restarts its group", function()
  local models = { id = "models", behavior = "converter", args = { 20000 }, start_timeout_ms = 60000 }
  local named = { id = "converter", name = "converter", behavior = "converter" }
  S.start { name = "local", strategy = "rest_for_one", children = { models, named } }

  local job = start_job(2, function(ms) return dozor.call("converter", ms, "infinity") end)
  await_attempts(job, 1)
  job.is_quick = true
  local output = run("restart", "local/models")
  assert(output:find "interrupted[^\n]*: local/converter\n", output)
  test.equal(W.ended().workflow.result, "converted")
  assert(#job.keys > 3)
end)

test("a name that is missing counts while no operation is in progress", function()
  local job = start_job(2, function() return dozor.call("nobody", 0) end)
  test.equal({ error_code(), #job.keys }, { "step_failed", 2 })
end)

test("a name that is missing counts while restart --members waits", function()
  start_remote_pool(1)
  dozor.spawn(function() pcall(call_pool, HOUR_MS) end)
  dozor.sleep(500)
  local restart = dozor.spawn(command, { "restart", "workers/pool", "--members" })
  dozor.sleep(2000)

  local job = start_job(2, function() return dozor.call("nobody", 0) end)
  test.equal({ error_code(), #job.keys, dozor.alive(restart) }, { "step_failed", 2, true })
end)

-- The node is starting

local function start_node_with(children)
  local entries = start_order.entries_of { own_supervisors = { { children = children } } }
  entries[1].key = dozor.unique_id()
  start_order.set_entries(entries)
  assert(start_order.run(S, false))
end

--- Starts a job while the node starts its config's supervisor, whose converter is up after 20 s.
local function start_job_early(max_attempts, work)
  local models = { id = "models", behavior = "converter", args = { 20000 }, start_timeout_ms = 60000 }
  local job
  dozor.spawn(function()
    dozor.sleep(100)
    job = start_job(max_attempts, work or function() return dozor.call("converter", 0) end)
  end)
  start_node_with { models, { id = "converter", name = "converter", behavior = "converter" } }
  return job
end

test("an attempt that fails during the node's start does not count", function()
  local job = start_job_early(2)
  test.equal(W.get().workflow.failures, nil)
  test.equal(W.ended().workflow.result, "converted")
  assert(#job.keys > 2)
end)

test("a step has all its attempts after the node's start", function()
  local job = start_job_early(2, function() error("503", 0) end)
  local early_count = #job.keys
  test.equal({ error_code(), #job.keys - early_count }, { "step_failed", 2 })
end)

test("a final error ends a step during the node's start", function()
  local job = start_job_early(2, function() error { code = "declined", final = true } end)
  test.equal({ W.get().workflow.status, #job.keys }, { "failed", 1 })
end)

test("a single attempt waits for the node's start", function()
  local job = start_job_early(1)
  test.equal({ W.get().workflow.status, #job.keys }, { "running", 0 })
  test.equal({ W.ended(nil, 2000).workflow.result, #job.keys }, { "converted", 1 })
end)

test("an awaited step is excused while its callee has yet to start", function()
  local result
  dozor.spawn(function()
    dozor.sleep(200)
    result = W.ref():result()
  end)
  start_job_early(2)
  W.ended()
  test.equal(test.eventually(function() return result end), "converted")
end)

for _, awaited in ipairs { "a workflow", "a child workflow" } do
  test(("an init may wait for the failure of %s"):format(awaited), function()
    W.define(function(flow)
      if flow.id == "1" and awaited == "a child workflow" then return flow.child("part", "orders", {}) end
      flow.step("warm", function() error("503", 0) end, { max_attempts = 2 })
    end)

    local function init()
      W.ref():start()
      return { has_succeeded = pcall(function() W.ref():result() end) }
    end
    local behavior = dozor.unique_id()
    dozor.behaviors.register(behavior, { init = init })
    start_node_with { { id = "waiter", behavior = behavior, start_timeout_ms = 60000 } }
    test.equal(W.get().workflow.status, "failed")
  end)
end
