--- suspects_test.lua - messages that are interrupted again and again take turns. Run: dozor test tests/durable

local dozor = require "dozor"
local client = require "dozor.store.client"
local message_body = require "dozor.store.common.message_body"
local test = require "dozor.test"
local W = require "workflows"

local ORDERS = 20

--- Starts orders that expire after 100 ms unless they are paid. `work(id, attempt)` runs in each attempt of a payment.
--- Returns a function that kills every order that is handling a payment, as a crash of the host would.
local function start_orders(work, options)
  options = options or {}
  local backoff_ms = options.backoff_ms or 1000
  local Order, in_progress = { status = "new", notes = 0 }, {}
  function Order:open() dozor.set_alarm("expire", 100) end
  function Order:expire() self.status = self.status == "new" and "expired" or self.status end
  function Order:get() return self.status end
  function Order:note() self.notes = self.notes + 1 end
  function Order:linger(ms) dozor.sleep(ms) end
  function Order:count_notes() return self.notes end
  local attempts = {}
  function Order:pay()
    local id = dozor.child_id()
    attempts[id] = (attempts[id] or 0) + 1
    in_progress[id] = dozor.self()
    work(id, attempts[id])
    in_progress[id] = nil
    self.status = self.status == "new" and "paid" or self.status
  end
  local entity = dozor.entity(Order, { backoff = { first_ms = backoff_ms, max_ms = backoff_ms } })
  W.start_shared("orders", entity, { idle_timeout_ms = options.idle_timeout_ms or W.DAY_MS, restart_intensity = { max_restarts = 1000 } })
  return function()
    local victims = in_progress
    in_progress = {}
    for _, pid in pairs(victims) do dozor.kill(pid) end
  end
end

local function pay(id)
  W.ref(id):open()
  dozor.queue("orders", id):pay()
end

local function count_paid()
  local count = 0
  for i = 1, ORDERS do count = count + (W.ref("o" .. i):get() == "paid" and 1 or 0) end
  return count
end

--- Makes every attempt wait for the next crash, until `crashes` have happened.
local function interrupt_all(crash, crashes)
  for _ = 1, crashes do
    dozor.sleep(5000)
    crash()
  end
end

test("a message that has been interrupted twice runs alone, so a crash blames no other", function()
  local running, most = 0, 0
  local crash = start_orders(function(_, attempt)
    if attempt <= 3 then dozor.sleep "infinity" end -- the first kill is not counted
    running = running + 1
    most = math.max(most, running)
    dozor.sleep(150)
    running = running - 1
  end)
  for i = 1, ORDERS do pay("o" .. i) end
  interrupt_all(crash, 3)
  dozor.sleep(10000)
  test.equal({ count_paid(), most }, { ORDERS, 1 })
end)

test("payments count in time, although a neighbour keeps killing everything that is in progress", function()
  local crash
  crash = start_orders(function(id, attempt)
    if attempt <= 3 then dozor.sleep "infinity" end
    if id ~= "guilty" or attempt > 10 then return dozor.sleep(1500) end
    dozor.spawn(crash)
    dozor.sleep "infinity"
  end)
  for i = 1, ORDERS do pay("o" .. i) end
  pay "guilty"
  interrupt_all(crash, 3)
  dozor.sleep(120000)
  test.equal({ count_paid(), W.ref("guilty"):get() }, { ORDERS, "expired" })
end)

test("a suspect whose handler waits, or is quick, holds the others up only briefly", function()
  local began = {}
  local crash = start_orders(function(id, attempt)
    if attempt <= 3 then dozor.sleep "infinity" end
    table.insert(began, dozor.now())
    if id == "o1" or id == "o2" then dozor.sleep(60000) end
  end)
  for i = 1, ORDERS do pay("o" .. i) end
  interrupt_all(crash, 3)
  test.eventually(function() return began[ORDERS] end)
  test.equal(began[ORDERS] - began[1] < 1500, true)
  test.equal(count_paid(), ORDERS)
end)

--- Starts orders whose payments are suspects, and each of which uses up its slot.
local function start_many_suspects(count, options)
  local crash = start_orders(function(_, attempt) dozor.sleep(attempt <= 3 and "infinity" or 1000) end, options)
  for i = 1, count do dozor.queue("orders", "o" .. i):pay() end
  for _ = 1, 3 do
    dozor.sleep(8000)
    crash()
  end
  dozor.sleep(3000)
end

test("a child that waits for its slot answers calls, and handles its casts before a stop", function()
  start_many_suspects(150)
  local waiting = 0
  for i = 1, 150 do
    waiting = waiting + (dozor.ref("orders", "o" .. i, 2000):get() == "new" and 1 or 0)
    dozor.cast(dozor.address("orders", "o" .. i), "note")
  end
  test.equal(waiting > 50, true)
  dozor.sleep(100)
  dozor.supervisor.stop "orders"

  W.start_again "orders"
  dozor.sleep(200000)
  for i = 1, 150 do test.equal({ W.ref("o" .. i):get(), W.ref("o" .. i):count_notes() }, { "paid", 1 }) end
end)

test("a child that falls asleep while it waits for its slot still gets its message", function()
  start_many_suspects(150, { idle_timeout_ms = 100 })
  dozor.sleep(60000)
  for i = 1, 150 do test.equal(client.call("count_messages", "orders/o" .. i), 0) end
end)

test("the suspects of children that are always busy still get their slots", function()
  local count, waiting = 0, 0
  local crash = start_orders(function(_, attempt)
    waiting = waiting + 1
    if attempt <= 3 then dozor.sleep "infinity" end
    count = count + 1
  end, { backoff_ms = 3000 })
  for i = 1, 10 do dozor.queue("orders", "o" .. i):pay() end
  for round = 1, 3 do
    test.eventually(function() return waiting == 10 * round end)
    crash()
  end

  -- Each child gets as much other work as it can do, in messages that take longer than a slot.
  for i = 1, 10 do
    dozor.spawn(function()
      dozor.sleep(29 * i)
      while true do
        dozor.queue("orders", "o" .. i):linger(300)
        dozor.sleep(300)
      end
    end)
  end
  test.eventually(function() return count == 10 end, 20000)
end)

test("the suspects of children that calls keep busy do not hold each other up", function()
  local count, waiting = 0, 0
  local crash = start_orders(function(_, attempt)
    waiting = waiting + 1
    if attempt <= 3 then dozor.sleep "infinity" end
    dozor.sleep(20)
    count = count + 1
  end, { backoff_ms = 3000 })
  for i = 1, 50 do dozor.queue("orders", "o" .. i):pay() end
  for round = 1, 3 do
    test.eventually(function() return waiting == 50 * round end)
    crash()
  end

  for i = 1, 150 do
    dozor.spawn(function()
      dozor.sleep(7 * i)
      while true do dozor.ref("orders", "o" .. i % 50 + 1):linger(1000) end
    end)
  end
  test.eventually(function() return count == 50 end, 20000)
end)

--- Starts the workflow "flows/w", and enqueues a signal that is interrupted until it is a suspect. Returns a function that calls
--- the workflow with a second signal, and returns its result.
local function start_suspect_workflow()
  local decode, attempts = message_body.decode, 0
  function message_body.decode(...)
    if dozor.child_id() == "w" then
      attempts = attempts + 1
      if attempts <= 3 then dozor.kill(dozor.self()) end
    end
    return decode(...)
  end
  W.start_shared("flows", dozor.workflow {
    signals = { word = true },
    backoff = { first_ms = 1000, max_ms = 1000 },
    run = function(flow) return flow.wait "word" .. " " .. flow.wait "word" end,
  }, { restart_intensity = { max_restarts = 1000 } })

  local workflow = dozor.ref("flows", "w", "infinity")
  workflow:start()
  dozor.queue("flows", "w"):word "queued"
  test.eventually(function() return attempts == 3 end)
  dozor.sleep(2500) -- its retry is due, and has found the slot taken
  test.equal(attempts, 3)
  return function()
    workflow:word "called"
    return workflow:await().workflow.result
  end
end

test("a suspect that a workflow's called signal waits for gets the next slot", function()
  start_many_suspects(70)
  local signal = start_suspect_workflow()
  local began = dozor.now()
  test.equal(signal(), "queued called")
  test.equal(dozor.now() - began < 400, true)
end)

test("if $suspects is killed, the waiting suspects still run, and so does one that a call waits for", function()
  start_many_suspects(70)
  local signal, result = start_suspect_workflow(), nil
  dozor.spawn(function() result = signal() end)
  dozor.sleep(10)
  local killed = dozor.whereis "$suspects"
  test.equal(result, nil)
  dozor.kill(killed)

  test.equal(test.eventually(function() return result end), "queued called")
  dozor.sleep(12000)
  for i = 1, 70 do test.equal(W.ref("o" .. i):get(), "paid") end
  test.equal(dozor.whereis "$suspects" ~= killed, true)
end)

local CHILDREN = 40

--- Starts a second node whose children each have a suspect that takes a second. Returns when some have begun, and most are waiting.
--- The results are that node, and the attempts that the suspects have had.
local function suspects_on_second_node()
  local node = test.start_node()
  local blocked, counts, attempts = {}, {}, {}
  dozor.spawn({
    init = function() return {} end,
    handle_call = function(attempt)
      counts[attempt.id] = (counts[attempt.id] or 0) + 1
      table.insert(counts[attempt.id] <= 3 and blocked or attempts, attempt)
      return counts[attempt.id] <= 3 and "infinity" or 1000
    end,
  }, {}, { global = "observer" })
  dozor.supervisor.start_shared {
    name = "spread",
    child_template = { behavior = "suspect" },
    node_selector = { node = node },
    restart_intensity = { max_restarts = 1000 },
  }
  dozor.sleep(2000)

  for i = 1, CHILDREN do dozor.enqueue(dozor.address("spread", "s" .. i), {}) end
  for round = 1, 3 do
    test.eventually(function() return #blocked == round * CHILDREN end, 60000)
    for i = #blocked - CHILDREN + 1, #blocked do dozor.kill(blocked[i].pid) end
  end
  test.eventually(function() return attempts[3] end, 60000)
  return node, attempts
end

--- Waits until each message has been handled once. Checks that no two attempts have begun in one slot, and returns their number by node.
local function await_turns(attempts)
  dozor.sleep(20000)
  for i = 1, CHILDREN do test.equal(dozor.call(dozor.address("spread", "s" .. i), "count"), 1) end

  local last_at, by_node = {}, {}
  for _, attempt in ipairs(attempts) do
    local node = dozor.node_of(attempt.pid)
    local incarnation = attempt.pid:match "^.*/%d+" -- a node that has returned has a new slot and a new clock
    test.equal(attempt.at - (last_at[incarnation] or -math.huge) > 150, true)
    last_at[incarnation], by_node[node] = attempt.at, (by_node[node] or 0) + 1
  end
  return by_node
end

test("a waiting suspect moves with its child, and takes its turn on the new node", function()
  local node, attempts = suspects_on_second_node()
  for i = 1, CHILDREN, 2 do dozor.spawn(dozor.supervisor.restart_child, { "spread", "s" .. i, dozor.node() }) end
  local by_node = await_turns(attempts)
  test.equal({ #attempts, by_node[node] >= CHILDREN / 2, by_node[dozor.node()] >= CHILDREN / 4 }, { CHILDREN, true, true })
end)

test("the waiting suspects of a node that crashes and returns still take turns", function()
  local node, attempts = suspects_on_second_node()
  test.crash_node(node)
  local before = #attempts
  test.equal(test.start_node(), node)
  local by_node = await_turns(attempts)
  test.equal({ before < CHILDREN / 2, by_node[node] >= CHILDREN }, { true, true })
end)
