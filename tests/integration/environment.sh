#!/usr/bin/env bash
# environment.sh DOZOR - what a program inherits from whoever starts it, and what a machine may lack.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

program_runs_with_closed_standard_descriptors() {
  write works.lua <<<'print "works"'
  timeout 30 "$dozor" run "$work/works.lua" <&- >"$work/out.log" 2>&- || fail "exit code $?"
  expect out works
  timeout 30 "$dozor" run "$work/works.lua" <&- >&- 2>&- || fail "exit code $?"
}

program_runs_in_a_deleted_directory() {
  write works.lua <<<'print "works"'
  mkdir "$work/gone"
  (cd "$work/gone" && rmdir "$work/gone" && run 0 env -i "$dozor" run "$work/works.lua") || exit 1
  expect out works
}

low_open_file_limit_is_reported() {
  write works.lua <<<'print "works"'
  (ulimit -n 16; run 1 "$dozor" run --workers 8 "$work/works.lua") || exit 1
  expect err "too many open files"
  run 1 prlimit --nofile=5 "$dozor" run "$work/works.lua" 3<&- 4<&-
  expect err "the limit on open files (5) is too low"
}

sighup_stops_gracefully_unless_ignored() {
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

subprocesses_exit_when_their_reader_closes() {
  write popen.lua <<'LUA'
local f = io.popen("yes; echo ended >&2")
f:read()
f:close()
LUA
  run 0 "$dozor" run "$work/popen.lua"
  run 0 "$dozor" run <(echo 'assert(os.execute "exit 3" == 768)')
}

running_luv_thread_does_not_delay_or_crash_the_exit() {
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

run_tests \
  program_runs_with_closed_standard_descriptors \
  program_runs_in_a_deleted_directory \
  low_open_file_limit_is_reported \
  sighup_stops_gracefully_unless_ignored \
  subprocesses_exit_when_their_reader_closes \
  running_luv_thread_does_not_delay_or_crash_the_exit
