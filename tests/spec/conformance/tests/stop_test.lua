--- stop_test.lua - supervisor.stop while a node is away. tests/sim/lua/swarm.lua does the same with freezes and partitions.

local dozor, test, H = require "dozor", require "dozor.test", require "harness"
local client = require "dozor.store.client"
local coordinator = require "dozor.routing.coordinator"
local supervisor, equal = dozor.supervisor, test.equal

local function spec_of(strategy)
  local children = {}
  for i = 1, 3 do children[i] = { id = "c" .. i, behavior = "journal" } end -- `step` would need this node
  return { name = "sup", strategy = strategy, node_selector = "round_robin", children = children }
end

--- Cuts this node off from its peers and its lease, while the second node stops the supervisor.
local function miss_stop(nodes)
  local lease = client.lease
  dozor.spawn("stopper", { 6000 }, { node = nodes[2], name = "stopper" })
  client.lease = function() return nil, "cut off by the test" end
  local ok, err = pcall(function()
    dozor.cluster.stop()
    H.settle()
    dozor.cluster.start { node_name = "node-1", host = "127.0.0.1", port = 4001, seeds = { nodes[2] } }
    equal(dozor.call({ name = "stopper", node = nodes[2] }, "has stopped?"), true)
  end)
  client.lease = lease
  if not ok then error(err, 0) end
end

for _, strategy in ipairs { "one_for_one", "rest_for_one" } do
  H.both(("a node that was away during a stop starts no child (%s)"):format(strategy), function(start, is_shared)
    local nodes = H.three_nodes()
    if is_shared then start(spec_of(strategy)) else dozor.spawn("starter", { spec_of(strategy) }, { node = nodes[2] }) end
    equal(H.spread(nodes), { 1, 1, 1 })
    miss_stop(nodes)
    local starts = #H.events "child_started"
    H.settle()
    equal({ supervisor.is_running "sup", #H.events "child_started" }, { false, starts })
    test.raises("supervisor_not_found", dozor.call, dozor.address("sup", "c1"), "take")

    start(spec_of(strategy))
    H.settle()
    equal(supervisor.count_children("sup").active, 3)
  end)

  test(("a stop that a node has missed does not end its later start_shared (%s)"):format(strategy), function()
    local nodes = H.three_nodes()
    supervisor.start_shared(spec_of(strategy))
    miss_stop(nodes)
    supervisor.start_shared(spec_of(strategy))
    H.settle()
    equal({ supervisor.count_children("sup").active, coordinator.call("is_registered", "sup") }, { 3, true })
  end)

  test(("a missed stop does not end a later start_shared that cannot reach the store (%s)"):format(strategy), function()
    local nodes = H.three_nodes()
    supervisor.start_shared(spec_of(strategy))
    miss_stop(nodes)
    local try = client.try
    client.try = function() return nil, { code = "store_unavailable" } end
    local ok, err = pcall(supervisor.start_shared, spec_of(strategy))
    client.try = try
    assert(ok, err)
    H.settle()
    equal({ supervisor.count_children("sup").active, coordinator.call("is_registered", "sup") }, { 3, true })
  end)
end

test("a node that has left the cluster stops a shared supervisor only for itself", function()
  local nodes = H.three_nodes()
  supervisor.start_shared(spec_of "one_for_one")
  dozor.cluster.stop()
  supervisor.stop "sup"
  equal(supervisor.is_running "sup", false)

  dozor.cluster.start { node_name = "node-1", host = "127.0.0.1", port = 4001, seeds = { nodes[2] } }
  test.eventually(function() return supervisor.is_running "sup" and supervisor.count_children("sup").active == 3 end)
  equal({ H.spread(nodes)[1], client.call("find_request", "<stop>sup", "token") }, { 0, false })
end)

test("an ordinary supervisor can take the name of a shared one whose nodes are all lost", function()
  local nodes = H.three_nodes()
  supervisor.start_shared(spec_of "one_for_one")
  dozor.cluster.stop()
  supervisor.stop "sup"
  dozor.cluster.start { node_name = "node-1", host = "127.0.0.1", port = 4001, seeds = { nodes[2] } }
  test.eventually(function() return supervisor.is_running "sup" end)
  test.crash_node(nodes[2])
  test.crash_node(nodes[3])

  supervisor.start { name = "sup", children = { { id = "c1", behavior = "journal" } } }
  dozor.call(dozor.address("sup", "c1"), "take")
end)
