--- capacity.lua - the commands on nodes that have little room, under both kinds of supervisor.
--- tests/integration/weights.sh tests the reload, which needs a config.

local cluster = require "cluster"
local dozor = require "dozor"
local test = require "dozor.test"

local S, command = dozor.supervisor, cluster.command
local B, C = cluster.B, cluster.C

local function expect(result, is_ok, ...)
  assert(result.ok == is_ok, result.text)
  for _, pattern in ipairs { ... } do
    assert(result.text:find(pattern), ("%q is not in: %s"):format(pattern, result.text))
  end
end

local function load_of(node) return (select(2, cluster.on(node, "load"))) end

local function await_loads(on_b, on_c)
  cluster.wait_until(function() return load_of(B) == on_b and load_of(C) == on_c end)
end

local function count(status) return #S.children("top", { status = status }) end

local function pids()
  local by_id = {}
  for _, child in ipairs(S.children "top") do
    by_id[child.id] = child.pid
  end
  return by_id
end

--- Returns how many children have another process than in `before`.
local function count_replaced(before)
  local now, replaced = pids(), 0
  for id, pid in pairs(before) do
    if now[id] ~= pid then replaced = replaced + 1 end
  end
  return replaced
end

--- Leaves out the problems about nodes, which remember the earlier tests.
local function problems()
  local lines = {}
  for _, problem in ipairs(command("status").json.problems) do
    if not problem.code:find "^node_" then table.insert(lines, problem.code .. ": " .. problem.cause) end
  end
  return lines
end

for _, kind in ipairs { "start", "start_shared" } do
  --- Starts children c1, c2 and so on with these weights on node B alone, and then starts node C. With
  --- `is_nested`, each child is a subtree without a weight, whose only child has the weight.
  local function start(by, weights, capacity_of_b, capacity_of_c, running, is_nested)
    local children = {}
    for i, weight in ipairs(weights) do
      children[i] = { id = "c" .. i, behavior = "cache", weight = weight }
      if is_nested then children[i] = { id = "c" .. i, supervisor = { children = { children[i] } } } end
    end

    cluster.start(B, capacity_of_b)
    S[kind] { name = "top", node_selector = { where = { role = "work" }, by = by }, children = children }
    cluster.wait_until(function() return count "running" == running end)
    cluster.start(C, capacity_of_c)
    dozor.sleep(2000)
  end

  test(kind .. ": a drain moves what fits, and never stops the rest", function()
    start("hash", { 5, 5, 5, 5, 5, 5 }, 30, 12, 6)
    local before = pids()
    expect(command("drain", "node-2"), false, "2 children moved off", "4 children left running: no [%a ]*room")
    test.equal({ count_replaced(before), count "running", load_of(B), load_of(C) }, { 2, 6, 20, 10 })
  end)

  test(kind .. ": a subtree moves only to a node with room for its children", function()
    start("hash", { 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3 }, 40, 7, 12, true)
    local before = pids()
    expect(command("rebalance", "top"), true)
    test.equal({ count_replaced(before), load_of(B), load_of(C) }, { 2, 30, 6 })

    for _, child in ipairs(S.children "top") do
      if child.node_id == B then
        expect(command("move", "top/" .. child.id, "node-3"), false, "no room for the weight 3")
      end
    end
    expect(command("drain", "node-2"), false, "10 children left running: no [%a ]*room")
    test.equal({ count_replaced(before), load_of(B), load_of(C) }, { 2, 30, 6 })
  end)

  test(kind .. ": a move to a full node is refused, and the child keeps its process", function()
    start("hash", { 5, 2 }, 30, 4, 2)
    local before = pids()
    expect(command("move", "top/c1", "node-3"), false, "no room for the weight 5: node%-3%S* carries 0 of 4")
    test.equal(count_replaced(before), 0)

    expect(command("move", "top/c2", "node-3"), true)
    await_loads(5, 2)
  end)

  test(kind .. ": a rebalance fills the nodes equally, and its dry run keeps no room", function()
    start("least_loaded", { 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2 }, 40, 20, 12)
    local before = pids()
    expect(command("rebalance", "top", "--dry-run"), true, "4 children would move")
    await_loads(24, 0)
    test.equal(count_replaced(before), 0)

    dozor.sleep(2000) -- the next heartbeats correct the estimates
    expect(command("rebalance", "top"), true, "4 children moved")
    await_loads(16, 8)
    dozor.sleep(2000)
    expect(command("rebalance", "top"), true, "nothing moved")
  end)

  test(kind .. ": a rebalance sends a node no more children than it has room for", function()
    start("hash", { 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3 }, 40, 7, 12)
    local before = pids()
    expect(command("rebalance", "top"), true)
    test.equal({ count_replaced(before), count "running", load_of(C) }, { 2, 12, 6 })
  end)

  test(kind .. ": status has one line for all pending children, and why names the reason", function()
    start("hash", { 4, 4, 4, 4, 4, 4, 4, 4 }, 9, 5, 2)
    await_loads(8, 4)
    cluster.wait_until(function() return count "pending" == 5 end)
    test.equal(problems(), { "capacity_short: no room for 5 pending children; the missing capacity is 20" })

    local pending = S.children("top", { status = "pending" })[1]
    expect(command("why", "top/" .. pending.id), true, "pending", "last attempt: no room for the weight 4: node")
  end)
end
