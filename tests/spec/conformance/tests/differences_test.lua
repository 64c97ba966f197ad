--- differences_test.lua - one test for each row of "Where the two kinds differ" in docs/look-up/supervision.md.

local dozor, test, H = require "dozor", require "dozor.test", require "harness"
local supervisor, equal = dozor.supervisor, test.equal

H.both("a second start with the same name", function(start, is_shared)
  start { children = H.children "a" }
  local ok, result = pcall(start, { children = H.children "b" })
  equal({ ok or result.code, H.journal() }, { is_shared or "name_taken", "+a" })
end)

H.both("the supervisor's node is lost", function(start, is_shared)
  local nodes = H.three_nodes()
  local spec = { name = "sup", strategy = "rest_for_one", node_selector = "round_robin", children = H.children "c a b" }
  if is_shared then start(spec) else dozor.spawn("starter", { spec }, { node = nodes[2] }) end
  H.exit("b", "kill")
  equal(H.restarts(), { 1, 0 })
  local lost = dozor.node_of(dozor.global.whereis "sup")
  test.crash_node(lost)
  H.settle()
  equal(supervisor.is_running "sup", is_shared)
  if not is_shared then return end
  equal(H.journal():match "%+.*", "+c +a +b")
  equal(H.events("node_failure_detected", "node_id", "affected_children"), { { lost, { "c", "a", "b" } } })
  equal(H.events("child_migrated", "path", "child_id", "from_node"), { { "sup", "sup", lost } })
  equal(H.restarts(), { 2, 1 })
end)

H.both("the default selector", function(start, is_shared)
  local nodes = H.three_nodes()
  start { children = H.children "a b c d e f g h i j k l" }
  equal(math.min(unpack(H.spread(nodes))) > 0, is_shared)
  equal(H.spread(nodes)[1] == 12, not is_shared)
  local ok, err = pcall(supervisor.start_child, "sup", H.child("z", { node_selector = "local" }))
  equal(ok or err.code, not is_shared or "invalid_spec")
end)

H.both("the order of independent children", function(start, is_shared)
  start { children = H.children "b a" }
  equal(supervisor.children("sup")[1].id, is_shared and "a" or "b")
  if not is_shared then equal(H.journal(), "+b +a") end
end)

H.both("a listed child fails to start", function(start, is_shared)
  local here = test.start_node()
  test.crash_node(here)
  local ok, err = pcall(start, { children = { H.child("a", { node_selector = { node = here } }) } })
  equal(ok or err.code, is_shared or "no_available_node")
  test.start_node()
  H.settle()
  equal(H.journal(), is_shared and "+a" or "")
end)

for _, case in ipairs { { "one_for_one", "+b" }, { "rest_for_one", "-a +a +b" } } do
  H.both("too many restarts under " .. case[1], function(start, is_shared)
    start { strategy = case[1], restart_intensity = { max_restarts = 0 }, children = H.children "a b" }
    equal(H.exit("b", "kill"), is_shared and case[2] or "-a")
  end)
end

H.both("a message to a template's child that is not running", function(start, is_shared)
  start { child_template = { behavior = "step" } }
  local ok, reply = pcall(dozor.call, dozor.address("sup", "x"), "id")
  equal(ok and reply or reply.code, is_shared and "x" or "child_not_found")
end)

H.both("added and removed children, after the supervisor has been started again", function(start, is_shared)
  start { children = H.children "listed" }
  supervisor.start_child("sup", H.child "added")
  supervisor.terminate_child("sup", "listed")
  supervisor.stop "sup"
  H.journal()
  start { children = H.children "listed" }
  H.settle()
  equal(H.journal(), is_shared and "+added" or "+listed")
end)

H.both("events", function(start, is_shared)
  local nodes = H.three_nodes()
  start { child_template = { behavior = "step" }, node_selector = { node = nodes[2] } }
  supervisor.ensure_child("sup", "added")
  if is_shared then dozor.call(dozor.address("sup", "on demand"), "id") end
  H.settle()
  equal(#H.events "supervisor_started", is_shared and 3 or 1)
  test.crash_node(nodes[2])
  H.settle()
  equal(H.events("node_failure_detected", "affected_children"), { { { "added" } } })
end)

H.both("another node shuts down", function(start, is_shared)
  local nodes = H.three_nodes()
  start { node_selector = "round_robin", children = H.children "a b c" }
  pcall(dozor.spawn, "leaver", {}, { node = nodes[2] })
  H.settle()
  equal(H.events("child_migrated", "from_node"), { { nodes[2] } })
  equal({ #H.events "node_failure_detected", H.restarts() }, { is_shared and 0 or 1, { 1, 1 } })
end)

H.both("the counts of a lost node", function(start, is_shared)
  local nodes = H.three_nodes()
  start { children = H.children "a" }
  supervisor.restart_child("sup", "a", nodes[2])
  H.exit("a", "kill")
  test.crash_node(nodes[2])
  H.settle()
  equal(H.restarts(), { is_shared and 1 or 2, 1 })
  equal(supervisor.child("sup", "a").restart_count, is_shared and 0 or 3)
end)

local function refused_field(spec)
  spec.name = "sup"
  return test.raises("invalid_spec", supervisor.start_shared, spec).field
end

-- A simulated node has no sockets, so tests/integration/cold_start.sh runs the servers that are accepted.
test("start_shared refuses a server without a selector of its own", function()
  local server = { id = "web", behavior = "http_server" }
  equal(refused_field { node_selector = "round_robin", children = { server } }, "children[1].node_selector")
  equal(refused_field { strategy = "one_for_all", children = { server } }, "children[1].node_selector")
  equal(refused_field { child_template = { behavior = "tcp_server" } }, "child_template.node_selector")
  local nested = { id = "front", supervisor = { children = { server } } }
  equal(refused_field { children = { nested } }, "children[1].supervisor.children[1].node_selector")
  supervisor.start_shared { name = "sup", children = {} }
  equal(test.raises("invalid_spec", supervisor.start_child, "sup", server).field, "child.node_selector")
end)

test("start_shared refuses an entity or a workflow that would not fail over by itself", function()
  local ledger = { id = "main", behavior = "ledger" }
  equal(refused_field { strategy = "rest_for_one", children = { ledger } }, "strategy")
  equal(refused_field { children = { { id = "books", supervisor = "books" } } }, "children[1].supervisor")
  dozor.behaviors.register("order", dozor.workflow { run = function() end })
  equal(refused_field { auto_shutdown = "any_significant", child_template = { behavior = "order" } }, "auto_shutdown")
  supervisor.start_shared { name = "sup", strategy = "one_for_all", children = {} }
  equal(test.raises("invalid_spec", supervisor.start_child, "sup", ledger).field, "strategy")
end)

H.both("an entity", function(start, is_shared)
  if not is_shared then test.expect_crash "must fail over by itself" end
  local ok, err = pcall(start, { children = { { id = "main", behavior = "ledger" } } })
  equal(ok or { err.code, err.field }, is_shared or { "invalid_spec", "behavior" })
  if not ok then return end
  dozor.queue("sup", "main"):add(1)
  H.settle()
  equal(dozor.ref("sup", "main"):add(1), 2)
end)
