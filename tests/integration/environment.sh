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

commands_find_a_node_with_and_without_a_login() {
  unshare -m true 2>/dev/null || { echo "  skipped: no mount namespaces here" && return; }
  copy_program "$work/anyone"
  write anyone/idle.lua <<<'require("dozor").sleep "infinity"'
  cd "$work/anyone" && chmod -R a+rX . || exit 1
  start mounts unshare -m sh -ec 'mount -t tmpfs none /run; mount -t tmpfs none /tmp
    install -d -o 65534 /run/user/65534; echo mounted; exec sleep infinity'
  wait_until says mounts mounted || fail "cannot mount a private /run and /tmp"
  local cron=(nsenter -m -w -t "$started" -S 65534 -G 65534 env -u XDG_RUNTIME_DIR LD_LIBRARY_PATH=lib)
  local login=("${cron[@]}" XDG_RUNTIME_DIR=/run/user/65534)

  start login "${login[@]}" bin/dozor run --workers 1 idle.lua
  wait_until "${cron[@]}" bin/dozor ps --node "local-$started" &>/dev/null || fail "cron does not find the login's node"
  start cron "${cron[@]}" bin/dozor run --workers 1 idle.lua
  wait_until "${login[@]}" bin/dozor ps --node "local-$started" &>/dev/null || fail "the login does not find cron's node"

  run 2 "${cron[@]}" XDG_RUNTIME_DIR=/run/private bin/dozor ps --node "local-$started"
  run 0 "${cron[@]}" chmod 777 /tmp/dozor-65534
  run 2 "${login[@]}" bin/dozor ps --node "local-$started"
}

run_tests \
  commands_find_a_node_with_and_without_a_login \
  program_runs_with_closed_standard_descriptors \
  program_runs_in_a_deleted_directory \
  low_open_file_limit_is_reported \
  sighup_stops_gracefully_unless_ignored \
  subprocesses_exit_when_their_reader_closes \
  running_luv_thread_does_not_delay_or_crash_the_exit
