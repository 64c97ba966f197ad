#!/usr/bin/env bash
# operate.sh DOZOR - a cluster in the hands of an operator: what the commands change, and whether they tell the truth.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work"
port=$(free_port 3)

write behaviors/meter.lua <<'LUA'
return {
  init = function(id) return { id = id } end,
  handle_call = function(msg, state)
    if msg == "pid" then return require("dozor").uv.os_getpid() end
    while msg == "spin" do end
    if msg == "hoard" then
      state.kept = {}
      for i = 1, 2000 do state.kept[i] = { owner = state, before = state.kept[i - 1], text = ("x"):rep(1000) .. i } end
    end
    if msg == "crash" then return msg.none.field end
    return { state.id, msg, require("dozor").node() }
  end,
}
LUA
write behaviors/account.lua <<'LUA'
return { durable = { "sum" }, init = function() return { sum = 0 } end, handle_call = function(sum, state) state.sum = sum return sum end }
LUA
write main.lua <<'LUA'
local dozor = require "dozor"
while #dozor.cluster.nodes() < 3 do dozor.sleep(10) end
local meters = {}
for i = 1, 12 do meters[i] = { id = "c-" .. i, behavior = "meter", args = { i } } end
dozor.supervisor.start { name = "meters", node_selector = "round_robin", children = meters }
dozor.supervisor.start { name = "billing", restart_intensity = { max_restarts = 1, within_ms = 60000 },
  children = { { id = "tariffs", name = "tariffs", behavior = "meter", args = { 0 } } } }
dozor.on_shutdown(function()
  while dozor.uv.fs_stat(os.getenv "XDG_RUNTIME_DIR" .. "/hold") do dozor.sleep(10) end
end)
io.stderr:write "ready\n"
dozor.sleep "infinity"
LUA
write cluster.lua <<LUA
return {
  cluster = { seeds = { "a@127.0.0.1:$port" }, down_after_ms = 60000 }, behaviors = { "behaviors" }, host = { log_level = "off" },
  nodes = { { id = "a@127.0.0.1:$port", script = "main.lua" }, { id = "b@127.0.0.1:$((port + 1))" },
    { id = "c@127.0.0.1:$((port + 2))" } },
}
LUA

start_cluster() {
  start up "$dozor" up "$work/cluster.lua"
  wait_until 20 says up ready || fail "the cluster did not start"
}

tells() { # tells TEXT COMMAND...
  local text="$1"
  shift
  "$dozor" "$@" >"$work/out.log" 2>&1
  grep -qF -- "$text" "$work/out.log"
}

children_can_be_stopped_started_killed_moved_and_called() {
  start_cluster
  expect_healthy
  expect out "healthy  3 of 3 nodes up, 13 of 13 children running"
  run 0 "$dozor" stop c-1
  expect_healthy
  expect out "meters/c-1  stopped manually"
  run 2 "$dozor" call c-1 x
  expect err "meters/c-1 is not running"
  run 2 "$dozor" kill c-1
  run 2 "$dozor" move c-1 b
  expect err "meters/c-1 is stopped"
  run 0 "$dozor" start meters/c-1
  run 0 "$dozor" move c-1 b
  run 0 "$dozor" call c-1 '{ op = "read", 1 }'
  expect out "{ 1, { 1, op = \"read\" }, \"b@127.0.0.1:$((port + 1))\" }"
  tells 1234567890123456 call c-1 1234567890123456 || fail "digits are lost"
  run 0 "$dozor" call c-1 -5
  expect out "{ 1, -5,"
  run 0 "$dozor" call c-1 '"a\255"' --json
  expect out $'"a\xef\xbf\xbd"'
  run 0 "$dozor" call c-7 hoard
  run 0 "$dozor" ps 1 --by memory
  grep -qE '^2[0-9]{3} KiB .* meters/c-7 ' "$work/out.log" || fail "its state is not counted"
  for _ in 1 2 3 4 5; do run 0 "$dozor" kill c-1; done # more than the supervisor's intensity allows
  run 0 "$dozor" why c-1
  expect out "3 left"
  run 2 "$dozor" move c-1 d
  expect err "available nodes: a, b, c"
  run 2 "$dozor" ps --node d
  expect err "b@127.0.0.1:$((port + 1))"
  run 2 "$dozor" call c-1 '{"op": "read"}'
  expect err "a value such as '{ op = "
  run 2 "$dozor" reload behaviors/meter.lua
  expect err "unexpected argument"
  run 0 "$dozor" events
  expect out "kill meters/c-1"
  expect out "move meters/c-1 to b"
  sed -i 's/msg == "pid"/msg == "new" or &/' "$work/behaviors/meter.lua"
  sed -i '1i assert(not (io.open "'"$work"'/not_on_b" and require("dozor").node():find "^b@"), "not here")' "$work/behaviors/meter.lua"
  touch "$work/not_on_b"
  run 2 "$dozor" reload
  expect err "nothing was changed; on b"
  rm "$work/not_on_b"
  run 0 "$dozor" reload --node c
  expect out "reloaded 3 nodes"
  sed -i 1d "$work/behaviors/meter.lua"
  expect out "13 children restarted"
  [ "$("$dozor" call c-1 new)" = "$("$dozor" call c-1 pid)" ] || fail "it has the old code"
  local command
  for command in {restart,stop,start,kill}" c-1" "move c-1 b" {drain,undrain}" b" reload; do
    run 0 "$dozor" $command --json
    [ "$(wc -l <"$work/out.log")" -eq 1 ] || fail "$command says more than one object"
    expect out '"ok":true'
    expect out '"steps":["'
    expect out '"errors":[]'
  done
  run 2 "$dozor" move c-1 d --json
  expect out '"ok":false'
  expect out '"errors":["node '"'d' is unknown"
}

children_with_duplicate_or_unusual_names_are_distinguished() {
  start_cluster
  local node
  for node in b c; do
    echo 'dozor.supervisor.start { children = { { id = "web", behavior = "meter", args = { 0 } } } }' | run 0 "$dozor" shell --node $node
  done
  run 2 "$dozor" stop web
  expect err "2 processes are named 'web'"
  run 0 "$dozor" stop web --node c
  run 0 "$dozor" why web --node b
  expect out "running on b"
  run 0 "$dozor" start web --node c
  expect out "running on c"
  run 0 "$dozor" shell <<<'dozor.supervisor.start_child("meters", { id = "čaj\27[2J\n\255", behavior = "meter" })'
  run 0 "$dozor" tree
  expect out 'čaj\x1b[2J\n\xff  running'
  run 0 "$dozor" ps 100
  expect out 'meters/čaj\x1b[2J\n\xff'
  run 0 "$dozor" tree --json
  expect out '"čaj\u001b[2J\n'$'\xef\xbf\xbd"'
}

drain_moves_children_off_a_node() {
  start_cluster
  run 0 "$dozor" drain b
  expect out "4 children moved off b"
  expect out "b  is empty and can be stopped"
  expect_healthy
  expect out "b  is draining"
  run 0 "$dozor" undrain b
  run 0 "$dozor" shell --node a <<'LUA'
function on_b(nodes) for _, node in ipairs(nodes) do if node.name == "b" then return node.id end end end
dozor.supervisor.start { name = "tied", node_selector = on_b, children = { { id = "x", behavior = "meter" }, { id = "y", behavior = "meter" } } }
LUA
  run 1 "$dozor" drain b
  expect out "2 children left running: the selector returned nil"
  run 0 "$dozor" call tied/x x
  run 0 "$dozor" call tied/y x
  run 0 "$dozor" undrain b
  run 1 "$dozor" drain a # its script has started the supervisors
  expect out "this root supervisor is not shared, and stops with a"
}

# Each child's init waits for a file of its own, so the test decides when the drain goes on.
start_gated_children() {
  write behaviors/gated.lua <<'LUA'
local dozor = require "dozor"
local dir = os.getenv "XDG_RUNTIME_DIR"
return {
  init = function(id)
    if dozor.node():find "^b@" then return {} end
    io.open(dir .. "/starting-" .. id, "w"):close()
    while not dozor.uv.fs_stat(dir .. "/go-" .. id) do dozor.sleep(10) end
    return {}
  end,
  handle_call = function() return dozor.node() end,
}
LUA
  rm -f "$work"/starting-* "$work"/go-*
  start_cluster
  run 0 "$dozor" shell --node a <<'LUA'
function prefer_b(nodes) for _, node in ipairs(nodes) do if node.name == "b" then return node.id end end return nodes[1].id end
function gated(id) return { id = id, behavior = "gated", args = { id }, start_timeout_ms = 60000 } end
dozor.supervisor.start { name = "gates", node_selector = prefer_b, children = { gated "x", gated "y" } }
LUA
}

an_interrupted_drain_moves_no_more_children() {
  start_gated_children
  start drain "$dozor" drain b --node a
  wait_until 10 test -e "$work/starting-x" || fail "the drain did not begin"
  kill "$started"
  wait_until 10 gone "$started" || fail "the command did not exit"
  touch "$work/go-x" "$work/go-y"
  wait_until 10 tells "a@" call gates/x where || fail "the first child did not start"
  run 0 "$dozor" restart tariffs --node a # gives a drain that went on time to move y
  run 0 "$dozor" call gates/y where
  expect out "b@"
}

drain_finishes_if_the_node_is_lost_meanwhile() {
  start_gated_children
  run 0 "$dozor" move c-2 b
  local b
  b=$("$dozor" call c-2 pid)
  start drain "$dozor" drain b --node a
  wait_until 10 test -e "$work/starting-x" || fail "the drain did not begin"
  kill -9 "$b"
  touch "$work/go-x" "$work/go-y"
  wait_until 10 says drain "gates  2 children moved off b" || fail "the drain did not report its moves"
}

the_events_of_one_node_are_followed() {
  start_cluster
  mkdir -m 700 "$work/a" "$work/a/dozor" && ln "$work"/dozor/a@*.sock "$work/a/dozor" # a is the one that answers
  start all env XDG_RUNTIME_DIR="$work/a" "$dozor" events -f
  wait_until 10 says all joined || fail "a does not answer"
  is_labelled() { "$dozor" restart c-3 --node c >/dev/null && grep -q '  c  .*restart meters/c-3' "$work/all.log"; }
  wait_until 20 is_labelled || fail "an event of c does not say so"
  start near "$dozor" events -f --node b
  wait_until 10 says near joined || fail "b does not answer"
  mv "$work"/dozor/b@*.sock "$work/away" # as if b were on another machine
  start far "$dozor" events -f --node b
  wait_until 10 says far joined || fail "nobody passes the question on"
  mv "$work/away" "$work/dozor/b@127.0.0.1:$((port + 1)).sock"
  is_followed() { "$dozor" restart "$1" --node b >/dev/null && says near "restart meters/$1" && says far "restart meters/$1"; }
  wait_until 20 is_followed c-1 || fail "events of b are missing"
  run 0 "$dozor" restart tariffs --node a
  wait_until 20 is_followed c-2 || fail "events of b are missing"
  ! says near tariffs && ! says far tariffs || fail "events of a are shown"
}

a_shell_for_a_node_of_another_machine_is_refused() {
  start_cluster
  mv "$work"/dozor/b@*.sock "$work/away" # as if b were on another machine

  run 2 "$dozor" shell --node b <<<"io.open('$work/evaluated', 'w'):close()"
  expect err "run this command on the machine of b"
  [ ! -e "$work/evaluated" ] || fail "the input has run on another node"
}

supervisor_that_gave_up_is_shown_with_the_cause_and_can_be_restarted() {
  start_cluster
  run 1 "$dozor" call tariffs crash
  run 0 "$dozor" why tariffs
  expect out "crashed in handle_call"
  expect out 'if msg == "crash" then return msg.none.field end'
  run 0 "$dozor" why billing
  expect out "dozor why billing/tariffs"
  run 1 "$dozor" call tariffs crash
  wait_until 10 tells "billing  gave up" status || fail "nobody knows that it gave up"
  run 1 "$dozor" status
  expect out "dozor start billing"
  run 0 "$dozor" why tariffs
  expect out "supervisor \`billing\` gave up"
  expect out "occurred 2 times"
  run 0 "$dozor" why billing
  expect out "tariffs crashed in handle_call"
  run 2 "$dozor" start tariffs
  expect err "gave up; try dozor start billing"
  run 0 "$dozor" start billing
  run 0 "$dozor" stop billing
  wait_until 10 tells "billing  running on a" restart billing || fail "restart does not bring it back"
  expect_healthy
  run 0 "$dozor" call tariffs x
  run 0 "$dozor" shell --node a <<'LUA'
dozor.supervisor.start { name = "slow", children = { { id = "s", behavior = "meter", backoff = { first_ms = 1e6, max_ms = 1e6 } } } }
LUA
  run 1 "$dozor" call s crash
  wait_until 10 tells "attempt to index" why s || fail "the crash is not told during the backoff"
  run 0 "$dozor" events
  grep -q ' meter  *crashed in' "$work/out.log" || fail "the time line does not say who crashed"
}

stopped_or_killed_nodes_are_reported_immediately() {
  start_cluster
  run 0 "$dozor" move c-2 b
  run 0 "$dozor" move c-3 c
  local b c
  b=$("$dozor" call c-2 pid)
  c=$("$dozor" call c-3 pid)
  kill -STOP "$b"
  start drain "$dozor" drain b --node a
  run 1 "$dozor" status
  expect out "b  is not responding; its process $b is stopped"
  expect out "kill -CONT $b"
  expect out "degraded since"
  wait_until 10 tells "but b is not responding" why c-2 || fail "a child on a frozen node seems fine"
  wait_until 10 says drain "is not responding" || fail "drain does not say why it fails"
  run 1 "$dozor" drain c
  expect out "c  may still be running children whose supervisors are on the nodes that did not respond"
  kill -9 "$b"
  kill -9 "$c"
  wait_until 10 tells "b  lost" status || fail "b is not reported as lost"
  wait_until 10 tells "c  lost" status || fail "c is not reported as lost"
  wait_until 10 tells "1 of 3 nodes up, 13 of 13 children running" status || fail "the children have not moved"
  expect out "b  lost"
  expect out "c  lost"
}

commands_and_the_store_work_when_all_threads_are_busy() {
  write full.lua <<'LUA'
local dozor = require "dozor"
local ok, err
repeat ok, err = pcall(dozor.spawn, "cache", nil, { own_worker = true }) until not ok
dozor.supervisor.start { name = "safe", children = { { id = "eve", behavior = "account" } } }
print(err.message)
LUA
  start full prlimit --nofile="$(ulimit -Hn):" "$dozor" run --store "$work/full" "$work/full.lua"
  wait_until 60 says full "all 256 worker threads on this host are in use" || fail "the threads were not used up"
  expect_healthy
  run 0 "$dozor" call eve 5
  run 0 "$dozor" state show eve
  expect out "sum = 5"
}

node_that_closes_a_connection_as_it_stops_is_asked_again() {
  write closing.lua <<'LUA'
-- Imitates a node that begins to stop after it has accepted the first connection.
local uv = require("dozor").uv
local server, is_stopping = uv.new_pipe(), false
assert(server:bind(os.getenv "XDG_RUNTIME_DIR" .. "/dozor/closing.sock"))
server:listen(8, function()
  local client = uv.new_pipe()
  server:accept(client)
  if is_stopping then client:try_write(require("dozor.control.frames").pack("b", "")) end
  is_stopping = true
  client:close()
end)
print "listening"
LUA
  start closing "$dozor" run "$work/closing.lua"
  wait_until says closing listening || fail "the imitation does not start"
  run 2 "$dozor" status --node closing
  expect err "closing is stopping"
}

stopping_node_is_not_reported_as_unresponsive() {
  start_cluster
  run 0 "$dozor" call tariffs pid
  touch "$work/hold"
  kill -TERM "$(cat "$work/out.log")"
  wait_until 10 tells "a  is stopping" status || fail "nobody says that it is stopping"
  rm "$work/hold"
}

saved_state_is_shown_by_a_node_that_has_saved_none() {
  start_cluster
  echo 'dozor.supervisor.start { name = "bank", children = { { id = "ann", behavior = "account" } } }' | run 0 "$dozor" shell --node c
  run 0 "$dozor" call ann 5
  run 0 "$dozor" state show ann
  expect out "account, live: { sum = 5 }"
  run 0 "$dozor" stop ann
  run 0 "$dozor" state show ann
  expect out "account, version 1: { sum = 5 }"
  run 0 "$dozor" state ls --node b
  expect out "bank/ann"
  run 0 "$dozor" state backup "$work/backup.db"
  [ -s "$work/backup.db" ] || fail "there is no backup"
  run 2 "$dozor" state backup "$work/backup.db"
  expect err "backup.db already exists"
  cd "$work/behaviors" || exit 1
  run 2 "$dozor" state backup /proc/self/cwd/backup.db # another folder for each, as a service's /tmp is
  expect err "cannot write to /proc/self/cwd/"
}

pending_child_keeps_waiting_for_its_node_after_a_restart() {
  start_cluster
  run 0 "$dozor" shell --node a <<LUA
on_b = { node = "b@127.0.0.1:$((port + 1))" }
dozor.supervisor.start { name = "tied", node_selector = on_b, children = { { id = "x", behavior = "meter" } } }
LUA
  run 0 "$dozor" drain b
  expect out "b  is running only pinned children"
  run 1 "$dozor" restart tied/x --node b
  expect err "tied/x was left running: it can run only on its current node"
  echo "-- changed" >>"$work/behaviors/meter.lua"
  run 0 "$dozor" reload --dry-run --node b
  expect out pending
  run 0 "$dozor" kill tied/x --node b
  wait_until 10 tells pending why tied/x || fail "it does not wait"
  run 1 "$dozor" restart tied/x
  expect err "the child will start when a node can accept it"
  run 0 "$dozor" undrain b
  wait_until 20 tells "running on b" why tied/x || fail "it has missed its node"
}

child_that_cannot_move_keeps_running_on_its_node() {
  start_cluster
  run 0 "$dozor" shell --node a <<<'dozor.supervisor.start { name = "own", children = { { id = "x", behavior = { init = function() return 0 end } } } }'
  run 1 "$dozor" move own/x b
  expect err "own/x was left running"
  tells "running on a" why own/x || fail "it does not run"
}

child_keeps_running_if_the_target_node_lacks_its_behavior() {
  start_cluster
  run 0 "$dozor" shell --node a <<'LUA'
dozor.behaviors.register("rare", { init = function() return 0 end, handle_call = function(_, n) return n + 1, n + 1 end })
dozor.supervisor.start { name = "own", node_selector = "local_first", children = { { id = "x", behavior = "rare" } } }
LUA
  run 0 "$dozor" call own/x 0
  run 1 "$dozor" move own/x b
  expect err "own/x was left running: there is no behaviour 'rare' on b@"
  run 1 "$dozor" drain a
  expect out "own  1 child left running: there is no behaviour 'rare' on "
  [ "$("$dozor" call own/x 0)" = 2 ] || fail "it was restarted"
}

supervisor_restarted_on_another_node_is_not_reported_as_missing() {
  start_cluster
  run 0 "$dozor" kill billing
  wait_until 10 tells "billing  exited" status || fail "nobody knows that it has ended"
  run 0 "$dozor" shell --node b <<<'dozor.supervisor.start { name = "billing", children = {} }'
  expect_healthy
  run 0 "$dozor" stop billing
  expect out "a script may also start it"
  wait_until 10 tells "billing  stopped manually" status || fail "nobody knows that it was stopped"
  expect_healthy
}

a_reload_that_fails_halfway_is_undone() {
  start_cluster
  sed -i.old 's/return { id = id }/assert(id ~= 3) return { id = "bad" }/' "$work/behaviors/meter.lua"
  run 1 "$dozor" reload
  expect err "meters/c-3 failed to start"
  tells '{ 1, "x"' call c-1 x || fail "it keeps the bad code"
  run 1 "$dozor" call tariffs crash
  wait_until 10 tells '{ 0, "x"' call tariffs x || fail "a crash does not bring the old code back"
  mv "$work/behaviors/meter.lua.old" "$work/behaviors/meter.lua"
  tells "nothing has changed" reload || fail "it restarts children for nothing"
}

a_reload_does_not_blame_a_lost_node_on_the_new_code() {
  start_cluster
  run 0 "$dozor" shell --node c <<<'dozor.uv.os_getpid()'
  local end_node # the last child ends the node c, whose children have been restarted by then
  end_node="if id == 12 then require('dozor').uv.kill($(cat "$work/out.log"), 9) end"
  sed -i.old "s/return { id = id }/$end_node &/" "$work/behaviors/meter.lua"
  run 1 "$dozor" reload --node a
  mv "$work/behaviors/meter.lua.old" "$work/behaviors/meter.lua"
  expect err "a node was unavailable"
  ! says err "fix the file" || fail "the new code is blamed"
}

child_ids_cannot_shadow_a_supervisor_or_inject_shell_commands() {
  start_cluster
  run 0 "$dozor" shell --node a <<'LUA'
for _, id in ipairs { "meters", "billing", "x'; exit 7" } do dozor.supervisor.start_child("meters", { id = id, behavior = "meter" }) end
LUA
  tells "meters  supervisor on a" why meters || fail "the supervisor is not found"
  run 0 "$dozor" stop billing
  wait_until 10 tells "billing  running on a" start billing || fail "the child hides the stopped supervisor"
  run 0 "$dozor" stop "x'; exit 7"
  expect_healthy
  run 0 bash -c "\"\$0\" $(grep -o "start .*" "$work/out.log")" "$dozor"
  expect out "running on"
}

why_reports_error_messages_and_busy_workers() {
  start_cluster
  run 0 "$dozor" shell --node a <<'LUA'
odd = { init = function() return 0 end, handle_call = function() dozor.exit { code = "flat", message = "no battery" } end }
dozor.supervisor.start { name = "odd", children = { { id = "x", behavior = odd }, { id = "y", behavior = "meter", own_worker = true } } }
LUA
  run 1 "$dozor" call odd/x anything
  wait_until 10 tells "no battery" why odd/x || fail "only the code is told"
  start spinning "$dozor" call odd/y spin
  wait_until 10 tells "its worker is not responding" why odd/y || fail "it seems fine"
  tells "worker thread is busy" state show odd/y || fail "the node is blamed"
  run 0 "$dozor" kill odd/y
}

reload_reaches_all_children_even_if_the_file_is_loaded_and_a_child_exits() {
  start_cluster
  local leave='if id == 1 and io.open "'"$work"'/leave" then local d = require "dozor" d.spawn(d.supervisor.terminate_child, { "meters", "c-12" }) end'
  sed -i.old "s|return { id = id }|$leave return { id = 'new' }|" "$work/behaviors/meter.lua"
  for node in a b c; do run 0 "$dozor" shell --node "$node" <<<'local code = require "dozor.runtime.release.code" code.take(code.read())'; done
  touch "$work/leave"
  run 0 "$dozor" reload
  mv "$work/behaviors/meter.lua.old" "$work/behaviors/meter.lua"
  expect out "13 children restarted" # terminate_child waits for the supervisor's update
  run 2 "$dozor" call meters/c-12 x
  tells '{ "new"' call c-11 x || fail "it has the old code"
}

kill_does_not_wait_for_a_child_in_an_endless_loop() {
  write endless.lua <<'LUA'
local dozor = require "dozor"
local endless = { init = function() return 0 end, handle_cast = function() print "it spins" while true do end end }
local sup = dozor.supervisor.start { name = "app", children = { { id = "x", behavior = endless } } }
dozor.cast(dozor.supervisor.child(sup, "x").pid, true)
LUA
  start endless "$dozor" run --max-turn-ms 600000 "$work/endless.lua"
  wait_until 20 says endless "it spins" || fail "it does not start"
  run 0 "$dozor" kill app/x --node "local-$started"
}

status_and_the_log_name_an_overloaded_child() {
  write behaviors/slow.lua <<<'return { init = function() return {} end, handle_call = function() return require("dozor").sleep(20) end }'
  write crowd.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "gates", child_template = { behavior = "slow" } }
for _ = 1, 50 do
  dozor.spawn(function()
    while true do pcall(dozor.call, dozor.address("gates", "north"), "enter", 400) end
  end)
end
LUA
  start crowd "$dozor" run "$work/crowd.lua"
  wait_until 20 says crowd "cannot answer in time child=gates/north" || fail "the log does not name the child"
  wait_until 10 tells "gates/north  is overloaded" status --node "local-$started" || fail "status does not name the child"
  run 1 "$dozor" status --node "local-$started"
}

status_and_the_log_name_the_child_that_blocks_a_worker() {
  write behaviors/blocker.lua <<LUA
return { init = function() return 0 end, handle_cast = function(how)
  if how == "blocks" then return io.open("$work/gate"):read() and nil end
  while not require("dozor").uv.fs_stat "$work/enough" do end
end }
LUA
  write blocked.lua <<'LUA'
local dozor, children = require "dozor", {}
for i, how in ipairs { "blocks", "spins" } do children[i] = { id = how, behavior = "blocker", own_worker = how == "spins" } end
local sup = dozor.supervisor.start { name = "pool", children = children }
for _, child in ipairs(dozor.supervisor.children(sup)) do dozor.cast(child.pid, child.id) end
LUA
  mkfifo "$work/gate"
  start blocked "$dozor" run --max-turn-ms 600000 "$work/blocked.lua"
  wait_until 20 says blocked "a process has been running for a long time without waiting child=pool/blocks" || fail "the warning does not name the blocked child"
  wait_until 20 says blocked "a process has been running for a long time without waiting child=pool/spins" || fail "the warning does not name the busy child"
  run 1 "$dozor" status --node "local-$started"
  expect out "pool/blocks  has been blocking a worker"
  touch "$work/enough"
  echo >"$work/gate"
  wait_until 10 tells "healthy" status --node "local-$started" || fail "it stays degraded"
}

an_ended_root_is_remembered_until_it_runs_again() {
  start_cluster
  run 0 "$dozor" stop billing
  run 0 "$dozor" shell --node a <<<'for _ = 1, 1100 do dozor.supervisor.stop(dozor.supervisor.start { children = {} }) end'
  tells 'supervisor `billing` exited' why billing/tariffs || fail "other events have pushed it out"
  run 0 "$dozor" start billing
  run 2 "$dozor" why billing/typo
  expect err "there is no child"
  run 0 "$dozor" stop billing
  run 0 "$dozor" shell --node b <<<'dozor.supervisor.start { name = "billing", children = {} }'
  run 2 "$dozor" why billing/typo --node a
  expect err "there is no child"
  run 0 "$dozor" shell --node b <<<'dozor.supervisor.stop "billing"'
  tells "stopped manually" status && fail "an earlier end on another node is reported"
  run 0 "$dozor" start billing
  expect out "billing  running on b"
}

reload_names_a_changed_module() {
  write tariff.lua <<<'return { price = 1 }'
  write behaviors/till.lua <<<'local tariff = require "tariff" return { init = function() return tariff.price end }'
  write till.lua <<<'require("dozor").supervisor.start { name = "shop", children = { { id = "till", behavior = "till" } } } print "ready"'
  start till "$dozor" run "$work/till.lua"
  wait_until 20 says till ready || fail "it does not start"
  touch "$work/tariff.lua"
  run 0 "$dozor" reload --node "local-$started"
  expect out "nothing has changed"
  write tariff.lua <<<'return { price = 2 }'
  run 0 "$dozor" reload --node "local-$started"
  expect out "tariff.lua has changed"
}

an_error_table_is_shown_with_its_contents() {
  write tables.lua <<'LUA'
local raises = { init = function() return 0 end, handle_call = function(value) error(value) end }
require("dozor").supervisor.start { children = { { id = "x", behavior = raises } } }
print "ready"
LUA
  start tables "$dozor" run "$work/tables.lua"
  wait_until 20 says tables ready || fail "it does not start"
  for value in '{ a = 1 }' '{ code = 404 }'; do
    run 1 "$dozor" call x "$value" --node "local-$started"
    wait_until 10 tells "crashed in handle_call  $value" why x --node "local-$started" || fail "why does not show $value"
  done
}

nodes_lists_the_members_and_their_status() {
  start_cluster
  run 0 "$dozor" shell --node c <<<'dozor.uv.os_getpid()'
  local c
  c=$(cat "$work/out.log")
  run 0 "$dozor" nodes
  [ "$(grep -cE "^[abc]@127.0.0.1:[0-9]+ +up +[0-9]+ +[0-9]+ +[0-9]+ [KM]iB" "$work/out.log")" = 3 ] || fail "three nodes are not listed"
  [ "$(awk '/^c@/ { print $3 }' "$work/out.log")" = "$c" ] || fail "the OS pid of c is not $c"
  expect out "  $("$dozor" --version | cut -d ' ' -f 2)  "
  kill -STOP "$c"
  "$dozor" nodes --json --node a >"$work/out.log"
  kill -CONT "$c"
  grep -qE '"status":"(silent|suspect)"' "$work/out.log" || fail "a frozen node is listed as up"
}

a_failed_node_is_lost_until_it_is_replaced_or_forgotten() {
  local seed="a@127.0.0.1:$port"
  write idle.lua <<<''
  write failing.lua <<<'error "a bad release"'
  fails() { run 1 "$dozor" run --node "$1@127.0.0.1:$((port + 1))" --seeds "$seed" --store memory "$work/failing.lua"; }
  sees() { wait_until 20 tells "$@" || fail "dozor ${*:2} does not print: $1"; }
  misses() { # misses NODE COUNT
    run 0 "$dozor" shell --node "$1" <<<'require("dozor.telemetry.metrics").text("n"):match "\ndozor_missing_nodes{.-} (%d+)"'
    expect out "\"$2\""
  }
  start a "$dozor" run --node "$seed" --store memory "$work/idle.lua"
  sees "healthy  1 of 1" status
  run 1 "$dozor" status --expect-nodes 2
  expect out "has 1 of the 2 expected nodes"
  run 3 "$dozor" status --expect-nodes many
  run 3 "$dozor" status --expect-nodes 1 --node a
  expect err "cannot be combined with --node"
  fails b
  sees "b  exited with an error" status
  run 1 "$dozor" status
  expect out "dozor nodes forget b"
  misses a 1
  run 1 "$dozor" status --expect-nodes 2
  says out "nodes forget" && fail "the hint does not change the number of nodes"
  run 0 "$dozor" status --expect-nodes 1
  start c "$dozor" run --node "c@127.0.0.1:$((port + 2))" --seeds "$seed" --store memory "$work/idle.lua"
  sees "healthy  2 of 2" status
  misses a 0
  fails d
  sees "2 of 3 nodes up" status
  run 2 "$dozor" nodes forget c
  expect err "c is not a lost node"
  run 0 "$dozor" nodes forget d
  expect_healthy
  fails d
  sees "d  exited with an error" status
  start e "$dozor" run --node "e@127.0.0.1:$((port + 1))" --seeds "$seed" --store memory --expect-nodes 4 "$work/idle.lua"
  sees "has 3 of the 4 expected nodes" status
  misses e 1
}

a_server_at_max_connections_degrades_the_status() {
  write server.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("echo", { init = function() return {} end, handle_call = function(line) return line end })
local server = { port = tonumber(arg[1]), behavior = "echo", max_connections = tonumber(arg[2]) }
dozor.supervisor.start { children = { { id = "echo", behavior = "tcp_server", args = { server } } } }
LUA
  sees() { wait_until 20 tells "$@" || fail "dozor ${*:2} does not print: $1"; }
  start full "$dozor" run --store memory --metrics "127.0.0.1:$((port + 1))" "$work/server.lua" "$port" 2
  sees "1 of 1 child running" status
  exec 7<>"/dev/tcp/127.0.0.1/$port" 8<>"/dev/tcp/127.0.0.1/$port"
  sees "max_connections has been reached; 2 connections are open" status
  run 1 "$dozor" status
  run 0 curl -s "127.0.0.1:$((port + 1))/metrics"
  grep -q "^dozor_server_connections{.*server=\"127.0.0.1:$port\"} 2$" "$work/out.log" || fail "no metric counts the connections"
  exec 7>&- 8>&-
  sees healthy status
}

run_tests \
  a_server_at_max_connections_degrades_the_status \
  a_failed_node_is_lost_until_it_is_replaced_or_forgotten \
  status_and_the_log_name_an_overloaded_child \
  status_and_the_log_name_the_child_that_blocks_a_worker \
  an_ended_root_is_remembered_until_it_runs_again \
  an_error_table_is_shown_with_its_contents \
  reload_names_a_changed_module \
  a_reload_does_not_blame_a_lost_node_on_the_new_code \
  nodes_lists_the_members_and_their_status \
  kill_does_not_wait_for_a_child_in_an_endless_loop \
  reload_reaches_all_children_even_if_the_file_is_loaded_and_a_child_exits \
  why_reports_error_messages_and_busy_workers \
  child_ids_cannot_shadow_a_supervisor_or_inject_shell_commands \
  a_reload_that_fails_halfway_is_undone \
  supervisor_restarted_on_another_node_is_not_reported_as_missing \
  child_keeps_running_if_the_target_node_lacks_its_behavior \
  child_that_cannot_move_keeps_running_on_its_node \
  pending_child_keeps_waiting_for_its_node_after_a_restart \
  commands_and_the_store_work_when_all_threads_are_busy \
  children_can_be_stopped_started_killed_moved_and_called \
  drain_moves_children_off_a_node \
  an_interrupted_drain_moves_no_more_children \
  drain_finishes_if_the_node_is_lost_meanwhile \
  children_with_duplicate_or_unusual_names_are_distinguished \
  supervisor_that_gave_up_is_shown_with_the_cause_and_can_be_restarted \
  stopped_or_killed_nodes_are_reported_immediately \
  saved_state_is_shown_by_a_node_that_has_saved_none \
  node_that_closes_a_connection_as_it_stops_is_asked_again \
  stopping_node_is_not_reported_as_unresponsive \
  the_events_of_one_node_are_followed \
  a_shell_for_a_node_of_another_machine_is_refused
