#!/usr/bin/env bash
# up.sh DOZOR - a whole local cluster from one config, as OS processes.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

# config RESTART: two nodes; the first one's script is main.lua.
config() {
  local port
  port="$(free_port 2)"
  mkdir -p "$work/behaviors"
  write behaviors/napper.lua <<'LUA'
local M = {}
function M.init() return {} end
function M.handle_call() return require("dozor").node() end
return M
LUA
  write up.lua <<LUA
return {
  cluster = { attributes = { zone = "eu" }, suspect_after_ms = 1800000, down_after_ms = 3600000 },
  nodes = {
    { id = "a@127.0.0.1:$port", script = "main.lua", args = { "one", "two" } },
    { id = "b@127.0.0.1:$((port + 1))", restart = $1, attributes = { zone = "us" } },
  },
  supervisors = { { name = "tree", node_selector = { node = "b@127.0.0.1:$((port + 1))" },
                    children = { { id = "n", behavior = "napper", global = "napper" } } } },
  host = { workers = 1, log_level = "warn" },
}
LUA
}

ln -s "$(realpath "$(dirname "${BASH_SOURCE[0]}")/../support")" "$work/support"

# What main.lua of every test begins with.
preamble='
local dozor = require "dozor"
io.stdout:setvbuf("line")
local wait_until = require("support.wait").wait_until
wait_until(function() return dozor.global.whereis("napper") end)
'

processes_of() { pgrep -f -- "--behaviors $work/behaviors" || true; }
none_left() { [ -z "$(processes_of)" ]; }

first_node_gets_the_arguments_and_sets_the_exit_code() {
  config false
  write main.lua <<LUA
$preamble
print("args", ...)
print("napper on", (dozor.call(dozor.global.whereis("napper"), "where"):match("^%a+")))
for _, node in ipairs(dozor.cluster.nodes()) do print(node.name, node.attributes.zone) end
dozor.shutdown(5)
LUA
  run 5 "$dozor" up "$work/up.lua"
  expect out "[a] args	one	two"
  expect out "[a] napper on	b"
  expect out "[a] a	eu"
  expect out "[a] b	us"
  none_left || fail "processes were left behind"
}

error_in_the_first_script_stops_all_nodes_with_1() {
  config false
  write main.lua <<<'error("no good")'
  run 1 "$dozor" up "$work/up.lua"
  expect err "no good"
  none_left || fail "processes were left behind"
}

a_node_that_dies_is_reported_and_started_again() {
  config true
  write main.lua <<LUA
$preamble
local first = dozor.global.whereis("napper")
print("ready")
wait_until(function() return not dozor.alive(first) end)
wait_until(function() local pid = dozor.global.whereis("napper") return pid and pid ~= first end)
print("back")
dozor.shutdown(0)
LUA
  start up "$dozor" up "$work/up.lua"
  local launcher="$started"
  wait_until says up "[a] ready" || fail "it did not start"
  kill -9 "$(processes_of | tail -1)"
  wait_until says up "[a] back" || fail "the node or its child did not come back"
  local code=0
  wait "$launcher" || code=$?
  [ "$code" -eq 0 ] || fail "exit code $code"
  expect up "was terminated by signal 9"
  expect up "restarting node"
  none_left || fail "processes were left behind"
}

a_node_that_leaves_does_not_log_its_peers_as_lost() {
  config false
  write main.lua <<<"$preamble dozor.shutdown(0)"
  run 0 "$dozor" up --log-level info "$work/up.lua"
  grep -q '^\[a\].*node up' "$work/err.log" || fail "a has not logged its peer"
  ! grep -q '^\[a\].*node lost' "$work/err.log" || fail "a has logged b as lost"
}

ctrl_c_stops_all_nodes_gracefully() {
  config false
  write main.lua <<LUA
$preamble
dozor.on_shutdown(function() print("bye") end)
print("ready")
LUA
  start up "$dozor" up "$work/up.lua"
  local launcher="$started"
  wait_until says up "[a] ready" || fail "it did not start"
  kill -INT "$launcher"
  local code=0
  wait "$launcher" || code=$?
  [ "$code" -eq 0 ] || fail "exit code $code"
  expect up "[a] bye"
  none_left || fail "processes were left behind"
}

every_node_stops_gracefully_when_the_launcher_is_killed() {
  config true
  write main.lua <<LUA
$preamble
dozor.on_shutdown(function() io.open("$work/said", "w"):write("bye\\n"):close() end)
print("ready")
LUA
  write behaviors/napper.lua <<LUA
local M = {}
function M.init() return {} end
function M.terminate(reason) io.open("$work/slept", "w"):write(tostring(reason), "\\n"):close() end
return M
LUA
  start up "$dozor" up "$work/up.lua"
  local launcher="$started"
  wait_until says up "[a] ready" || fail "it did not start"
  kill -9 "$launcher"
  wait_until none_left || fail "processes were left behind: $(processes_of)"
  [ "$(cat "$work/said" 2>/dev/null)" = bye ] || fail "the first node's shutdown hook did not run"
  [ -s "$work/slept" ] || fail "the child's terminate did not run"
}

the_url_of_the_store_is_on_no_command_line_of_a_node() {
  local port
  port="$(free_port 3)"
  write main.lua <<'LUA'
print("command line:", (io.open("/proc/self/cmdline"):read("*a"):gsub("%z", " ")))
LUA
  write up.lua <<LUA
return {
  host = { store = "postgresql://app:s3cret@127.0.0.1:$((port + 1))/shop" },
  nodes = { { id = "a@127.0.0.1:$port", script = "main.lua" } },
}
LUA
  uses() { # PORT OPTION...
    start up "$dozor" up "${@:2}" "$work/up.lua"
    wait_until says up "port $1 failed" || fail "the node does not use the URL"
    wait_until says up "command line:" || fail "the script did not run"
    kill "$started"
    wait "$started" || true
    if says up s3cret; then fail "the password is visible"; fi
  }
  uses "$((port + 1))"
  uses "$((port + 2))" --store "postgresql://app:s3cret@127.0.0.1:$((port + 2))/shop"
}

run_tests \
  the_url_of_the_store_is_on_no_command_line_of_a_node \
  first_node_gets_the_arguments_and_sets_the_exit_code \
  error_in_the_first_script_stops_all_nodes_with_1 \
  a_node_that_leaves_does_not_log_its_peers_as_lost \
  a_node_that_dies_is_reported_and_started_again \
  ctrl_c_stops_all_nodes_gracefully \
  every_node_stops_gracefully_when_the_launcher_is_killed
