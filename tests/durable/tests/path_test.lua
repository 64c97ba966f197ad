--- path_test.lua - the addresses of nested children.

local core = require "dozor.core"
local dozor = require "dozor"
local test = require "dozor.test"

local S = dozor.supervisor

local function member(id) return { id = id, behavior = "member" } end

-- The world stops first, so its supervisors live on without it for a while.
local ZONE = { children = { member "a/%2F", member "world" } }
local ROOM = { children = { member "chat", { id = "zone", supervisor = ZONE } } }
local ROOMS = { { id = "r", supervisor = ROOM } }

local function address(...) return dozor.address("rooms", "r", ...) end

local WORLD = address("zone", "world")

local function wait_for_world() test.eventually(function() return dozor.whereis(WORLD) end) end

--- Casts and calls to `dest` while `operation` runs, and checks that each cast is handled once, in order.
local function under_traffic(dest, operation)
  local me, is_done, sent = dozor.self(), false, 0
  local before = dozor.call(dest, {})
  local caller = dozor.spawn(function()
    while not is_done do
      dozor.call(dest, {})
      dozor.sleep(7)
    end
  end)
  dozor.spawn(function()
    operation()
    is_done = true
  end)
  while dozor.info(caller) do
    sent = sent + 1
    dozor.cast(dest, { to = me, n = sent })
    dozor.sleep(1)
  end
  assert(dozor.call(dest, {}) ~= before, "the operation must replace the process")
  for n = 1, sent do test.equal(dozor.receive(1000), n) end
end

local function test_kind(kind, start)
  test(kind .. ": forget_child raises below the child, which keeps running", function()
    start()
    wait_for_world()
    local world = dozor.whereis(WORLD)
    test.equal(dozor.call(WORLD, { forget = "r" }).code, "cannot_wait")
    test.equal(dozor.call(WORLD, {}), world)
  end)

  test(kind .. ": messages wait in order while the child or any ancestor restarts or moves", function()
    local nodes = { test.start_node(), test.start_node() }
    start()
    wait_for_world()
    under_traffic(WORLD, function() S.restart_child(dozor.whereis(address "zone"), "world") end)
    under_traffic(WORLD, function() S.restart_child(dozor.whereis(address()), "zone") end)
    for _, node in ipairs(nodes) do
      under_traffic(WORLD, function() S.restart_child("rooms", "r", node) end)
    end
  end)

  test(kind .. ": an unknown or stopped child fails at once, and is named", function()
    start()
    test.equal(dozor.call(address("zone", "a/%2F"), {}), S.child(dozor.whereis(address "zone"), "a/%2F").pid)
    local function fails(dest, code, text)
      test.raises(code, dozor.call, dest, {}, 50)
      test.raises(text, dozor.call, dest, {}, 50)
      test.equal(dozor.whereis(dest), nil)
    end
    fails(address("nobody", "world"), "child_not_found", "rooms/r/nobody does not exist")
    fails(address("chat", "world"), "child_not_found", "its parent is not a supervisor")
    S.stop_child(dozor.whereis(address "zone"), "world")
    fails(WORLD, "noproc", "rooms/r/zone/world is stopped")
    S.stop_child("rooms", "r")
    fails(WORLD, "noproc", "rooms/r is stopped")
  end)
end

test_kind("ordinary", function() S.start { name = "rooms", children = ROOMS } end)
test_kind("shared", function() S.start_shared { name = "rooms", children = ROOMS } end)
test_kind("shared tree", function() S.start_shared { name = "rooms", strategy = "one_for_all", children = ROOMS } end)

test("only the first id starts a child on demand", function()
  S.start_shared { name = "rooms", child_template = { supervisor = { child_template = { behavior = "member" } } } }
  test.equal(dozor.whereis(address "ann"), nil)
  test.equal(dozor.whereis(address()), nil)
  test.raises("child_not_found", dozor.call, address "ann", {})
  test.equal(S.count_children(dozor.whereis(address())).active, 0)
end)

local function call_by_command(path)
  local function ignore() end
  local client = { command = "call", words = { path, "{}" }, options = {}, audit = ignore, out = ignore, err = ignore }
  return pcall(require("dozor.commands.call").call, client)
end

test("dozor call starts a subtree on demand, but not a stopped one", function()
  S.start_shared { name = "rooms", child_template = { supervisor = ROOM } }
  test.equal({ call_by_command "rooms/r/zone/world" }, { true, 0 })
  S.stop_child("rooms", "r")
  test.equal({ call_by_command "rooms/r/chat", dozor.whereis(address()) }, { false })
end)

test("dozor call does not start a process for a path below it", function()
  S.start_shared { name = "rooms", child_template = { behavior = "member" } }
  test.equal({ call_by_command "rooms/r/chat", dozor.whereis(address()) }, { false })
end)

test("a member can call another one while a move waits for it", function()
  local node = test.start_node()
  S.start_shared { name = "rooms", children = ROOMS }
  wait_for_world()
  S.restart_child("rooms", "r", dozor.node())
  local world = dozor.whereis(WORLD)
  local mover = dozor.spawn(function()
    dozor.receive() -- the member has begun to handle the call
    S.restart_child("rooms", "r", node)
  end)
  test.equal(dozor.call(address "chat", { ask = WORLD, after_ms = 200, notify = mover }), world)
end)

test("a path leads to the new subtree after the loss of its node", function()
  local node = test.start_node()
  S.start_shared { name = "rooms", children = ROOMS }
  wait_for_world()
  S.restart_child("rooms", "r", node)
  local before = dozor.call(WORLD, {})
  test.crash_node(node)
  assert(dozor.call(WORLD, {}, { retry = true, timeout_ms = 60000 }) ~= before)
end)

test("an invalid path is refused", function()
  test.raises("argument #4", address, "zone", nil)
  test.raises("argument #3", address, "")
  test.raises("the limit is 1535", address, ("/"):rep(255), ("/"):rep(255))
  for _, forged in ipairs { "<@a/b/>", "<@a//c>", "<@a/b/50%>", "<@a/b/cd" } do
    test.raises("bad_argument", dozor.call, forged, {})
  end
end)

test("durable messages and references refuse a path", function()
  test.raises("not of a nested one", dozor.enqueue, WORLD, {})
  test.raises("nested child", dozor.ref, "rooms", "r", "chat")
  test.raises("nested child", dozor.queue, "rooms", "r", "chat")
end)

for _, kind in ipairs { "direct", "nested" } do
  local child = kind == "direct" and member "r" or { id = "r", supervisor = { children = { member "world" } } }
  local dest = kind == "direct" and address() or address "world"

  test("a node that leaves returns the casts on their way to a " .. kind .. " child", function()
    S.start { name = "rooms", children = { child } }
    local node = test.start_node()
    S.restart_child("rooms", "r", node)
    under_traffic(dest, function()
      dozor.cast(dest, { stops_node = true })
      test.eventually(function() return (dozor.cluster.node(node) or { status = "down" }).status == "down" end)
    end)
  end)
end

for _, operation in ipairs { "drain", "rebalance" } do
  test(("a %s leaves a temporary subtree that a message has started"):format(operation), function()
    S.start_shared { name = "rooms", child_template = { supervisor = ROOM, restart = "temporary" } }
    local function chats()
      local pids = {}
      for i = 1, 8 do pids[i] = dozor.call(dozor.address("rooms", "r" .. i, "chat"), {}) end
      return pids
    end
    local before, node = chats(), test.start_node()
    S.restart_child("rooms", "r1", node) -- a request that names the child still moves it
    before[1] = chats()[1]
    test.equal(dozor.node_of(before[1]), node)

    local coordinator = require "dozor.routing.coordinator"
    coordinator.call(operation, {})
    local after = chats()
    coordinator.call("drain", false)
    test.equal(after, before)
  end)
end

test("forget_child deletes all of a subtree's state, although calls keep starting it", function()
  dozor.behaviors.register("note", {
    durable = true,
    init = function() return { is_set = false } end,
    handle_call = function(sets, state)
      state.is_set = state.is_set or sets
      return state.is_set
    end,
    terminate = function() dozor.sleep(100) end, -- so that a call is waiting when the subtree has stopped
  })
  local notes = { children = { { id = "a", behavior = "note" }, { id = "b", behavior = "note" } } }
  S.start_shared { name = "rooms", child_template = { supervisor = notes } }
  local function call_both(sets) return { dozor.call(address "a", sets), dozor.call(address "b", sets) } end
  dozor.spawn(function()
    while true do
      pcall(dozor.call, address "a", false)
      dozor.sleep(1)
    end
  end)

  local lobby = dozor.spawn("member", {}, { node = test.start_node() })
  for _ = 1, 20 do
    call_both(true)
    test.equal(dozor.call(lobby, { forget = "r" }), 0)
    test.equal(call_both(false), { false, false })
  end
end)

dozor.behaviors.register("tally", {
  durable = true,
  init = function() return { count = 0 } end,
  handle_call = function(_, state)
    state.count = state.count + 1
    return state.count
  end,
})

for _, kind in ipairs { "ordinary", "shared", "shared tree" } do
  local function is_saved() return require("dozor.routing.coordinator").call("peek", "rooms/r/tally") end
  local function start_with_state()
    local room = { children = { { id = "tally", behavior = "tally" }, member "chat", member "world" } }
    local start = kind == "ordinary" and S.start or S.start_shared
    start { name = "rooms", strategy = kind == "shared tree" and "one_for_all" or nil, children = { { id = "r", supervisor = room } } }
    test.equal(dozor.call(address "tally", {}), 1)
    assert(is_saved())
  end

  test(kind .. ": forget_child deletes the state, although the stop ends its caller", function()
    start_with_state()
    dozor.monitor(dozor.call(address "world", { helper_forgets = "r" }))
    test.equal(dozor.receive(5000).reason, "shutdown")
    test.eventually(function() return not is_saved() end)
  end)

  test(kind .. ": forget_child repeats a deletion that the store has refused", function()
    start_with_state()
    local claims = require "dozor.coordinator.claims"
    local erase = claims.erase
    function claims.erase(claim)
      claims.erase, claim.token = erase, claim.token - 1
      return erase(claim)
    end

    S.forget_child("rooms", "r")
    assert(claims.erase == erase, "no deletion had an outdated token")
    assert(not is_saved(), "the state is still saved")
  end)
end

test("forget_child raises in the init of a sibling, for which the supervisor is waiting", function()
  local forgetter = {
    init = function() return { failure = select(2, pcall(dozor.supervisor.forget_child, "rooms", "r")) } end,
    handle_call = function(_, state) return state.failure end,
  }
  S.start { name = "rooms", children = { { id = "r", behavior = "tally" } } }
  test.equal(dozor.call(address(), {}), 1)
  test.equal(dozor.call(S.start_child("rooms", { id = "f", behavior = forgetter }), {}).code, "cannot_wait")
  test.equal(dozor.call(address(), {}), 2)
end)

local PLAYER = { id = "player", behavior = "player" }
for kind, template in pairs { child = { behavior = "player" }, subtree = { supervisor = { children = { PLAYER } } } } do
  test(("a %s that starts while its supervisor is being removed gets its last turn"):format(kind), function()
    local function player(id) return kind == "child" and dozor.address("rooms", id) or dozor.address("rooms", id, "player") end
    local function play_all()
      local counts = {}
      for i = 1, 6 do counts[i] = dozor.call(player("late" .. i), 0) end
      return counts
    end
    test.start_node()
    S.start_shared { name = "rooms", child_template = template }

    -- A slow call holds up the handover on one node, while the other has finished its own.
    dozor.spawn(function() dozor.call(player "slow", 4000) end)
    dozor.sleep(500)
    dozor.spawn(function() require("dozor.routing.shared_update").remove "rooms" end, {}, { monitor = true })
    dozor.sleep(500)
    test.equal(play_all(), { 1, 1, 1, 1, 1, 1 })
    test.equal(dozor.receive(10000).reason, "normal")

    S.start_shared { name = "rooms", child_template = template }
    test.equal({ play_all(), dozor.call(player "slow", 0) }, { { 2, 2, 2, 2, 2, 2 }, 2 })
  end)
end

--- Stops the node of `player` with only a fraction of the usual time for moves. Waits until the player runs on
--- another node, and returns the log, and when the stop began.
local function stop_in_haste(player, fraction)
  local node = dozor.node_of(dozor.whereis(player))
  local worker = dozor.info(require("dozor.routing.coordinator").pid(node)).worker
  local neighbour
  test.eventually(function() -- each worker has its own copy of the module that the member changes
    neighbour = dozor.spawn("member", {}, { node = node })
    return dozor.info(neighbour).worker == worker
  end)

  local began = dozor.now()
  core.sim_logged() -- discards the earlier lines
  dozor.cast(neighbour, { stops_node = true, wait_fraction = fraction })
  test.eventually(function()
    local _, pid = pcall(dozor.whereis, player)
    return type(pid) == "string" and dozor.node_of(pid) ~= node
  end, 30000)
  return core.sim_logged() or "", began
end

--- Starts the shared supervisor "rooms", and moves its only child "r" to a new node.
local function start_elsewhere(child)
  local node = test.start_node()
  child.id = "r"
  S.start_shared { name = "rooms", children = { child } }
  S.restart_child("rooms", "r", node)
end

for _, kind in ipairs { "child", "subtree" } do
  for _, restart in ipairs { "permanent", "transient" } do
    test(("a %s %s that a stopping node has no time to move saves its state, and starts again"):format(restart, kind), function()
      local child = kind == "child" and { behavior = "player" } or { supervisor = { children = { PLAYER } } }
      local player = kind == "child" and address() or address "player"
      child.restart = restart
      start_elsewhere(child)
      test.equal(dozor.call(player, 0), 1)

      local me, reasons = dozor.self(), {}
      dozor.on_event(function(event) reasons[event.reason] = true end, { types = { "child_migrated" }, cluster = true })
      dozor.spawn(function() dozor.send(me, dozor.call(player, 2000)) end) -- is still being handled at the stop
      assert(stop_in_haste(player, 0):find "time is short.*drain the node first")
      test.equal({ dozor.receive(1000), dozor.call(player, 0) }, { 2, 3 })
      assert(not reasons.shutdown, "a move has begun after the deadline")
    end)
  end
end

for _, kind in ipairs { "subtree", "shared tree" } do
  test(("the log names what a %s forgets and repeats if its node has no time to move it"):format(kind), function()
    local room = { children = { PLAYER, { id = "job", behavior = "member", restart = "temporary" } } }
    if kind == "subtree" then
      start_elsewhere { supervisor = room }
    else
      local spec = { name = "rooms", strategy = "one_for_all", children = { { id = "r", supervisor = room } } }
      spec.node_selector = { where = { role = "game" } }
      for _ = 1, 2 do test.start_node { attributes = { role = "game" } } end
      S.start_shared(spec)
    end
    test.equal(dozor.call(address "player", 0), 1)
    S.start_child(dozor.whereis(address()), member "guest")

    local log = stop_in_haste(address "player", 0)
    assert(log:find "time is short", log)
    assert(log:find "added at run time children=rooms/r/guest", log)
    assert(log:find "temporary children again children=rooms/r/job", log)
    test.equal(dozor.call(address "player", 0), 2)
  end)
end

local SHORT_FRACTION = 0.002 -- gives the moves 40 ms, which is the reserve of 200 processes

local function crowd(size)
  local children = {}
  for i = 1, size do children[i] = { id = "p" .. i, behavior = "player" } end
  return { children = children }
end

for _, size in ipairs { 5, 500 } do
  test(("a stopping node reserves time for each of a subtree's %d children"):format(size), function()
    start_elsewhere { supervisor = crowd(size) }
    for i = 1, size do test.equal(dozor.call(address("p" .. i), 0), 1) end

    local log = stop_in_haste(address "p1", SHORT_FRACTION)
    test.equal(log:match "processes_left=(%d+)", size == 500 and "501" or nil)
    for i = 1, size do test.equal(dozor.call(address("p" .. i), 0), 2) end
  end)
end

for _, case in ipairs {
  { "whose before_move defers", { behavior = "player", args = { "defers" } } },
  { "with brutal_kill", { behavior = "player", shutdown_timeout_ms = "brutal_kill" } },
} do
  test(("a child %s saves its state, although its node has no time to move it"):format(case[1]), function()
    start_elsewhere(case[2])
    test.equal(dozor.call(address(), 0), 1)
    assert(stop_in_haste(address(), 0):find "time is short")
    test.equal(dozor.call(address(), 0), 2)
  end)
end

test("a child that is busy until the deadline still moves, if its node has few others", function()
  start_elsewhere { behavior = "player" }
  dozor.spawn(function() pcall(dozor.call, address(), "never", "infinity") end)

  local log = stop_in_haste(address(), 0.1)
  assert(log:find "still busy" and not log:find "time is short", log)
end)

test("busy children do not use up the time that a stopping node has reserved", function()
  local game = { role = "game" }
  local spec = crowd(2100)
  spec.name, spec.node_selector = "rooms", { where = game }
  test.start_node { attributes = game }
  S.start_shared(spec)
  local stopped_at
  for i = 1, #spec.children do
    local player = dozor.address("rooms", "p" .. i)
    dozor.call(player, 0)
    dozor.spawn(function()
      pcall(dozor.call, player, "never", "infinity")
      stopped_at = dozor.now()
    end)
  end
  test.start_node { attributes = game }

  -- The moves get 400 simulated ms. The child p999 is the last one in the order of their paths.
  local _, began = stop_in_haste(dozor.address("rooms", "p999"), 0.02)
  local took_ms = stopped_at - began
  assert(took_ms < 400, ("the children have stopped after %d ms"):format(took_ms))
  for i = 1, #spec.children do test.equal(dozor.call(dozor.address("rooms", "p" .. i), 0), 2) end
end)

test("messages wait in order for a subtree that its node has no time to move", function()
  start_elsewhere { supervisor = ROOM }
  under_traffic(WORLD, function() assert(stop_in_haste(WORLD, 0):find "time is short") end)
end)

test("an idle timeout for subtrees gets one warning", function()
  core.sim_logged()
  S.start_shared { name = "rooms", idle_timeout_ms = 1000, child_template = { supervisor = ROOM } }
  local _, count = core.sim_logged():gsub("idle_timeout_ms has no effect", "")
  test.equal(count, 1)
end)
