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

processes_of() { pgrep -f -- "--node .* $work/up.lua" || true; }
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

a_node_that_is_killed_during_the_stop_fails_the_command() {
  local port code=0
  port="$(free_port 2)"
  write up.lua <<LUA
return { nodes = { { id = "a@127.0.0.1:$port", script = "a.lua" }, { id = "b@127.0.0.1:$((port + 1))", script = "b.lua" } } }
LUA
  local prelude='local dozor, uv = require "dozor", require("dozor").uv io.stdout:setvbuf "line"'

  # After Ctrl-C, b dies in its stop.
  write a.lua <<<"$prelude print 'ready'"
  write b.lua <<<"$prelude dozor.on_shutdown(function() uv.kill(uv.os_getpid(), 'sigkill') end) print 'ready'"
  start up "$dozor" up "$work/up.lua"
  wait_until says up "[a] ready" && wait_until says up "[b] ready" || fail "it did not start"
  kill -INT "$started"
  wait "$started" || code=$?
  [ "$code" -eq 137 ] || fail "exit code $code"

  # The first node ends the cluster while b is frozen.
  write a.lua <<LUA
$prelude
local wait_until = require("support.wait").wait_until
wait_until(function() return dozor.global.whereis "b" end)
dozor.send(dozor.global.whereis "b", dozor.self())
uv.kill(dozor.receive(), "sigstop")
dozor.shutdown(0)
LUA
  write b.lua <<<"$prelude dozor.global.register('b', dozor.self()) dozor.send(dozor.receive(), uv.os_getpid())"
  run 137 "$dozor" up --shutdown-timeout-ms 1000 "$work/up.lua"
  expect err "did not stop in time and was killed"
}

# The rooms on b get further calls while a stops, and then crash, as they would in a call to a process of a.
ctrl_c_saves_live_state_before_the_first_node_stops() {
  local port expected
  port="$(free_port 2)"
  write behaviors/checkpointed.lua <<'LUA'
local M = { durable = { "count" }, checkpoint_ms = 3600000 }
function M.init() return { count = 0 } end
function M.handle_call(n, state)
  state.count = state.count + n
  return state.count
end
return M
LUA
  write behaviors/moving.lua <<'LUA'
local M = { durable = { "saved" } }
function M.init() return { saved = 0, count = 0 } end
function M.restored(state) state.count = state.saved end
function M.before_move(state) state.saved = state.count end
function M.handle_call(n, state)
  state.count = state.count + n
  return state.count
end
return M
LUA
  write up.lua <<LUA
local b = "b@127.0.0.1:$((port + 1))"
local function rooms(name)
  local children = {}
  for _, id in ipairs { "checkpointed", "moving" } do
    table.insert(children, { id = id, behavior = id, node_selector = { node = b } })
  end
  return { name = name, children = children, restart_intensity = { max_restarts = 10 } }
end
return {
  nodes = { { id = "a@127.0.0.1:$port", script = "main.lua" }, { id = b } },
  supervisors = { rooms "ordinary" },
  shared_supervisors = { rooms "shared" },
  host = { store = "store-$port", workers = 8, shutdown_timeout_ms = 3600000 },
}
LUA
  write behaviors/visitor.lua <<'LUA'
local dozor = require "dozor"
local function call_rooms(message)
  local replies = {}
  for _, path in ipairs { "ordinary/checkpointed", "ordinary/moving", "shared/checkpointed", "shared/moving" } do
    table.insert(replies, (select(2, pcall(dozor.call, "<@" .. path .. ">", message, 60000))))
  end
  return replies
end
local M = { init = function() return {} end, handle_call = call_rooms }
function M.terminate()
  for _ = 1, 2 do -- the second time, their processes have started during the stop
    call_rooms(5)
    call_rooms "not a number"
  end
end
return M
LUA
  write main.lua <<'LUA'
local dozor = require "dozor"
io.stdout:setvbuf "line"
dozor.supervisor.start { children = { { id = "v", name = "visitor", behavior = "visitor", shutdown_timeout_ms = 60000 } } }
print("counts", unpack(dozor.call("visitor", 1, "infinity")))
LUA

  for expected in 1 12; do
    start up "$dozor" up "$work/up.lua"
    wait_until says up "[a] counts" || fail "it did not start"
    kill -INT "$started"
    wait "$started" || fail "exit code $?"
    expect up "counts	$expected	$expected	$expected	$expected"
    expect up "attempt to perform arithmetic"
  done
}

ctrl_c_keeps_the_timers_of_later_nodes_running() {
  local port
  port="$(free_port 2)"
  write behaviors/ticker.lua <<'LUA'
local dozor = require "dozor"
local M = { durable = { "ticks" }, checkpoint_ms = 3600000 }
function M.init()
  dozor.send_interval(10, "tick")
  return { ticks = 0 }
end
function M.handle_call(pid, state)
  state.listener = pid
  return true
end
function M.handle_info(_, state)
  state.ticks = state.ticks + 1
  if state.listener then dozor.send(state.listener, "tick") end
end
return M
LUA
  write up.lua <<LUA
local b = "b@127.0.0.1:$((port + 1))"
return {
  nodes = { { id = "a@127.0.0.1:$port", script = "main.lua" }, { id = b } },
  shared_supervisors = { { name = "far", children = { { id = "ticker", behavior = "ticker", node_selector = { node = b } } } } },
  host = { store = "store-$port", shutdown_timeout_ms = 3600000 },
}
LUA
  write main.lua <<'LUA'
local dozor = require "dozor"
io.stdout:setvbuf "line"
local function await_tick()
  dozor.call("<@far/ticker>", dozor.self(), 30000)
  print("received", dozor.receive(30000))
end
local listener = { init = function() return {} end, terminate = await_tick }
dozor.supervisor.start { children = { { id = "l", behavior = listener, shutdown_timeout_ms = 90000 } } }
dozor.call("<@far/ticker>", false, 60000)
print "ticking"
LUA

  start up "$dozor" up "$work/up.lua"
  wait_until says up "[a] ticking" || fail "it did not start"
  kill -INT "$started"
  wait "$started" || fail "exit code $?"
  expect up "received	tick"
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

# stop PID CODE: stops a launcher or a node gracefully, and checks its exit code.
stop() {
  local code=0
  kill "$1"
  wait "$1" || code=$?
  [ "$code" -eq "$2" ] || fail "exit code $code"
}

one_node_runs_in_this_process_with_the_options_of_run() {
  local port
  port="$(free_port 2)"
  write secret <<<0123456789abcdef0123456789abcdef
  write main.lua <<'LUA'
local dozor = require "dozor"
require("support.wait").wait_until(function() return #dozor.cluster.nodes() == 2 end)
for _, node in ipairs(dozor.cluster.nodes()) do print(node.name, node.attributes.zone, node.attributes.rack == 3) end
print("pid", io.open("/proc/self/stat"):read "*n", "store", os.getenv "DOZOR_STORE", ...)
dozor.shutdown(5)
LUA
  write up.lua <<LUA
local file = io.open("$work/evaluations", "a")
file:write(os.getenv "DOZOR_NODE" or "-")
file:close()
return {
  cluster = { secret_file = "secret" },
  host = { workers = 1 },
  nodes = {
    { id = "a@127.0.0.1:$port", attributes = { zone = "eu" } },
    { id = "b@127.0.0.1:$((port + 1))", script = "main.lua", args = { "one" } },
  },
}
LUA
  start a env DOZOR_NODE=a DOZOR_ATTRIBUTE=rack=3,row=1 DOZOR_SECRET_FILE="$work/secret" "$dozor" up "$work/up.lua"
  local a="$started" code=0
  wait_until test -s "$work/evaluations" || fail "a did not start"
  start b env DOZOR_STORE=memory "$dozor" up --node b --attribute zone=us "$work/up.lua"
  wait "$started" || code=$?
  [ "$code" -eq 5 ] || fail "exit code $code"
  expect b "a	eu	true"
  expect b "b	us	false"
  expect b "pid	$started	store	nil	one"
  [ "$(cat "$work/evaluations")" = a- ] || fail "the config was not evaluated once for each node"
  stop "$a" 0

  run 2 "$dozor" up --listen 127.0.0.1:1 "$work/up.lua"
  expect err "--listen is an option of a single node and requires --node NAME"
}

one_node_exits_when_its_last_supervisor_gives_up_only_if_it_has_a_script() {
  write behaviors/crasher.lua <<<'local dozor = require "dozor"
    return { init = function() dozor.send(dozor.self(), "go") return {} end, handle_info = error }'
  write up.lua <<LUA
return {
  nodes = { { id = "a@127.0.0.1:$(free_port)", script = os.getenv "SCRIPT" } },
  supervisors = { { children = { { id = "c", behavior = "crasher" } } } },
}
LUA
  start up "$dozor" up --node a "$work/up.lua"
  wait_until says up "supervisor has started again" || fail "it did not start again"
  stop "$started" 0

  write empty.lua </dev/null
  export SCRIPT=empty.lua
  run 1 "$dozor" up --node a "$work/up.lua"
  expect err "supervisor is giving up"
  start up "$dozor" up --node a --keep "$work/up.lua"
  wait_until says up "supervisor is giving up" || fail "it did not give up"
  stop "$started" 0
}

one_node_refuses_an_address_of_another_machine() {
  write up.lua <<LUA
return { cluster = { insecure = true }, nodes = {
  { id = "a@203.0.113.1:4369" }, { id = "b@127.0.0.1:$(free_port)", host = { metrics = "203.0.113.2:9100" } },
} }
LUA
  run 1 "$dozor" up --node a "$work/up.lua"
  expect err "up.lua: nodes[1].id: cannot listen on 203.0.113.1"
  run 1 "$dozor" up --node b "$work/up.lua"
  expect err "up.lua: nodes[2].host.metrics: cannot listen on 203.0.113.2"
}

run_gives_its_node_attributes() {
  write main.lua <<<'local d = require "dozor" print(d.cluster.node(d.node()).attributes.rack + 1) d.shutdown(0)'
  run 0 "$dozor" run --node "a@127.0.0.1:$(free_port)" --attribute rack=41 "$work/main.lua"
  expect out 42
  run 2 "$dozor" run --attribute rack=41 "$work/main.lua"
  expect err "--attribute is a cluster option and requires --node"
}

restart_takes_only_the_supervisors_and_keeps_the_last_good_ones() {
  local port
  port="$(free_port)"
  write behaviors/sayer.lua <<'LUA'
local dozor = require "dozor"
return { init = function(word)
  print(("%s in %s, process %d"):format(word, dozor.cluster.node(dozor.node()).attributes.zone,
    io.open("/proc/self/stat"):read "*n"))
  io.stdout:flush()
  return {}
end }
LUA
  edit() { # WORD STRATEGY
    write up.lua <<LUA
local file = io.open("$work/reads", "a")
file:write "x"
file:close()
return {
  host = { workers = 1 },
  nodes = { { id = "a@127.0.0.1:$port", restart = true, attributes = { zone = "$1" },
              supervisors = { { children = { { id = "s", behavior = "sayer", args = { "own $1 one" } } } } } } },
  supervisors = { { strategy = "$2", children = { { id = "s", behavior = "sayer", args = { "$1" } } } } },
}
LUA
  }
  has_started() { [ "$(grep -c "$1 in first" "$work/up.log")" -eq "$2" ]; }
  restarts_with() { # WORD COUNT
    kill -9 "$(grep -o 'in first, process [0-9]*' "$work/up.log" | tail -1 | grep -o '[0-9]*$')"
    wait_until has_started "$@" || fail "the node has not started $2 times with $1"
  }
  edit first one_for_one
  start up "$dozor" up "$work/up.lua"
  wait_until has_started first 1 || fail "it did not start"
  [ "$(cat "$work/reads")" = x ] || fail "the config was not evaluated once"

  edit second one_for_one
  restarts_with second 1
  wait_until has_started "own second one" 1 || fail "the node has not taken its own new supervisors"
  ! says up "last good" || fail "a valid config was refused"
  edit third one_for_none
  restarts_with second 2
  expect up "supervisors[1]: "
  expect up "keeps the last good supervisors"
  write up.lua <<<'os.exit(0) return {}'
  restarts_with second 3

  write up.lua <<<"io.open('$work/hangs', 'w'):close() while true do end return {}"
  kill -9 "$(processes_of)"
  wait_until test -e "$work/hangs" || fail "the config was not evaluated again"
  stop "$started" 0
}

# stages: a config whose only node is named by $STAGE, and whose script opens the store when the file `go` exists.
stages() {
  local port
  port="$(free_port 2)"
  rm -rf "$work/dozor-state"
  write behaviors/count.lua <<<'return { durable = { "n" }, init = function() return { n = 0 } end }'
  write main.lua <<LUA
io.stdout:setvbuf "line"
print "waiting"
require("support.wait").wait_until(function() return io.open "$work/go" end)
require("dozor").supervisor.start_shared { name = "counts", children = { { id = "a", behavior = "count" } } }
print "serving"
LUA
  write up.lua <<LUA
local ids = { live = "live@127.0.0.1:$port", trial = "trial@127.0.0.1:$((port + 1))" }
return { host = { workers = 1 }, nodes = { { id = ids[os.getenv "STAGE"], script = "main.lua" } } }
LUA
}

store_of_another_launch_is_refused_until_that_has_crashed() {
  stages
  touch "$work/go"
  start live env STAGE=live "$dozor" up --node live "$work/up.lua"
  wait_until says live serving || fail "it did not start"
  for option in "" --node=trial; do
    run 1 env STAGE=trial "$dozor" up $option "$work/up.lua"
    expect err "up.lua: $work/dozor-state/up.db: the store is in use by the running node live@"
    ! says out waiting || fail "a node has started"
  done

  kill -9 "$started" $(pgrep -P "$started")
  start trial env STAGE=trial "$dozor" up "$work/up.lua"
  wait_until says trial serving || fail "a crashed launch keeps its store"
  stop "$started" 0
}

only_one_of_two_simultaneous_launches_gets_the_store() {
  stages
  rm -f "$work/go"
  for stage in live trial; do
    start "$stage" env STAGE="$stage" "$dozor" up "$work/up.lua"
    wait_until says "$stage" waiting || fail "$stage did not start"
  done
  touch "$work/go"
  one_says() { says live "$1" || says trial "$1"; }
  wait_until one_says "the store is in use by the running node" || fail "neither is refused"
  wait_until one_says serving || fail "both are refused"
  ! one_says "node up" || fail "they have joined"
}

check_and_sim_accept_a_config_whose_secret_comes_later() {
  write main.lua <<<'assert(require("dozor.core").shutdown_timeout_ms == tonumber((...)))'
  write up.lua <<'LUA'
return {
  host = { shutdown_timeout_ms = 7000 },
  nodes = {
    { id = "a@203.0.113.1:4369", script = "main.lua", args = { "7000" } },
    { id = "b@203.0.113.2:4369", script = "main.lua", args = { "8000" }, host = { shutdown_timeout_ms = 8000 } },
  },
}
LUA
  run 0 "$dozor" check "$work/up.lua"
  expect err "warning: nodes[1] needs a secret"
  run 0 "$dozor" sim --seed 1 --faults none --time-ms 100 --calm-ms 100 "$work/up.lua"
  run 1 "$dozor" up "$work/up.lua"
  expect err "nodes[1].id: cannot listen on 203.0.113.1"
}

run_tests \
  one_node_runs_in_this_process_with_the_options_of_run \
  one_node_exits_when_its_last_supervisor_gives_up_only_if_it_has_a_script \
  one_node_refuses_an_address_of_another_machine \
  run_gives_its_node_attributes \
  restart_takes_only_the_supervisors_and_keeps_the_last_good_ones \
  store_of_another_launch_is_refused_until_that_has_crashed \
  only_one_of_two_simultaneous_launches_gets_the_store \
  check_and_sim_accept_a_config_whose_secret_comes_later \
  the_url_of_the_store_is_on_no_command_line_of_a_node \
  first_node_gets_the_arguments_and_sets_the_exit_code \
  error_in_the_first_script_stops_all_nodes_with_1 \
  a_node_that_leaves_does_not_log_its_peers_as_lost \
  a_node_that_dies_is_reported_and_started_again \
  ctrl_c_stops_all_nodes_gracefully \
  a_node_that_is_killed_during_the_stop_fails_the_command \
  ctrl_c_saves_live_state_before_the_first_node_stops \
  ctrl_c_keeps_the_timers_of_later_nodes_running \
  every_node_stops_gracefully_when_the_launcher_is_killed
