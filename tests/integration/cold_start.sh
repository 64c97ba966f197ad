#!/usr/bin/env bash
# cold_start.sh DOZOR - where children are placed while real nodes start, and that a server stays where it has started.
# STARTS is the number of cold starts for each way of starting a supervisor.
dozor="$1"
# shellcheck source=tests/integration/lib.sh
source "$(dirname "$0")/lib.sh"
export XDG_RUNTIME_DIR="$work"

write behaviors/job.lua <<<'return { init = function() return {} end, handle_call = function() return "ok" end }'
write behaviors/jobs.lua <<'LUA'
return { name = "jobs", node_selector = "round_robin", strategy = os.getenv "STRATEGY",
  children = { { id = "1", behavior = "job" }, { id = "2", behavior = "job" }, { id = "3", behavior = "job" } } }
LUA
write look.lua <<'LUA'
local dozor = require "dozor"
local supervisor = dozor.supervisor
if arg[1] then supervisor[arg[1]] "jobs" end
local deadline = dozor.now() + 60000
while not supervisor.is_running "jobs" do
  assert(dozor.now() < deadline, "the supervisor has not started")
  dozor.sleep(10)
end
local nodes = {}
for i, child in ipairs(supervisor.children "jobs") do nodes[i] = child.node_id:sub(1, 1) end
table.sort(nodes)
print("placed on " .. table.concat(nodes))
dozor.shutdown()
LUA

# config FILE FIELDS [NODE_A] [NODE_B] [NODE_C]
config() {
  local port
  port=$(free_port 3)
  write "$1" <<LUA
local jobs = dofile "$work/behaviors/jobs.lua"
return { nodes = { { id = "a@127.0.0.1:$port", ${3:-script = 'look.lua'} }, { id = "b@127.0.0.1:$((port + 1))", ${4:-} },
  { id = "c@127.0.0.1:$((port + 2))", ${5:-} } }, host = { store = "$work/$1.store" }, $2 }
LUA
}

# Every other start finds the records of the one before it.
spreads() {
  local i
  for i in $(seq "${STARTS:-2}"); do
    [ $((i % 2)) = 0 ] || rm -rf "$work/cluster.lua.store"
    config cluster.lua "$@"
    run 0 "$dozor" up "$work/cluster.lua"
    expect out "placed on abc"
  done
}

round_robin_uses_every_node_of_a_config() {
  spreads "supervisors = { jobs }"
  spreads "" "script = 'look.lua', args = { 'start' }"
  spreads "shared_supervisors = { jobs }"
  STRATEGY=rest_for_one spreads "shared_supervisors = { jobs }"
}

a_shared_supervisor_that_starts_late_waits_for_the_other_nodes() {
  write late.lua <<LUA
local dozor = require "dozor"
dozor.sleep(10100) -- the age at which a node no longer waits in supervisor.start
dozor.supervisor.start_shared "jobs"
dofile "$work/look.lua"
LUA
  write later.lua <<'LUA'
local dozor = require "dozor"
while not dozor.supervisor.is_running "jobs" do dozor.sleep(500) end
dozor.supervisor.start_shared "jobs"
LUA
  config late_cluster.lua "" "script = 'late.lua'" "script = 'later.lua'" "script = 'later.lua'"
  run 0 "$dozor" up "$work/late_cluster.lua"
  expect out "placed on abc"
}

# node NAME PORT SEED_PORT [ARGUMENT...]
node() {
  start "$1" "$dozor" run --node "$1@127.0.0.1:$2" --seeds "a@127.0.0.1:$3" --behaviors "$work/behaviors" "${@:4}"
}

expect_nodes_delays_only_the_children_that_may_run_elsewhere() {
  local port
  port=$(free_port 3)
  write local_first.lua <<LUA
local supervisor = require("dozor").supervisor
supervisor.start { children = { { id = "near", behavior = "job" } } }
supervisor.start_child(supervisor.start { node_selector = "random", child_template = { behavior = "job" } })
print "the local children run"
dofile "$work/look.lua"
LUA
  node a "$port" "$port" --expect-nodes 3 "$work/local_first.lua" start
  wait_until 20 says a "the local children run" || fail "the local children have not started"
  write idle.lua </dev/null
  node b $((port + 1)) "$port" "$work/idle.lua"
  node c $((port + 2)) "$port" "$work/idle.lua"
  wait_until 20 says a "placed on abc" || fail "the children are not spread"
}

children_start_without_a_missing_node() {
  local port
  port=$(free_port)
  node a "$port" "$port" --expect-nodes 2 "$work/look.lua" start
  write share.lua <<<'require("dozor").supervisor.start_shared "jobs"'
  config partial.lua "" "script = 'look.lua', args = { 'start_shared' }" "script = 'share.lua'"
  run 0 "$dozor" up "$work/partial.lua"
  expect out "placed on aab"
  expect err "missing=c@127.0.0.1"
  expect err "is connected, but has not started the supervisor"
  wait_until 20 says a "placed on aaa" || fail "the children have not started"
  expect a 'missing="1 of 2 nodes"'
}

a_drain_moves_only_the_server_that_has_a_selector() {
  write behaviors/front.lua <<<'return function(server) return { children = { server } } end'
  write servers.lua <<'LUA'
local function server(id, selector)
  return { id = id, behavior = "http_server", args = { { port = 0, behavior = "job" } }, node_selector = selector }
end
local supervisor = require("dozor").supervisor
supervisor.start { name = "site", children = { server "direct", server("movable", "local_first"),
  { id = "nested", supervisor = { children = { { id = "front", supervisor = "front", args = { server "inner" } } } } },
  { id = "job", behavior = "job", node_selector = "random" } } }
supervisor.start_child("site", server "added")
print "serving"
LUA
  config servers_cluster.lua "" "script = 'servers.lua'"
  start up "$dozor" up "$work/servers_cluster.lua"
  wait_until 20 says up serving || fail "the servers have not started"
  timeout 30 "$dozor" drain a >"$work/drain.log" 2>&1
  run 0 "$dozor" tree site
  for id in direct inner added; do # the tree names a child's node only if it is not its supervisor's
    grep -Eq "$id +running$" "$work/out.log" || fail "$id has left its node"
  done
  ! grep -Eq "(nested|front) .* on [bc]" "$work/out.log" || fail "a supervisor has taken its server away"
  grep -Eq "movable +running on [bc]" "$work/out.log" || fail "the movable server has not moved"
}

run_tests round_robin_uses_every_node_of_a_config \
  expect_nodes_delays_only_the_children_that_may_run_elsewhere \
  children_start_without_a_missing_node \
  a_shared_supervisor_that_starts_late_waits_for_the_other_nodes \
  a_drain_moves_only_the_server_that_has_a_selector
