--- partition.lua - partitions between running nodes, created by proxies in front of the nodes.

local dozor = require "dozor"
local proxy = require "harness.proxy"
local specs = require "harness.specs"

local function cut_off(w, one, others, policy)
  for _, other in ipairs(others) do proxy.set(w, one, other, policy) end
end

--- A link that drops for 300 ms and then recovers causes only a log line.
local function a_short_cut(w)
  local a, b = w:cluster({ "a", "b" }, { proxied = true, suspect_after_ms = 1500, down_after_ms = 3000 })
  local pid = a:run("return dozor.spawn('probe', { 'far' }, { node = ... })", b.id)
  specs.start(a, specs.tree(4))
  local before = w:settled { "far", "c1", "c2", "c3", "c4" }
  local job = a:async([[
    local pid = ...
    for i = 1, 10000 do
      dozor.cast(pid, { "push", i })
      if i % 20 == 0 then dozor.sleep(1) end
    end
    local list = dozor.call(pid, "pushed", 20000)
    for i = 1, 10000 do if list[i] ~= i then return { i, list[i] } end end
    return #list ]], pid)
  for _, policy in ipairs { "cut", "hole", "cut" } do
    local from = dozor.now()
    proxy.set(w, a, b, policy)
    w:holds(300 - (dozor.now() - from), function() return true end)
    proxy.set(w, a, b, "open")
  end
  w:equal(job:wait(30000), 10000, "casts that arrived, in order")
  for _, node in ipairs { a, b } do
    w:equal(#node:events("node_down"), 0, "node_down at " .. node.name)
    w:equal(#node:events("node_up"), 1, "node_up at " .. node.name)
  end
  local after = w:settled { "far", "c1", "c2", "c3", "c4" }
  for id in pairs(before) do w:equal(after[id].pid, before[id].pid) end
end

--- Both sides of a partition keep running. After they reconnect, only the newer copy of each child remains.
local function children_on_both_sides(w, policy)
  local a, b, c = w:cluster({ "a", "b", "c" }, { proxied = true })
  specs.start(a, specs.tree(9))
  local before = w:settled(specs.labels(9))
  cut_off(w, c, { a, b }, policy)
  for _, node in ipairs { a, b } do
    node:run("wait_until(function() return #seen('node_down') == 1 end)")
  end
  c:run("wait_until(function() return #seen('node_down') == 2 end)")
  w:settled(specs.labels(9))
  cut_off(w, c, { a, b }, "open")
  w:meshed { a, b, c }
  local after = w:settled(specs.labels(9))
  for id in pairs(after) do
    if before[id].node ~= "c" then w:equal(after[id].pid, before[id].pid, id) end
  end
  for _, node in ipairs { a, b } do w:equal(#node:events("node_up"), 3, "node_up at " .. node.name) end
  w:equal(#c:events("node_up"), 4, "node_up at c")
  local ups = a:events("node_up")
  w:equal(ups[#ups].reason, "healed")
  a:run("dozor.supervisor.stop(S.sup)")
  w:equal(w:live(), {}, "live after stop")
end

--- Each side of a partition runs a supervisor with the same name. After healing, one supervisor remains, with its children.
local function two_supervisors_of_one_name(w)
  local a, b = w:cluster({ "a", "b" }, { proxied = true })
  proxy.set(w, a, b, "cut")
  for _, node in ipairs { a, b } do node:run("wait_until(function() return #seen('node_down') == 1 end)") end
  local first = specs.start(a, specs.tree(4))
  local second = specs.start(b, specs.tree(4))
  local counts = w:copies()
  for i = 1, 4 do w:equal(counts["c" .. i], 2, "on both sides") end
  proxy.set(w, a, b, "open")
  w:meshed { a, b }
  w:settled(specs.labels(4))
  local stopped = { #a:events("supervisor_stopped"), #b:events("supervisor_stopped") }
  w:wait_until(function()
    stopped = { #a:events("supervisor_stopped"), #b:events("supervisor_stopped") }
    return stopped[1] + stopped[2] == 1
  end, "one of them stopped")
  local loser = stopped[1] == 1 and a or b
  local last, ended = loser:events("supervisor_stopped")[1], loser:events("child_stopped")
  w:equal({ last.reason, #ended }, { "superseded", 4 })
  for _, event in ipairs(ended) do w:ok(event.seq < last.seq, event.child_id .. " ended before its supervisor") end
  local winner = stopped[1] == 1 and second or first
  for _, node in ipairs { a, b } do
    w:wait_until(function() return node:run("return dozor.global.whereis('tree')") == winner end, "one owner at " .. node.name)
    w:equal(node:run("return dozor.supervisor.is_running(...)", winner), true)
  end
  local settled = w:settled(specs.labels(4))
  local records = a:run("return dozor.supervisor.children('tree')")
  for _, record in ipairs(records) do w:equal(record.pid, settled[record.id].pid, record.id .. " is the winner's") end
end

--- A child is superseded by the child of a rival supervisor, which its own supervisor never connects to. When the rival is gone,
--- the child restarts once on its original node, and that restart is not counted.
local function a_rival_never_met(w)
  local a, b, t = w:cluster({ "a", "b", "t" }, { proxied = true })
  specs.start(a, specs.tree(0, { children = { specs.probe("x", { node_selector = { node = t.id } }) } }))
  local before = w:settled { "x" }
  cut_off(w, b, { a, t }, "cut")
  b:run("wait_until(function() return #seen('node_down') == 2 end)")
  for _, node in ipairs { a, t } do node:run("wait_until(function() return #seen('node_down') == 1 end)") end
  b:run([[
    S.rival = dozor.supervisor.start(...)
    S.job = dozor.spawn(function(sup, child)
      repeat local ok = pcall(dozor.supervisor.start_child, sup, child) if not ok then dozor.sleep(20) end until ok
    end, { S.rival, select(2, ...) }) ]], specs.tree(0), specs.probe("x", { node_selector = { node = t.id } }))
  proxy.set(w, b, t, "open")
  w:wait_until(function() return #w:ledger(function(l) return l.what == "end" and l.pid == before.x.pid end) == 1 end, "the older copy ended")
  local line = w:ledger(function(l) return l.what == "end" and l.pid == before.x.pid end)[1]
  w:equal(line.reason, "superseded")
  a:run("wait_until(function() return dozor.supervisor.child(S.sup, 'x').status == 'pending' end)")
  w:equal(a:await_events(1, "child_pending", "x")[1].cause, "superseded")
  w:ok(w:settled({ "x" }).x.pid ~= before.x.pid, "the newer copy, and no other")
  b:kill()
  a:run("wait_until(function() return dozor.supervisor.child(S.sup, 'x').status == 'running' end, 15000)")
  local after = w:settled { "x" }
  w:equal(after.x.node, "t", "it is back where it was")
  local record = a:run("return dozor.supervisor.child(S.sup, 'x')")
  w:equal({ record.status, record.pid }, { "running", after.x.pid })
  a:expect_events(1, "child_restarted", "x")
  w:equal(a:run("return dozor.supervisor.stats(S.sup).total_restarts"), 0)
end

--- The same cluster-wide name is registered for a plain process on both sides of a partition.
local function a_name_on_both_sides(w)
  local a, b = w:cluster({ "a", "b" }, { proxied = true })
  proxy.set(w, a, b, "cut")
  for _, node in ipairs { a, b } do
    node:run("wait_until(function() return #seen('node_down') == 1 end)")
    node:run("S.pid = dozor.spawn('probe', { dozor.node() }) dozor.global.register('leader', S.pid)")
  end
  proxy.set(w, a, b, "open")
  w:meshed { a, b }
  w:wait_until(function()
    return a:run("return dozor.global.whereis('leader')") == b:run("return dozor.global.whereis('leader')")
  end, "both agree")
  local winner = a:run("return dozor.global.whereis('leader')")
  local loser = winner == a:run("return S.pid") and b or a
  w:wait_until(function() return #loser:run("return dozor.call(S.pid, 'pushed')") == 1 end, "the loser is told")
  local told = loser:run("return dozor.call(S.pid, 'pushed')")[1]
  w:equal({ told.type, told.name, told.winner }, { "name_conflict", "leader", winner })
  w:equal(#w:live(), 2, "the loser lives on")
  w:wait_until(function() return loser:log_text():find "has lost its cluster%-wide name" end, "the loss is logged")
end

--- Each side of a partition has a child with the same `global`. One counted restart would end its supervisor.
local function a_named_child_on_both_sides(w)
  local a, b = w:cluster({ "a", "b" }, { proxied = true })
  proxy.set(w, a, b, "cut")
  for _, node in ipairs { a, b } do
    node:run("wait_until(function() return #seen('node_down') == 1 end)")
    node:run [[S.sup = dozor.supervisor.start { node_selector = "local", restart_intensity = { max_restarts = 0 },
      children = { { id = "x", behavior = "probe", args = { dozor.node() }, global = "leader" } } }]]
  end
  local function child(node) return node:run "return dozor.supervisor.child(S.sup, 'x')" end
  local function is_refused(node) return (child(node).last_failure or {}).code == "name_taken" end

  proxy.set(w, a, b, "open")
  w:wait_until(function() return is_refused(a) or is_refused(b) end, "the loser has tried again")
  local loser = is_refused(a) and a or b
  local winner = loser == a and b or a
  w:equal({ child(loser).status, child(winner).status, #w:live() }, { "pending", "running", 1 })

  winner:run "dozor.supervisor.stop(S.sup)"
  w:wait_until(function() return child(loser).status == "running" end, "the loser has taken the free name")
end

--- Each side of a partition has a child with `checkpoint_ms` and the same `global`, and a store of its own.
local function a_checkpointed_child_on_both_sides(w)
  local a, b = w:cluster({ "a", "b" }, { proxied = true, host_options = { "--store", "memory" } })
  proxy.set(w, a, b, "cut")
  for _, node in ipairs { a, b } do
    node:run("wait_until(function() return #seen('node_down') == 1 end)")
    node:run([[dozor.behaviors.register("room", { durable = { "n" }, checkpoint_ms = 3600000,
        init = function() return { n = 0 } end,
        handle_call = function(n, s) s.n = s.n + n return s.n end })
      S.sup = dozor.supervisor.start { name = ..., node_selector = "local",
        children = { { id = "x", behavior = "room", global = "leader" } } }
      S.room = dozor.address(..., "x")
      dozor.call(S.room, 1)
      dozor.call(S.room, 2)]], "rooms_" .. node.name)
  end
  local function is_pending(node) return node:run "return dozor.supervisor.child(S.sup, 'x').status" == "pending" end

  proxy.set(w, a, b, "open")
  w:wait_until(function() return is_pending(a) or is_pending(b) end, "one child has lost the name")
  local loser = is_pending(a) and a or b
  local winner = loser == a and b or a

  winner:run "dozor.supervisor.stop(S.sup)"
  w:wait_until(function() return loser:run "return dozor.supervisor.child(S.sup, 'x').pid" end, "the loser runs again")
  w:equal(loser:run "return dozor.call(S.room, 0)", 3)
end

--- A node that other nodes can reach is only suspect, not down. No new children are placed on it.
local function one_link_of_three(w)
  local a, b, c = w:cluster({ "a", "b", "c" }, { proxied = true })
  proxy.set(w, a, b, "hole")
  a:run("local id = ... wait_until(function() return dozor.cluster.node(id).status == 'suspect' end)", b.id)
  w:holds(1500, function() return a:run("return dozor.cluster.node(...).status", b.id) == "suspect" end, "b stays suspect")
  w:equal(#a:events("node_down") + #b:events("node_down") + #c:events("node_down"), 0)
  a:raises("no_available_node", "dozor.supervisor.start(...)",
    specs.tree(0, { children = { specs.probe("x", { node_selector = { node = b.id } }) } }))
  specs.start(a, specs.tree(4))
  for _, found in pairs(w:settled(specs.labels(4))) do w:ok(found.node ~= "b", "nothing is placed on b") end
  proxy.set(w, a, b, "open")
  w:meshed { a, b, c }
  w:equal(#a:events("node_down"), 0)
end

--- A supervisor stops while a node is unreachable. Its children on that node stop when the node reconnects.
local function stopped_meanwhile(w)
  local a, b, c = w:cluster({ "a", "b", "c" }, { proxied = true })
  specs.start(a, specs.tree(6))
  w:settled(specs.labels(6))
  cut_off(w, c, { a, b }, "hole")
  a:run("dozor.supervisor.stop(S.sup)")
  cut_off(w, c, { a, b }, "open")
  w:wait_until(function() return #w:live() == 0 end, function() return "nothing lives: " .. w:show(w:live()) end)
  w:meshed { a, b, c }
  w:holds(200, function() return #w:live() == 0 end, "nothing comes back")
end

local function a_record_has_one_owner(w)
  local a, b = w:cluster({ "a", "b" }, { proxied = true, host_options = { "--store", "shared:" .. w.dir .. "/store" } })
  local START = [[
    dozor.behaviors.register("sum", { durable = { "n" }, init = function() return { n = 0 } end,
      handle_call = function(n, s) s.n = s.n + n return s.n end })
    S.sums = dozor.supervisor.start { name = "sums", children = { { id = "x", behavior = "sum" } } }]]
  local function add(node, n, timeout_ms)
    return node:run("return select(2, pcall(dozor.call, dozor.address('sums', 'x'), ...))", n, timeout_ms)
  end
  a:run(START)
  w:equal(add(a, 1, 15000), 1)
  proxy.set(w, a, b, "cut")
  w:wait_until(function() return #a:events "node_down" == 1 and #b:events "node_down" == 1 end, "each has lost the other")
  b:run(START)
  w:equal(add(a, 10, 15000), 11)
  w:equal(add(b, 0, 500).code, "timeout", "a read on the side that has no lease")
  proxy.set(w, a, b, "open")
  w:wait_until(function() return not a:run "return dozor.alive(S.sums)" or not b:run "return dozor.alive(S.sums)" end,
    "one of the two supervisors has stopped")
  w:wait_until(function() return add(b, 0, 1000) == 11 end, "the child that remains has every acknowledged change")
end

return {
  { name = "a record has one owner while both sides of a partition run its supervisor", fn = a_record_has_one_owner },
  { name = "a 300 ms disconnect causes only a log line", fn = a_short_cut },
  { name = "a partition caused by closed connections heals", fn = function(w) children_on_both_sides(w, "cut") end },
  { name = "a partition caused by dropped traffic heals", fn = function(w) children_on_both_sides(w, "hole") end },
  { name = "one of two supervisors with the same name survives a healed partition", fn = two_supervisors_of_one_name },
  { name = "a superseded child restarts after the rival supervisor's copy ends", fn = a_rival_never_met },
  { name = "a name registered on both sides of a partition ends up with one owner", fn = a_name_on_both_sides },
  { name = "a child that loses its global name is pending until the name is free", fn = a_named_child_on_both_sides },
  { name = "a checkpointed child saves when it loses its global name", fn = a_checkpointed_child_on_both_sides },
  { name = "one broken link among three nodes causes no node loss", fn = one_link_of_three },
  { name = "unreachable children of a stopped supervisor end after the partition heals", fn = stopped_meanwhile },
}
