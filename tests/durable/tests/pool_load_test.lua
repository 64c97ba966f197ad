--- pool_load_test.lua - the order in which a pool serves its calls, under load and when callers leave.

local dozor = require "dozor"
local test = require "dozor.test"

local SIZE, RUN_MS, TIMEOUT_MS = 4, 100, 1000
local CAPACITY = SIZE * 1000 / RUN_MS -- calls a second

local begun, load_ms

--- Sleeps for `call.ms`. Like a program without a probe, it takes calls before it has loaded.
dozor.behaviors.register("sleeper", {
  init = function() return { loaded_at = dozor.now() + load_ms } end,
  handle_call = function(call, state)
    if call.crashes then dozor.exit "shutdown" end
    table.insert(begun, call.n or 0)
    dozor.sleep(math.max(0, state.loaded_at - dozor.now()) + (call.ms or 0))
    return dozor.self()
  end,
})

local function start(options, loads_for_ms)
  begun, load_ms, options.behavior = {}, loads_for_ms or 0, "sleeper"
  return dozor.spawn("pool", { options })
end

--- Makes `rate` calls a second, and returns the share of the capacity that was answered after the first 2 s.
---@param run_ms_of fun(n: integer): number
local function offer(pool, rate, seconds, run_ms_of)
  local began, answered = dozor.now(), 0
  local function call(n)
    local is_ok = pcall(dozor.call, pool, { n = n, ms = run_ms_of(n) }, TIMEOUT_MS)
    local elapsed_ms = dozor.now() - began
    if is_ok and elapsed_ms > 2000 and elapsed_ms <= seconds * 1000 then answered = answered + 1 end
  end

  for n = 1, rate * seconds do
    dozor.sleep(math.max(0, math.floor(began + n * 1000 / rate - dozor.now())))
    dozor.spawn(call, { n })
  end
  dozor.sleep(2 * TIMEOUT_MS)
  return answered / (CAPACITY * (seconds - 2))
end

local function constant() return RUN_MS end
local function varying(n) return RUN_MS / 2 + n * 37 % (RUN_MS + 1) end

local function assert_in_order()
  for i = 2, #begun do assert(begun[i - 1] < begun[i], "a call has overtaken another") end
end

for _, factor in ipairs { 1, 2, 10 } do
  for kind, run_ms_of in pairs { constant = constant, varying = varying } do
    test(("at %d times its capacity, a pool answers 90 %% of it, with %s work"):format(factor, kind), function()
      local share = offer(start { size = SIZE }, factor * CAPACITY, 12, run_ms_of)
      assert(share >= 0.9, share)
      if factor == 1 then assert_in_order() end
    end)
  end
end

test("a pool with a short queue, and members that load slowly, keeps answering under overload", function()
  local share = offer(start({ size = SIZE, max_queue = 38 }, 300), 2 * CAPACITY, 22, constant)
  assert(share >= 0.9, share)
end)

test("an overloaded pool serves a patient caller, and serves in order again after the overload", function()
  local pool, waited_ms = start { size = SIZE }, nil
  dozor.spawn(function()
    dozor.sleep(3000)
    local began = dozor.now()
    dozor.call(pool, {}, "infinity")
    waited_ms = dozor.now() - began
  end)
  offer(pool, 2 * CAPACITY, 8, constant)
  assert(waited_ms < 1.5 * TIMEOUT_MS, waited_ms)

  begun = {}
  offer(pool, 2 * CAPACITY, 0.5, constant)
  test.equal(#begun, CAPACITY)
  assert_in_order()
end)

test("one killed caller does not change the order", function()
  local pool, callers = start { size = 1 }, {}
  for n = 1, 20 do
    callers[n] = dozor.spawn(dozor.call, { pool, { n = n, ms = RUN_MS }, "infinity" })
    dozor.sleep(RUN_MS / 2)
    if n == 10 then dozor.kill(callers[#begun + 1]) end
  end

  dozor.sleep(20 * RUN_MS)
  test.equal(#begun, 19)
  assert_in_order()
end)

test("ten times the abandoned calls leave no more of a pool's memory behind", function()
  local pool = start { size = SIZE, grace_ms = RUN_MS, queue_timeout_ms = 3600000 }
  local function kib_after(seconds)
    offer(pool, 10 * CAPACITY, seconds, constant)
    begun = {}
    collectgarbage()
    collectgarbage()
    return collectgarbage "count"
  end

  kib_after(3)
  local before = kib_after(2)
  local growth = kib_after(20) - before
  assert(growth < 200, growth) -- 8,000 leaked requests would take over 2,000 KiB
end)

-- ------------------------------------------------------------------------------------------------- grace_ms --

test("a member that answers within grace_ms is kept, and its late answer is dropped", function()
  local pool = start { size = 1, grace_ms = 500 }
  local member = dozor.call(pool, {})
  test.raises("timeout", dozor.call, pool, { ms = 550 }, 100)
  test.equal(dozor.call(pool, { ms = 1000 }), member)
  test.equal(dozor.pool.stats(pool).restarts, 0)
end)

test("a member is killed when grace_ms has passed, and at once without it or in a stop", function()
  local function lifetime_ms(options, disturb)
    local pool = start(options)
    dozor.monitor(dozor.call(pool, {}))
    test.raises("timeout", dozor.call, pool, { ms = 60000 }, 100)

    local began = dozor.now()
    if disturb then disturb(pool) end
    test.equal(dozor.receive().reason, "killed")
    return math.floor((dozor.now() - began) / 100 + 0.5) * 100
  end

  test.equal(lifetime_ms { size = 1, grace_ms = 500 }, 500)
  test.equal(lifetime_ms { size = 1 }, 0)
  test.equal(lifetime_ms({ size = 1, grace_ms = 500 }, dozor.stop), 0)
  test.raises("grace_ms must be", start, { grace_ms = -1 })
end)

test("a replacement that has not answered yet is chosen last", function()
  local pool = start({ size = 3 }, 2000)
  dozor.sleep(2000)
  test.raises("call_failed", dozor.call, pool, { crashes = true })
  dozor.sleep(10)

  for _ = 1, 10 do dozor.call(pool, {}, 100) end
  test.equal(dozor.pool.stats(pool), { size = 3, free = 3, queued = 0, restarts = 1 })
end)
