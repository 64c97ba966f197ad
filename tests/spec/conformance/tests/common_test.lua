--- common_test.lua - what a spec means under both supervisor.start and supervisor.start_shared.

local dozor, test, H = require "dozor", require "dozor.test", require "harness"
local supervisor, equal = dozor.supervisor, test.equal

--- A shared supervisor runs the children of the first one by one, and those of the second as one tree.
local SHAPES = { "one_for_one", "rest_for_one" }

local function in_both_shapes(name, body)
  for _, strategy in ipairs(SHAPES) do
    H.both(("%s (%s)"):format(name, strategy), function(start)
      body(function(spec)
        spec.strategy = strategy
        start(spec)
      end, strategy)
    end)
  end
end

-- --------------------------------------------------------------------------------------------- strategies --

for _, case in ipairs {
  { "one_for_one", "+b" },
  { "rest_for_one", "-d -c +b +c +d" },
  { "one_for_all", "-d -c -a +a +b +c +d" },
} do
  H.both(case[1] .. " restarts the right siblings in order, each on its node", function(start)
    H.three_nodes()
    start { strategy = case[1], node_selector = "round_robin", children = H.children "a b c d" }
    local before = { H.node "a", H.node "b", H.node "c", H.node "d" }
    equal(H.exit("b", "kill"), case[2])
    equal({ H.node "a", H.node "b", H.node "c", H.node "d" }, before)
    equal(H.restarts(), { 1, 0 })
  end)
end

for _, strategy in ipairs { "rest_for_one", "one_for_all" } do
  H.both(strategy .. " starts in order and stops in reverse order", function(start)
    H.three_nodes()
    start { strategy = strategy, node_selector = "round_robin", children = H.children "c a b" }
    supervisor.stop "sup"
    equal(H.journal(), "+c +a +b -b -a -c")
  end)
end

H.both("simple_one_for_one restarts only the child that has failed, with its arguments", function(start)
  start { child_template = { behavior = "step" } }
  local _, id = supervisor.start_child("sup", { "x" })
  supervisor.start_child("sup", { "y" })
  equal(H.exit(id, "kill"), "+x")
end)

-- ----------------------------------------------------------------------------------------------- restarts --

for _, case in ipairs {
  { "permanent", "normal", "+a" },
  { "permanent", "kill", "+a" },
  { "transient", "normal", "" },
  { "transient", "kill", "+a" },
  { "temporary", "normal", "" },
  { "temporary", "kill", "" },
} do
  local outcome = case[3] == "" and "stays down" or "restarts"
  in_both_shapes(("a %s child %s after %q"):format(case[1], outcome, case[2]), function(start)
    start { children = { H.child("a", { restart = case[1] }) } }
    equal(H.exit("a", case[2]), case[3])
  end)
end

for _, fate in ipairs { "is lost", "shuts down" } do
  H.both(("a temporary child stays down if its node %s, and comes back much later"):format(fate), function(start)
    local node = test.start_node()
    start { children = { H.child("a", { restart = "temporary", node_selector = { node = node } }) } }
    if fate == "is lost" then test.crash_node(node) else pcall(dozor.spawn, "leaver", {}, { node = node }) end
    dozor.sleep(130000) -- the store purges its empty records meanwhile
    H.journal()
    test.crash_node(node)
    equal(test.start_node(), node)
    H.settle()
    equal(H.journal(), "")
  end)
end

H.both("a temporary child that has stopped with its supervisor starts with it again", function(start)
  local spec = { children = { H.child("a", { restart = "temporary" }) } }
  start(spec)
  supervisor.stop "sup"
  start(spec)
  equal(H.journal(), "+a -a +a")
end)

H.both("a supervisor gives up after too many restarts within the window", function(start)
  local intensity = { max_restarts = 1, within_ms = 1000 }
  start { strategy = "rest_for_one", restart_intensity = intensity, children = H.children "a b" }
  equal(H.exit("b", "kill", 1100), "+b")
  equal(H.exit("b", "kill", 100), "+b")
  equal(H.exit("b", "kill", 100), "-a")
  equal(#H.events "supervisor_stopped", 1)
  assert(H.events("supervisor_stopped", "reason")[1][1]:find "max_restarts_exceeded")
end)

H.both("a limit per child pauses only that child", function(start)
  start { restart_intensity = { max_restarts = 1, per_child = true }, children = H.children "a b" }
  equal(H.exit("b", "kill", 100), "+b")
  equal(H.exit("b", "kill", 100), "")
  H.settle()
  equal(H.journal(), "+b")
end)

local function with_significant(policy)
  local children = { H.child "a", H.child("b", { significant = true }), H.child("c", { significant = true }) }
  return { auto_shutdown = policy, children = children }
end

H.both("any_significant stops the supervisor after the first significant child", function(start)
  start(with_significant "any_significant")
  equal(H.exit("b", "normal"), "-c -a")
  test.raises("supervisor_not_found", supervisor.stats, "sup")
  equal(supervisor.is_running "sup", false)
end)

H.both("all_significant stops the supervisor after the last significant child", function(start)
  start(with_significant "all_significant")
  equal(H.exit("b", "normal"), "")
  equal(H.exit("c", "normal"), "-a")
  equal(supervisor.is_running "sup", false)
end)

-- ---------------------------------------------------------------------------------------------- selectors --

local function numbered(count)
  local children = {}
  for i = 1, count do children[i] = H.child("c" .. i) end
  return children
end

H.both("local_first places a child on the node that starts it", function(start)
  local nodes = H.three_nodes()
  start { node_selector = "local_first", child_template = { behavior = "step" } }
  for i = 1, 6 do supervisor.start_child("sup", { i }) end
  equal(H.spread(nodes), { 6, 0, 0 })
end)

in_both_shapes("round_robin spreads listed and added children evenly", function(start)
  local nodes = H.three_nodes()
  start { node_selector = "round_robin", children = numbered(9) }
  equal(H.spread(nodes), { 3, 3, 3 })
  for _, child in ipairs(H.children "x y z") do supervisor.start_child("sup", child) end
  equal(H.spread(nodes), { 4, 4, 4 })
end)

in_both_shapes("least_loaded avoids a busy node, and shares the children between the others", function(start)
  local nodes = H.three_nodes()
  for _ = 1, 100 do dozor.spawn("journal", {}, { node = nodes[2] }) end
  H.settle()
  start { node_selector = "least_loaded", children = numbered(60) }
  local spread = H.spread(nodes)
  assert(spread[1] >= 25 and spread[2] == 0 and spread[3] >= 25, table.concat(spread, " "))
end)

in_both_shapes("random uses every node", function(start)
  local nodes = H.three_nodes()
  start { node_selector = "random", children = numbered(90) }
  assert(math.min(unpack(H.spread(nodes))) >= 10)
end)

in_both_shapes("a child's own node takes precedence over the supervisor's", function(start)
  local nodes = H.three_nodes()
  local pinned = H.child("b", { node_selector = { node = nodes[3] } })
  start { node_selector = { node = nodes[2] }, children = { H.child "a", pinned } }
  equal({ H.node "a", H.node "b" }, { nodes[2], nodes[3] })
end)

for _, strategy in ipairs(SHAPES) do
  H.both(("a function chooses among the nodes (%s)"):format(strategy), function(start)
    local nodes = H.three_nodes()
    start("by_last_digit", { strategy, H.children "x3 y2 z3" })
    equal({ H.node "x3", H.node "y2", H.node "z3" }, { nodes[3], nodes[2], nodes[3] })
  end)
end

for number = 1, 3 do
  test("the root of a shared tree goes where a function would place the first child: node " .. number, function()
    local nodes = H.three_nodes()
    dozor.spawn("journal", {}, { global = "journal" })
    supervisor.start_shared("by_last_digit", { "rest_for_one", H.children("x" .. number .. " y2") })
    equal(dozor.node_of(dozor.global.whereis "sup"), nodes[number])
  end)
end

-- --------------------------------------------------------------------------------------- dynamic children --

in_both_shapes("children can be added, restarted and removed", function(start)
  local nodes = H.three_nodes()
  start { children = H.children "a" }
  local pid = supervisor.start_child("sup", H.child "b")
  equal(test.raises("duplicate_child", supervisor.start_child, "sup", H.child "b").pid, pid)
  equal(supervisor.count_children "sup", { specs = 2, active = 2, supervisors = 0, workers = 2 })
  for _, node in ipairs(nodes) do equal(dozor.node_of(supervisor.restart_child("sup", "b", node)), node) end
  equal(H.restarts(), { 0, 0 })
  H.journal()
  supervisor.terminate_child("sup", "b")
  H.settle()
  equal({ H.journal(), #supervisor.children "sup" }, { "-b", 1 })
  test.raises("child_not_found", supervisor.terminate_child, "sup", "b")
end)

-- ---------------------------------------------------------------------------------- events and statistics --

in_both_shapes("events report the life of a supervisor and its child", function(start)
  start { children = H.children "a" }
  H.exit("a", "kill")
  supervisor.stop "sup"
  H.settle()
  local ref = { id = "sup", node_id = dozor.node() }
  equal(H.events("supervisor_started", "ref"), { { ref } })
  equal(H.events("child_started", "supervisor_id", "child_id", "node_id"), { { "sup", "a", dozor.node() } })
  equal(H.events("child_restarted", "supervisor_id", "child_id", "attempt"), { { "sup", "a", 1 } })
  equal(H.events("child_stopped", "supervisor_id", "child_id", "reason"), { { "sup", "a", "shutdown" } })
  equal(H.events("supervisor_stopped", "ref"), { { ref } })
end)

local function ids_on(node)
  local ids = {}
  for _, child in ipairs(supervisor.children "sup") do
    if child.node_id == node then ids[#ids + 1] = child.id end
  end
  return ids
end

in_both_shapes("one event lists the children of a lost node, and each of them migrates", function(start)
  local nodes = H.three_nodes()
  start { node_selector = "round_robin", children = numbered(9) }
  local lost = H.bystander(nodes)
  local ids, expected = ids_on(lost), {}
  test.crash_node(lost)
  H.settle()
  local failures = H.events("node_failure_detected", "supervisor_id", "node_id", "affected_children")
  equal(failures, { { "sup", lost, ids } })
  local moves = H.events("child_migrated", "child_id", "from_node", "to_node")
  table.sort(moves, function(a, b) return a[1] < b[1] end)
  for i, id in ipairs(ids) do expected[i] = { id, lost, H.node(id) } end
  equal(moves, expected)
  equal(H.restarts(), { 3, 3 })
end)

H.both("two nodes that are lost together are both reported", function(start)
  local nodes = H.three_nodes()
  start { node_selector = "round_robin", children = H.children "a b c" }
  local expected = { { nodes[2], ids_on(nodes[2]) }, { nodes[3], ids_on(nodes[3]) } }
  dozor.spawn(function() test.crash_node(nodes[2]) end)
  test.crash_node(nodes[3])
  H.settle()
  local failures = H.events("node_failure_detected", "node_id", "affected_children")
  table.sort(failures, function(a, b) return a[1] < b[1] end)
  equal(failures, expected)
  equal(H.spread(nodes), { 3, 0, 0 })
end)

H.both("a lost node is reported for a temporary child, but not without children", function(start)
  local nodes = H.three_nodes()
  start { children = { H.child("a", { restart = "temporary", node_selector = { node = nodes[2] } }) } }
  test.crash_node(nodes[3])
  test.crash_node(nodes[2])
  H.settle()
  equal(H.events("node_failure_detected", "node_id", "affected_children"), { { nodes[2], { "a" } } })
  equal(H.pid "a", nil)
end)

for _, field in ipairs { "max_restarts", "within_ms" } do
  in_both_shapes("the statistics report an unlimited " .. field .. " as a spec does", function(start)
    start { restart_intensity = { [field] = "infinity" }, children = H.children "a" }
    equal(supervisor.stats("sup")[field], "infinity")
  end)
end

in_both_shapes("the statistics keep the restarts of a lost node", function(start, strategy)
  local nodes = H.three_nodes()
  start { children = H.children "a" }
  local lost = H.bystander(nodes)
  supervisor.restart_child("sup", "a", lost)
  H.exit("a", "kill")
  H.exit("a", "kill")
  equal(H.restarts(), { 2, 0 })
  test.crash_node(lost)
  H.settle()
  equal(H.restarts(), { 3, 1 })
  supervisor.restart_child("sup", "a", test.start_node())
  H.exit("a", "kill")
  equal(H.restarts(), { 4, 1 })
  local stats = supervisor.stats "sup"
  equal({ stats.id, stats.strategy, stats.child_count, stats.children_by_node }, { "sup", strategy, 1, { [lost] = 1 } })
  assert(stats.uptime_ms >= 60000)
  assert(math.abs(stats.started_at + stats.uptime_ms - dozor.wall_ms()) < 6000) -- the simulated clocks differ
end)
