--- rebalance_test.lua - `dozor rebalance` of ordinary supervisors. tests/matrix has the rules for each move.

local command = require "support.command"
local core = require "dozor.core"
local dozor = require "dozor"
local test = require "dozor.test"
local util = require "dozor.runtime.util"

local S = dozor.supervisor
local A = "node-1@127.0.0.1:4001" -- this node, once a test has started another

local function kid(id, fields)
  fields = fields or {}
  fields.id, fields.behavior = id, not fields.supervisor and (fields.behavior or "agent") or nil
  return fields
end

local function kids(count, make_fields)
  local children = {}
  for i = 1, count do children[i] = kid("c" .. i, make_fields and make_fields(i)) end
  return children
end

local function start(selector, children, strategy)
  return S.start { name = "top", node_selector = selector, children = children, strategy = strategy }
end

local function counts(sup) return S.stats(sup or "top").children_by_node end

--- Returns a field of each child's record, by the child's id.
local function by_id(field, sup)
  local values = {}
  for _, child in ipairs(S.children(sup or "top")) do values[child.id] = child[field] end
  return values
end

local function rebalance(exit_code, text, ...)
  local code, output = command("rebalance", ...)
  assert(code == exit_code and output:find(text, 1, true), output)
  return output
end

local function expect_refusal(text, ...)
  local ok, err = pcall(command, "rebalance", ...)
  assert(not ok and err.message:find(text, 1, true), ok and "the command has run" or err.message)
end

test("under hash, every child goes to the node of its id, and a second rebalance moves none", function()
  start("hash", kids(30))
  local nodes = { A, test.start_node(), test.start_node() }
  rebalance(0, "moved in total", "top")
  for id, node in pairs(by_id "node_id") do test.equal(node, core.rendezvous(id, nodes)) end

  local pids = by_id "pid"
  rebalance(0, "nothing moved", "top")
  test.equal(by_id "pid", pids)
end)

test("a shared child that cannot start on its new node is reported, and the command fails", function()
  local B = "node-2@127.0.0.1:4002"
  local spec = { name = "top", node_selector = "hash", children = kids(12, function() return { behavior = "picky", args = { B } } end) }
  test.expect_crash "this machine lacks a file"
  S.start_shared(spec)
  test.equal(test.start_node(), B)

  rebalance(0, "would move", "top", "--dry-run")
  rebalance(1, "left on node-1: it has failed to move, and has restarted there", "top")
  test.equal(counts(), { [A] = 12 })
end)

for _, selector in ipairs { "round_robin", "least_loaded", "random" } do
  test("under " .. selector .. ", the fewest children move that even out the nodes", function()
    start(selector, kids(16))
    local b, c = test.start_node(), test.start_node()
    for i = 1, 6 do S.restart_child("top", "c" .. i, b) end

    rebalance(0, "5 children moved in total", "top")
    test.equal(counts(), { [A] = 6, [b] = 5, [c] = 5 })
    rebalance(0, "nothing moved", "top")
  end)
end

test("children are spread only over the nodes that match their where and are not drained", function()
  local function worker() return test.start_node { attributes = { role = "work" } } end
  local b = worker()
  start({ where = { role = "work" }, by = "round_robin" }, kids(6))
  local c, drained = worker(), worker()
  command("drain", drained)

  rebalance(0, "3 children moved in total", "top")
  test.equal(counts(), { [b] = 3, [c] = 3 })
end)

test("each child follows its own selector, and one without a selector stays", function()
  local b = test.start_node()
  start(nil, {
    kid("near", { node_selector = "local_first" }),
    kid("fixed", { node_selector = { node = A } }),
    kid("chosen", { node_selector = function() return A end }),
    kid "free",
  })
  for id in pairs(by_id "pid") do S.restart_child("top", id, b) end

  rebalance(0, "3 children moved in total", "top")
  test.equal(by_id "node_id", { near = A, fixed = A, chosen = A, free = b })
end)

test("the children of a template move", function()
  S.start { name = "top", node_selector = "round_robin", child_template = { behavior = "agent" } }
  for _ = 1, 4 do S.start_child("top", {}) end
  local b = test.start_node()
  rebalance(0, "2 children moved in total", "top")
  test.equal(counts(), { [A] = 2, [b] = 2 })
end)

test("a dry run names the moves, and makes none", function()
  start("round_robin", kids(4))
  test.start_node()
  local pids = by_id "pid"
  rebalance(0, "top  2 children would move from node-1 to node-2", "top", "--dry-run")
  test.equal(by_id "pid", pids)
end)

test("a bare rebalance moves no ordinary child, and names the supervisors that have selectors", function()
  start("round_robin", kids(4))
  S.start { name = "group", strategy = "one_for_all", node_selector = "hash", children = kids(2) }
  S.start { name = "plain", children = { kid "x", kid("y", { node_selector = "local" }) } }
  S.start_shared { name = "tree", strategy = "rest_for_one", node_selector = { node = A }, children = kids(2) }
  test.start_node()

  local pids = by_id "pid"
  test.equal(rebalance(0, "nothing moved"),
    "top  skipped: it is not shared; to move its children: dozor rebalance top\n"
      .. "group  skipped: it is one_for_all, so each move would also restart siblings; to move a child: dozor move CHILD NODE\n"
      .. "nothing moved\n")
  test.equal(by_id "pid", pids)
end)

for _, strategy in ipairs { "one_for_all", "rest_for_one" } do
  test(strategy .. " is refused, but a supervisor below it can be named", function()
    local pool = { node_selector = "round_robin", children = kids(4) }
    start(nil, { kid("pool", { supervisor = pool }), kid("client", { node_selector = "hash" }) }, strategy)
    local b, pids = test.start_node(), by_id "pid"

    expect_refusal("nothing was moved; top is " .. strategy, "top")
    rebalance(0, "top/pool  2 children moved", "top/pool")
    test.equal({ counts(pids.pool), by_id "pid" }, { { [A] = 2, [b] = 2 }, pids })
  end)
end

test("a temporary child stays, and so does every subtree above it, but not its siblings", function()
  local b = test.start_node()
  local is_back = false
  local function prefer_b() return is_back and b or A end
  dozor.selectors.register("prefer_b", prefer_b)

  local function movable(id, fields)
    fields = kid(id, fields)
    fields.node_selector = "prefer_b"
    return fields
  end
  local inner = { children = { movable("job", { restart = "temporary" }), movable "worker" } }
  start(nil, {
    movable("job", { restart = "temporary" }),
    movable("busy", { supervisor = { children = { kid("inner", { supervisor = inner }) } } }),
    movable("idle", { supervisor = { children = kids(2) } }),
    movable("batch", { restart = "temporary", supervisor = { children = { movable "step" } } }),
  })

  is_back = true
  rebalance(0, "2 children moved in total", "top")
  local pids = by_id "pid"
  test.equal(by_id "node_id", { job = A, busy = A, idle = b, batch = A })
  test.equal(by_id("node_id", by_id("pid", pids.busy).inner), { job = A, worker = b })
  test.equal(by_id("node_id", pids.batch), { step = A })
end)

test("a subtree stays if its restart would forget a child, or start a stopped one", function()
  start("round_robin", kids(4, function() return { supervisor = { children = { kid "leaf" } } } end))
  local b, pids = test.start_node(), by_id "pid"
  S.start_child(pids.c3, kid "added")
  S.stop_child(pids.c4, "leaf")

  rebalance(0, "top  2 subtrees skipped", "top")
  test.equal(by_id "node_id", { c1 = b, c2 = b, c3 = A, c4 = A })
end)

test("a pinned child stays, and the others make up for it", function()
  start("round_robin", kids(4, function(i) return i > 2 and { behavior = { init = function() return {} end } } or nil end))
  local b = test.start_node()
  rebalance(0, "2 children moved in total", "top")
  test.equal(by_id "node_id", { c1 = b, c2 = b, c3 = A, c4 = A })
end)

test("a child that is pinned to a drained node stays, and is no failure", function()
  local b = test.start_node()
  start({ node = b }, kids(1))
  command("drain", b)
  rebalance(0, "nothing moved", "top")
end)

test("a node that lacks the behaviour gets no child", function()
  dozor.behaviors.register("only_here", { init = function() return {} end })
  start("hash", kids(8, function() return { behavior = "only_here" } end))
  test.start_node()
  local pids = by_id "pid"
  rebalance(0, "nothing moved", "top")
  test.equal(by_id "pid", pids)
end)

test("a selector's error is reported", function()
  local is_broken = false
  start(function() return assert(not is_broken, "no opinion") and dozor.node() end, kids(2))
  is_broken = true
  test.expect_crash "no opinion"
  local output = rebalance(1, "top  2 children left on node-1", "top")
  assert(output:find "no opinion", output)
end)

test("children that fail to start return, each to its own node, and no further child stops", function()
  local b, c = test.start_node(), test.start_node()
  local target = A
  start(function() return target end, kids(12, function(i) return { behavior = "fussy", args = { i > 1 and c, dozor.self() } } end))
  for i = 1, 12, 2 do S.restart_child("top", "c" .. i, b) end
  repeat until not dozor.receive(100)

  -- The first child moves alone. The next wave has three children, from two nodes.
  local expected = by_id "node_id"
  expected.c1, target = c, c
  rebalance(1, "wrong node", "top")
  test.equal({ by_id "node_id", S.stats("top").children_by_status.running }, { expected, 12 })

  local starts = 0
  while dozor.receive(100) do starts = starts + 1 end
  test.equal(starts, 1 + 3 * 2)
end)

test("the error of a failed start is reported, although the siblings that stay are listed first", function()
  local b = "node-2@127.0.0.1:4002"
  start("round_robin", kids(6, function() return { behavior = "fussy", args = { b, dozor.self() } } end))
  test.equal(test.start_node(), b)
  rebalance(1, "wrong node", "top")
end)

test("the moves fail if their supervisor exits meanwhile", function()
  local top = start("round_robin", kids(6, function() return { behavior = "slow_to_stop" } end))
  test.start_node()

  dozor.spawn(function()
    dozor.sleep(500)
    dozor.kill(top)
  end)
  rebalance(1, "nothing moved", "top")
end)

test("a child that finishes before its turn is not reported as moved", function()
  start("round_robin", kids(3, function() return { behavior = "slow_to_stop", restart = "transient" } end))
  test.start_node()
  test.start_node()

  -- The first move takes a second. The other two children begin to exit meanwhile.
  local pids = by_id "pid"
  for _, pid in pairs(pids) do
    dozor.spawn(function()
      dozor.sleep(200)
      pcall(dozor.stop, pid, "normal")
    end)
  end

  rebalance(0, "1 child moved in total", "top")
  test.equal(#util.sorted_keys(by_id "pid"), 1)
end)

test("nothing moves while a node does not list its supervisors", function()
  start("round_robin", kids(4))
  dozor.spawn("slow_stats", { 100 }, { node = test.start_node() })
  local ok = pcall(command, "rebalance", "top")
  test.equal({ ok, counts() }, { false, { [A] = 4 } })
end)

test("a word that names no supervisor is refused", function()
  start("hash", kids(1))
  expect_refusal("there is no supervisor 'tpo'", "tpo")
  expect_refusal("top/c1 is not a running supervisor", "top/c1")
end)
