--- workers.lua - a node loses a worker that runs children of another node's supervisor.

local specs = require "harness.specs"

local OPTIONS = { "--workers", "2", "--max-turn-ms", "300" }

--- Groups the children by the worker on which they run.
local function by_worker(w, node, labels)
  local found = w:settled(labels)
  local groups = {}
  for label, child in pairs(found) do
    local worker = node:run("return dozor.info(...).worker", child.pid)
    groups[worker] = groups[worker] or {}
    table.insert(groups[worker], label)
  end
  return groups, found
end

--- Each supervisor emits one event and applies its strategy once. The children restart on another worker of the same node, and only
--- the child that was running counts as a crash.
local function a_stuck_worker(w, strategy)
  local a = w:node("a")
  local b = w:node("b", { host_options = OPTIONS })
  a.config.seeds, b.config.seeds = {}, { a.id }
  a:start()
  b:start()
  w:meshed { a, b }
  specs.start(a, specs.tree(8, { strategy = strategy, node_selector = { node = b.id },
    restart_intensity = { max_restarts = 1, within_ms = 60000 } }))
  local groups, before = by_worker(w, b, specs.labels(8))
  local victim, group
  local script = b:run("return dozor.info(dozor.self()).worker")
  for worker, labels in pairs(groups) do
    if worker ~= script then victim, group = labels[1], labels end
  end
  w:ok(victim, "some children live on another worker than the script: " .. w:show(groups))
  local hit = {}
  for _, label in ipairs(group) do hit[label] = true end
  a:run("dozor.cast(..., 'stuck')", before[victim].pid)
  a:run("local pid = ... wait_until(function() return not dozor.alive(pid) end, 15000)", before[victim].pid)
  local after = w:settled(specs.labels(8))
  for label, found in pairs(after) do
    w:equal(found.node, "b", label .. " is on the same node")
    if strategy == "one_for_one" then w:equal(found.pid == before[label].pid, not hit[label], label) end
    if strategy == "one_for_all" then w:ok(found.pid ~= before[label].pid, label .. " was in the round") end
  end
  local stats = a:run("return dozor.supervisor.stats(S.sup)")
  w:equal(stats.node_failure_restarts, 0, "no node was lost")
  w:ok(a:run("return dozor.supervisor.is_running(S.sup)"), "it counts once, however many were there")
  w:wait_until(function() return #a:events("child_restarted") == (strategy == "one_for_one" and #group or 8) end, "each was told of once")
  w:equal(#a:events("supervisor_stopped") + #a:events("node_down"), 0)
  for _, event in ipairs(a:events("child_restarted", victim)) do w:equal(event.reason, "worker_stuck") end
  local lines = w:ledger(function(l) return l.what == "end" and hit[l.label] end)
  w:equal(#lines, 0, "terminate does not run on a lost worker")
end

return {
  { name = "one_for_one: a stuck remote worker counts as one failure", fn = function(w) a_stuck_worker(w, "one_for_one") end },
  { name = "one_for_all: a stuck remote worker causes one group restart", fn = function(w) a_stuck_worker(w, "one_for_all") end },
}
