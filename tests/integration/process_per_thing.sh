#!/usr/bin/env bash
# process_per_thing.sh DOZOR - runs examples/endpoints on the simulated clock, and loses a node at chosen moments.
# docs.sh runs the commands of docs/supervise/process-per-thing.md, which kill real nodes.
dozor="$(realpath "$1")"
here="$(realpath "$(dirname "${BASH_SOURCE[0]}")")"
source "$here/lib.sh"
cd "$work" && cp -r "$here/../../examples/endpoints/." . || exit 1

write behaviors/adder.lua <<'LUA'
-- Runs the example's add.lua on its own node.
return {
  init = function() return {} end,
  handle_call = function()
    dofile "add.lua"
    return true
  end,
}
LUA

write tests/monitor_test.lua <<'LUA'
local dozor = require "dozor"
local test = require "dozor.test"
local config = require "cluster"
local supervisor = dozor.supervisor

local PAGER = dozor.address("alerts", "pager")
local SETTLE_MS = 30000 -- enough for a failover and several probes

--- Starts the config's three nodes, adds the checks through node number `n`, and moves the pager there. Returns that
--- node. The test's own node cannot crash, so it is a fourth one, without a watcher.
local function start(n)
  local nodes = {}
  for i, node in ipairs(config.nodes) do nodes[i] = test.start_node { attributes = node.attributes } end
  for _, spec in ipairs(config.shared_supervisors) do supervisor.start_shared(spec) end
  for _, node in ipairs(nodes) do dozor.spawn("watcher", {}, { node = node }) end

  dozor.call(dozor.spawn("adder", {}, { node = nodes[n] }), "add", 60000)
  supervisor.restart_child("alerts", "pager", nodes[n])
  return nodes[n]
end

--- Returns how many alerts match the pattern. Fails if any alert is repeated.
local function count_alerts(pattern)
  local seen, count = {}, 0
  for _, text in ipairs(dozor.call(PAGER, "recent")) do
    assert(not seen[text], "repeated: " .. text)
    seen[text] = true
    if text:find(pattern) then count = count + 1 end
  end
  return count
end

for n = 1, #config.nodes do
  test(("no check or alert is lost with node %d, which has added the checks and runs the pager"):format(n), function()
    local status, failed_probes = 200, 0
    test.http(function()
      if status == 500 then failed_probes = failed_probes + 1 end
      return { status = status }
    end)
    local node = start(n)
    supervisor.forget_child("checks", "eu-1")
    dozor.sleep(SETTLE_MS)
    test.equal(count_alerts ".", 0)

    status = 500
    test.eventually(function() return failed_probes >= 150 end) -- some alerts are now on their way
    test.crash_node(node)
    dozor.sleep(SETTLE_MS)
    test.equal(#supervisor.children("checks", { status = "running" }), 299)
    test.equal(count_alerts "is down", 299)
    test.equal(count_alerts "is lost", 1)
    test.raises("child_not_found", dozor.call, dozor.address("checks", "eu-1"), "status")

    status = 200
    dozor.sleep(SETTLE_MS)
    test.equal(count_alerts "is up", 299)
  end)
end

test("the checks are spread over the nodes of their region", function()
  test.http(function() return "ok" end)
  start(1)

  local counts = {}
  for _, child in ipairs(supervisor.children "checks") do
    test.equal(dozor.cluster.node(child.node_id).attributes.region, child.id:sub(1, 2))
    counts[child.node_id] = (counts[child.node_id] or 0) + 1
  end
  for node, count in pairs(counts) do assert(count <= 130, node .. " has too many checks") end
end)

test("a crash raises one alert, and a planned restart none", function()
  test.http(function() return "ok" end)
  start(1)

  dozor.kill(dozor.whereis(dozor.address("checks", "eu-1")))
  supervisor.restart_child("checks", "eu-2")
  dozor.sleep(SETTLE_MS)
  test.equal(dozor.call(PAGER, "recent"), { "eu-1 has restarted: killed" })
end)
LUA

run 0 "$dozor" test
expect out "5 passed, 0 failed"
