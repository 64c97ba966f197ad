--- failover.lua - nodes that are lost permanently, by SIGKILL.

local specs = require "harness.specs"

--- Starts nodes that never suspect a peer for being slow. They notice a killed peer by its closed port.
local function cluster(w, names)
  return w:cluster(names, { suspect_after_ms = 1800000, down_after_ms = 3600000 })
end

local function lost_with_its_children(w)
  local a, b, c = cluster(w, { "a", "b", "c" })
  specs.start(a, specs.tree(9))
  local before = w:settled(specs.labels(9))
  for i = 1, 9 do
    a:run("local pid, n = ... for _ = 1, n do dozor.cast(pid, 'inc') end", before["c" .. i].pid, i)
  end
  local killed = a:run("return dozor.now()")
  c:kill()
  local running = a:run [[
    wait_until(function()
      for _, child in ipairs(dozor.supervisor.children(S.sup)) do
        if child.status ~= "running" or child.node_id:match("^c@") then return false end
      end
      return true
    end)
    return dozor.now() ]]
  w:log("from the kill to all running: %.1f ms (the test's polling included)", running - killed)
  local after = w:settled(specs.labels(9))
  for i = 1, 9 do
    local id = "c" .. i
    local count = a:run("return dozor.call(..., 'get')", after[id].pid)
    if before[id].node == "c" then
      w:ok(after[id].pid ~= before[id].pid and count == 0, id .. " began anew")
    else
      w:equal(after[id].pid, before[id].pid, id .. " kept its process")
      w:equal(count, i, id .. " kept its state")
    end
  end
  a:expect_events(1, "node_down")
  b:expect_events(1, "node_down")
  local failures = a:expect_events(1, "node_failure_detected")
  w:equal(failures[1].affected_children, { "c3", "c6", "c9" })
  a:expect_events(3, "child_migrated")
  w:equal(#a:events("child_restarted"), 0, "child_restarted")
  local stats = a:run("return dozor.supervisor.stats(S.sup)")
  w:equal({ stats.total_restarts, stats.node_failure_restarts, stats.child_count }, { 3, 3, 9 })
  a:run("dozor.supervisor.stop(S.sup)")
  w:equal(w:live(), {}, "live after stop")
end

local function temporary_ones_are_dropped(w)
  local a, _, c = cluster(w, { "a", "b", "c" })
  specs.start(a, specs.tree(0, { children = {
    specs.probe("keeps", { restart = "transient", node_selector = "round_robin" }),
    specs.probe("gone", { restart = "temporary", node_selector = { node = c.id } }),
    specs.probe("moves", { restart = "transient", node_selector = "round_robin" }),
    specs.probe("moves too", { node_selector = "round_robin" }),
  } }))
  c:kill()
  w:settled { "keeps", "moves", "moves too" }
  local stopped = a:expect_events(1, "child_stopped")
  w:equal({ stopped[1].child_id, stopped[1].reason }, { "gone", "node_down" })
  w:ok(a:run("return dozor.supervisor.child(S.sup, 'gone') == nil"), "its record is gone")
end

--- The supervisor's own node dies. Its remote children run terminate and exit, so none is orphaned.
local function own_node_is_killed(w)
  local a, b, c = cluster(w, { "a", "b", "c" })
  specs.start(a, specs.tree(9))
  w:settled(specs.labels(9))
  a:kill()
  w:wait_until(function() return #w:live() == 0 end, function() return "nothing lives: " .. w:show(w:live()) end)
  local function ended() return w:ledger(function(line) return line.what == "end" end) end
  w:wait_until(function() return #ended() >= 6 end, "the remote children have ended")
  local ends = ended()
  w:equal(#ends, 6, "children that ended through terminate")
  for _, line in ipairs(ends) do w:equal(line.reason, "noconnection", line.label) end
  w:wait_until(function() return b:run("return dozor.global.whereis('tree') == nil") end, "the name is free at b")
  w:wait_until(function() return c:run("return dozor.global.whereis('tree') == nil") end, "the name is free at c")
  specs.start(b, specs.tree(4))
  w:settled(specs.labels(4))
end

--- Two nodes die at once. Each loss produces one event, and no child is lost or duplicated.
local function two_at_once(w)
  local a, b, c, d = cluster(w, { "a", "b", "c", "d" })
  specs.start(a, specs.tree(12))
  w:settled(specs.labels(12))
  b:kill()
  c:kill()
  local after = w:settled(specs.labels(12))
  for _, found in pairs(after) do w:ok(found.node == "a" or found.node == "d", "placed on a survivor") end
  a:expect_events(2, "node_down")
  d:expect_events(2, "node_down")
  a:expect_events(2, "node_failure_detected")
  w:ok(a:run("return dozor.supervisor.is_running(S.sup)"), "the supervisor is unharmed")
end

local function strategy_runs_once(w, strategy)
  local a, b, c = cluster(w, { "a", "b", "c" })
  local function on(_, id) return specs.probe(id, { node_selector = "round_robin", args = { id, { end_ms = 20 } } }) end
  specs.start(a, specs.tree(0, { strategy = strategy, children = {
    on(a, "1"), on(b, "2"), on(c, "3"), on(a, "4"), on(b, "5"), on(c, "6") } }))
  local before = w:settled { "1", "2", "3", "4", "5", "6" }
  c:kill()
  local after = w:settled { "1", "2", "3", "4", "5", "6" }
  w:wait_until(function()
    return a:run("for _, c in ipairs(dozor.supervisor.children(S.sup)) do if c.status ~= 'running' then return false end end return true")
  end, "the round is over")
  after = w:settled { "1", "2", "3", "4", "5", "6" }
  local kept = strategy == "one_for_all" and {} or { ["1"] = true, ["2"] = true }
  for id, found in pairs(after) do
    w:equal(found.pid == before[id].pid, kept[id] or false, id .. " kept its process")
  end
  local starts, ends = {}, {}
  for _, line in ipairs(w:ledger()) do
    local list = line.what == "start" and starts or ends
    list[#list + 1] = line.label
  end
  if strategy == "one_for_all" then
    w:equal(table.concat(ends), "5421", "survivors stop in reverse order")
    w:equal(table.concat(starts), "123456" .. "123456", "all start in order")
  else
    w:equal(table.concat(ends), "54", "survivors of the suffix stop in reverse order")
    w:equal(table.concat(starts), "123456" .. "3456", "the suffix starts in order")
  end
  w:equal(a:expect_events(1, "node_failure_detected")[1].affected_children, { "3", "6" })
  a:expect_events(2, "child_migrated")
end

local function named(name, strategy)
  return { name = name, fn = function(w) strategy_runs_once(w, strategy) end }
end

--- A node dies while the first start of a child is in progress on that node.
local function killed_during_a_start(w)
  local a, b, c = cluster(w, { "a", "b", "c" })
  specs.start(a, specs.tree(2))
  local job = a:async([[
    local ok, err = pcall(dozor.supervisor.start_child, S.sup, (...))
    return { ok = ok, code = not ok and err.code, cause = not ok and type(err.cause) == "table" and err.cause.code } ]],
    specs.probe("slow", { args = { "slow", { init_ms = 3600000 } }, start_timeout_ms = 3600000, node_selector = { node = c.id } }))
  w:wait_until(function() return #w:ledger(function(l) return l.what == "init" end) == 1 end, "the init is under way")
  c:kill()
  local result = job:wait()
  w:equal(result.ok, false)
  w:equal(result.code, "noconnection")
  w:ok(a:run("return dozor.supervisor.child(S.sup, 'slow') == nil"), "no record is left")
  w:settled { "c1", "c2" }
  b:expect_events(1, "node_down")
end

--- A node dies while its children are being stopped. `stop` still returns, and no child survives.
local function killed_during_a_stop(w)
  local a, _, c = cluster(w, { "a", "b", "c" })
  specs.start(a, specs.tree(0, { children = {
    specs.probe("c1"), specs.probe("c2"),
    specs.probe("c3", { args = { "c3", { end_ms = 3600000 } }, shutdown_timeout_ms = "infinity", node_selector = { node = c.id } }),
    specs.probe("c4") } }))
  w:settled { "c1", "c2", "c3", "c4" }
  local job = a:async("dozor.supervisor.stop(S.sup) return true")
  w:wait_until(function()
    return a:run("local c = dozor.supervisor.child(S.sup, 'c3') return c and c.status == 'stopping'")
  end, "c3 is stopping")
  c:kill()
  w:equal(job:wait(), true)
  w:equal(w:live(), {}, "live after stop")
end

--- A node dies during a group restart that a crash has caused.
local function killed_during_a_round(w)
  local a, b, c = cluster(w, { "a", "b", "c" })
  specs.start(a, specs.tree(0, { strategy = "one_for_all", restart_intensity = { max_restarts = 2, within_ms = 3600000 },
    children = { specs.probe("c1"), specs.probe("c2"),
                 specs.probe("c3", { args = { "c3", { end_ms = 3600000, end_on = c.id } }, shutdown_timeout_ms = 3600000 }), specs.probe("c4") } }))
  local before = w:settled { "c1", "c2", "c3", "c4" }
  w:equal(before.c3.node, "c")
  a:run("dozor.cast(..., 'crash')", before.c1.pid)
  w:wait_until(function() return a:run("return dozor.supervisor.child(S.sup, 'c3').status == 'stopping'") end, "c3 is stopping")
  c:kill()
  local after = w:settled { "c1", "c2", "c3", "c4" }
  for id in pairs(after) do w:ok(after[id].pid ~= before[id].pid, id .. " is new") end
  w:wait_until(function() return b:run("return #dozor.cluster.nodes() == 2") end, "c is gone")
  w:settled { "c1", "c2", "c3", "c4" }
  w:equal(a:run("return dozor.supervisor.stats(S.sup)").child_count, 4)
end

--- A node leaves gracefully, by SIGTERM or cluster.stop. Its children move immediately, and none counts as a crash.
local function leaves_in_order(w, how)
  local a, b, c = cluster(w, { "a", "b", "c" })
  local children = {}
  for i = 1, 9 do children[i] = specs.probe("c" .. i, { args = { "c" .. i, { end_ms = 50 } } }) end
  specs.start(a, specs.tree(0, { children = children }))
  local before = w:settled(specs.labels(9))
  if how == "signal" then
    c:terminate()
  else
    c:run("dozor.cluster.stop()")
  end
  local after = w:settled(specs.labels(9))
  for id, found in pairs(after) do
    w:ok(found.node ~= "c", id .. " does not live on c")
    if before[id].node ~= "c" then w:equal(found.pid, before[id].pid, id .. " kept its process") end
  end
  a:expect_events(3, "child_migrated")
  w:equal(#a:events("child_restarted"), 0)
  w:equal(a:expect_events(1, "node_down")[1].reason, "goodbye")
  b:expect_events(1, "node_down")
  local ends = w:ledger(function(l) return l.what == "end" end)
  w:equal(#ends, 3, "terminate ran")
  for _, line in ipairs(ends) do
    w:equal({ line.node, line.reason }, { "c", "shutdown" }, "it ended while its node was in the cluster")
    local again = w:ledger(function(l) return l.what == "start" and l.label == line.label end)[2]
    w:ok(again.at > line.at, line.label .. " started elsewhere when it had ended")
  end
end

--- When a node leaves, a child that outlasts the host's timeout is killed, regardless of its own. Only then does the child start on
--- another node.
local function a_remote_child_that_does_not_end(w)
  local options = { suspect_after_ms = 1800000, down_after_ms = 3600000, host_options = { "--shutdown-timeout-ms", "1000" } }
  local a, b = w:cluster({ "a", "b" }, options)
  local function stubborn(id)
    return specs.probe(id, { shutdown_timeout_ms = "infinity", args = { id, { end_ms = 600000, end_on = b.id } } })
  end
  specs.start(a, specs.tree(0, { children = { stubborn "x", stubborn "y" } }))
  local before = w:settled { "x", "y" }
  w:equal(before.y.node, "b")
  b:run "dozor.cluster.stop()"
  w:equal(b:run("return dozor.alive(...)", before.y.pid), false)
  w:equal(w:settled({ "x", "y" }).y.node, "a")
end

local function call_in_progress_is_answered(w)
  local a, b = cluster(w, { "a", "b" })
  specs.start(a, specs.tree(0, { children = { specs.probe "x", specs.probe "y" } }))
  local y = w:settled({ "x", "y" }).y
  w:equal(y.node, "b")
  b:async [[
    dozor.on_shutdown(function() dozor.spawn(function() dozor.receive() end, {}, { name = "leaving" }) end)
    dozor.register "hook"
    dozor.sleep "infinity" ]]
  b:run "wait_until(function() return dozor.whereis 'hook' end)"
  local call = a:async("return dozor.call(..., { 'sleep', 300, after = 'leaving' }, 'infinity')", y.pid)
  w:wait_until(function() return b:run("return dozor.info(...).status", y.pid) == "waiting" end, "y to handle the call")
  b:terminate()
  w:equal(call:wait(), true)
  w:equal(w:settled({ "x", "y" }).y.node, "a")
end

return {
  { name = "a child replies to its current call before its node leaves", fn = call_in_progress_is_answered },
  { name = "a node leaves gracefully on SIGTERM", fn = function(w) leaves_in_order(w, "signal") end },
  { name = "a node leaves gracefully on cluster.stop", fn = function(w) leaves_in_order(w, "stop") end },
  { name = "a child that does not stop is killed before its node leaves", fn = a_remote_child_that_does_not_end },
  { name = "only the children of a killed node are restarted", fn = lost_with_its_children },
  { name = "temporary children are dropped with their node", fn = temporary_ones_are_dropped },
  { name = "children terminate with noconnection when their supervisor's node is killed", fn = own_node_is_killed },
  { name = "children move when two nodes are killed at once", fn = two_at_once },
  named("one_for_all: a node loss restarts all children once, in order", "one_for_all"),
  named("rest_for_one: a node loss restarts the lost and later children once", "rest_for_one"),
  { name = "a start fails cleanly if its node is killed", fn = killed_during_a_start },
  { name = "a stop completes if a child's node is killed", fn = killed_during_a_stop },
  { name = "a group restart completes if a node is killed", fn = killed_during_a_round },
}
