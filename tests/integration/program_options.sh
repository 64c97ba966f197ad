#!/usr/bin/env bash
# program_options.sh DOZOR - a program's env_file, stop_command and raw output, and what it logs with a protocol.
# program_user.sh combines them with `user`.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work"
cd "$work" || exit 1
port=$(free_port 3)

# write_config OPTIONS [CHILD_FIELDS [HOST_FIELDS]]: one program, app/web.
write_config() {
  write cluster.lua <<LUA
local web = { id = "web", behavior = "program", start_timeout_ms = 60000, args = { { $1 } }, ${2:-} }
return {
  host = { store = "memory", spin_us = 0, ${3:-} },
  nodes = { { id = "a@127.0.0.1:$port" } },
  supervisors = { { name = "app", children = { web } } },
}
LUA
}

is_up() { [[ "$("$dozor" status 2>/dev/null)" == *"1 of 1 child running"* ]]; }
start_node() {
  start node "$dozor" up --node a cluster.lua
  node="$started"
  wait_until is_up || fail "the program does not start"
}
stop_node() { kill "$node" && wait "$node" || fail "the node has failed"; }
contains() { [ "$(cat "$1" 2>/dev/null)" = "$2" ]; }

# ------------------------------------------------------------------------------------------------------------ env_file --

write show.sh <<<'echo "$STRIPE $PORT" >new && mv new seen; exec sleep 1000'
SHOW='command = { "sh", "show.sh" }, env_file = "app.env", env = { PORT = 2 }, ready = { command = "printenv STRIPE && test -e seen" }'

a_program_and_its_probe_get_the_variables_and_nothing_shows_them() {
  rm -f seen
  printf 'STRIPE=dummy-1\nPORT=1\n' >app.env
  write_config "$SHOW, stop_command = 'kill \$MAINPID'"
  start_node
  contains seen "dummy-1 2" || fail "the program has got: $(cat seen)"

  sed -i s/dummy-1/dummy-2/ app.env
  { "$dozor" why app/web; "$dozor" ps --json; "$dozor" state show app/web; "$dozor" events --json; "$dozor" reload; } >shown.log 2>&1
  expect shown "app.env: the file has changed"
  ps -o args= --ppid "$node" >>shown.log
  ! grep -E "dummy-[12]" shown.log node.log || fail "a value is shown"

  run 0 "$dozor" restart app/web
  wait_until contains seen "dummy-2 2" || fail "a restart has kept the old value"
}

# The padding pushes the changed variables beyond the size limit of a value in the plan.
a_reloads_plan_names_the_changed_variables_and_shows_no_value() {
  local unchanged sleeper="command = { 'sleep', '1000' }"
  unchanged="A_$(printf %0500d 0) = 'dummy-0', KEPT = 'dummy-1'"
  write_config "$sleeper, env = { $unchanged, CHANGED = 'dummy-2', REMOVED = 'dummy-3' }"
  start_node

  write_config "$sleeper, env = { $unchanged, CHANGED = 'dummy-4', NEW = 'dummy-5' }"
  run 0 "$dozor" reload --dry-run --json
  expect out '"env.CHANGED"'
  ! says out dummy- || fail "the JSON shows a value"
  run 0 "$dozor" reload
  expect out "...; env.CHANGED <redacted> -> <redacted>; env.NEW nil -> <redacted>; env.REMOVED <redacted> -> nil; restarts"
  ! says out dummy- || fail "the plan shows a value"

  write_config "$sleeper, env = { NEW = 'dummy-6' }"
  run 0 "$dozor" reload
  expect out 'env = { NEW = "<redacted>" }'
  ! grep dummy- out.log node.log || fail "a value is shown"
}

a_crash_report_shows_no_value_of_a_variable() {
  write crash.lua <<'LUA'
local dozor = require "dozor"
local pid = dozor.spawn { init = function() return {} end, handle_call = function() error "planned" end }
pcall(dozor.call, pid, { args = { { env = { PAYMENT = "dummy-1" }, cwd = "/srv" } } })
dozor.shutdown()
LUA
  run 0 "$dozor" run crash.lua
  expect err "PAYMENT = <redacted>"
  expect err /srv
  ! says err dummy- || fail "the report shows a value"
}

an_invalid_file_is_refused_before_anything_stops() {
  rm -f seen
  echo STRIPE=dummy-1 >app.env
  write_config "$SHOW"
  start_node
  rm seen

  echo 'PASSWORD=dummy-$ecret' >>app.env
  write_config "$SHOW, log_level = 'debug'"
  local words
  for words in "check cluster.lua" reload "restart app/web" "restart app"; do
    # shellcheck disable=SC2086 # several words
    ! "$dozor" $words >out.log 2>&1 || fail "$words accepts it"
    expect out "app.env: line 2: only \${NAME}, with braces, is expanded"
    ! says out dummy- || fail "$words shows the line"
  done

  rm app.env
  run 2 "$dozor" restart app/web
  expect err "nothing was restarted; env_file $work/app.env: the node cannot read it"
  run 0 "$dozor" check cluster.lua
  expect err "warning"
  is_up && [ ! -e seen ] || fail "the program has been restarted"
}

a_restart_of_a_shared_tree_is_refused_too() {
  echo A=1 >app.env
  write_config "command = { 'sleep', '1000' }, env_file = 'app.env'"
  sed -i 's/store = "memory", //; s/supervisors = { { name = "app",/shared_supervisors = { { name = "app", strategy = "rest_for_one",/' cluster.lua
  start node "$dozor" up --node a cluster.lua
  runs() { [[ "$("$dozor" tree 2>/dev/null)" == *"web  running"* ]]; }
  wait_until runs || fail "the program does not start"

  echo 'A=$b' >app.env
  run 2 "$dozor" restart app
  expect err "nothing was restarted"
}

a_drain_to_a_node_without_the_file_fails_and_status_names_it() {
  local name
  for name in a b; do
    write "$name/cluster.lua" <<LUA
local web = { id = "web", behavior = "program", args = { { command = { "sleep", "1000" }, env_file = "app.env" } } }
return {
  host = { store = "memory", spin_us = 0 },
  nodes = { { id = "a@127.0.0.1:$port" }, { id = "b@127.0.0.1:$((port + 1))" } },
  supervisors = { { name = "app", node_selector = "local_first", children = { web } } },
}
LUA
  done
  echo A=1 >a/app.env
  start b "$dozor" up --node b b/cluster.lua
  start a "$dozor" up --node a a/cluster.lua
  are_up() { [[ "$("$dozor" status 2>/dev/null)" == *"2 of 2 nodes up, 1 of 1 child running"* ]]; }
  wait_until are_up || fail "the nodes do not start"

  run 1 "$dozor" drain a
  names_file() { [[ "$("$dozor" status 2>&1)" == *b/app.env* ]]; }
  wait_until names_file || fail "status does not name the file: $("$dozor" status)"
}

# -------------------------------------------------------------------------------------------------------- stop_command --

# Without a save point, Redis saves nothing on SIGTERM.
redis_keeps_every_write_through_its_stop_command() {
  local cli="'redis-cli', '-s', '$work/redis.sock'"
  write_config "command = { 'redis-server', '--port', 0, '--unixsocket', '$work/redis.sock', '--save', '' },
    ready = { command = \"redis-cli -s '$work/redis.sock' ping | grep PONG\" }, stop_command = { $cli, 'shutdown', 'save' }" \
    "shutdown_timeout_ms = 60000" "shutdown_timeout_ms = 120000"
  add() { redis-cli -s "$work/redis.sock" -r 500 incr n >/dev/null; }

  start_node
  add && run 0 "$dozor" restart app/web
  add && stop_node
  ! says node "sending its signal" || fail "Redis was signalled"
  start_node
  [ "$(redis-cli -s "$work/redis.sock" get n)" = 1000 ] || fail "writes are lost"
}

write saver.sh <<<'trap "echo signalled >>saved; exit" TERM; echo open; while :; do sleep 0.1; done'
SAVER='command = { "sh", "saver.sh" }, ready = { line = "open" }'

a_command_that_fails_leads_to_the_signal_at_once() {
  rm -f saved
  write_config "$SAVER, stop_command = 'echo no such server; exit 3'" "shutdown_timeout_ms = 3600000"
  start_node
  run 0 "$dozor" stop app/web
  contains saved signalled || fail "the program was not signalled"
  wait_until says node "exited with code 3: no such server" || fail "the cause is not logged"
}

# The command ends only after dozor has reaped the program.
a_command_that_fails_after_the_programs_exit_is_logged() {
  write_config "$SAVER, stop_command = 'kill \$MAINPID; while kill -0 \$MAINPID; do sleep 0.1; done; exit 3'" "shutdown_timeout_ms = 3600000"
  start_node
  run 0 "$dozor" stop app/web
  wait_until says node "stop_command has not succeeded, but the program has exited" || fail "the failure is not logged"
}

a_command_that_hangs_leaves_time_for_the_signal_also_while_the_node_stops() {
  rm -f saved
  write_config "$SAVER, stop_command = 'echo \$\$ >hung; exec sleep 1000'" "shutdown_timeout_ms = 3600000" \
    "shutdown_timeout_ms = $((8000 * time_scale))"
  start_node
  stop_node
  contains saved signalled || fail "the program was killed without its signal"
  wait_until have_ended "$(cat hung)" || fail "the command still runs"
}

a_node_that_begins_to_stop_during_the_command_brings_the_signal_forward() {
  rm -f saved began
  write_config "$SAVER, stop_command = 'touch began'" "shutdown_timeout_ms = 3600000" "shutdown_timeout_ms = $((8000 * time_scale))"
  start_node
  start stop "$dozor" stop app/web
  wait_until test -e began || fail "the command does not run"

  kill "$node"
  wait_until contains saved signalled || fail "the program was killed without its signal"
}

the_command_is_not_run_at_a_kill_or_after_the_programs_exit() {
  write_config "command = 'echo \$\$ >pid; echo open; exec sleep 1000', ready = { line = 'open' }, stop_command = 'touch ran'"
  start_node
  run 0 "$dozor" kill app/web

  local pid
  pid="$(cat pid)"
  kill "$pid"
  has_restarted() { [ "$(cat pid)" != "$pid" ] && is_up; }
  wait_until has_restarted || fail "the program is not restarted"
  [ ! -e ran ] || fail "the command has run"
}

# -------------------------------------------------------------------------------------------------------------- output --

raw_lines_of_two_programs_arrive_whole_and_unchanged() {
  write lines.sh <<<'for i in $(seq 200); do printf "{\"n\":%d,\"from\":%d}\t\303\251\377%020000d\r\n" "$i" "$1" 0; done >&"$1"'
  write two.lua <<'LUA'
for _, fd in ipairs { 1, 2 } do
  require("dozor").spawn("program", { { command = { "sh", "lines.sh", fd }, output = "raw" } })
end
LUA
  timeout $((60 * time_scale)) "$dozor" run --spin-us 0 two.lua 2>err.log | LC_ALL=C sort >got
  { sh lines.sh 1 && sh lines.sh 2; } 2>&1 | LC_ALL=C sort | cmp - got || fail "the lines differ"
}

# reads_up_to LINE: copies the pipe's lines up to this one. bash reads byte by byte, so it is a slow reader.
reads_up_to() {
  local line deadline=$((SECONDS + 30 * time_scale))
  while [ "$SECONDS" -lt "$deadline" ] && read -r -t $((30 * time_scale)) line <&7; do
    echo "$line"
    [ "$line" != "$1" ] || return 0
  done
  return 1
}

a_program_that_exits_loses_no_line_to_a_slow_reader() {
  write_config "command = { 'seq', 40000 }, output = 'raw'" "restart = 'transient', shutdown_timeout_ms = 3600000"
  start_piped up --node a cluster.lua
  reads_up_to 40000 >got || fail "the last line is lost"
  seq 40000 | cmp - got || fail "the lines differ"
}

# The output is twice what the log's queue holds, and the reader takes at most 64 KiB in 2 ms. The node exits with the program.
logged_output_waits_for_a_reader_that_keeps_reading() {
  write logs.lua <<<'require("dozor").spawn("program", { { command = { "seq", "-f", "row %01000g", "32000" } } })'
  write reader.lua <<'LUA'
for chunk in function() return io.read(65536) end do
  io.write(chunk)
  require("dozor").sleep(2)
end
LUA
  [ "$("$dozor" run logs.lua 2>&1 | "$dozor" run --max-turn-ms 3600000 reader.lua | grep -c ' row ')" = 32000 ] || fail "lines are lost"
}

a_stalled_reader_of_the_log_stops_no_program() {
  write logs.lua <<<'require("dozor").spawn("program", { { command = "seq -f %01000g 4000; touch finished" } })'
  mkfifo stalled_log
  exec 8<>stalled_log
  start node sh -c 'exec "$0" run logs.lua 2>stalled_log' "$dozor"
  wait_until test -e finished || fail "the program is held up"
  wait_until has_exited "$started" || fail "the node does not exit"
  exec 8<&-
}

# The helper's first line is longer than the pipe, so dozor stops reading the helper's output.
the_last_line_of_a_subprocess_survives_a_stop_with_a_slow_reader() {
  write helper.sh <<<'trap "echo goodbye; exit" TERM; echo $$ >helper; printf "open%0200000d\n" 0; while :; do sleep 0.1; done'
  write_config "command = 'sh helper.sh; true', ready = { line = 'open' }, output = 'raw'" "shutdown_timeout_ms = 3600000"
  start_piped up --node a cluster.lua
  wait_until is_up || fail "the program does not start"

  start stop "$dozor" stop app/web
  wait_until have_ended "$(cat helper)" || fail "the helper is not stopped"
  reads_up_to goodbye >/dev/null || fail "the line is lost"
}

a_stop_tears_no_line_of_a_subprocess() {
  write helper.sh <<<'trap "echo ld; exit" TERM; printf "open\nhello wor"; while :; do sleep 0.1; done 2>/dev/null'
  write_config "command = 'sh helper.sh; true', ready = { line = 'open' }, output = 'raw'" "shutdown_timeout_ms = 60000"
  start_node
  run 0 "$dozor" stop app/web
  grep -qx "hello world" node.log || fail "the line is torn"
}

an_unfinished_last_line_is_printed_and_explains_the_exit() {
  write fatal.lua <<'LUA'
local dozor = require "dozor"
dozor.spawn("program", { { command = "sleep 1000 & printf 'no config'; exit 3", output = "raw" } })
LUA
  start_piped run fatal.lua
  reads_up_to "no config" >/dev/null || fail "the line is lost"
  wait_until says node 'last_line="no config"' || fail "the log does not show the last line"
}

an_unfinished_last_line_is_printed_if_the_child_is_killed() {
  write stubborn.sh <<<'trap "" TERM; printf "open\nstopping"; exec sleep 1000'
  write_config "command = { 'sh', 'stubborn.sh' }, ready = { line = 'open' }, output = 'raw'" "shutdown_timeout_ms = 100"
  start_node
  "$dozor" stop app/web >/dev/null 2>&1
  wait_until grep -qx stopping node.log || fail "the line is lost"
}

# Nothing reads the pipe before the stop has ended, and the stop has no time limit.
a_stop_neither_waits_for_a_stalled_reader_nor_drops_a_line() {
  write stalled.lua <<'LUA'
local dozor = require "dozor"
local children = {}
for i = 1, 5 do
  local options = { command = "printf 'open%0200000d\\n' 0; exec sleep 1000", ready = { line = "open" }, output = "raw" }
  children[i] = { id = "p" .. i, behavior = "program", start_timeout_ms = 60000, shutdown_timeout_ms = "infinity", args = { options } }
end
dozor.supervisor.stop(dozor.supervisor.start { strategy = "rest_for_one", children = children })
dozor.log.info "all have stopped"
dozor.sleep "infinity"
LUA
  start_piped run --spin-us 0 stalled.lua
  wait_until says node "all have stopped" || fail "the stop waits for the reader"
  [ "$(timeout $((30 * time_scale)) head -n 5 <&7 | grep -cx 'open0*')" = 5 ] || fail "lines are lost or torn"
}

# The queue takes 17 of these lines. The other programs must keep theirs until it has room.
running_programs_lose_no_line_to_a_full_queue() {
  write full.lua <<'LUA'
local dozor = require "dozor"
for _ = 1, 20 do
  dozor.spawn("program", { { command = "printf 'open%01000000d\\n' 0; exec sleep 1000", ready = { line = "open" }, output = "raw" } })
end
dozor.log.info "all have printed"
LUA
  start_piped run --spin-us 0 full.lua
  wait_until says node "all have printed" || fail "the programs do not start"
  [ "$(timeout $((30 * time_scale)) head -n 20 <&7 | wc -c)" = $((20 * 1000005)) ] || fail "lines are lost"
}

a_node_that_exits_gives_up_a_stalled_reader_with_a_warning() {
  write stalled.lua <<'LUA'
require("dozor").spawn("program", { { command = "printf '%0200000d\\n' 0", output = "raw" } })
LUA
  start_piped run --spin-us 0 --shutdown-timeout-ms 500 stalled.lua
  wait_until has_exited "${children[0]}" || fail "the node does not exit"
  expect node "the last output was dropped"
}

a_signalled_launcher_reports_the_output_that_it_drops() {
  write long.sh <<<'printf "open%0200000d\n" 0; exec sleep 1000'
  write_config "command = { 'sh', 'long.sh' }, ready = { line = 'open' }, output = 'raw'"
  start_piped up cluster.lua
  wait_until is_up || fail "the program does not start"

  kill "${children[0]}"
  wait_until has_exited "${children[0]}" || fail "the launcher does not exit"
  expect node "dozor: the last output was dropped"
}

a_flooding_process_does_not_starve_a_program() {
  write flood.lua <<'LUA'
local dozor = require "dozor"
dozor.spawn(function() while true do print(("x"):rep(100)) end end)
dozor.spawn("program", { { command = "seq 20000; exec sleep 1000", output = "raw" } })
LUA
  start_piped run --spin-us 0 flood.lua
  reads_up_to 20000 >/dev/null || fail "the program is not heard"
}

# A callback cannot yield, so it blocks the worker that also reads the program's output.
a_flooding_program_costs_a_callback_no_line() {
  write flood.lua <<'LUA'
local dozor = require "dozor"
dozor.spawn("program", { { command = { "yes", ("x"):rep(100) }, output = "raw", ready = { line = "x" } } })
local count = 0
dozor.uv.new_timer():start(10, 10, function()
  count = count + 1
  print(count)
end)
dozor.sleep "infinity"
LUA
  start_piped run --spin-us 0 --workers 1 flood.lua
  timeout $((30 * time_scale)) grep -m 100 -v x <&7 | cmp - <(seq 100) || fail "the callback's lines are lost"
}

a_flooding_program_does_not_starve_another() {
  write flood.lua <<'LUA'
local dozor = require "dozor"
dozor.spawn("program", { { command = { "yes", ("x"):rep(100) }, output = "raw", ready = { line = "x" } } })
dozor.spawn("program", { { command = "seq 20000; exec sleep 1000", output = "raw" } })
LUA
  start_piped run --spin-us 0 flood.lua
  reads_up_to 20000 >/dev/null || fail "the second program is not heard"
}

a_stalled_reader_holds_up_only_the_program_and_gets_whole_lines() {
  rm -f runs
  write_config "command = 'echo run >>runs; exec yes $(printf %09999d 0)', output = 'raw'" "shutdown_timeout_ms = 2000"
  start_piped up --node a cluster.lua
  wait_until is_up || fail "the program does not start"

  is_blocked() { grep -qs '^State:.S' "/proc/$(pgrep -P "${children[0]}" -x yes)/status"; }
  wait_until is_blocked || fail "the program does not wait for the reader"
  run 0 "$dozor" restart app/web
  wait_until contains runs $'run\nrun' || fail "the restart has not happened"
  [ "$(head -c 1000000 <&7 | awk '{ print length }' | sort -u)" = 9999 ] || fail "the restart has torn a line"

  wait_until is_blocked || fail "the program does not wait for the reader"
  run 0 "$dozor" kill app/web
  [ "$(head -c 1000000 <&7 | awk '{ print length }' | sort -u)" = 9999 ] || fail "the kill has torn a line"

  exec 7<&-
  run 0 "$dozor" restart app/web
  is_up || fail "the reader's exit has ended the node"
}

# ------------------------------------------------------------------------------------------------------------ protocol --

a_program_that_does_not_answer_gets_a_hint_and_its_parameters_are_not_logged() {
  write_config 'command = "while read -r line; do :; done", protocol = "jsonrpc"'
  start_node
  start caller "$dozor" call app/web '{ method = "render", params = { "confidential" } }'
  wait_until says node "has not flushed its standard output" || fail "the log has no hint"
  ! says node confidential || fail "a parameter is logged"
}

# The signal ends the shell, while its subprocess is in the middle of an answer.
an_answer_that_a_subprocess_finishes_during_a_stop_is_not_logged() {
  write worker.sh <<'SH'
trap 'echo "confidential\"}"; echo "the end"; exit' TERM
printf '{"jsonrpc":"2.0","id":1,"result":"'
echo begun >&2
while :; do sleep 0.05; done
SH
  write_config 'command = "sh worker.sh; true", protocol = "jsonrpc", ready = { line = "begun" }' 'shutdown_timeout_ms = 6000'
  start_node
  stop_node
  expect node "the end"
  ! says node confidential || fail "the answer is logged"
}

run_tests \
  a_program_that_does_not_answer_gets_a_hint_and_its_parameters_are_not_logged \
  an_answer_that_a_subprocess_finishes_during_a_stop_is_not_logged \
  a_program_and_its_probe_get_the_variables_and_nothing_shows_them \
  a_reloads_plan_names_the_changed_variables_and_shows_no_value \
  a_crash_report_shows_no_value_of_a_variable \
  an_invalid_file_is_refused_before_anything_stops \
  a_restart_of_a_shared_tree_is_refused_too \
  a_drain_to_a_node_without_the_file_fails_and_status_names_it \
  redis_keeps_every_write_through_its_stop_command \
  a_command_that_fails_leads_to_the_signal_at_once \
  a_command_that_fails_after_the_programs_exit_is_logged \
  a_command_that_hangs_leaves_time_for_the_signal_also_while_the_node_stops \
  a_node_that_begins_to_stop_during_the_command_brings_the_signal_forward \
  the_command_is_not_run_at_a_kill_or_after_the_programs_exit \
  raw_lines_of_two_programs_arrive_whole_and_unchanged \
  a_program_that_exits_loses_no_line_to_a_slow_reader \
  logged_output_waits_for_a_reader_that_keeps_reading \
  a_stalled_reader_of_the_log_stops_no_program \
  the_last_line_of_a_subprocess_survives_a_stop_with_a_slow_reader \
  a_stop_tears_no_line_of_a_subprocess \
  an_unfinished_last_line_is_printed_if_the_child_is_killed \
  an_unfinished_last_line_is_printed_and_explains_the_exit \
  a_stop_neither_waits_for_a_stalled_reader_nor_drops_a_line \
  running_programs_lose_no_line_to_a_full_queue \
  a_node_that_exits_gives_up_a_stalled_reader_with_a_warning \
  a_signalled_launcher_reports_the_output_that_it_drops \
  a_flooding_process_does_not_starve_a_program \
  a_flooding_program_costs_a_callback_no_line \
  a_flooding_program_does_not_starve_another \
  a_stalled_reader_holds_up_only_the_program_and_gets_whole_lines
