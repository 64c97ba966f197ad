--- nested.lua - nested supervisors that span several nodes.

local dozor = require "dozor"
local specs = require "harness.specs"

local function inner(id, node_id, children, fields)
  local child = { id = id, node_selector = node_id and { node = node_id } or "round_robin",
                  supervisor = { strategy = "one_for_one", node_selector = "round_robin", children = children,
                                 restart_intensity = { max_restarts = 0, within_ms = 5000 } } }
  for key, value in pairs(fields or {}) do child[key] = value end
  return child
end

local function started_once_more(w, labels)
  local starts = {}
  for _, line in ipairs(w:ledger(function(l) return l.what == "start" end)) do
    starts[line.label] = (starts[line.label] or 0) + 1
  end
  for _, label in ipairs(labels) do w:equal(starts[label], 2, label .. " was started") end
end

--- The node of an inner supervisor is killed. Its subtree stops on all nodes, and is restarted exactly once on another node.
local function inner_s_node_is_killed(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  local spec = { name = "outer", restart_intensity = { max_restarts = 0 }, node_selector = "round_robin", children = {
    specs.probe("first"), inner("inner", nil, { specs.probe("i1"), specs.probe("i2"), specs.probe("i3") }) } }
  specs.start(a, spec)
  local before = w:settled { "first", "i1", "i2", "i3" }
  local at = a:run("return dozor.supervisor.child(S.sup, 'inner').node_id:match('^%a+')")
  w:equal(at, "b", "the inner supervisor's node")
  b:kill()
  w:wait_until(function()
    return a:run("local c = dozor.supervisor.child(S.sup, 'inner') return c.status == 'running' and not c.node_id:match('^b@')")
  end, "the inner supervisor runs elsewhere")
  local after = w:settled { "first", "i1", "i2", "i3" }
  w:equal(after.first.pid, before.first.pid, "the first child never noticed")
  for _, id in ipairs { "i1", "i2", "i3" } do w:ok(after[id].pid ~= before[id].pid, id .. " is fresh") end
  started_once_more(w, { "i1", "i2", "i3" })
  a:expect_events(1, "child_migrated", "inner")
  a:run("dozor.supervisor.stop(S.sup)")
  w:equal(w:live(), {}, "live after stop")
  w:ok(#c:events("node_down") == 1)
end

--- A tree has three levels on three nodes. When the root's node is killed, no process is orphaned.
local function the_root_s_node_is_killed(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  specs.start(a, { name = "outer", children = {
    inner("middle", b.id, { specs.probe("m1", { node_selector = { node = c.id } }),
                            inner("deep", c.id, { specs.probe("d1", { node_selector = { node = b.id } }),
                                                  specs.probe("d2", { node_selector = { node = c.id } }) }) }) } })
  w:settled { "m1", "d1", "d2" }
  a:kill()
  w:wait_until(function() return #w:live() == 0 end, function() return "nothing lives: " .. w:show(w:live()) end)
  w:equal(#w:ledger(function(l) return l.what == "end" end), 3, "all ran terminate")
  for _, node in ipairs { b, c } do
    w:wait_until(function() return node:run("return #dozor.supervisor.list()") == 0 end, "no supervisor lives at " .. node.name)
  end
end

--- The node of an inner supervisor is frozen instead of killed. The whole old subtree stops when the node resumes.
local function inner_s_node_freezes(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  specs.start(a, { name = "outer", restart_intensity = { max_restarts = 0 }, node_selector = "round_robin", children = {
    specs.probe("first"), inner("inner", nil, { specs.probe("i1"), specs.probe("i2"), specs.probe("i3") }) } })
  w:settled { "first", "i1", "i2", "i3" }
  b:freeze()
  w:settled { "first", "i1", "i2", "i3" }
  b:thaw()
  w:meshed { a, b, c }
  w:settled { "first", "i1", "i2", "i3" }
  w:wait_until(function()
    return a:run("return #dozor.supervisor.list()") + b:run("return #dozor.supervisor.list()") +
      c:run("return #dozor.supervisor.list()") == 2
  end, "two supervisors are left")
  w:settled { "first", "i1", "i2", "i3" }
  a:run("dozor.supervisor.stop(S.sup)")
  w:equal(w:live(), {}, "live after stop")
end

--- Stopping the root stops the subtree in reverse start order, across all nodes.
local function stop_is_in_order(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  specs.start(a, { name = "outer", children = {
    specs.probe("1", { node_selector = { node = c.id }, args = { "1", { end_ms = 30 } } }),
    inner("in", b.id, { specs.probe("2", { node_selector = { node = a.id }, args = { "2", { end_ms = 30 } } }),
                        specs.probe("3", { node_selector = { node = c.id }, args = { "3", { end_ms = 30 } } }) }),
    specs.probe("4", { node_selector = { node = b.id }, args = { "4", { end_ms = 30 } } }) } })
  w:settled { "1", "2", "3", "4" }
  a:run("dozor.supervisor.stop(S.sup)")
  w:equal(w:live(), {}, "live after stop")
  local order = {}
  for _, line in ipairs(w:ledger(function(l) return l.what == "end" end)) do order[#order + 1] = line.label .. line.reason end
  w:equal(order, { "4shutdown", "3shutdown", "2shutdown", "1shutdown" })
  for _, node in ipairs { a, b, c } do w:equal(node:run("return #dozor.supervisor.list()"), 0) end
end

--- An inner supervisor on another node exceeds its intensity. It exits and is restarted, which counts as one restart in its parent.
local function inner_exceeds(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  specs.start(a, { name = "outer", restart_intensity = { max_restarts = 1, within_ms = 60000 }, children = {
    inner("in", b.id, { specs.probe("i1"), specs.probe("i2"), specs.probe("i3") }) } })
  local before = w:settled { "i1", "i2", "i3" }
  a:run("dozor.cast(..., 'crash')", before.i3.pid)
  w:wait_until(function() return a:run("return #seen('child_restarted', 'in')") == 1 end, "the parent restarts it")
  local after = w:settled { "i1", "i2", "i3" }
  for id in pairs(after) do w:ok(after[id].pid ~= before[id].pid, id .. " is fresh") end
  w:equal(a:run("return dozor.supervisor.stats(S.sup)").total_restarts, 1)
  started_once_more(w, { "i1", "i2", "i3" })
  w:ok(#c:events("node_down") == 0)
end

--- Killing a supervisor stops its subtree on all nodes. Each child runs terminate with the reason `killed`.
local function a_killed_supervisor(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  local sup = specs.start(a, { name = "outer", node_selector = "round_robin", children = {
    specs.probe("1"), specs.probe("2"), specs.probe("3"),
    inner("in", b.id, { specs.probe("4"), specs.probe("5"), specs.probe("6") }) } })
  w:settled { "1", "2", "3", "4", "5", "6" }
  c:run("dozor.kill(...)", sup)
  w:wait_until(function() return #w:live() == 0 end, function() return "nothing lives: " .. w:show(w:live()) end)
  local ends = w:ledger(function(l) return l.what == "end" end)
  w:equal(#ends, 6)
  for _, line in ipairs(ends) do w:equal(line.reason, "killed", line.label) end
  for _, node in ipairs { a, b, c } do
    w:wait_until(function() return node:run("return #dozor.supervisor.list()") == 0 end, "no supervisor is left")
  end
end

--- A process on another node is rejected as the child, and all processes that the start function created are stopped.
local function a_start_function_returns_a_process_elsewhere(w)
  local a, b = w:cluster { "a", "b" }
  local answer = a:run([[
    local node = ...
    S.sup = dozor.supervisor.start { children = {} }
    local ok, err = pcall(dozor.supervisor.start_child, S.sup, { id = "far", start = function()
      dozor.supervisor.start { children = { { id = "near", behavior = "probe", args = { "near", { end_ms = 100 } } } } }
      return dozor.spawn("probe", { "far" }, { node = node })
    end })
    return { ok, err.code, err.cause.message } ]], b.id)
  w:equal({ answer[1], answer[2] }, { false, "child_start_failed" })
  w:ok(answer[3]:find("which is running on another node", 1, true), answer[3])
  w:equal(w:live(), {}, "live after the failure")
  w:equal(#w:ledger(function(l) return l.what == "start" end), 2)
end

--- A child whose supervisor's node is lost still gets its own shutdown_timeout_ms to stop.
local function orphans_have_their_own_time(w)
  local a, b = w:cluster { "a", "b" }
  a:run([[
    local node = ...
    local function placed(id, shutdown, end_ms)
      return { id = id, shutdown_timeout_ms = shutdown, behavior = "probe", args = { id, { end_ms = end_ms } }, node_selector = { node = node } }
    end
    S.sup = dozor.supervisor.start { children = { placed("short", 300, 4000), placed("long", 9000, 5600), placed("longest", "infinity", 5600) } } ]], b.id)
  local pids = w:settled { "short", "long", "longest" }
  a:kill()
  local lost = dozor.now()
  w:wait_until(function() return not b:run("return dozor.alive(...)", pids.short.pid) end, "short is gone")
  w:ok(dozor.now() - lost < 3000, "it was killed in time: " .. dozor.now() - lost)
  for _, label in ipairs { "long", "longest" } do
    w:wait_until(function() return not b:run("return dozor.alive(...)", pids[label].pid) end, label .. " is gone")
  end
  local ended = {}
  for i, line in ipairs(w:ledger(function(l) return l.what == "end" end)) do ended[i] = line.label .. " " .. line.reason end
  table.sort(ended)
  w:equal(ended, { "long noconnection", "longest noconnection" }, "whose terminate ran to its end")
end

--- If a start function is killed before it returns, the processes that it created are stopped, including those on other nodes.
local function a_start_function_broken_off(w)
  local a, b = w:cluster { "a", "b" }
  local job = a:async([[
    local node = ...
    S.sup = dozor.supervisor.start { children = {} }
    local ok, err = pcall(dozor.supervisor.start_child, S.sup, { id = "f", start_timeout_ms = 400, start = function()
      dozor.spawn("probe", { "here" })
      dozor.spawn("probe", { "there" }, { node = node })
      dozor.sleep("infinity")
    end })
    return { ok, err.code } ]], b.id)
  w:wait_until(function() return #w:live() == 2 end, "both are made")
  w:equal(job:wait(), { false, "timeout" })
  w:equal(w:live(), {}, "live after the failure")
  for _, line in ipairs(w:ledger(function(l) return l.what == "end" end)) do w:equal(line.reason, "shutdown", line.label) end
end

--- A named supervisor spec is evaluated on the node where it runs. If its start is cancelled, none of its processes remain when the
--- cancelling call returns.
local function a_named_one_is_broken_off_elsewhere(w)
  local a, b = w:cluster { "a", "b" }
  for _, node in ipairs { a, b } do
    node:run([[dozor.behaviors.register("slow_tree", { children = {
      { id = "n1", behavior = "probe", args = { "n1" } },
      { id = "n2", behavior = "probe", args = { "n2", { init_ms = 60000 } }, start_timeout_ms = "infinity" } } })
      return true]])
  end
  for _, break_off in ipairs { "dozor.supervisor.stop(S.sup)", "dozor.supervisor.terminate_child(S.sup, 'in')" } do
    specs.start(a, { children = {} })
    a:run([[
      local sup, node = S.sup, ...
      dozor.spawn(function()
        pcall(dozor.supervisor.start_child, sup, { id = "in", supervisor = "slow_tree", node_selector = { node = node } })
      end)
      return true]], b.id)
    w:wait_until(function() return #w:live() == 1 and b:run("return #dozor.supervisor.list()") == 1 end, "n1 lives, n2 starts")
    a:run(break_off)
    w:equal(w:live(), {}, "live after " .. break_off)
    w:equal(b:run("return #dozor.supervisor.list()"), 0, "supervisors after " .. break_off)
    a:run("dozor.supervisor.stop(S.sup)")
  end
end

return {
  { name = "a subtree restarts once on another node when its node is killed", fn = inner_s_node_is_killed },
  { name = "killing the root's node leaves no orphans at any depth", fn = the_root_s_node_is_killed },
  { name = "the old subtree ends when its frozen node resumes", fn = inner_s_node_freezes },
  { name = "stopping the root stops the subtree in order over all nodes", fn = stop_is_in_order },
  { name = "a remote inner supervisor that exceeds its intensity is restarted", fn = inner_exceeds },
  { name = "killing a supervisor ends its subtree", fn = a_killed_supervisor },
  { name = "a start function cannot return a process on another node", fn = a_start_function_returns_a_process_elsewhere },
  { name = "each orphan gets its own shutdown_timeout_ms", fn = orphans_have_their_own_time },
  { name = "aborting a start function ends the processes that it spawned", fn = a_start_function_broken_off },
  { name = "aborting the remote start of a named spec leaves no process", fn = a_named_one_is_broken_off_elsewhere },
}
