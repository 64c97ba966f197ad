#!/usr/bin/env bash
# operate_shared.sh DOZOR - the operator's commands on shared supervisors, and the key `shared_supervisors` of a config.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work"

write behaviors/room.lua <<LUA
local dozor = require "dozor"
local M = { durable = { "n" } }
function M.init(id)
  assert(not dozor.uv.fs_stat("$work/broken-" .. tostring(id)), "no database")
  while dozor.uv.fs_stat "$work/slow" do dozor.sleep(50) end
  return { n = 0 }
end
local function run_errand(msg)
  if msg.log then dozor.log.warn(msg.log) end
  if msg.raise then error(msg.raise) end
  if msg.sleep then dozor.sleep(msg.sleep) end
  if not msg.to then return true end
  local ok, reply = pcall(dozor.call, dozor.address("jobs", msg.to), msg.next or 1)
  return ok and reply or reply.code
end
function M.handle_call(msg, s)
  if msg == "alarm" then dozor.set_alarm("close", 3600000) return true end
  if msg == "remind" then dozor.set_alarm("remind", 0) return true end
  if msg == "pid" then return dozor.uv.os_getpid() end
  if type(msg) == "table" then return run_errand(msg) end
  s.n = s.n + msg
  return s.n
end
function M.handle_info() assert(not dozor.uv.fs_stat "$work/broken-mail", "no mail server") end
return M
LUA
write behaviors/rooms.lua <<<'return { name = "rooms", child_template = { behavior = "room" }, idle_timeout_ms = 100 }'
write behaviors/fragile.lua <<<'return { init = function() return 0 end, handle_cast = function() error "boom" end }'
# The first node's script finds the supervisors started.
write main.lua <<'LUA'
local dozor = require "dozor"
assert(dozor.supervisor.is_running "rooms")
while #dozor.cluster.nodes() < 3 do dozor.sleep(10) end
io.stderr:write "ready\n"
dozor.sleep "infinity"
LUA

# start_cluster [SPECS]: three nodes with a new store, which start "rooms" and the specs.
start_cluster() {
  rm -f "$work"/broken-* "$work/slow"
  port=$(free_port 6)
  write cluster.lua <<LUA
local function rooms(count)
  local children = {}
  for i = 1, count do children[i] = { id = "j-" .. i, behavior = "room", args = { "j-" .. i } } end
  return children
end
local b = "b@127.0.0.1:$((port + 1))"
return {
  cluster = { down_after_ms = 60000 }, host = { store = "store-$port", metrics = "127.0.0.1:$((port + 3))" },
  nodes = { { id = "a@127.0.0.1:$port", script = "main.lua" }, { id = b }, { id = "c@127.0.0.1:$((port + 2))" } },
  shared_supervisors = { ${1:-} "rooms" },
}
LUA
  start up "$dozor" up "$work/cluster.lua"
  wait_until 30 says up ready || fail "the cluster did not start"
  wait_until 30 tells "shared by a, b, c" why rooms || fail "not all nodes share the supervisors"
  wait_until 30 tells healthy status || fail "it is not healthy"
}

tells() { # tells TEXT COMMAND...
  "$dozor" "${@:2}" >"$work/out.log" 2>&1
  grep -qF -- "$1" "$work/out.log"
}
sees() { wait_until 20 tells "$@" || fail "dozor ${*:2} does not print: $1"; }
lua() { run 0 "$dozor" shell --node "$1" <<<"$2"; }
answers() { run 0 "$dozor" call "$2" "$3" && [ "$(cat "$work/out.log")" = "$1" ] || fail "$2 does not answer $1"; }
place() { tells "running on $2" why "$1" || run 0 "$dozor" move "$1" "$2"; }

shared_supervisor_is_shown_and_managed_as_one_across_nodes() {
  start_cluster '{ name = "jobs", children = rooms(9) },'
  run 0 "$dozor" rebalance jobs
  expect_healthy
  expect out "healthy  3 of 3 nodes up, 9 of 9 children running"
  run 0 "$dozor" tree jobs
  expect out "jobs  one_for_one, shared by a, b, c"
  [ "$(grep -c "^  j-.  running on [abc]" "$work/out.log")" = 9 ] || fail "not all children are listed"
  run 0 "$dozor" nodes
  [ "$(grep -c " valid$" "$work/out.log")" = 3 ] || fail "the leases are not shown"
  answers 5 j-1 5
  place j-1 a
  run 0 "$dozor" move jobs/j-1 c
  run 0 "$dozor" why j-1
  expect out "moved from a to c (restart or move)"
  for _ in 1 2 3 4 5; do run 0 "$dozor" kill j-1; done
  run 0 "$dozor" restart jobs
  answers 5 jobs/j-1 0
  run 0 "$dozor" stop j-1
  expect_healthy
  expect out "8 of 9 children running"
  expect out "jobs/j-1  stopped"
  run 0 "$dozor" why j-1
  expect out "dozor start jobs/j-1"
  run 2 "$dozor" call j-1 0
  run 0 "$dozor" start j-1
  answers 5 j-1 0
  run 0 "$dozor" restart j-1 --fresh
  answers 1 j-1 1
  echo "-- changed" >>"$work/behaviors/room.lua"
  run 0 "$dozor" reload
  expect out "9 children restarted"
  run 2 "$dozor" why jobs/typo
  run 2 "$dozor" kill jobs
  run 0 "$dozor" stop jobs
  expect out "jobs  stopped on all nodes"
  run 2 "$dozor" call jobs/j-2 0
  for word in jobs jobs/j-2; do
    run 2 "$dozor" start "$word"
    expect err "$word is not running: the shared supervisor \`jobs\` has stopped"
    expect err "restart its nodes, or call supervisor.start_shared on each"
  done
}

waits_deadlocks_and_log_lines_name_the_child() {
  start_cluster '{ name = "jobs", children = rooms(3) },'
  place j-1 a
  place j-2 b
  place j-3 c
  answers '"deadlock"' j-1 '{ to = "j-2", next = { to = "j-3", next = { to = "j-1" } } }'
  sees 'deadlock child=jobs/j-3 cycle="jobs/j-3 -> jobs/j-1 -> jobs/j-2 -> jobs/j-3"' logs j-3
  answers 0 j-1 0
  answers true rooms/a%2Fb '{ log = "card refused" }'
  run 1 "$dozor" call rooms/a%2Fb '{ raise = "no stock" }'
  sees "rooms/a%2Fb  " why rooms/a%2Fb
  run 2 "$dozor" why rooms/a/b
  expect err "if 'a/b' is one id, write rooms/a%2Fb"
  for path in rooms/ended/book jobs/ended/book; do
    run 2 "$dozor" why "$path"
    ! says err "%2F" || fail "the hint names a child that does not exist"
  done
  run 2 "$dozor" state show rooms/a/b
  expect err "write rooms/a%2Fb"
  sees "%2F" why --help
  sees "card refused child=rooms/a%2Fb process=<" logs a/b
  expect out "process crashed child=rooms/a%2Fb process=<"
  start waiting "$dozor" call j-1 '{ to = "j-2", next = { sleep = 60000 } }'
  sees "waiting for a call to jobs/j-2" why j-1
  expect out "in handle_call for "
  sees '"waits_for":"sleep"' why j-2 --json
  sees '"placement":{' why j-2 --json
}

sleeping_child_can_be_inspected_woken_stopped_and_forgotten() {
  start_cluster
  run 0 "$dozor" why rooms/tea
  expect out "rooms/tea  absent"
  expect out "it has no process, and no saved state of its own; the next message will start it"
  answers 2 rooms/tea 2
  answers true rooms/tea alarm
  sees "rooms/tea  sleeping" why tea
  expect out "alarm close at"
  sees "0 of 0 children running, 1 sleeping" status
  sees "... 1 sleeping" tree
  run 0 "$dozor" state ls rooms
  grep -qE '^rooms/tea +room +1 +[0-9]+ +- +.*[0-9]:[0-9]' "$work/out.log" || fail "its alarm is not listed"
  run 0 "$dozor" state mv rooms/tea rooms/mate
  run 0 "$dozor" state show rooms/mate
  expect out "room, version 1: { n = 2 }"
  expect out "alarm close at"
  answers 2 rooms/mate 0
  run 0 "$dozor" stop rooms/mate
  run 2 "$dozor" call rooms/mate 0
  run 0 "$dozor" start rooms/mate
  answers 2 rooms/mate 0
  sees "rooms/mate  sleeping" why rooms/mate
  run 0 "$dozor" state forget rooms/mate
  run 0 "$dozor" state ls
  expect out "no saved state"
}

child_that_cannot_start_is_shown_as_missing_with_the_cause() {
  start_cluster '{ name = "jobs", children = rooms(3) },'
  touch "$work/broken-j-2"
  run 1 "$dozor" restart j-2
  sees "no database" status
  run 1 "$dozor" status
  expect out "2 of 3 children running"
  sees "no database" why j-2
  rm "$work/broken-j-2"
  run 0 "$dozor" start j-2
  sees "healthy  3 of 3 nodes up, 3 of 3 children running" status
  lua a 'dozor.supervisor.start_shared { name = "lost", children = { { id = "x", behavior = "nowhere" } } }'
  sees "lost  1 missing: a@127.0.0.1:$port has no behaviour 'nowhere'" status
  sees "has no behaviour 'nowhere'" why lost/x
}

alarms_and_starts_that_keep_failing_are_reported_until_they_succeed() {
  start_cluster
  touch "$work/broken-mail"
  answers true rooms/tea remind
  sees "rooms/tea  alarm remind has failed" status
  run 1 "$dozor" status
  expect out "no mail server"
  [ "$(grep -c "alarm remind" "$work/out.log")" = 1 ] || fail "the alarm should be listed once"
  has_metric() {
    for n in 3 4 5; do curl -s "127.0.0.1:$((port + n))/metrics"; done >"$work/out.log"
    grep -qE '^dozor_failing\{.*kind="alarm"\} 1$' "$work/out.log"
  }
  wait_until 20 has_metric || fail "no node has the metric"
  rm "$work/broken-mail"
  sees "healthy" status

  touch "$work/broken-mate"
  run 1 "$dozor" call rooms/mate 0
  expect err "no database"
  run 1 "$dozor" call rooms/mate 0
  sees "rooms/mate  its start has failed" status
  expect out "no database"
  sees "no database" why rooms/mate
  rm "$work/broken-mate"
  wait_until 20 "$dozor" call rooms/mate '{ sleep = 1 }' >/dev/null 2>&1 || fail "it does not start"
  sees "healthy" status
}

many_failed_starts_do_not_flood_the_log() {
  write lost.lua <<'LUA'
local dozor, children = require "dozor", {}
for i = 1, 200 do children[i] = { id = "x-" .. i, behavior = "nowhere" } end
dozor.supervisor.start_shared { name = "lost", children = children }
dozor.shutdown(0)
LUA
  timeout 30 "$dozor" run --store memory "$work/lost.lua" >"$work/lost.log" 2>&1 || fail "it does not run"
  [ "$(grep -c "a child failed to start" "$work/lost.log")" = 20 ] || fail "20 failures should be logged"
  expect lost "more children failed to start"
}

always_on_children_are_shown_as_missing_until_they_restart() {
  write many.lua <<'LUA'
local dozor = require "dozor"
local S, me, count = dozor.supervisor, dozor.self(), tonumber(arg[1])
S.start_shared "rooms"
for i = 1, count do dozor.spawn(function() dozor.send(me, (S.ensure_child("rooms", "r-" .. i))) end) end
for _ = 1, count do dozor.receive "infinity" end
print "ready"
LUA
  start many "$dozor" run "$work/many.lua" 1100
  wait_until 60 says many ready || fail "it does not start"
  kill -9 "$started"
  touch "$work/slow"
  start many "$dozor" run "$work/many.lua" 0
  wait_until 20 says many ready || fail "it does not start again"
  sees "0 of 1,100 children running" status --node "local-$started"
  sees "1,100 missing" status --node "local-$started"
  run 0 "$dozor" why rooms/r-999 --node "local-$started"
  rm "$work/slow"
  sees "healthy  1 of 1 node up, 1,100 of 1,100 children running" status --node "local-$started"
}

readyz() { curl -s --max-time 5 "http://127.0.0.1:$1/readyz" >"$work/out.log"; says out "$2"; }

why_names_the_frozen_node_that_owns_a_child() {
  start_cluster '{ name = "jobs", children = rooms(1) },'
  place j-1 c
  run 0 "$dozor" call j-1 pid
  local c
  c=$(cat "$work/out.log")
  kill -STOP "$c"
  "$dozor" why jobs/j-1 --node a >"$work/why.log" 2>&1
  kill -CONT "$c"
  # On a slow machine its lease may have ended before the command has looked.
  grep -qE "c owns the child but is not responding|j-1  (running on [ab]|missing|starting)" "$work/why.log" || fail "it is not explained"
}

commands_answer_while_the_store_hangs() {
  write one.lua <<<'local dozor = require "dozor" dozor.supervisor.start_shared "rooms" dozor.call(dozor.address("rooms", "tea"), 1) print "ready"'
  start one "$dozor" run --store "$work/hangs" "$work/one.lua"
  wait_until 20 says one ready || fail "it does not start"
  sees "1 sleeping" status --node "local-$started"
  local agent
  agent=$(pgrep -P "$started" -f 'agent$')
  children+=("$agent")
  kill -STOP "$agent"
  run 0 "$dozor" why rooms/tea --node "local-$started"
  expect out "the store cannot be read"
  tells "1 of 1 node up" status --node "local-$started" || fail "status does not answer"
  kill -CONT "$agent"
  sees "rooms/tea  sleeping" why rooms/tea --node "local-$started"
}

a_tree_that_is_one_unit_moves_and_stops_as_a_whole() {
  port=$(free_port 2)
  write whole.lua <<LUA
return { nodes = { { id = "a@127.0.0.1:$port" }, { id = "b@127.0.0.1:$((port + 1))" } },
  shared_supervisors = { { name = "shop", strategy = "one_for_all", children = { { id = "till", behavior = "fragile" } } } } }
LUA
  start up "$dozor" up "$work/whole.lua"
  sees "shared by a, b" tree
  sees "healthy  2 of 2 nodes up, 1 of 1 child running" status
  place shop b
  run 0 "$dozor" drain b
  sees "shop  running on a" why shop
  run 0 "$dozor" stop shop
  sees "shop  stopped" why shop
}

a_node_that_waits_for_its_lease_is_not_ready() {
  port=$(free_port 3)
  write lone.lua <<<'require("dozor").supervisor.start_shared "rooms" print "ready"'
  write secret-a <<<"one secret"
  write secret-b <<<"another secret"
  chmod 600 "$work"/secret-?
  start a "$dozor" run --store "shared:$work/split" --node "a@127.0.0.1:$port" --secret-file "$work/secret-a" "$work/lone.lua"
  wait_until 20 says a ready || fail "it does not start"
  start b "$dozor" run --store "shared:$work/split" --node "b@127.0.0.1:$((port + 1))" --secret-file "$work/secret-b" \
    --metrics "127.0.0.1:$((port + 2))" "$work/lone.lua"
  wait_until 20 readyz $((port + 2)) "has no lease yet: not connected to a@" || fail "/readyz does not say why"
  sees "has no lease yet: not connected to a@" status --node b
  kill -TERM "${children[0]}"
  wait_until 20 readyz $((port + 2)) ready || fail "it does not become ready"
}

a_shared_tree_moves_stops_and_starts_again_after_it_gave_up() {
  start_cluster '{ name = "shop", strategy = "one_for_all", restart_intensity = { max_restarts = 0, within_ms = 1000 },
    children = { { id = "till", behavior = "fragile" } } },'
  place shop b
  run 0 "$dozor" tree
  expect out "shop  one_for_all on b, shared by a, b, c"
  expect_healthy --node a
  run 0 "$dozor" drain b
  expect out "shop  the whole tree moved off b"
  run 0 "$dozor" stop shop
  sees "shop  stopped" status
  run 2 "$dozor" call shop/till x
  expect err "because shop is not running"
  run 0 "$dozor" start shop
  crashes() { "$dozor" shell --node a <<<'dozor.cast(dozor.address("shop", "till"), 1)' >/dev/null; tells "gave up and will restart in" status; }
  wait_until 20 crashes || fail "status does not say that it gave up"
  sees "healthy  3 of 3 nodes up, 1 of 1 child running" status
}

drain_leaves_only_pinned_children_and_rebalance_moves_the_rest_back() {
  start_cluster '{ name = "jobs", children = rooms(30) }, { name = "tied", node_selector = { node = b }, children = rooms(1) },'
  lua b 'dozor.supervisor.start { node_selector = "local", children = { { id = "web", behavior = "fragile" } } }'
  run 0 "$dozor" rebalance
  run 0 "$dozor" tree jobs
  local on_b
  on_b=$(grep -c "running on b" "$work/out.log")
  run 0 "$dozor" drain b
  expect out "jobs  $on_b children moved off b"
  expect out "tied  1 child can run only on that node"
  expect out "b  is running only pinned children"
  run 0 "$dozor" rebalance
  expect out "nothing moved"
  run 0 "$dozor" undrain b
  sees "$on_b children would move in total" rebalance --dry-run
  run 0 "$dozor" rebalance jobs
  expect out "$on_b children moved in total"
  run 0 "$dozor" rebalance jobs --dry-run
  expect out "nothing would move"
  run 2 "$dozor" rebalance jbos
  expect err "shared supervisors: jobs, rooms, tied"
  run 0 "$dozor" drain a
  run 0 "$dozor" drain c
  run 1 "$dozor" drain b
  expect out "jobs  30 children left running"
  sees "32 of 32 children running" status
}

rebalance_moves_no_child_twice() {
  start_cluster '{ name = "jobs", node_selector = "random", children = rooms(60) },'
  run 0 "$dozor" rebalance jobs
  run 0 "$dozor" events --json
  grep '"reason":"rebalance"' "$work/out.log" | grep -o '"path":"[^"]*"' | sort >"$work/moves.log"
  [ -s "$work/moves.log" ] || fail "nothing has moved"
  [ -z "$(uniq -d "$work/moves.log")" ] || fail "a child has moved twice"
}

a_config_with_shared_supervisors_is_checked_and_simulated() {
  check() {
    write checked.lua <<<"return { nodes = { { id = 'a@127.0.0.1:1', script = 'uses.lua' }, { id = 'b@127.0.0.1:2' } }, shared_supervisors = $2 }"
    run "$1" "$dozor" check "$work/checked.lua"
  }
  write behaviors/tally.lua <<<'return { init = function() return 0 end, handle_call = function() return require("dozor").node() end }'
  write uses.lua <<'LUA'
local dozor = require "dozor"
dozor.sim.check("the child on b answers", function()
  local ok, node = pcall(dozor.call, dozor.address("one", "x"), 1, 1000)
  return ok and node == "b@127.0.0.1:2"
end)
LUA
  check 1 '"rooms"'
  expect err "shared_supervisors: expected a list"
  check 1 '{ "rooms", 7 }'
  expect err "shared_supervisors[2]: expected a supervisor spec or a spec name"
  check 1 '{ "room_s", { children = {} }, { name = "x", node_selector = "local", children = {} } }'
  expect err "shared_supervisors[1]: behavior_not_found: there is no spec 'room_s'"
  expect err "shared_supervisors[2]: invalid_spec: name"
  expect err "shared_supervisors[3]: invalid_spec: node_selector"
  check 0 '{ "rooms", { name = "one", children = { { id = "x", behavior = "tally", node_selector = { node = "b@127.0.0.1:2" } } } } }'
  run 0 "$dozor" sim --runs 2 --time-ms 5000 "$work/checked.lua"
  write wrong.lua <<<"return { nodes = { { id = 'a@127.0.0.1:$(free_port)' } }, shared_supervisors = { 'room_s' } }"
  run 1 "$dozor" up "$work/wrong.lua"
  expect err "wrong.lua: shared_supervisors[1]: behavior_not_found"
}

a_node_whose_copy_of_a_behaviour_does_not_load_gets_no_children() {
  write behaviors/picky.lua <<'LUA'
if require("dozor").node():find "^c@" then require "not_installed" end
return { init = function() return {} end }
LUA
  start_cluster '{ name = "jobs", child_template = { behavior = "picky" } },'
  run 0 "$dozor" shell --node a <<'LUA'
for i = 1, 20 do dozor.supervisor.ensure_child("jobs", "j-" .. i) end
dozor.supervisor.start { name = "own", strategy = "simple_one_for_one", node_selector = "round_robin", child_template = { behavior = "picky" } }
for _ = 1, 9 do dozor.supervisor.start_child("own", {}) end
LUA
  run 0 "$dozor" drain b
  run 0 "$dozor" undrain b
  wait_until 10 tells "29 of 29 children run" status || fail "children are missing"
}

run_tests \
  a_node_whose_copy_of_a_behaviour_does_not_load_gets_no_children \
  shared_supervisor_is_shown_and_managed_as_one_across_nodes \
  waits_deadlocks_and_log_lines_name_the_child \
  sleeping_child_can_be_inspected_woken_stopped_and_forgotten \
  child_that_cannot_start_is_shown_as_missing_with_the_cause \
  always_on_children_are_shown_as_missing_until_they_restart \
  alarms_and_starts_that_keep_failing_are_reported_until_they_succeed \
  many_failed_starts_do_not_flood_the_log \
  commands_answer_while_the_store_hangs \
  a_tree_that_is_one_unit_moves_and_stops_as_a_whole \
  why_names_the_frozen_node_that_owns_a_child \
  a_node_that_waits_for_its_lease_is_not_ready \
  a_shared_tree_moves_stops_and_starts_again_after_it_gave_up \
  drain_leaves_only_pinned_children_and_rebalance_moves_the_rest_back \
  rebalance_moves_no_child_twice \
  a_config_with_shared_supervisors_is_checked_and_simulated
