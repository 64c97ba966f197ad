--- weights_test.lua - weights under both kinds of supervisor. tests/matrix/capacity.lua tests the commands.
--- The first node has no capacity, so the children have a `where` that excludes it.

local coordinator = require "dozor.routing.coordinator"
local core = require "dozor.core"
local dozor = require "dozor"
local queries = require "dozor.control.nodes"
local test = require "dozor.test"

local S = dozor.supervisor
local FAILOVER_MS = 60000

local function start_node(capacity) return test.start_node { attributes = { capacity = capacity, is_extra = true } } end

local function child(id, weight, by)
  return { id = id, behavior = "cache", weight = weight, node_selector = { where = { is_extra = true }, by = by } }
end

local function children(count, weight, by)
  local list = {}
  for i = 1, count do
    list[i] = child("c" .. i, weight, by)
  end
  return list
end

local function ids_with(name, status)
  local ids = {}
  for i, record in ipairs(S.children(name, { status = status })) do
    ids[i] = record.id
  end
  return ids
end

local function await(condition, limit_ms)
  return test.eventually(function() return condition() or dozor.sleep(50) end, limit_ms or FAILOVER_MS)
end

local function await_count(name, status, count, limit_ms)
  await(function() return #ids_with(name, status) == count end, limit_ms)
end

local function exact_load(node) return queries.query_one("load", nil, node).load end

--- Returns the node's load after its next heartbeat.
local function load_of(node)
  dozor.sleep(1500)
  return dozor.cluster.node(node).load
end

test("both kinds of supervisor share a node's capacity, which does not limit a child without a weight", function()
  local node = start_node(10)
  S.start { name = "plain", children = { child("a", 6) } }
  S.start_shared { name = "shared", children = {} }
  S.ensure_child("shared", "b", child("b", 3))

  for _, name in ipairs { "plain", "shared" } do
    local err = test.raises("no_available_node", S.start_child, name, child("c", 2))
    assert(err.message:find "no room for the weight 2: node%-2%S* carries 9 of 10", err.message)
    test.raises("no_available_node", S.ensure_child, name, "c", child("c", 2))
    S.start_child(name, child("free"))
  end
  test.equal(load_of(node), 9)

  S.terminate_child("plain", "a")
  S.terminate_child("shared", "b")
  test.equal(load_of(node), 0)
end)

test("a capacity that is not a number leaves no room, and limits no other child", function()
  start_node "large"
  S.start { name = "plain", children = { child("free"), child("heavy", 1) } }
  test.equal({ ids_with("plain", "running"), ids_with("plain", "pending") }, { { "free" }, { "heavy" } })
end)

test("an invalid weight is refused, and is not counted", function()
  local node = start_node(10)
  S.start { name = "plain", children = {} }
  S.start_shared { name = "shared", children = {} }
  for _, weight in ipairs { -1, 1.5, 0 / 0, 2e9, "3" } do
    for _, name in ipairs { "plain", "shared" } do
      test.equal(test.raises("invalid_spec", S.start_child, name, child("x", weight)).field, "weight")
    end
  end

  test.raises("invalid_spec", S.start_child, "plain", { id = "x", start = print, weight = 1 })
  test.equal(load_of(node), 0)
end)

test("a subtree's weight and those of its children add up, also if its spec has a name", function()
  local node, inline, named = start_node(20), child("inline", 2), child("named", 5)
  inline.behavior, inline.supervisor = nil, { children = { { id = "inner", behavior = "cache", weight = 1 } } }
  named.behavior, named.supervisor, named.args = nil, "one_cache", { 4 }
  S.start { name = "plain", children = { inline, named } }
  test.equal(load_of(node), 12)

  S.stop "plain"
  test.equal(load_of(node), 0)
end)

test("a child that fills its node can restart there", function()
  local node = start_node(10)
  S.start { name = "plain", children = { child("x", 5) } }
  S.start_shared { name = "shared", children = { child("x", 5) } }
  for _, name in ipairs { "plain", "shared" } do
    local pid = await(function() return (S.child(name, "x") or {}).pid end)
    dozor.kill(pid)
    await(function() return (S.child(name, "x").pid or pid) ~= pid end, 500)
    S.restart_child(name, "x")
  end
  test.equal(load_of(node), 10)
end)

for _, kind in ipairs { "start", "start_shared" } do
  test(kind .. ": what fits nowhere after a failover is pending until a node has room", function()
    local lost = start_node(100)
    S[kind] { name = "top", children = {} }
    for _, spec in ipairs(children(12, 5, "hash")) do
      S.start_child("top", spec)
    end
    local small, large = start_node(12), start_node(21)
    test.crash_node(lost)

    await_count("top", "pending", 6)
    await_count("top", "running", 6)
    test.equal({ load_of(small), load_of(large) }, { 10, 20 })
    start_node(30)
    await_count("top", "running", 12, 3000)
  end)

  test(kind .. ": least_loaded fills nodes in proportion to their capacities", function()
    local nodes = { start_node(400), start_node(200), start_node(100) }
    S[kind] { name = "top", children = children(175, 2, "least_loaded") }
    await_count("top", "running", 175)
    for i, half in ipairs { 200, 100, 50 } do
      assert(math.abs(load_of(nodes[i]) - half) <= 4, ("%s carries %d"):format(nodes[i], load_of(nodes[i])))
    end
  end)
end

test("a pending shared child soon takes the room that another has left, whatever its backoff", function()
  local lost = start_node(100)
  S.start_shared { name = "shared", children = {} }
  for _, spec in ipairs(children(6, 5)) do
    S.start_child("shared", spec)
  end
  start_node(10)
  test.crash_node(lost)
  await_count("shared", "pending", 4)
  dozor.sleep(70000)

  S.forget_child("shared", ids_with("shared", "running")[1])
  await_count("shared", "running", 2, 3000)
  test.equal(#ids_with("shared", "pending"), 3)
end)

test("after a failover onto too little room, least_loaded starts the first children of the spec", function()
  local lost = start_node(1000)
  S.start { name = "plain", children = children(200, 1, "least_loaded") }
  start_node(120)
  start_node(78)
  test.crash_node(lost)

  await_count("plain", "pending", 2)
  test.equal(ids_with("plain", "pending"), { "c199", "c200" })
  test.equal(S.stats("plain").without_room, { count = 2, weight = 2 })
end)

test("a group waits for a child without room, and an update may add such a child", function()
  local function spec(weight)
    return { name = "plain", strategy = "rest_for_one", children = { child("first", weight), child("second", 4) } }
  end
  start_node(10)
  S.start(spec(20))
  test.equal(ids_with("plain", "running"), {})
  S.update("plain", spec(6))
  test.equal(ids_with("plain", "running"), { "first", "second" })

  local larger = spec(6)
  larger.children[3] = child("third", 1)
  S.update("plain", larger)
  test.equal(ids_with("plain", "pending"), { "third" })
end)

test("the children of a shared tree have weights", function()
  start_node(10)
  S.start_shared { name = "tree", strategy = "rest_for_one", children = { child("first", 6), child("second", 6) } }
  await(function() return ids_with("tree", "pending")[1] == "second" end)
  start_node(10)
  await_count("tree", "running", 2)
end)

test("ensure_child changes a shared child's weight at once or not at all, and the record shows the result", function()
  local function ensure(weight, max_entries)
    local spec = child("x", weight)
    spec.args = { { max_entries = max_entries } }
    return S.ensure_child("shared", "x", spec)
  end
  local function shown()
    local spec = S.child("shared", "x").spec
    test.equal(S.children("shared")[1].spec, spec)
    return { spec.weight, spec.args[1].max_entries }
  end
  local node = start_node(10)
  S.start_shared { name = "shared", children = {} }
  local pid = ensure(4, 100)

  test.equal(ensure(9, 200), pid)
  test.equal({ shown(), load_of(node) }, { { 9, 200 }, 9 })
  test.raises("no_available_node", ensure, 11, 300)
  test.raises("invalid_spec", ensure, -1, 300)
  test.equal({ shown(), load_of(node) }, { { 9, 200 }, 9 })
  ensure(nil, 400)
  test.equal({ shown(), load_of(node) }, { { nil, 400 }, 0 })
end)

test("room that is reserved for a move is freed when the old node is lost", function()
  local old, new = start_node(10), start_node(5)
  S.start_shared { name = "shared", children = {} }
  S.start_child("shared", { id = "x", behavior = "slow_to_stop", weight = 5, node_selector = { node = old } })

  -- The request comes from the old node, because any other node would repeat the request after the old node is lost.
  dozor.cast(coordinator.pid(old), { "unit", { "restart", { name = "shared", id = "x", to = new } } })
  await(function() return exact_load(new) == 5 end)
  test.equal(S.child("shared", "x").node_id, old)
  test.crash_node(old)
  await(function() return exact_load(new) == 0 end, 1000)
end)

test("a dry run does not end the reservation of a move that is under way", function()
  local old = start_node(10)
  S.start_shared { name = "shared", children = {} }
  local spec = { id = "x", behavior = "slow_to_move", weight = 5, node_selector = { where = { is_extra = true } } }
  spec.node_selector.by = "least_loaded"
  S.start_child("shared", spec)
  local new = start_node(50)
  dozor.sleep(1500)

  dozor.cast(coordinator.pid(old), { "rebalance", { name = "shared" } })
  await(function() return exact_load(new) == 5 end)
  dozor.call(coordinator.pid(old), { "rebalance", { name = "shared", dry_run = true } })
  dozor.sleep(100)
  test.equal({ S.child("shared", "x").node_id, exact_load(new) }, { old, 5 })
  await(function() return exact_load(old) == 0 end)
  test.equal(load_of(new), 5)
end)

test("a listed shared child without room is not offered to the nodes again until there is some", function()
  start_node(10)
  S.start_shared { name = "shared", children = children(4, 5) }
  await_count("shared", "running", 2)
  dozor.sleep(70000)

  local pending = ids_with("shared", "pending")
  test.equal(#pending, 2)
  local failure = coordinator.call("describe_unit", { name = "shared", id = pending[1] }).failure
  assert(not failure or failure.retry_in_ms, "start_shared still retries the child, instead of the scan")

  S.terminate_child("shared", ids_with("shared", "running")[1])
  await_count("shared", "running", 2, 3000)
end)

test("restart_child does not stop an ordinary child that could not start again above the capacity", function()
  local function spec(weight) return { name = "plain", children = { child("x", weight) } } end
  start_node(10)
  S.start(spec(2))
  S.update("plain", spec(12))
  dozor.sleep(1500)

  local pid = S.child("plain", "x").pid
  test.raises("no_available_node", S.restart_child, "plain", "x")
  test.equal(S.child("plain", "x").pid, pid)
end)

test("the statistics follow the pending children through an update, a start and a removal", function()
  local function spec(weight) return { name = "plain", children = { child("a", 11), child("b", weight) } } end
  start_node(10)
  S.start(spec(12))
  test.equal(S.stats("plain").without_room, { count = 2, weight = 23 })
  S.update("plain", spec(20))
  test.equal(S.stats("plain").without_room, { count = 2, weight = 31 })
  S.update("plain", spec(10))
  test.equal(S.stats("plain").without_room, { count = 1, weight = 11 })
  S.terminate_child("plain", "a")
  test.equal(S.stats("plain").without_room, nil)
end)

test("a full node finds a child that hashes to it, but runs on a draining node", function()
  local function ensure(node, id)
    local asked = { name = "feeds", id = id, always_on = true }
    return dozor.call(coordinator.pid(node), { "unit", { "start", asked } }).pid
  end
  local full, ids = start_node(1), {}
  for i = 1, 20 do
    if core.rendezvous("f" .. i, { dozor.node(), full }) == full then table.insert(ids, "f" .. i) end
  end
  S.start_shared { name = "feeds", child_template = { behavior = "slow_to_stop", weight = 1, restart = "temporary" } }
  dozor.sleep(1000)

  test.equal(dozor.node_of(ensure(full, ids[1])), full)
  local pid = ensure(full, ids[2])
  test.equal(dozor.node_of(pid), dozor.node())
  coordinator.call("drain", true) -- a temporary child stays
  dozor.sleep(100)
  local ok, found = pcall(ensure, full, ids[2])
  coordinator.call("drain", false)
  test.equal({ ok, found }, { true, pid })
end)

test("a selector function gets the child's weight, and the load of each node", function()
  local node, seen = start_node(10), {}
  S.start { name = "plain", children = { child("first", 3) } }
  local function selector(nodes, id, weight)
    seen[id] = { weight = weight, load = nodes[2].load }
    return node
  end

  S.start_child("plain", { id = "heavy", behavior = "cache", weight = 4, node_selector = selector })
  S.start_child("plain", { id = "light", behavior = "cache", node_selector = selector })
  test.equal(seen, { heavy = { weight = 4, load = 3 }, light = { load = 7 } })
end)

test("an HTTP route answers 503 if there is no room, and a child that sleeps leaves its room", function()
  local template = child(nil, 6)
  template.args = { { sweep_ms = 3600000 } } -- a sweep would keep the child awake
  start_node(10)
  S.start_shared { name = "feeds", child_template = template, idle_timeout_ms = 10000 }
  dozor.sleep(1000)
  assert(test.request("crowded_web", "GET /feeds/a").status < 500)

  for _, request in ipairs { "POST /feeds/b", "GET /feeds/b" } do
    local response = test.request("crowded_web", request)
    test.equal({ response.status, response.json.code }, { 503, "no_available_node" })
  end
  await(function() return test.request("crowded_web", "POST /feeds/b").status < 300 end)
  test.equal(ids_with("feeds", "running"), { "b" })
end)
