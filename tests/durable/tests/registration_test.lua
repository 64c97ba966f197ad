--- registration_test.lua - what the nodes of a shared supervisor tell each other, and where they start its children.
--- Run: dozor test tests/durable

local dozor = require "dozor"
local client = require "dozor.store.client"
local peers = require "dozor.coordinator.peers"
local test = require "dozor.test"

local S = dozor.supervisor

local function rooms(count)
  local children = {}
  for i = 1, count do children[i] = { id = "r" .. i, behavior = "room" } end
  return children
end

local function on(node, ...)
  local result = dozor.call(dozor.spawn("agent", {}, { node = node }), { ... }, 60000)
  if not result[1] then error(result[2], 0) end
  return result[2]
end

test("only the first announcement of a supervisor lists its children", function()
  local b, broadcast, lists = test.start_node(), peers.broadcast, {}
  function peers.broadcast(operation, profile)
    local registration = operation == "profile" and profile.registrations.rooms
    if registration then table.insert(lists, registration.children or false) end
    return broadcast(operation, profile)
  end
  S.start_shared { name = "rooms", children = rooms(2) }
  peers.announce()
  peers.broadcast = broadcast
  test.equal(table.remove(lists, 1), { r1 = true, r2 = true })
  test.equal(#lists > 0, true)
  for _, list in ipairs(lists) do test.equal(list, false) end
  test.equal(peers.others[b].registrations.rooms.children, { r1 = true, r2 = true })
end)

test("a node that has missed the list of a peer's children asks for it", function()
  local b = test.start_node()
  S.start_shared { name = "rooms", children = rooms(2) }
  dozor.sleep(5000) -- simulated time, in which the greetings end
  peers.others[b].registrations.rooms = nil
  dozor.call({ name = "$coordinator", node = b }, { "drain", false }) -- makes an announcement
  local registration = test.eventually(function() return peers.others[b].registrations.rooms end)
  test.equal(registration.children, { r1 = true, r2 = true })
end)

test("a node without the supervisor can stop it, and a node that joins later starts it again", function()
  local b, spec = test.start_node(), { name = "rooms", children = rooms(2) }
  on(b, "supervisor.start_shared", spec)
  test.eventually(function() return S.is_running "rooms" end)
  S.stop "rooms"
  test.equal({ S.is_running "rooms", on(b, "supervisor.is_running", "rooms") }, { false, false })
  test.equal(type(client.call("find_request", "<stop>rooms", "token")), "string")
  on(test.start_node(), "supervisor.start_shared", spec)
  dozor.sleep(10000)
  test.equal(S.count_children("rooms").active, 2)
end)

local function root_of(name) return dozor.node_of(dozor.global.whereis(name)) end

test("the root of a tree starts on the node that the tree's selector names, or else the first child's", function()
  local b = test.start_node()
  for i = 1, 8 do
    local spec = { name = "line" .. i, strategy = "rest_for_one", children = rooms(2) }
    local owner = i % 2 == 0 and spec or spec.children[1]
    owner.node_selector = { node = b }
    test.equal(root_of(S.start_shared(spec)), b)
  end
end)

test("the root of a tree starts elsewhere if the selector's node has not started the supervisor", function()
  local b, c = test.start_node(), test.start_node()
  on(b, "supervisor.start_shared", { name = "line", strategy = "rest_for_one", node_selector = { node = c }, children = rooms(1) })
  test.equal({ dozor.call(dozor.address("line", "r1"), {}).node, root_of "line" }, { c, b })
end)

test("a tree that pauses between restarts has statistics and no children, on any node", function()
  local b = test.start_node()
  local spec = { name = "line", strategy = "one_for_all", restart_intensity = { max_restarts = 0 }, children = rooms(1) }
  on(b, "supervisor.start_shared", spec)
  dozor.kill(dozor.whereis(dozor.address("line", "r1")))
  dozor.sleep(100) -- simulated time, less than the pause
  test.equal(S.is_running "line", false)
  for _, stats in ipairs { S.stats "line", on(b, "supervisor.stats", "line") } do
    test.equal({ stats.id, stats.strategy, stats.total_restarts, stats.child_count }, { "line", "one_for_all", 1, 0 })
  end
  test.equal({ S.children "line", S.count_children("line").active, S.child("line", "r1") }, { {}, 0 })
end)

test("after init has failed on one node, hash chooses another", function()
  test.expect_crash "this machine lacks a file"
  local b, children, failed = test.start_node(), {}, 0
  for i = 1, 8 do children[i] = { id = "r" .. i, behavior = "picky", args = { b } } end
  S.start_shared { name = "listed", children = children }
  test.eventually(function() return S.stats("listed").children_by_node[dozor.node()] == 8 end, 5000)

  S.start_shared { name = "rooms", child_template = { behavior = "picky", args = { dozor.node() } } }
  dozor.sleep(1000) -- simulated time, in which the other node's profile arrives
  for i = 1, 8 do
    local room = dozor.address("rooms", "r" .. i)
    if not pcall(dozor.call, room, "node") then failed = failed + 1 end
    test.equal(dozor.call(room, "node"), b)
  end
  test.equal(failed > 0, true)
end)

test("after init has failed on one node, least_loaded chooses another", function()
  test.expect_crash "this machine lacks a file"
  local b = test.start_node()
  for _ = 1, 100 do dozor.spawn(dozor.sleep, { 60000 }) end -- so that the other node is the least loaded
  S.start_shared { name = "rooms", node_selector = "least_loaded", child_template = { behavior = "picky", args = { b } } }
  dozor.sleep(1000) -- simulated time, in which the other node's profile arrives
  local room = dozor.address("rooms", "r")
  test.equal(pcall(dozor.call, room, "node"), false)
  test.equal(dozor.call(room, "node"), dozor.node())
end)

test("a request that times out because no node has a lease says so", function()
  on(test.start_node(), "supervisor.start_shared", { name = "other", children = {} }) -- so that leases need renewals
  require("dozor.routing.shared_supervisor").start_shared { name = "rooms", child_template = { behavior = "room" } } -- only here
  dozor.sleep(1000) -- simulated time, in which the nodes meet
  local lease = client.lease
  client.lease = function() return nil, "cut off by the test" end
  test.eventually(function() return not peers.me.is_ready end)
  local _, err = pcall(S.ensure_child, "rooms", "a")
  client.lease = lease
  test.equal({ err.code, err.message:match "valid lease" }, { "timeout", "valid lease" })
end)
