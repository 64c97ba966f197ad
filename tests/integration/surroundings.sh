#!/usr/bin/env bash
# surroundings.sh DOZOR - what a program inherits from whoever starts it, and what a machine may lack.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

closed_descriptors_are_no_trouble() {
  write works.lua <<<'print "works"'
  timeout 30 "$dozor" run "$work/works.lua" <&- >"$work/out.log" 2>&- || fail "exit code $?"
  expect out works
  timeout 30 "$dozor" run "$work/works.lua" <&- >&- 2>&- || fail "exit code $?"
}

a_missing_directory_is_no_trouble() {
  write works.lua <<<'print "works"'
  mkdir "$work/gone"
  (cd "$work/gone" && rmdir "$work/gone" && run 0 env -i "$dozor" run "$work/works.lua") || exit 1
  expect out works
}

too_few_files_are_told() {
  write works.lua <<<'print "works"'
  (ulimit -n 16; run 1 "$dozor" run --workers 8 "$work/works.lua") || exit 1
  expect err "too many open files"
  run 1 prlimit --nofile=5 "$dozor" run "$work/works.lua" 3<&- 4<&-
  expect err "the limit is 5"
}

a_terminal_that_closes_stops_in_order_unless_it_is_ignored() {
  write hup.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start { children = { { id = "x", behavior = {
  init = function() return 0 end, terminate = function() io.stderr:write "data saved\n" end } } } }
io.stderr:write "ready\n"
LUA
  start hup "$dozor" run "$work/hup.lua"
  wait_until 10 says hup ready || fail "it did not start"
  kill -HUP "$started"
  wait "$started" || fail "exit code $?"
  expect hup "data saved"
  start nohup nohup "$dozor" run "$work/hup.lua"
  wait_until 10 says nohup ready || fail "it did not start"
  kill -HUP "$started"
  kill -TERM "$started"
  wait "$started" || fail "exit code $?"
}

programs_that_scripts_start_end_with_their_reader() {
  write popen.lua <<'LUA'
local f = io.popen("yes; echo ended >&2")
f:read()
f:close()
LUA
  run 0 "$dozor" run "$work/popen.lua"
  run 0 "$dozor" run <(echo 'assert(os.execute "exit 3" == 768)')
}

a_thread_that_still_runs_does_not_keep_or_break_the_end() {
  write thread.lua <<'LUA'
local uv = require "dozor".uv
uv.new_thread(function() local uv = require "luv" while true do uv.sleep(1) end end)
local fails = uv.new_thread(function() error "only the thread ends" end)
fails:join()
assert(tostring(select(2, pcall(fails.join, fails))):find "can be joined, and only once")
collectgarbage()
LUA
  run 0 "$dozor" run --log-level debug "$work/thread.lua"
  expect err "only the thread ends"
  expect err "a luv thread is still running"
}

run_tests closed_descriptors_are_no_trouble a_missing_directory_is_no_trouble too_few_files_are_told \
  a_terminal_that_closes_stops_in_order_unless_it_is_ignored programs_that_scripts_start_end_with_their_reader \
  a_thread_that_still_runs_does_not_keep_or_break_the_end
