--- deadlock_test.lua - cycles of calls, on one and on several simulated nodes. Run: dozor test tests/durable

local dozor = require "dozor"
local test = require "dozor.test"

local function payer(id) return dozor.address("payers", id) end

local function ask(id, message) return dozor.call(payer(id), message or {}, 60000) end

local function start_shared() dozor.supervisor.start_shared { name = "payers", child_template = { behavior = "payer" } } end

--- Returns the id of a child on each of three nodes, this node's first.
local function three_nodes()
  local nodes, ids, number = { false, test.start_node(), test.start_node() }, {}, 0
  nodes[1] = dozor.node()
  start_shared()
  for i, node in ipairs(nodes) do
    repeat
      number = number + 1
      ids[i] = "p" .. number
      dozor.sleep(100) -- simulated time, in which the nodes get their leases
    until ask(ids[i]).node == node
  end
  return ids, nodes
end

--- Sends the messages at the same moment. Returns the errors that the handlers got, and the time taken.
local function at_once(messages)
  local began, errors, left = dozor.now(), {}, 0
  for id, message in pairs(messages) do
    left = left + 1
    dozor.spawn(function(parent) dozor.send(parent, ask(id, message)) end, { dozor.self() })
  end
  for _ = 1, left do
    errors[#errors + 1] = dozor.receive(60000).error or nil
  end
  return errors, dozor.now() - began
end

local function ring(ids, way, messages)
  messages = messages or {}
  for i, id in ipairs(ids) do
    ask(id)
    messages[id] = { sleep = 50, to = ids[i % #ids + 1], way = way }
  end
  return messages
end

local function count_handled(ids)
  local sum = 0
  for _, id in ipairs(ids) do sum = sum + ask(id).handled end
  return sum
end

local function expect_one_refusal(messages, within_ms)
  local errors, took = at_once(messages)
  test.equal({ #errors, errors[1] and errors[1].code }, { 1, "deadlock" })
  assert(took < (within_ms or 2000), took)
  return errors[1]
end

for _, way in ipairs { "address", "id", "retry" } do
  test("one of two crossed calls fails, names the cycle, and is never handled: " .. way, function()
    start_shared()
    local err = expect_one_refusal(ring({ "ann", "bob" }, way))
    local first, second = err.cycle[1], err.cycle[1] == "payers/ann" and "payers/bob" or "payers/ann"
    local text = ("%s -> %s -> %s"):format(first, second, first)
    test.equal(err.cycle, { first, second, first })
    assert(err.message:find(text, 1, true), err.message)
    dozor.sleep(20000)
    test.equal(count_handled { "ann", "bob" }, 1)
  end)
end

test("a call back to the caller fails, and the outer call goes on", function()
  start_shared()
  local err = expect_one_refusal { ann = { to = "bob", next = { to = "ann" } } }
  test.equal({ err.cycle, ask("ann").handled }, { { "payers/bob", "payers/ann", "payers/bob" }, 0 })
end)

test("a call to the child's own address fails at once", function()
  start_shared()
  for _, way in ipairs { "address", "address", "id" } do
    local err = expect_one_refusal({ ann = { to = "ann", way = way } }, 100)
    test.equal({ err.cycle, ask("ann").handled }, { { "payers/ann", "payers/ann" }, 0 })
  end
end)

test("a cycle across three nodes is broken", function()
  local ids = three_nodes()
  test.equal(#expect_one_refusal(ring(ids)).cycle, 4)
  test.equal(count_handled(ids), 2)
end)

test("many cycles of different lengths lose one call each", function()
  three_nodes()
  local messages, all = {}, {}
  for length = 2, 25 do
    local ids = {}
    for i = 1, length do
      ids[i] = length .. "-" .. i
      all[#all + 1] = ids[i]
    end
    ring(ids, "address", messages)
  end
  local errors, took = at_once(messages)
  test.equal({ #errors, count_handled(all) }, { 24, #all - 24 })
  assert(took < 2000, took)
end)

test("a call to a pid or a name can close a cycle, long after its first call", function()
  local ids, nodes = three_nodes()
  local pid = ask(ids[2], { register = "second" }).pid
  for _, dest in ipairs { pid, { name = "second", node = nodes[2] } } do
    expect_one_refusal({ [ids[2]] = { to = ids[3], next = { sleep = 3000, to = dest, way = "dest" } } }, 5000)
  end
  test.equal(count_handled(ids), 0)
end)

test("a cycle without an address times out", function()
  start_shared()
  local ann, bob = ask("ann").pid, ask("bob").pid
  local errors = at_once { ann = { sleep = 50, to = bob, way = "dest" }, bob = { sleep = 60, to = ann, way = "dest" } }
  test.equal(errors[1].code, "timeout")
end)

test("all cycles through a call_all are broken", function()
  local ids = three_nodes()
  local _, took = at_once { [ids[1]] = { to = { ids[2], ids[3] }, way = "all", next = { to = ids[1] } } }
  assert(took < 2000, took)
  local err = expect_one_refusal { ann = { to = { "ann", "bob" }, way = "all" } }
  test.equal({ err.cycle, count_handled { "ann", ids[1] } }, { { "payers/ann", "payers/ann" }, 0 })
end)

test("a cycle through init is broken", function()
  local ids = three_nodes()
  expect_one_refusal { ["init>self"] = {} }
  for _, id in ipairs(ids) do
    local err = expect_one_refusal { [id] = { to = "init>" .. id } }
    test.equal(#err.cycle, 3)
    test.equal(dozor.info(ask("init>" .. id).pid).name, nil)
  end
end)

test("a cycle through restored is broken", function()
  start_shared()
  dozor.kill(ask("restored>ann", { count = true }).pid)
  test.equal(#expect_one_refusal({ ann = { to = "restored>ann" } }).cycle, 3)
end)

test("a long chain of slow calls is not a deadlock", function()
  local ids = three_nodes()
  local errors = at_once { [ids[1]] = { to = ids[2], next = { to = ids[3], next = { sleep = 10000 } } } }
  test.equal(errors, {})
end)

test("a deferred reply is not a wait", function()
  start_shared()
  local errors = at_once { ann = { to = "bob", next = { defer = 3000, after = { to = "ann" } } } }
  test.equal({ errors, ask("bob").error or false, ask("ann").handled }, { {}, false, 1 })
end)

test("a cycle among the other nodes is broken while a node is being lost", function()
  local ids, nodes = three_nodes()
  ask "waiter"
  local messages = ring { ids[1], ids[2] }
  dozor.cast(payer "waiter", { to = ids[3], next = { sleep = 10000 } })
  dozor.sleep(10)
  dozor.spawn(test.crash_node, { nodes[3] })
  expect_one_refusal(messages)
end)

test("a cycle that loses a member's node ends without a refusal", function()
  local ids, nodes = three_nodes()
  dozor.cast(payer(ids[1]), { sleep = 50, to = ids[3] })
  dozor.cast(payer(ids[3]), { sleep = 50, to = ids[1] })
  dozor.sleep(100)
  test.crash_node(nodes[3])
  test.equal(ask(ids[1]).error.code, "call_failed")
end)
