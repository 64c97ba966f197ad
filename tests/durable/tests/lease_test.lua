--- lease_test.lua - a node whose view of the leases is out of date. Run: dozor test tests/durable

local dozor = require "dozor"
local client = require "dozor.store.client"
local coordinator = require "dozor.routing.coordinator"
local lease = require "dozor.coordinator.lease"
local lease_driver = require "dozor.coordinator.lease_driver"
local peers = require "dozor.coordinator.peers"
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
  S.start_shared { name = "rooms", children = { { id = "x", behavior = "room", node_selector = "local_first" } } }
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

test("dozor why says that a child is paused while its node cannot renew the lease", function()
  local function why()
    local output = ""
    local function out(form, ...) output = output .. (... and form:format(...) or form) end
    require("dozor.commands.why").why { words = { "rooms/x" }, options = {}, out = out }
    return output
  end

  helper_of_child()
  assert(not why():find "lease", why())
  without_leases(function()
    test.eventually(function() return status_of(dozor.node()).lease.state ~= "valid" end)
    assert(why():find "running on .*\n  but %S+ cannot renew its lease", why())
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

test("a node without the store keeps its helpers when a node whose lease it has read leaves gracefully", function()
  local helper, c = helper_of_child(), test.start_node()
  wait_for_lease(c)
  dozor.sleep(2 * lease.RENEW_MS)
  without_leases(function()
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
  S.start_shared { name = "rooms", child_template = { behavior = "room" } }
  wait_for_lease(b)
  dozor.sleep(100) -- simulated time, in which the node's profile arrives
  for i = 1, 20 do S.ensure_child("rooms", "r" .. i) end
  test.equal(S.stats("rooms").children_by_node[b] > 0, true)
  local id = status_of(b).lease.id
  client.lease("leave", id)
  coordinator.call("lease_ended", { id = id })
  dozor.sleep(10)
  test.crash_node(b)
  dozor.sleep(100)
  test.equal(S.count_children("rooms").active, 20)
end)

test("a report of a lease's end is believed only by its holder, once it has lapsed", function()
  local helper = helper_of_child()
  local own, other = peers.me.lease, peers.list()[1].lease
  coordinator.call("lease_ended", { id = own })
  coordinator.call("lease_ended", { id = other })
  test.equal({ peers.me.lease, lease_driver.exists(other) }, { own, true })
  without_leases(function()
    test.eventually(function() return not peers.me.is_ready end)
    test.equal(dozor.alive(helper), true)
    coordinator.call("lease_ended", { id = own })
    test.equal(peers.me.lease, nil)
    test.eventually(function() return not dozor.alive(helper) end)
  end)
end)

test("a node without a lease waits for its new child, which the other nodes have not heard of", function()
  local b = test.start_node()
  local old = { id = "old", behavior = "room" }
  S.start_shared { name = "rooms", children = { old } }
  wait_for_lease(b)
  dozor.sleep(100) -- simulated time, in which the node's profile arrives
  local registration = peers.me.registrations.rooms
  registration.children.new = registration.children.old -- as if the announcement of a newer spec were still on its way
  local broadcast = peers.broadcast
  peers.broadcast = function() end
  local err
  without_leases(function()
    test.eventually(function() return not peers.me.is_ready end)
    err = select(2, pcall(dozor.call, dozor.address("rooms", "new"), {}, 2000))
    test.equal(dozor.call(dozor.address("rooms", "old"), {}).node, b)
  end)
  peers.broadcast = broadcast
  registration.children.new = nil
  test.equal(err.code, "timeout")
end)

local function move_tree(node) return coordinator.call("unit", { "restart", { name = "rooms", id = false, to = node } }) end

--- Starts a shared tree on a new node, and returns that node.
local function tree_elsewhere()
  local b = test.start_node()
  S.start_shared { name = "rooms", strategy = "one_for_all", children = { { id = "x", behavior = "room" } } }
  wait_for_lease(b)
  dozor.sleep(100) -- simulated time, in which the node's profile arrives
  move_tree(b)
  return b
end

test("a tree whose name another process has taken is reported as failing, and starts when the name is free", function()
  local b = tree_elsewhere()
  dozor.global.unregister "rooms"
  local squatter = dozor.spawn(dozor.sleep, { "infinity" }, { global = "rooms" })
  test.crash_node(b)
  local failure = test.eventually(function() return coordinator.call("failing")[1] end)
  test.equal({ failure.path, failure.cause.code, failure.cause.owner }, { "rooms", "name_taken", squatter })
  dozor.kill(squatter)
  test.eventually(function() return S.is_running "rooms" and not coordinator.call("failing")[1] end)
end)

test("a node that has lost a tree's record during the start finds the newer copy", function()
  local b = tree_elsewhere()
  local await_lost_leases = lease_driver.await_lost_leases
  without_leases(function(run_lease_operation)
    function lease_driver.await_lost_leases() -- called between the claim and the start
      lease_driver.await_lost_leases = await_lost_leases
      run_lease_operation("leave", coordinator.call("status").lease.id)
      test.eventually(function() return dozor.global.whereis "rooms" end)
    end
    move_tree(dozor.node())
    test.equal({ dozor.node_of(dozor.global.whereis "rooms"), coordinator.call "failing" }, { b, {} })
  end)
end)

test("a start that is passed on to another worker ends when the lease is lost, and the child starts again", function()
  local starts = 0
  dozor.behaviors.register("slow_to_start", {
    durable = true,
    init = function()
      starts = starts + 1
      if starts == 1 then dozor.sleep "infinity" end
      return {}
    end,
  })
  test.start_node()
  S.start_shared { name = "slow", child_template = { behavior = "slow_to_start", start_timeout_ms = "infinity" } }
  wait_for_lease(dozor.node())
  dozor.spawn(function() pcall(S.ensure_child, "slow", "a") end)
  test.eventually(function() return starts == 1 end)
  client.lease("leave", coordinator.call("status").lease.id)
  test.eventually(function() return dozor.whereis(dozor.address("slow", "a")) end, 20000)
  test.equal(starts, 2)
end)

test("a call with retry is sent again if its child is fenced while it handles a durable message", function()
  local calls, is_handling = 0, false
  dozor.behaviors.register("busy", {
    durable = true,
    init = function() return { n = 0 } end,
    handle_call = function(_, state)
      calls = calls + 1
      state.n = calls
      return calls == 1 and dozor.NOREPLY or "done"
    end,
    handle_cast = function()
      if is_handling then return end
      is_handling = true
      dozor.sleep "infinity"
    end,
  })
  test.start_node() -- so that the lease is renewed
  S.start_shared { name = "busy", child_template = { behavior = "busy" } }
  local address = dozor.address("busy", "x")
  dozor.spawn(function()
    test.eventually(function() return calls == 1 end)
    dozor.enqueue(address, "work")
    test.eventually(function() return is_handling end)
    client.lease("leave", status_of(dozor.node()).lease.id)
  end, {}, { link = true })
  test.equal(dozor.call(address, "ask", { retry = true, timeout_ms = 60000 }), "done")
end)

test("a lost node's count of moved children includes those that moved when its lease ended", function()
  local b = test.start_node()
  local children = {
    { id = "x", behavior = "room", node_selector = { node = dozor.node() } },
    { id = "by_hand", behavior = "room" },
  }
  S.start_shared { name = "rooms", children = children }
  wait_for_lease(b)
  S.restart_child("rooms", "x", b)
  S.restart_child("rooms", "by_hand", b)
  S.restart_child("rooms", "by_hand", dozor.node())
  client.lease("leave", status_of(b).lease.id)
  test.eventually(function()
    local pid = dozor.whereis(dozor.address("rooms", "x"))
    return pid and dozor.node_of(pid) == dozor.node()
  end)
  local moved_by = dozor.wall_ms()
  test.eventually(function() return dozor.wall_ms() > moved_by end) -- the loss must have a later timestamp
  test.crash_node(b)
  local lost_nodes = require("dozor.inspect.queries.node").lost_nodes
  test.eventually(function() return lost_nodes()[1] end)
  test.equal({ lost_nodes()[1].moved, lost_nodes()[1].moved_ms }, { 1, 0 })
end)
