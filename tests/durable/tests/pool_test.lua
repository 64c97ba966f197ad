--- pool_test.lua - the stops of a pool and of its members, in simulated time. spec/pool_spec.lua has the rest.

local command = require "support.command"
local dozor = require "dozor"
local test = require "dozor.test"
local wait = require "support.wait"

local started, has_second_ended

dozor.behaviors.register("sticky", {
  init = function()
    started = started + 1
    return { number = started }
  end,
  handle_call = function() end,
  terminate = function(_, state)
    if state.number == 1 then dozor.sleep "infinity" end
    has_second_ended = true
  end,
})

--- Stops a pool of two members, the first of which is stuck in `terminate`. Returns how long that has taken.
local function stop_with_stuck_member(shutdown_timeout_ms)
  started, has_second_ended = 0, false
  local options = { behavior = "sticky", size = 2 }
  local child = { id = "pool", behavior = "pool", args = { options }, shutdown_timeout_ms = shutdown_timeout_ms }
  local supervisor = dozor.supervisor.start { children = { child } }
  dozor.monitor(dozor.supervisor.child(supervisor, "pool").pid)

  local began = dozor.now()
  dozor.stop(supervisor)
  test.equal({ dozor.receive(0).reason, has_second_ended }, { "shutdown", true })
  return dozor.now() - began
end

test("a stuck member leaves time for the other members, and the pool is not killed", function()
  test.equal(math.floor(stop_with_stuck_member(20000) / 1000 + 0.5), 15)
end)

test("a pool without a limit gives a stuck member the default time", function()
  test.equal(math.floor(stop_with_stuck_member "infinity" / 1000 + 0.5), 5)
end)

-- ------------------------------------------------------------------------------------------- calls during a stop --

local handled, members, has_slow_member_ended

dozor.behaviors.register("doubler", {
  init = function()
    table.insert(members, dozor.self())
    return {}
  end,
  handle_call = function(n)
    table.insert(handled, n)
    dozor.sleep(1000)
    if n % 2 == 1 then return dozor.reject { code = "odd" } end
    return 2 * n
  end,
  terminate = function(reason)
    if reason ~= "slowly" then return end
    dozor.sleep(4500)
    has_slow_member_ended = true
  end,
})

local function start_doublers(size)
  handled, members, has_slow_member_ended = {}, {}, false
  local child = { id = "pool", name = "doublers", behavior = "pool", args = { { behavior = "doubler", size = size } } }
  dozor.supervisor.start { name = "top", children = { child } }
  return dozor.whereis "doublers"
end

--- Makes the calls 1 to `count` at once, and then runs `disturb`. Returns the replies, or the codes of the errors.
local function call_all(dest, count, disturb)
  local outcomes, left = {}, count
  for n = 1, count do
    dozor.spawn(function()
      local ok, result = pcall(dozor.call, dest, n, 50000)
      outcomes[n], left = ok and result or result.code, left - 1
    end)
  end

  dozor.sleep(0) -- lets the callers send
  if disturb then disturb() end
  wait.wait_until(function() return left == 0 end, { limit_ms = 60000, pause_ms = 100 })
  return outcomes
end

for kind, dest in pairs { address = dozor.address("top", "pool"), name = "doublers" } do
  test("a move that runs out of time passes the queued calls to the new pool, by its " .. kind, function()
    local first = start_doublers(1)
    local function replace()
      local child = { id = "pool", name = "doublers", behavior = "pool", args = { { behavior = "doubler", size = 2 } } }
      dozor.supervisor.update("top", { name = "top", children = { child } })
      assert(#handled < 40 and dozor.whereis "doublers" ~= first)
    end

    for n, outcome in ipairs(call_all(dest, 40, replace)) do test.equal(outcome, n % 2 == 1 and "odd" or 2 * n) end
    test.equal(#handled, 40)
  end)
end

test("a stop fails the queued calls to a pid, but not the call that the pool has just taken", function()
  local pid = start_doublers(1)
  test.equal(call_all(pid, 3, function() dozor.stop(pid) end), { "odd", "call_failed", "call_failed" })
end)

--- Starts a pool of two members, the first of which is in a slow `terminate`.
local function start_with_stopping_member()
  local pid = start_doublers(2)
  dozor.spawn(dozor.stop, { members[1], "slowly", "infinity" })
  dozor.sleep(1) -- on the simulated clock, every ready process runs first
  return pid
end

test("a stopping pool waits for a member that is stopping by itself", function()
  local pid = start_with_stopping_member()
  test.equal(call_all(pid, 2), { "odd", 4 })
  dozor.stop(pid)
  test.equal(has_slow_member_ended, true)
end)

test("a shared pool that moves to another node takes its queued calls along", function()
  local box = test.start_node()
  local child = { id = "pool", behavior = "pool", args = { { behavior = "slow_echo", size = 1 } } }
  dozor.supervisor.start_shared { name = "pools", children = { child } }
  dozor.supervisor.restart_child("pools", "pool", box)

  local pool = dozor.address("pools", "pool")
  local function move()
    test.eventually(function() return dozor.behaviors.get("pool").stats(pool).queued >= 38 end)
    dozor.supervisor.restart_child("pools", "pool", dozor.node())
  end
  for n, outcome in ipairs(call_all(pool, 40, move)) do test.equal(outcome, n) end
end)

test("a pool's successor forgets the queued calls of a node that is lost while they are handed on", function()
  local box = test.start_node()
  local first = start_doublers(1)
  for n = 1, 30 do
    local call = { to = { name = "doublers", node = dozor.node() }, message = 2 * n, timeout_ms = "infinity" }
    dozor.cast(dozor.spawn("forwarder", {}, { node = box }), call)
  end
  test.eventually(function() return dozor.pool.stats(first).queued == 29 end)

  dozor.spawn(command, { "restart", "top/pool" })
  dozor.monitor(first)
  dozor.receive "infinity"
  test.crash_node(box)

  local count = #handled
  dozor.sleep(2000)
  test.equal({ #handled, dozor.pool.stats("doublers").free, dozor.pool.stats("doublers").queued }, { count, 1, 0 })
  assert(count < 30)
end)

test("the calls avoid a member that is stopping by itself", function()
  local pid = start_with_stopping_member()
  test.equal(call_all(pid, 4), { "odd", 4, "odd", 8 })
  test.equal(dozor.behaviors.get("pool").stats(pid).queued, 0)
end)

test("a pool refuses durable members, although a test may spawn one", function()
  dozor.behaviors.register("durable_member", { durable = { "n" }, init = function() return { n = 0 } end })
  for _, behavior in ipairs { "wallet", "durable_member" } do
    local err = test.raises("a pool's member cannot save its state", dozor.spawn, "pool", { { behavior = behavior, size = 1 } })
    test.equal((err.reason or err).code, "invalid_spec")
  end
  assert(dozor.alive(dozor.spawn "durable_member"))
end)
