--- pressure_test.lua - senders wait for a busy receiver on another node, for the router, and after a durable turn. The pauses
--- between the processes of one node are tested in tests/spec/pressure_spec.lua.

local activity = require "dozor.inspect.activity"
local dozor = require "dozor"
local test = require "dozor.test"

local LIMIT, HOUR_MS = 4000, 3600000
local FILE = ("x"):rep(2 ^ 20)

local function consumer(options, node, name)
  return dozor.spawn("consumer", { options }, { node = node, name = name, mailbox_limit = LIMIT })
end

--- Casts at a pace that a link can carry without a queue of its own, but no consumer. Returns the time of the slowest cast.
local function flood(dest, count, message)
  local slowest_ms = 0
  for n = 1, count do
    local began = dozor.now()
    dozor.cast(dest, message or "work")
    slowest_ms = math.max(slowest_ms, dozor.now() - began)
    if n % 100 == 0 then dozor.sleep(1) end
  end
  return slowest_ms
end

--- A full mailbox refuses the call.
local function count_of(dest)
  return test.eventually(function() return dozor.call(dest, "count", HOUR_MS) end, HOUR_MS)
end

local function in_parallel(count, fn)
  for i = 1, count do dozor.spawn(fn, { i }, { monitor = true }) end
  for _ = 1, count do test.equal(dozor.receive(HOUR_MS).reason, "normal") end
end

local function stuck_consumer(node)
  return consumer({ gate = dozor.spawn(function() dozor.sleep "infinity" end) }, node)
end

test("a slow receiver on another node loses nothing, by pid, by name and by address", function()
  local node = test.start_node()
  local child = { id = "c", name = "slow", behavior = "consumer", args = { { per_ms = 10 } }, mailbox_limit = LIMIT }
  child.node_selector = { node = node }
  dozor.supervisor.start { name = "app", children = { child } }

  local address = dozor.address("app", "c")
  test.equal(count_of(address), 0)
  for i, dest in ipairs { dozor.whereis(address), { name = "slow", node = node }, address } do
    flood(dest, 3 * LIMIT)
    test.equal(count_of(dest), i * 3 * LIMIT)
  end
end)

test("a sender that has to wait for the link also waits for the receiver", function()
  local pid = dozor.spawn("consumer", { { wait_ms = 1000 } }, { node = test.start_node() })
  flood(pid, 80, FILE:rep(4))
  test.equal(count_of(pid), 80)
end)

test("each of many busy receivers on another node is protected", function()
  local node = test.start_node()
  in_parallel(40, function()
    local pid = dozor.spawn("consumer", { { per_ms = 10 } }, { node = node, mailbox_limit = 2400 })
    for n = 1, 4000 do
      dozor.cast(pid, n)
      if n % 50 == 0 then dozor.sleep(1) end
    end
    test.equal(count_of(pid), 4000)
  end)
end)

test("several senders take turns at a slow receiver, on any node", function()
  for _, node in ipairs { dozor.node(), test.start_node() } do
    local pid = dozor.spawn("consumer", { { wait_ms = 200 } }, { node = node, mailbox_limit = 2400 })
    flood(pid, 1000)
    in_parallel(40, function()
      for _ = 1, 120 do
        dozor.cast(pid, "work")
        dozor.sleep(5)
      end
    end)
    test.equal(count_of(pid), 5800)
  end
end)

test("a stuck receiver on another node holds up its sender once at half, and once more before it loses messages", function()
  local pid, began = stuck_consumer(test.start_node()), dozor.now()
  flood(pid, LIMIT * 3 / 4)
  local took_ms = dozor.now() - began
  assert(took_ms >= 3900 and took_ms < 4500, took_ms)

  flood(pid, 2 * LIMIT)
  took_ms = dozor.now() - began
  assert(took_ms >= 15000 and took_ms < 15500, took_ms)
  dozor.kill(pid)
end)

test("a loop of casts from another node, and one from this node, lose nothing at a lowered limit", function()
  local pid = consumer({ per_ms = 50 }, test.start_node())
  local neighbour = dozor.spawn("consumer", { { next = pid } }, { node = dozor.node_of(pid) })
  for n = 1, 10 * LIMIT do
    dozor.cast(pid, n)
    if n % 10 == 0 then dozor.cast(neighbour, n) end
  end
  test.equal(count_of(neighbour), LIMIT)
  test.equal(count_of(pid), 11 * LIMIT)
end)

test("a receiver on another node that calls its sender about each message is not slowed, however full its mailbox is", function()
  local node = test.start_node()
  for _, count in ipairs { LIMIT * 0.6, LIMIT * 0.9 } do
    local name = "indexer" .. count
    local scanner = dozor.spawn("consumer", { { next = { name = name, node = node } } })
    local indexer = consumer({ wait_ms = 2500, waits = 1, asks_each = scanner }, node, name)
    local began = dozor.now()
    flood(scanner, count)

    test.eventually(function() return count_of(indexer) == count end, 30000 - (dozor.now() - began))
  end
end)

for _, path in ipairs { "a pool", "a third node" } do
  test(("a receiver that calls its sender through %s is held up only a few times"):format(path), function()
    local count, began = LIMIT * 0.9, dozor.now()
    local scanner = dozor.spawn("consumer", { { next = "indexer" } })
    local relay = { behavior = "consumer", args = { { asks_for_calls = scanner } } }
    local via = path == "a pool" and dozor.spawn("pool", { { behavior = relay.behavior, args = relay.args, size = 2 } })
      or dozor.spawn(relay.behavior, relay.args, { node = test.start_node() })
    local indexer = consumer({ wait_ms = 4500, waits = 1, asks_each = via }, nil, "indexer")
    flood(scanner, count)
    test.eventually(function() return count_of(indexer) == count end)
    assert(dozor.now() - began < 30000, dozor.now() - began)
  end)
end

for _, place in ipairs { "its sender's node", "another node" } do
  test(("a receiver on %s that waits in slow calls loses nothing while its sender has a call to answer"):format(place), function()
    local node = place == "another node" and test.start_node() or nil
    for _, job in ipairs { { count = 75, message = FILE:rep(4) }, { count = 2 * LIMIT, message = "work" } } do
      local service = dozor.spawn("consumer", { { call_ms = 4500 } }, { node = node })
      local receiver = consumer({ asks_each = service, asks_first = 20 }, node)
      local sender = dozor.spawn("consumer", { { next = receiver, copies = job.count } })
      dozor.cast(sender, job.message)
      test.equal(dozor.call(sender, "count", "infinity"), 1)
      test.eventually(function() return count_of(receiver) == job.count end, HOUR_MS)
    end
  end)
end

test("such a receiver also loses nothing if a message exceeds the last 16th of its limit in bytes", function()
  local options = { asks_each = dozor.spawn("consumer", { { call_ms = 4500 } }), asks_first = 3 }
  local receiver = dozor.spawn("consumer", { options }, { mailbox_limit = { bytes = 2 ^ 27 } })
  local sender = dozor.spawn("consumer", { { next = receiver, copies = 14 } })
  dozor.cast(sender, FILE:rep(13))
  test.equal(dozor.call(sender, "count", "infinity"), 1)
  test.equal(count_of(receiver), 14)
end)

test("the casts of terminate wait for a receiver on any node", function()
  for _, node in ipairs { dozor.node(), test.start_node() } do
    local receiver = dozor.spawn("consumer", { { wait_ms = 100 } }, { node = node })
    local sender = dozor.spawn {
      init = function() return {} end,
      handle_cast = function() dozor.exit "normal" end,
      terminate = function() flood(receiver, 120, FILE:rep(4)) end,
    }
    dozor.cast(sender, "exit")
    test.eventually(function() return count_of(receiver) == 120 end)
  end
end)

for _, shape in ipairs { "two nodes", "twenty local processes" } do
  test(("a cycle of nearly full mailboxes over %s keeps moving"):format(shape), function()
    local size, count, ring = shape == "two nodes" and 2 or 20, 1700, {}
    local nodes = size == 2 and { test.start_node(), test.start_node() } or {}
    local function name_of(i) return { name = "ring" .. i % size, node = nodes[i % size + 1] or dozor.node() } end
    for i = 1, size do
      local options = { gate = dozor.spawn("consumer", { { call_ms = 6000 } }), next = name_of(i + 1), most = count, per_ms = 1 }
      ring[i] = dozor.spawn("consumer", { options }, { node = name_of(i).node, name = name_of(i).name, mailbox_limit = 2200 })
    end

    local began = dozor.now()
    in_parallel(size, function(i) flood(ring[i], count) end)
    for _, pid in ipairs(ring) do assert(count_of(pid) >= count) end
    assert(dozor.now() - began < 60000, dozor.now() - began)
  end)
end

test("a stage whose receiver on another node is slow is not taken for stuck", function()
  local last = consumer({ wait_ms = 5000, waits = 40 }, test.start_node())
  local middle = consumer { next = last, copies = 10 }
  flood(middle, 2 * LIMIT)
  test.equal(count_of(middle), 2 * LIMIT)
  test.eventually(function() return count_of(last) == 20 * LIMIT end, HOUR_MS)
end)

test("dozor why names the receiver for which a sender is pausing", function()
  local node, gate = test.start_node(), dozor.spawn(function() dozor.sleep "infinity" end)
  local never = { behavior = "consumer", args = { { start_ms = HOUR_MS } }, start_timeout_ms = "infinity", shutdown_timeout_ms = 1 }
  dozor.supervisor.start_shared { name = "late", child_template = never }
  local near, far = consumer({ gate = gate }, nil, "near"), consumer({ gate = gate }, node, "far")
  local named = consumer({ gate = gate }, node, "named")

  for expected, job in pairs {
    ["a message to near, whose mailbox"] = { near, LIMIT },
    ["a message to far, whose mailbox"] = { far, LIMIT },
    ["a message to a name on node-2, whose mailbox"] = { { name = "named", node = node }, LIMIT },
    ["children that are not running yet"] = { dozor.address("late", "c"), 150, FILE },
  } do
    local sender = dozor.spawn(flood, job)
    local text = test.eventually(function() return (activity.of(sender) or { text = "" }).text:match "^pausing.*" end)
    assert(text:find(expected, 1, true), text)
    dozor.kill(sender)
  end
  for _, pid in ipairs { near, far, named } do dozor.kill(pid) end
end)

test("a pause ends when the receiver's node is lost", function()
  local node = test.start_node()
  local pid = stuck_consumer(node)
  dozor.spawn(function()
    dozor.sleep(500)
    test.crash_node(node)
  end)

  local slowest_ms = flood(pid, LIMIT)
  assert(slowest_ms > 400 and slowest_ms < 1100, slowest_ms)
end)

test("a pause for one receiver delays no message to its neighbours", function()
  local node = test.start_node()
  local busy, other = stuck_consumer(node), consumer({}, node)
  dozor.spawn(flood, { busy, LIMIT })
  dozor.sleep(1000)

  test.equal(flood(other, 500), 0)
  test.equal(dozor.call(other, "count", 100), 500)
  dozor.kill(busy)
end)

test("a durable process waits after its commit, for a receiver on any node and by any destination", function()
  dozor.supervisor.start_shared { name = "mailers", child_template = { behavior = "bulk_mailer" } }
  local child = { id = "c", behavior = "consumer", args = { { per_ms = 1 } }, mailbox_limit = LIMIT }
  dozor.supervisor.start { name = "app", children = { child } }
  local mailer, address = dozor.ref("mailers", "m", HOUR_MS), dozor.address("app", "c")
  test.equal(count_of(address), 0)

  for _, dest in ipairs { consumer { per_ms = 1 }, address, consumer({ per_ms = 1 }, test.start_node()) } do
    for _ = 1, 60 do
      mailer:mail { to = dest, count = 100 }
      dozor.sleep(5)
    end
    test.equal(count_of(dest), 6000)
  end

  local near = consumer { per_ms = 10 }
  mailer:mail { to = near, count = 2 * LIMIT }
  test.equal(count_of(near), 2 * LIMIT)
end)

test("the router feeds a child that has started late at that child's pace", function()
  local child = { behavior = "consumer", args = { { per_ms = 10, start_ms = 1000 } }, mailbox_limit = LIMIT }
  dozor.supervisor.start_shared { name = "late", child_template = child }

  local address = dozor.address("late", "c")
  flood(address, 3 * LIMIT)
  test.equal(count_of(address), 3 * LIMIT)
end)

test("a backlog that exceeds the link comes back whole when its child on another node restarts", function()
  local tally = dozor.spawn "consumer"
  local child = { id = "c", behavior = "consumer", args = { { wait_ms = 20, next = tally } }, node_selector = { node = test.start_node() } }
  dozor.supervisor.start_shared { name = "index", children = { child } }
  local address, sent = dozor.address("index", "c"), 0
  test.equal(count_of(address), 0)

  for _, size in ipairs { 100000, 4000 } do
    local count = math.floor(60 * 2 ^ 20 / size)
    flood(address, count, FILE:sub(1, size))
    dozor.supervisor.restart_child("index", "c")

    sent = sent + count
    count_of(address)
    test.eventually(function() return count_of(tally) == sent end)
  end
end)

test("a sender waits while the router's queues keep moving", function()
  dozor.spawn("consumer", { { call_ms = 50 } }, { name = "registry" })
  local child = { behavior = "consumer", args = { { asks = "registry" } }, start_timeout_ms = "infinity" }
  dozor.supervisor.start_shared { name = "late", child_template = child }

  for id = 1, 300 do dozor.cast(dozor.address("late", tostring(id)), FILE) end
  for id = 1, 300 do test.equal(count_of(dozor.address("late", tostring(id))), 1) end
end)

test("an unavailable address holds up its sender once, and the senders to other addresses hardly at all", function()
  local never = { behavior = "consumer", args = { { start_ms = HOUR_MS } }, start_timeout_ms = "infinity", shutdown_timeout_ms = 1 }
  dozor.supervisor.start_shared { name = "dead", child_template = never }
  dozor.supervisor.start_shared { name = "alive", child_template = { behavior = "consumer" } }

  local took_ms
  dozor.spawn(function()
    local began = dozor.now()
    flood(dozor.address("dead", "c"), 150, FILE)
    took_ms = dozor.now() - began
  end)

  for id = 1, 60 do
    assert(flood(dozor.address("alive", tostring(id)), 1, FILE) < 100)
    dozor.sleep(100)
  end
  assert(took_ms and took_ms >= 3900 and took_ms < 4500, took_ms)
  test.equal(count_of(dozor.address("alive", "60")), 1)
end)

--- Starts a supervisor whose children can never start, and one whose children take 2 s.
local function start_dead_and_late()
  test.expect_crash "noproc"
  dozor.supervisor.start_shared { name = "dead", child_template = { behavior = "consumer", args = { { asks = "nobody" } } } }
  dozor.supervisor.start_shared { name = "late", child_template = { behavior = "consumer", args = { { start_ms = 2000 } } } }
end

local function check_router() test.equal(type(dozor.call(require("dozor.core").router(), { check = true })), "number") end

test("a burst to sleeping children that exceeds the reserve is not lost beside the full backlog of an unavailable one", function()
  start_dead_and_late()
  flood(dozor.address("dead", "c"), 90, FILE:rep(4))
  for id = 1, 10 do flood(dozor.address("late", tostring(id)), 3, FILE:rep(4)) end
  for id = 1, 10 do test.equal(count_of(dozor.address("late", tostring(id))), 3) end
  check_router()
end)

test("many unavailable children leave room for those that only have to wake", function()
  start_dead_and_late()
  for id = 1, 100 do
    flood(dozor.address("dead", tostring(id)), 1, FILE:rep(4))
    flood(dozor.address("late", tostring(id)), 1)
  end
  for id = 1, 100 do test.equal(count_of(dozor.address("late", tostring(id))), 1) end
  check_router()
end)

test("a child that crashes or fails to start once loses nothing beside the full backlog of an unavailable one", function()
  start_dead_and_late()
  flood(dozor.address("dead", "c"), 70, FILE:rep(4))

  local tally = dozor.spawn "consumer"
  local child = { behavior = "consumer", args = { { asks = "registry", start_ms = 200, wait_ms = 50, next = tally } } }
  dozor.supervisor.start_shared { name = "shaky", child_template = child }
  local address = dozor.address("shaky", "c")
  dozor.spawn(function()
    dozor.sleep(250) -- the first start has failed
    dozor.spawn("consumer", {}, { name = "registry" })
    test.eventually(function() return count_of(tally) >= 10 end)
    dozor.kill(dozor.whereis(address))
  end)

  flood(address, 100, FILE:rep(4))
  count_of(address)
  test.eventually(function() return count_of(tally) == 100 end)
  check_router()
end)
