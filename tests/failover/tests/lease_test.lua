--- lease_test.lua - a node whose view of the leases is out of date. Run: dozor test tests/failover

local dozor = require "dozor"
local client = require "dozor.store.client"
local coordinator = require "dozor.failover.coordinator"
local lease = require "dozor.failover.lease"
local lease_driver = require "dozor.failover.lease_driver"
local test = require "dozor.test"

local S = dozor.supervisor

local function status_of(node) return dozor.call({ name = coordinator.NAME, node = node }, { "status" }) end

local function wait_for_lease(node)
  test.eventually(function()
    local ok, status = pcall(status_of, node)
    return ok and status.lease.state == "valid"
  end)
end

--- Runs `fn` while this node's lease operations fail. It gets the function that still reaches the store.
local function without_leases(fn)
  local working = client.lease
  client.lease = function() return nil, "cut off by the test" end
  local ok, err = pcall(fn, working)
  client.lease = working
  if not ok then error(err, 0) end
end

--- Starts a child on this node, whose lease is not exclusive, and returns a helper that is linked to the child.
local function helper_of_child()
  local b = test.start_node()
  S.ensure { name = "rooms", children = { { id = "x", behavior = "room", node_selector = "local_first" } } }
  wait_for_lease(b)
  local child = S.restart_child("rooms", "x", dozor.node())
  dozor.sleep(2 * lease.RENEW_MS)
  return dozor.spawn(function()
    dozor.link(child)
    dozor.sleep "infinity"
  end)
end

test("a node without the store stops its helpers when it loses a node whose lease it has never read", function()
  local helper = helper_of_child()
  without_leases(function()
    local began, c = dozor.now(), test.start_node()
    wait_for_lease(c)
    test.crash_node(c)
    test.eventually(function() return not dozor.alive(helper) end)
    test.equal(dozor.now() - began < lease.EXPIRE_MS + 500, true)
  end)
end)

test("a node without the store keeps its helpers while nodes join and leave gracefully", function()
  local helper = helper_of_child()
  without_leases(function()
    local c = test.start_node()
    wait_for_lease(c)
    dozor.cast(dozor.spawn("agent", {}, { node = c }), { "shutdown", 0 })
    test.eventually(function() return dozor.cluster.node(c).status == "down" end)
    dozor.sleep(2 * lease.EXPIRE_MS)
    test.equal(dozor.alive(helper), true)
  end)
end)

test("a node without the store keeps its helpers if the leases have shown that a lost node has none", function()
  local helper, c = helper_of_child(), test.start_node()
  wait_for_lease(c)
  test.crash_node(c)
  dozor.sleep(2 * lease.EXPIRE_MS)
  without_leases(function()
    dozor.sleep(2 * lease.EXPIRE_MS)
    test.equal(dozor.alive(helper), true)
  end)
end)

test("the children of a dead node start at once, even if its lease ends before its connection does", function()
  local b = test.start_node()
  S.ensure { name = "rooms", child_template = { behavior = "room" } }
  wait_for_lease(b)
  dozor.sleep(100) -- simulated time, in which the node's profile arrives
  for i = 1, 20 do S.ensure_child("rooms", "r" .. i) end
  test.equal(S.stats("rooms").children_by_node[b] > 0, true)
  local id = status_of(b).lease.id
  client.lease("leave", id)
  coordinator.call("lease_ended", id)
  dozor.sleep(10)
  test.crash_node(b)
  dozor.sleep(100)
  test.equal(S.count_children("rooms").active, 20)
end)

