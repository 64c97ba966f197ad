--- leaving_test.lua - a node leaves gracefully while a supervisor on another node has children there.

local dozor, test, H = require "dozor", require "dozor.test", require "harness"
local core, request = require "dozor.core", require "dozor.runtime.request"
local supervisor, equal = dozor.supervisor, test.equal

local function child(id, options, fields)
  local spec = fields or {}
  spec.id, spec.behavior, spec.args = id, "lingerer", { id, options or {} }
  spec.shutdown_timeout_ms = spec.shutdown_timeout_ms or 15000
  return spec
end

--- Starts the spec as a tree that by default tolerates no restart. Returns two nodes that run neither the test nor the root.
local function start_tree(start, spec)
  local nodes = { test.start_node(), test.start_node(), test.start_node() }
  spec.auto_shutdown = spec.auto_shutdown or "any_significant" -- makes a shared supervisor a tree under any strategy
  spec.restart_intensity = spec.restart_intensity or { max_restarts = 0 }
  start(spec)
  local root = dozor.node_of(dozor.global.whereis "sup")
  for i, node in ipairs(nodes) do
    if node == root then table.remove(nodes, i) end
  end
  return nodes[1], nodes[2]
end

local function put(node, ids)
  for id in ids:gmatch "%S+" do supervisor.restart_child("sup", id, node) end
  H.journal()
end

local function leave(node) pcall(dozor.spawn, "leaver", {}, { node = node }) end

local function journal_after(ms)
  dozor.sleep(ms)
  return H.journal()
end

local function has_left(node) return dozor.cluster.node(node).status == "down" end

local function failures() return H.events("node_failure_detected", "node_id", "affected_children") end

-- --------------------------------------------------------------------------------------------- strategies --

for _, case in ipairs {
  { "rest_for_one", "-d -c -b +b +c +d" },
  { "one_for_all", "-d -c -b -a +a +b +c +d" },
} do
  H.both(case[1] .. " stops its children in reverse order, each with its own timeout", function(start)
    local heir = dozor.address("sup", "b")
    local children = { child "a", child "b", child("c", { heir = heir }), child("d", { heir = heir, stop_ms = 7000 }) }
    local node = start_tree(start, { strategy = case[1], children = children })
    put(node, "b d")
    leave(node)
    equal(journal_after(6000), "")
    equal(journal_after(2000), case[2])
    equal({ has_left(node), failures(), H.restarts() }, { true, { { node, { "b", "d" } } }, { 2, 2 } })
    equal(H.events("child_migrated", "child_id", "from_node"), { { "b", node }, { "d", node } })
  end)
end

H.both("a child that is about to move still answers a sibling on another node", function(start)
  local children = { child("a", {}, { global = "a" }), child("b", { heir = "a" }) }
  local node = start_tree(start, { strategy = "rest_for_one", children = children })
  put(node, "a")
  leave(node)
  equal(journal_after(1000), "-b -a +a +b")
end)

H.both("one_for_one replaces a quick child without waiting for a slow one", function(start)
  local slow = { stop_ms = 7000 }
  local node = start_tree(start, { children = { child("a", slow), child "b", child("c", { stop_ms = 9000 }), child "d" } })
  put(node, "a b c")
  leave(node)
  equal(journal_after(1000), "-b +b")
  supervisor.restart_child("sup", "d") -- the slow children do not block the supervisor
  equal(H.journal(), "-d +d")
  equal({ journal_after(9000), has_left(node), H.restarts() }, { "-a +a -c +c", true, { 3, 3 } })
end)

H.both("simple_one_for_one starts the replacements concurrently", function(start)
  local node = start_tree(start, { child_template = { behavior = "lingerer" } })
  for i = 1, 3 do put(node, select(2, supervisor.start_child("sup", { "x" .. i, { stop_ms = 100 * i, init_ms = 2000 } }))) end
  leave(node)
  equal({ journal_after(3000), has_left(node), H.restarts() }, { "-x1 -x2 -x3 +x1 +x2 +x3", true, { 3, 3 } })
end)

H.both("a nested supervisor stops its children in order, and moves with them", function(start)
  local inner = { strategy = "rest_for_one", children = { child "a", child("b", { stop_ms = 7000 }) } }
  local node = start_tree(start, { children = { { id = "inner", supervisor = inner } } })
  put(node, "inner")
  leave(node)
  equal({ journal_after(8000), has_left(node) }, { "-b -a +a +b", true })
end)

-- ----------------------------------------------------------------------------------------------- children --

for _, strategy in ipairs { "one_for_one", "rest_for_one" } do
  H.both(("temporary children are dropped, and cause no restart (%s)"):format(strategy), function(start)
    local function temporary(id, ms) return child(id, { stop_ms = ms }, { restart = "temporary" }) end
    local node = start_tree(start, { strategy = strategy, children = { temporary("a", 0), temporary("b", 500), child "c" } })
    put(node, "a b")
    leave(node)
    equal(journal_after(2000), strategy == "one_for_one" and "-a -b" or "-b -a")
    equal({ #supervisor.children "sup", H.events("child_stopped", "reason") }, { 1, { { "node_down" }, { "node_down" } } })
  end)

  H.both(("a significant temporary child ends its supervisor (%s)"):format(strategy), function(start)
    local node = start_tree(start, { strategy = strategy, children = { child "a", child("b", {}, { significant = true }) } })
    put(node, "a b")
    leave(node)
    H.settle()
    equal(supervisor.is_running "sup", false)
  end)
end

H.both("a transient child is replaced, unless it finishes first", function(start)
  local function transient(id) return child(id, {}, { restart = "transient" }) end
  local node = start_tree(start, { children = { transient "a", transient "b" } })
  put(node, "a b")
  dozor.cast(H.pid "b", 1000)
  leave(node)
  H.settle()
  equal({ H.node "a" ~= node, supervisor.child("sup", "b").status }, { true, "stopped" })
end)

H.both("a pinned child waits for its node to return", function(start)
  local node = start_tree(start, { children = {} })
  supervisor.start_child("sup", child("a", { stop_ms = 7000 }, { node_selector = { node = node } }))
  leave(node)
  equal({ journal_after(8000), has_left(node), supervisor.child("sup", "a").status }, { "+a -a", true, "pending" })
end)

H.both("a start in progress finishes, and the child then stops gracefully", function(start)
  local node = start_tree(start, { children = { child("a", { init_ms = 2000 }) } })
  dozor.spawn(supervisor.restart_child, { "sup", "a", node })
  dozor.sleep(1000)
  H.journal()
  leave(node)
  equal({ journal_after(4000), has_left(node) }, { "+a -a +a", true })
end)

for _, strategy in ipairs { "one_for_one", "one_for_all", "rest_for_one" } do
  H.both(("a child that is restarting when its node leaves stops gracefully (%s)"):format(strategy), function(start)
    local node = start_tree(start, { strategy = strategy, children = {}, restart_intensity = { max_restarts = 1 } })
    supervisor.start_child("sup", child("a", { init_ms = 2000, stop_ms = 7000 }, { node_selector = { node = node } }))
    test.expect_crash "killed"
    dozor.kill(H.pid "a")
    equal(journal_after(1000), "+a")
    leave(node)
    equal({ journal_after(9000), has_left(node) }, { "+a -a", true })
  end)
end

H.both("one_for_one stops a child while another one is slow to start elsewhere", function(start)
  local node, other = start_tree(start, { children = { child("a", { stop_ms = 7000 }) } })
  put(node, "a")
  local slow = child("z", { init_ms = 30000 }, { start_timeout_ms = 60000, node_selector = { node = other } })
  dozor.spawn(supervisor.start_child, { "sup", slow })
  dozor.sleep(100)
  leave(node)
  equal({ journal_after(8000), has_left(node) }, { "-a", true })
  equal(journal_after(23000), "+z +a")
end)

H.both("terminate_child takes over the stop of a child that is leaving", function(start)
  local node = start_tree(start, { children = { child("a", { stop_ms = 2000 }) } })
  put(node, "a")
  leave(node)
  dozor.sleep(1000)
  supervisor.terminate_child("sup", "a")
  equal({ journal_after(2000), #supervisor.children "sup" }, { "-a", 0 })
end)

H.both("the node kills a child that outlasts the host's timeout, and logs that", function(start)
  local node = start_tree(start, { children = {} })
  local endless = child("a", { stop_ms = 3600000 }, { shutdown_timeout_ms = "infinity", node_selector = { node = node } })
  supervisor.start_child("sup", endless)
  leave(node)
  dozor.sleep(22000)
  equal(has_left(node), false)
  dozor.sleep(3000)
  equal({ has_left(node), supervisor.child("sup", "a").status, #failures() }, { true, "pending", 1 })
  assert(core.sim_logged():find "before its node had to leave, and was killed child=sup/a")
end)

H.both("a slow supervisor on the leaving node does not shorten the timeout of a remote child", function(start)
  local node = start_tree(start, { children = { child("a", { stop_ms = 12000 }) } })
  put(node, "a")
  local slow = child("own", { stop_ms = 14000 }, { node_selector = { node = node } })
  dozor.spawn("starter", { { children = { slow } } }, { node = node })
  H.journal()
  leave(node)
  equal(journal_after(13000), "-a +a")
  equal({ journal_after(2000), has_left(node) }, { "-own", true })
end)

-- ------------------------------------------------------------------------------------------ busy children --

--- Calls the child's address in the background. The returned table receives `ok` when the call has ended.
local function call_in_background(id, work)
  local result = {}
  dozor.spawn(function() result.ok = pcall(dozor.call, dozor.address("sup", id), work, 30000) end)
  dozor.sleep(10)
  return result
end

H.both("a busy child delays neither its siblings nor the children of another supervisor", function(start)
  local busy = child("b", {}, { shutdown_timeout_ms = 1000 })
  local node = start_tree(start, { children = { child("a", { stop_ms = 9000 }), busy, child "q" } })
  put(node, "a b q")
  local pinned = { node_selector = { node = node } }
  local other = supervisor.start { strategy = "one_for_all", children = { child("x", { stop_ms = 2000 }, pinned) } }
  H.journal()
  local call = call_in_background("b", { ms = 15000 })
  leave(node)
  equal(journal_after(1000), "-q +q")
  equal(journal_after(9000), "-x -a +a")
  equal({ journal_after(6000), call.ok, has_left(node), #failures() }, { "-b +b", true, true, 2 })
  supervisor.stop(other)
end)

H.both("a group keeps running until its busy member has finished its call", function(start)
  local children = { child("a", {}, { shutdown_timeout_ms = 1000 }), child "b", child "c" }
  local node = start_tree(start, { strategy = "one_for_all", children = children })
  put(node, "a b")
  local call = call_in_background("a", { ms = 5000, needs = dozor.address("sup", "c") })
  leave(node)
  equal(journal_after(4000), "")
  equal({ journal_after(2000), call.ok, has_left(node) }, { "-c -b -a +a +b +c", true, true })
end)

H.both("a busy child is replaced if its node is lost while it leaves", function(start)
  local node = start_tree(start, { children = { child "a" } })
  put(node, "a")
  call_in_background("a", { ms = 15000 })
  leave(node)
  dozor.sleep(1000)
  test.crash_node(node)
  H.settle()
  equal({ H.journal(), failures() }, { "+a", { { node, { "a" } } } })
end)

-- ------------------------------------------------------------------------------------------ several nodes --

H.both("two nodes that leave together cause one group restart", function(start)
  local children = { child "a", child "b", child("c", { stop_ms = 1000 }) }
  local first, second = start_tree(start, { strategy = "one_for_all", children = children })
  put(first, "a")
  put(second, "b")
  leave(first)
  leave(second)
  equal({ journal_after(3000), has_left(first), has_left(second) }, { "-c -b -a +a +b +c", true, true })
end)

H.both("a node that is lost while it leaves is reported once", function(start)
  local node = start_tree(start, { children = { child("a", { stop_ms = 7000 }) } })
  put(node, "a")
  leave(node)
  dozor.sleep(1000)
  test.crash_node(node)
  H.settle()
  equal({ H.journal(), failures(), H.restarts() }, { "+a", { { node, { "a" } } }, { 1, 1 } })
end)

--- Starts a supervisor on one new node, with the children "a" and "c" on another. Returns both nodes.
local function start_remotely(stop_ms)
  local home, other = test.start_node(), test.start_node()
  local function remote(id) return child(id, { stop_ms = stop_ms }, { node_selector = { node = other } }) end
  dozor.spawn("starter", { { name = "sup", children = { remote "a", child "b", remote "c" } } }, { node = home })
  H.journal()
  return home, other
end

test("a node finishes leaving if the supervisor's node is lost", function()
  dozor.spawn("journal", {}, { global = "journal" })
  local home, other = start_remotely(7000)
  leave(other)
  dozor.sleep(1000)
  test.crash_node(home)
  test.eventually(function() return has_left(other) end, 8000)
  local journal = H.journal()
  assert(journal == "-a -c" or journal == "-c -a", journal)
end)

test("if the whole cluster stops, a supervisor only stops its children in order", function()
  dozor.spawn("journal", {}, { global = "journal" })
  local home, other = start_remotely(0)
  request.call(core.system(), request.DRAIN, true) -- the test's node cannot stop
  pcall(dozor.spawn, "slow_leaver", {}, { node = home })
  leave(other)
  local journal = journal_after(2000)
  request.call(core.system(), request.DRAIN, false) -- the later tests run on this node too
  equal({ journal, has_left(home), has_left(other) }, { "-c -b -a", true, true })
end)
