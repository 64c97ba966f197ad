--- return.lua - nodes that return with a new incarnation, and children that have no node in the meantime.

local dozor = require "dozor"
local specs = require "harness.specs"

--- Returns the sequence of "down" and "up" events that `node` has received about the node `id`.
local function heard(node, id)
  return node:run([[
    local id, list = ..., {}
    for _, event in ipairs(events) do
      if event.node_id == id and (event.type == "node_up" or event.type == "node_down") then
        list[#list + 1] = event.type:sub(6)
      end
    end
    return table.concat(list, " ") ]], id)
end

local function restarts_at_once(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  specs.start(a, specs.tree(9))
  local before = w:settled(specs.labels(9))
  local old = a:run("return dozor.cluster.node(...).incarnation", c.id)
  c:kill()
  c:start()
  w:meshed { a, b, c }
  local after = w:settled(specs.labels(9))
  for id, found in pairs(after) do
    if before[id].node ~= "c" then w:equal(found.pid, before[id].pid, id .. " kept its process") end
    if before[id].node == "c" then w:ok(found.pid ~= before[id].pid, id .. " is a new process") end
  end
  for _, node in ipairs { a, b } do
    w:equal(heard(node, c.id), "up down up", node.name .. " heard of c")
    local ups = node:events("node_up")
    w:ok(ups[#ups].incarnation > old, "a new incarnation")
    w:equal(ups[#ups].reason, "joined")
  end
  local gone = before.c3.pid
  w:equal(a:run("return dozor.alive(...)", gone), false)
  w:equal(a:raises("noproc", "return dozor.call(..., 'get', 2000)", gone).code, "noproc")
  w:equal(a:run("local ref = dozor.monitor(...) return dozor.receive(2000, function(m) return m.ref == ref end).reason", gone), "noproc")
  a:run("dozor.send(..., 'x') dozor.cast(..., 'inc')", gone)
  w:equal(a:run("return dozor.supervisor.stats(S.sup)").child_count, 9)
end

--- Pids stay valid across cluster.stop and the next cluster.start, both on earlier peers and on nodes that joined later.
local function back_under_another_name(w)
  local a, c = w:cluster { "a", "c" }
  c:run("S.p = dozor.spawn('probe', { 'p' }, { global = 'p' })")
  a:run("S.p = dozor.global.whereis 'p'")
  c.config.node_name, c.config.port = "again", w:port()
  c.id = c:run("dozor.cluster.stop() return dozor.cluster.start(...)", c.config)
  local b = w:node("b", { seeds = { a.id } }):start()
  w:meshed { a, b, c }
  for _, node in ipairs { a, b, c } do
    w:equal(node:run("return dozor.call('p', 'label')"), "p", node.name .. " reaches it")
    w:equal(node:run("return dozor.node_of(dozor.global.whereis 'p')"), c.id)
  end
  w:ok(a:run("return dozor.global.whereis('p') == S.p"), "it is the same pid")
  c:kill()
  for _, node in ipairs { a, b } do
    node:run("wait_until(function() return dozor.global.whereis('p') == nil end, 5000, 'the name is free')")
  end
end

--- A group restart stops a child and restarts it on the same node, which has meanwhile rejoined with a new incarnation. The loss of
--- that new incarnation must be detected.
local function back_within_a_round(w)
  local a, b = w:cluster { "a", "b" }
  specs.start(a, specs.tree(0, { strategy = "one_for_all", restart_intensity = { max_restarts = 1 }, children = {
    specs.probe("slow", { args = { "slow", { end_ms = 500 } } }), specs.probe("far", { node_selector = { node = b.id } }),
    specs.probe "crashes" } }))
  local before = w:settled { "slow", "far", "crashes" }
  a:run("dozor.cast(..., 'crash')", before.crashes.pid)
  w:wait_until(function() return #w:ledger(function(l) return l.what == "end" and l.label == "far" end) == 1 end, "the round has stopped it")
  b:run("dozor.cluster.stop() dozor.cluster.start(...)", b.config)
  w:settled { "slow", "far", "crashes" }
  b:kill()
  a:run("wait_until(function() return dozor.supervisor.child(S.sup, 'far').status == 'pending' end, 5000, 'its loss is seen')")
end

--- A cluster-wide subscriber receives one event for a node's loss and one for its return, plus the resulting events of other nodes.
local function heard_once_of_all(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  a:run([[
    S.all = {}
    dozor.spawn(function()
      dozor.on_event(function(event) S.all[#S.all + 1] = event end, { cluster = true })
      S.listens = true
      dozor.receive("infinity")
    end)
    wait_until(function() return S.listens end) ]])
  specs.start(b, specs.tree(3))
  w:settled { "c1", "c2", "c3" }
  c:kill()
  c:start()
  w:meshed { a, b, c }
  a:run([[
    dozor.supervisor.stop("tree")
    wait_until(function() return S.all[#S.all].type == "supervisor_stopped" end) ]])
  local count = a:run([[
    local count = {}
    for _, event in ipairs(S.all) do count[event.type] = (count[event.type] or 0) + 1 end
    return count ]])
  w:equal({ count.node_down, count.node_up, count.node_failure_detected, count.child_migrated }, { 1, 1, 1, 1 })
end

--- A node is killed and restarted several times, the last time while children are starting on it.
local function restarts_again_and_again(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  specs.start(a, specs.tree(9))
  w:settled(specs.labels(9))
  for _ = 1, 3 do
    c:kill()
    c:start()
    w:meshed { a, b, c }
    w:settled(specs.labels(9))
  end
  w:equal(heard(a, c.id), "up down up down up down up")
  w:equal(heard(b, c.id), "up down up down up down up")
end

--- Pinned children wait for their node to return. Other children do not move back to it.
local function pinned_children_wait(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  specs.start(a, specs.tree(0, { children = {
    specs.probe("pinned", { node_selector = { node = c.id } }), specs.probe("free", { node_selector = "round_robin" }),
    specs.probe("second", { node_selector = "round_robin" }), specs.probe("third", { node_selector = "round_robin" }) } }))
  local before = w:settled { "pinned", "free", "second", "third" }
  w:equal(before.third.node, "c")
  c:kill()
  a:run("wait_until(function() return dozor.supervisor.child(S.sup, 'pinned').status == 'pending' end)")
  local pending = a:expect_events(1, "child_pending")
  w:equal(pending[1].child_id, "pinned")
  w:equal(pending[1].cause, "the node is down")
  local err = a:raises("no_available_node", "dozor.supervisor.start_child(S.sup, ...)",
    specs.probe("more", { node_selector = { node = c.id } }))
  w:equal(err.cause, "the node is down")
  err = a:raises("no_available_node", "dozor.supervisor.start_child(S.sup, ...)",
    specs.probe("more", { node_selector = { node = "never@127.0.0.1:9" } }))
  w:equal(err.cause, "the node is unknown")
  local moved = w:settled { "free", "second", "third" }
  c:start()
  local after = w:settled { "pinned", "free", "second", "third" }
  w:equal(after.pinned.node, "c")
  w:equal(after.third.pid, moved.third.pid, "the others stay where they are")
  a:expect_events(1, "child_restarted", "pinned")
  w:equal(#a:events("child_stopped"), 0, "child_stopped")
  w:ok(#b:events("node_up") >= 2)
end

--- A pending child is removed by terminate_child or when its supervisor stops. A first start raises if no node is eligible.
local function no_node_fits(w)
  local a, c = w:cluster { "a", "c" }
  specs.start(a, specs.tree(0, { children = {
    specs.probe("one", { node_selector = { node = c.id } }), specs.probe("two", { node_selector = { node = c.id } }) } }))
  w:settled { "one", "two" }
  c:kill()
  a:run [[wait_until(function()
    for _, c in ipairs(dozor.supervisor.children(S.sup)) do if c.status ~= "pending" then return false end end
    return true
  end)]]
  w:equal(a:run("return dozor.supervisor.count_children(S.sup)").active, 0)
  local err = a:raises("no_available_node", "dozor.supervisor.start_child(S.sup, ...)",
    specs.probe("three", { node_selector = { node = c.id } }))
  w:equal(err.child_id, "three")
  err = a:raises("no_available_node", "dozor.supervisor.start(...)", specs.tree(0, { name = "other", children = {
    specs.probe("x"), specs.probe("y", { node_selector = { node = "nowhere@127.0.0.1:1" } }) } }))
  w:equal(err.child_id, "y")
  w:equal(w:live(), {}, "x was stopped again")
  w:ok(a:run("return dozor.global.whereis('other') == nil"), "nothing stays registered")
  a:run("dozor.supervisor.terminate_child(S.sup, 'one')")
  c:start()
  w:settled { "two" }
  c:kill()
  a:run("wait_until(function() return dozor.supervisor.child(S.sup, 'two').status == 'pending' end)")
  a:run("dozor.supervisor.stop(S.sup)")
  c:start()
  w:holds(300, function() return #w:live() == 0 end, "nothing comes back after stop")
end

--- A node is killed while a child from another lost node is starting on it.
local function lost_on_the_way(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  a:run([[
    dozor.selectors.register("last", function(nodes) return nodes[#nodes].id end)
    S.sup = dozor.supervisor.start { name = "moving", restart_intensity = { max_restarts = 0 }, children = {
      { id = "m", behavior = "probe", args = { "m", { init_ms = 400 } }, node_selector = "last" } } } ]])
  w:equal(w:settled({ "m" }).m.node, "c", "m begins on the last node")
  c:kill()
  w:wait_until(function()
    return #w:ledger(function(l) return l.what == "init" and l.node == "b" end) == 1
  end, "m starts on b")
  b:kill()
  w:wait_until(function() return (w:copies()).m == 1 end, "m lives on a")
  w:equal(a:run("return dozor.supervisor.is_running(S.sup)"), true)
  a:expect_events(1, "child_migrated")
  w:equal(#a:events("child_pending"), 0, "child_pending")
end

--- A rolling deploy: children are started while b, which has received SIGTERM, is slowly shutting down.
local function children_beside_one_who_leaves(w)
  local a, b = w:cluster { "a", "b" }
  specs.start(a, specs.tree(0, { children = {
    specs.probe("slow", { args = { "slow", { end_ms = 1000, end_on = b.id } }, node_selector = { node = b.id } }) } }))
  w:settled { "slow" }
  dozor.uv.kill(b.os_pid, "sigterm")
  local i = 0
  w:wait_until(function()
    i = i + 1
    a:run("dozor.supervisor.start_child(S.sup, ...)", specs.probe("c" .. i))
    return a:run("return dozor.cluster.node(...).status", b.id) == "draining"
  end, "a sees b drain")
  for n = i + 1, i + 20 do a:run("dozor.supervisor.start_child(S.sup, ...)", specs.probe("c" .. n)) end
  w:wait_until(function() return b.exit end, "b has ended")
  w:equal(b.exit.code, 0)
end

--- A second OS process with b's node id is refused. When b is frozen, the second process is admitted, and b is refused in turn.
local function one_id_twice(w)
  local a, b = w:cluster { "a", "b" }
  local twin = w:node("b", { port = b.port, listen = "127.0.0.1:" .. w:port(), seeds = { a.id } })
  twin.log_path = w.dir .. "/twin.log"
  twin:start()
  local refused = "another running node is already using this node's id"
  w:wait_until(function() return twin:log_text():find(refused, 1, true) end, "the twin says that it is refused")
  w:holds(700, function() return heard(a, b.id) == "up" end, "a hears of one b")
  w:equal(#twin:up(), 1)
  b:freeze()
  w:wait_until(function() return heard(a, b.id) == "up down up" end, "the twin takes b's place")
  b:thaw()
  w:wait_until(function() return b:log_text():find(refused, 1, true) end, "b says that it is refused")
  w:holds(700, function() return heard(a, b.id) == "up down up" end, "a hears of one b")
  w:equal(#twin:up(), 2)
end

return {
  { name = "an immediate restart on the same port emits one node_down and one node_up", fn = restarts_at_once },
  { name = "a node that rejoins under another name is reachable by its old pids", fn = back_under_another_name },
  { name = "the loss of a node that rejoined during a group restart is detected", fn = back_within_a_round },
  { name = "a cluster-wide subscriber sees each loss and return once", fn = heard_once_of_all },
  { name = "children recover when a node restarts repeatedly", fn = restarts_again_and_again },
  { name = "a child pinned to a lost node is pending until the node returns", fn = pinned_children_wait },
  { name = "without a suitable node, a restart is pending and a first start fails", fn = no_node_fits },
  { name = "no child starts on a node that is shutting down", fn = children_beside_one_who_leaves },
  { name = "a running node keeps its id when a duplicate tries to join", fn = one_id_twice },
  { name = "a child moves again if its new node dies during the start", fn = lost_on_the_way },
}
