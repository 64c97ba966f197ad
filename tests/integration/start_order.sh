#!/usr/bin/env bash
# start_order.sh DOZOR - the order in which a node starts the supervisors of its config and its script, and when it is ready.
dozor="$(realpath "$1")"
# shellcheck source=tests/integration/lib.sh
source "$(dirname "$0")/lib.sh"
export XDG_RUNTIME_DIR="$work"

# `step` reports the second in which its init ends. It adds 100 ms, because the 10 s count from the host's start,
# and a node's uptime from the slightly later start of its cluster.
write behaviors/step.lua <<'LUA'
local dozor = require "dozor"
return { init = function(label, ms)
  if ms == "until the stop" then
    dozor.await(function(done)
      dozor.on_shutdown(done)
      print("began " .. label)
    end)
  else
    print("began " .. label)
    dozor.sleep(ms or 0)
  end
  print(("started %s on %s at %d."):format(label, dozor.node():sub(1, 1), (dozor.cluster.nodes()[1].uptime_ms + 100) / 1000))
  return {}
end }
LUA
write behaviors/one.lua <<'LUA'
return function(label, ms, name, node)
  local child = { id = "step", behavior = "step", args = { label, ms }, start_timeout_ms = 600000 }
  return { name = name, node_selector = node and { node = node }, children = { child } }
end
LUA
write behaviors/plain.lua <<<'return { children = { { id = "step", behavior = "step", args = { "plain" } } } }'
write main.lua <<<'require("dozor").behaviors.get("step").init "script"'

# config FIELDS [NODE_A] [NODE_B]: a config of two nodes, whose ids are in `a` and `b`.
config() {
  local port
  port=$(free_port 2)
  write cluster.lua <<LUA
local a, b = "a@127.0.0.1:$port", "b@127.0.0.1:$((port + 1))"
return { nodes = { { id = a, ${2:-} }, { id = b, ${3:-} } }, $1 }
LUA
}

simulate() { run "${1:-0}" "$dozor" sim --seed 1 --faults none --trace --time-ms 40000 --calm-ms 1000 "$work/cluster.lua"; }

# steps NODE EXPECTED
steps() {
  local found
  found=$(sed -n "s/.*started \(.*\) on $1 at \([0-9]*\)\..*/\1@\2/p" "$work/out.log" | xargs)
  [ "$found" = "$2" ] || fail "$1 has started '$found' instead of '$2'"
}

the_lists_start_in_order_however_slow_their_children_are() {
  config "shared_supervisors = { { 'one', 'shared', 25000, 'shared', a } }, supervisors = { { 'one', 'first', 2000 }, 'plain' }" \
    "script = 'main.lua', supervisors = { { 'one', 'own', 3000 } }" "supervisors = { { 'one', 'other' } }"
  simulate
  steps a "shared@25 first@27 plain@27 own@30 script@30"
  steps b "other@25"
  run 0 "$dozor" check "$work/cluster.lua"
}

a_missing_pinned_node_holds_up_its_list_but_the_rest_for_only_10_s() {
  config "cluster = { seeds = { 'z@127.0.0.1:9' } }, host = { store = 'memory' },
    supervisors = { { 'one', 'first' }, { 'one', 'pinned', nil, nil, b }, { 'one', 'later' } }" \
    "script = 'main.lua', supervisors = { { 'one', 'own' } }"
  simulate
  steps a "first@0 own@10 script@10"
}

a_list_continues_when_its_pinned_node_arrives() {
  write joins.lua <<'LUA'
local dozor = require "dozor"
dozor.sleep(15500)
local port = tonumber(dozor.node():match "%d+$")
dozor.cluster.stop()
dozor.cluster.start { node_name = "b", host = "127.0.0.1", port = port, seeds = { arg[1] } }
LUA
  config "cluster = { seeds = { 'z@127.0.0.1:9' } }, host = { store = 'memory' },
    supervisors = { { 'one', 'pinned', nil, nil, b }, { 'one', 'later' } }" "script = 'main.lua'" "script = 'joins.lua', args = { a }"
  simulate
  steps a "script@10 later@15"
  steps b "pinned@15"
}

shared_supervisors_wait_for_a_late_node_for_10_s_in_all() {
  write behaviors/late.lua <<'LUA'
local dozor = require "dozor"
return function(name)
  if dozor.node():find "^b" then dozor.sleep(30000) end
  dozor.sleep(3000)
  return dozor.behaviors.get "one"(name, nil, name)
end
LUA
  config "shared_supervisors = { { 'late', 'x' }, { 'one', 'y', nil, 'y' } }, supervisors = { 'plain' }" "script = 'main.lua'"
  simulate
  steps a "x@10 y@10 plain@10 script@10"
}

the_first_placement_waits_for_a_behaviour_only_while_a_script_is_starting() {
  write registers.lua <<'LUA'
local dozor = require "dozor"
if arg[2] then dozor.set_ready(false) end
dozor.sleep(tonumber(arg[1]))
dozor.behaviors.register("job", { init = function(...) return dozor.behaviors.get("step").init(...) end })
if dozor.node():find "^b" then return end
local function job(id) return { id = id, behavior = "job", args = { id } } end
dozor.supervisor.start { node_selector = "round_robin", children = { job "x", job "y" } }
LUA
  local first="script = 'registers.lua', args = { '0' }"
  config "" "$first" "script = 'registers.lua', args = { '1500' }"
  simulate
  steps b "y@1"
  config "" "$first" "script = 'registers.lua', args = { '5500', 'not ready' }"
  simulate
  steps b "y@5"
  config "" "$first" "script = 'registers.lua', args = { '30000' }"
  simulate
  steps a "x@2 y@2"
  config "" "$first" "script = 'registers.lua', args = { '30000', 'not ready' }"
  simulate
  steps a "x@10 y@10"
  expect out "missing=b@"
  config "" "$first"
  simulate
  steps a "x@0 y@0"
}

a_script_is_not_ready_while_it_starts_a_supervisor() {
  write starts.lua <<'LUA'
local dozor = require "dozor"
local function report()
  local problem = require("dozor.health.monitor").unready_problems()[1]
  print(("started %s on a at %d."):format(problem and problem.code or "ready", dozor.cluster.nodes()[1].uptime_ms / 1000))
end
dozor.spawn(function()
  for _, ms in ipairs { 1500, 3000, 2000, 1000 } do
    dozor.sleep(ms)
    report()
  end
end)
dozor.supervisor.start("one", { "slow", 5000 })
dozor.sleep("infinity")
LUA
  config "supervisors = { { 'one', 'listed', 3000 } }" "script = 'starts.lua'"
  simulate
  steps a "listed@3 node_starting@4 node_starting@7 slow@8 node_starting@9 ready@10"
}

the_script_runs_without_the_store_and_the_node_is_not_ready() {
  config "host = { store = 'postgresql://127.0.0.1:$(free_port)/none' }, supervisors = { 'plain' },
    shared_supervisors = { { 'one', 'x', nil, 'x' }, { 'one', 'y', nil, 'y' }, { 'one', 'z', nil, 'z' } }" "script = 'main.lua'"
  start up "$dozor" up "$work/cluster.lua"
  wait_until says up "started script" || fail "the script has not run"
  expect up "started plain"
  timeout 30 "$dozor" status >"$work/out.log"
  expect out "x of the config has not started yet"
}

# The leases are in a file of their own, so the node has a lease while it cannot write a record.
the_script_runs_while_the_store_is_locked_and_a_late_failure_ends_the_node() {
  local locker code=0
  write behaviors/entity.lua <<<'return require("dozor").entity { state = { n = 0 }, ops = {} }'
  write behaviors/nested.lua <<<'return function() return { children = { { id = "e", behavior = "entity" } } } end'
  write idles.lua <<<'print "started script" require("dozor").receive()'
  write locks.lua <<'LUA'
local db = require("dozor.store.sqlite.engine").open { path = arg[1] }
db:each_row("BEGIN IMMEDIATE", error)
print "locked"
require("dozor").receive()
LUA
  write locked.lua <<LUA
return { nodes = { { id = "a@127.0.0.1:$(free_port)", script = "idles.lua" } },
  shared_supervisors = { { name = "x", children = { { id = "k", behavior = "nested" } } } } }
LUA
  run 1 "$dozor" up "$work/locked.lua"
  expect err "must fail over by itself"

  start locker "$dozor" run "$work/locks.lua" "$work/dozor-state/locked.db"
  locker=$started
  wait_until says locker locked || fail "the store is not locked"
  start up "$dozor" up "$work/locked.lua"
  wait_until says up "started script" || fail "the script has not run"

  kill "$locker"
  wait_until gone "$started" || fail "the node runs on without its supervisor"
  wait "$started" || code=$?
  [ "$code" = 1 ] || fail "exit code $code"
  expect up "shared supervisor x: invalid_spec"
}

errors_name_the_file_and_the_field() {
  config "" "" "supervisors = { 'plain', { 7 } }"
  run 1 "$dozor" up "$work/cluster.lua"
  expect err "cluster.lua: invalid_config: nodes[2].supervisors[2]: expected a supervisor spec or a spec name, or { name, arguments... }"

  config "" "script = 'main.lua', supervisors = { 'plain', { 'none', 1 } }"
  run 0 "$dozor" check "$work/cluster.lua"
  expect err "cluster.lua: warning: nodes[1].supervisors[2]: "
  run 1 "$dozor" up "$work/cluster.lua"
  expect err "cluster.lua: nodes[1].supervisors[2]: behavior_not_found"
  ! says out "started script" || fail "the script has run"

  config "" "supervisors = { { name = 'same', children = {} } }" "supervisors = { 'plain', { name = 'same', children = {} } }"
  run 1 "$dozor" check "$work/cluster.lua"
  expect err "nodes[2].supervisors[2]: the name 'same' is already used in nodes[1].supervisors"

  write registers.lua <<<'require("dozor").behaviors.register("mine", { init = function() return {} end })'
  config "supervisors = { { children = { { id = 'x', behavior = 'mine' } } } }" "script = 'registers.lua'"
  run 1 "$dozor" up "$work/cluster.lua"
  expect err "cannot use a name that it registers"

  # The check cannot know the name of a spec that needs a host.
  write behaviors/hosted.lua <<<'return function() require("dozor").cluster.nodes() return { name = "same", children = {} } end'
  config "" "supervisors = { { 'one', 'x', 2000 }, 'hosted' }" "supervisors = { { 'one', 'x', nil, 'same' } }"
  simulate 1
  expect err "nodes[1].supervisors[2]: name_taken"
  expect err "a name of its own"
}

is_tree_on_b() { timeout 30 "$dozor" tree | grep -q "^tree  rest_for_one on b"; }

a_tree_and_a_child_are_pending_until_a_matching_node_starts() {
  local cause='no available node has role = "core"'
  local on_core="node_selector = { where = { role = 'core' } }, children = { { id = 'x', behavior = 'step', args = { 'x' } } }"
  config "shared_supervisors = { { name = 'tree', strategy = 'rest_for_one', $on_core }, { name = 'each', $on_core } }" \
    "script = 'main.lua'" "attributes = { role = 'core' }"
  start a "$dozor" up --node a "$work/cluster.lua"
  wait_until says a "started script" || fail "the script has not run"
  ! says a " error " || fail "a pending child was logged as an error"

  timeout 30 "$dozor" status >"$work/out.log"
  expect out "is pending: $cause"
  expect out "1 pending: $cause"
  for path in "" tree; do
    run 0 "$dozor" tree ${path:+"$path"}
    expect out "x  pending: $cause"
  done
  for path in tree tree/x each/x; do
    run 0 "$dozor" why "$path"
    expect out "  pending"
    expect out "$cause"
  done

  start b "$dozor" up --node b "$work/cluster.lua"
  wait_until is_tree_on_b || fail "the root does not run on b"
}

has_started_twice() { [ "$(grep -c "started plain on b" "$work/up.log")" = 2 ]; }

every_node_can_run_the_same_unnamed_spec() {
  config "" "supervisors = { 'plain' }" "supervisors = { 'plain' }"
  start up "$dozor" up "$work/cluster.lua"
  wait_until says up "started plain on a" || fail "a has not started its supervisor"
  wait_until says up "started plain on b" || fail "b has not started its supervisor"
  run 0 "$dozor" tree
  [ "$(grep -c "step  *running" "$work/out.log")" = 2 ] || fail "the tree does not show both supervisors"
  cp "$work/out.log" "$work/tree.log"
  run 0 "$dozor" restart "$(grep -m 1 ' on b' "$work/tree.log" | cut -d ' ' -f 1)/step"
  wait_until has_started_twice || fail "the child on b has not restarted"
}

a_program_is_relative_to_the_config() {
  write "it's here/bin/tool" <<<$'#!/bin/sh\necho "tool $1 in ${PWD##*/}."'
  chmod +x "$work/it's here/bin/tool"
  write scripts/stop.lua <<<'require("dozor").shutdown()'
  write "it's here/cluster.lua" <<LUA
local function tool(id, command, cwd)
  return { id = id, behavior = "program", restart = "transient", args = { { command = command, cwd = cwd, ready = { exit = 0 } } } }
end
return { nodes = { { id = "a@127.0.0.1:$(free_port)", script = "../scripts/stop.lua" } }, supervisors = { { children = {
  tool("1", { "./tool", "1" }, "bin"), tool("2", { "bin/tool", "2" }), tool("3", "./bin/tool 3"), tool("4", "bin/tool 4; true"),
} } } }
LUA
  cd "$work/scripts" || fail "no directory"
  run 0 "$dozor" up "../it's here/cluster.lua"
  for line in "1 in bin" {2,3,4}" in it's here"; do expect err "tool $line."; done
}

# stops_while_starting FIELDS
stops_while_starting() {
  local metrics code=0
  metrics=$(free_port 2)
  config "host = { metrics = '127.0.0.1:$metrics' }, $1" "script = 'main.lua', supervisors = { 'plain' }"
  start up "$dozor" up "$work/cluster.lua"

  wait_until says up "began slow" || fail "the child has not begun to start"
  wait_until curl -s --noproxy '*' -o "$work/ready.log" "127.0.0.1:$metrics/readyz" || fail "no reply from /readyz"
  expect ready "of the config has not started yet"

  kill "$started"
  wait "$started" || code=$?
  [ "$code" = 0 ] || fail "exit code $code"
  ! grep -Eq "^.a.*(started plain|started script|error|exceeded|dozor:)" "$work/up.log" || fail "the stop was not graceful"
}

a_node_is_not_ready_while_its_supervisors_start_and_can_stop_gracefully() {
  stops_while_starting "supervisors = { { 'one', 'slow', 500000 } }"
  stops_while_starting "shared_supervisors = { { 'one', 'slow', 'until the stop', 'slow', a } }"
}

# is_ready_alone FIELDS
is_ready_alone() {
  local metrics
  metrics=$(free_port)
  config "$1" "" "host = { metrics = '127.0.0.1:$metrics' }"
  start b "$dozor" up --node b "$work/cluster.lua"
  wait_until curl -sf --noproxy '*' -o "$work/ready.log" "127.0.0.1:$metrics/readyz" || fail "the node is never ready"
  kill "$started"
  wait "$started" || fail "the node has failed"
}

any_node_of_a_config_becomes_ready_without_the_first() {
  is_ready_alone "host = { store = 'alone' }"
  run 0 "$dozor" state keep --store "$work/alone" # a new store would need the first node
  is_ready_alone "host = { store = 'alone' }, shared_supervisors = { { name = 'jobs', child_template = { behavior = 'step' } } }"
}

run_tests the_lists_start_in_order_however_slow_their_children_are \
  a_missing_pinned_node_holds_up_its_list_but_the_rest_for_only_10_s \
  a_list_continues_when_its_pinned_node_arrives \
  shared_supervisors_wait_for_a_late_node_for_10_s_in_all \
  the_first_placement_waits_for_a_behaviour_only_while_a_script_is_starting \
  a_script_is_not_ready_while_it_starts_a_supervisor \
  the_script_runs_without_the_store_and_the_node_is_not_ready \
  the_script_runs_while_the_store_is_locked_and_a_late_failure_ends_the_node \
  errors_name_the_file_and_the_field \
  a_tree_and_a_child_are_pending_until_a_matching_node_starts \
  every_node_can_run_the_same_unnamed_spec \
  a_program_is_relative_to_the_config \
  any_node_of_a_config_becomes_ready_without_the_first \
  a_node_is_not_ready_while_its_supervisors_start_and_can_stop_gracefully
