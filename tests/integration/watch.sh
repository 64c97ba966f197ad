#!/usr/bin/env bash
# watch.sh DOZOR - `dozor run --watch` restarts the host when a Lua file changes, and at no other time.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

# Creates a project that counts its starts in durable state, and enters it.
enter_project() {
  write "$1/behaviors/starts.lua" <<'LUA'
return {
  durable = { "count" },
  init = function() return { count = 0 } end,
  handle_call = function(_, state)
    state.count = state.count + 1
    return state.count
  end,
}
LUA
  write "$1/main.lua" <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "counters", child_template = { behavior = "starts" } }
local count = dozor.call(dozor.address("counters", "starts"), "add")
dozor.on_shutdown(function()
  print("stop " .. count)
  while io.open "hold" do dozor.sleep(5) end
end)
print(("start %d of %s with pid %d, arguments %s"):format(count, require "lib.version", dozor.uv.os_getpid(), table.concat(arg, " ")))
LUA
  write "$1/lib/version.lua" <<<'return "v1"'
  cd "$work/$1" || exit 1
}

awaits() { wait_until 20 says watch "$1" || fail "watch.log does not say: $1"; }
host_pid() { sed -nE 's/^start .* with pid ([0-9]+),.*/\1/p' "$work/watch.log" | tail -n 1; }
said_times() { [ "$(grep -cF -- "$2" "$work/watch.log")" -eq "$1" ]; }
has_ended() { gone "$1" || grep -qs '^State:.Z' "/proc/$1/status"; } # an orphan may never be reaped

ends_with() { # ends_with CODE: the watcher exits with this code, and leaves no host behind
  local code=0
  wait_until 20 gone "$started" || fail "the watcher is still running"
  wait "$started" || code=$?
  [ "$code" -eq "$1" ] || fail "exit code $code instead of $1"
  gone "$(host_pid)" || fail "the host is still running"
}

a_change_restarts_the_host_gracefully_with_its_state() {
  enter_project changes
  cd .. || exit 1
  start watch "$dozor" run --watch --workers 1 changes/main.lua --watch x
  awaits "start 1 of v1"
  expect watch "arguments --watch x"
  echo 'return "v2"' >changes/lib/version.lua
  awaits "start 2 of v2"
  expect watch "changes/lib/version.lua has changed; restarting"
  expect watch "stop 1"
  echo 'return "v3"' >changes/lib/.saving && mv changes/lib/.saving changes/lib/version.lua # as editors save
  awaits "start 3 of v3"
  kill -TERM "$started"
  ends_with 0
  expect watch "stop 3"
}

new_and_removed_directories_are_noticed() {
  enter_project directories
  start watch "$dozor" run --watch main.lua
  awaits "start 1 of"
  mkdir -p new/deep && touch new/deep/a.lua
  awaits "start 2 of"
  touch new/deep/b.lua
  awaits "start 3 of"
  rm new/deep/a.lua
  awaits "start 4 of"
  mv new "$work/moved"
  awaits "start 5 of"
  kill -TERM "$started"
  ends_with 0
}

# The test ends by removing a Lua file. The watcher names a removed file only if no file was added or changed, so that
# report proves that the earlier writes were ignored.
other_files_cause_no_restart() {
  enter_project others
  mkdir .git
  start watch "$dozor" run --watch main.lua
  awaits "start 1 of"
  for count in 2 3; do
    echo "return 'v$count'" >lib/version.lua
    awaits "start $count of v$count"
    touch notes.txt main.lua~ ".#main.lua" .git/hook.lua dozor-state/saved.lua
    mkdir "empty$count"
  done
  rm lib/version.lua
  awaits "waiting for a change"
  said_times 3 "restarting" && said_times 3 "lib/version.lua has changed" || fail "another file caused a restart"
  kill -TERM "$started"
  ends_with 0
}

a_broken_program_waits_for_the_next_change() {
  enter_project broken
  mv main.lua good
  echo 'local = 1' >main.lua
  start watch "$dozor" run --watch main.lua
  awaits "the program exited with code 1; waiting for a change"
  expect watch "main.lua:1:"
  echo 'error "boom"' >main.lua
  wait_until 20 said_times 2 "waiting for a change" || fail "a crash was not reported"
  expect watch "boom"
  cp good main.lua
  awaits "start 1 of"
  kill -KILL "$(host_pid)"
  awaits "the program was terminated by signal 9; waiting for a change"
  touch main.lua
  awaits "start 2 of"
  kill -TERM "$started"
  ends_with 0
}

a_change_during_a_stop_is_not_lost_and_starts_no_second_host() {
  enter_project slow
  start watch "$dozor" run --watch main.lua
  awaits "start 1 of"
  touch hold main.lua
  awaits "stop 1"
  echo 'return "v2"' >lib/version.lua
  awaits "lib/version.lua has changed"
  rm hold
  awaits "start 2 of v2"
  kill -TERM "$started"
  ends_with 0
  said_times 2 "with pid" && ! says watch "waiting for a change" || fail "another host was started"
}

ctrl_c_reaches_both_processes_and_stops_the_host_gracefully() {
  enter_project interrupted
  start watch setsid "$dozor" run --watch main.lua
  awaits "start 1 of"
  kill -INT -- "-$started"
  ends_with 0
  expect watch "stop 1"
}

a_later_signal_ends_a_stop_that_hangs() {
  enter_project hanging
  start watch "$dozor" run --watch --shutdown-timeout-ms 100000 main.lua
  awaits "start 1 of"
  touch hold
  signal_ends_it() { ! kill -TERM "$started" 2>/dev/null; }
  wait_until 20 signal_ends_it
  ends_with 130
}

the_host_stops_if_the_watcher_is_killed() {
  enter_project orphan
  start watch "$dozor" run --watch main.lua
  awaits "start 1 of"
  kill -KILL "$started"
  awaits "stop 1"
  wait_until 20 has_ended "$(host_pid)" || fail "the host is still running"
}

invalid_usage_is_reported_at_once() {
  run 1 "$dozor" run --watch "$work/missing.lua"
  expect err "missing.lua: No such file or directory"
  run 2 "$dozor" run --watch
  expect err "missing script"
}

run_tests \
  a_change_restarts_the_host_gracefully_with_its_state \
  new_and_removed_directories_are_noticed \
  other_files_cause_no_restart \
  a_broken_program_waits_for_the_next_change \
  a_change_during_a_stop_is_not_lost_and_starts_no_second_host \
  ctrl_c_reaches_both_processes_and_stops_the_host_gracefully \
  a_later_signal_ends_a_stop_that_hangs \
  the_host_stops_if_the_watcher_is_killed \
  invalid_usage_is_reported_at_once
