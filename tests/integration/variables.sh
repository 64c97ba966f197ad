#!/usr/bin/env bash
# variables.sh DOZOR - the options of `dozor run` in DOZOR_ variables.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$work" || exit 1
write node.lua <<'LUA'
local dozor = require "dozor"
print("node " .. dozor.node())
dozor.log.info "a log line"
dozor.shutdown()
LUA

is_silent() { [ ! -s "$work/err.log" ] || fail "it prints a warning"; }

every_option_in_the_help_has_a_variable_that_is_named_in_its_error() {
  local option variable count=0 invalid
  invalid="$(printf '?%.0s' {1..1100})"
  for option in $("$dozor" run --help | sed -nE 's/^  --([a-z-]+).*/\1/p' | grep -vxE 'help|plugin'); do
    variable="DOZOR_$(tr a-z- A-Z_ <<<"$option")"
    run 2 env "$variable=$invalid" "$dozor" run node.lua
    expect err "dozor: $variable: "
    count=$((count + 1))
  done
  [ "$count" -ge 20 ] || fail "the help lists only $count options"
  run 1 env DOZOR_PLUGIN=:first.so:second.so "$dozor" run node.lua
  expect err "dozor: first.so: "
  run 2 env DOZOR_SEEDS=a@127.0.0.1:1 "$dozor" run node.lua
  expect err "DOZOR_SEEDS is a cluster option and requires DOZOR_NODE"
  run 2 env DOZOR_STORE=postgress://ann:hunter2@db "$dozor" run node.lua
  ! says err hunter2 || fail "the error shows the password"
}

command_line_takes_precedence_and_an_empty_variable_is_unset() {
  local port
  port=$(free_port)
  export DOZOR_NODE="a@127.0.0.1:$port" DOZOR_LOG_FORMAT=json DOZOR_WORKERS=
  run 0 "$dozor" run node.lua
  expect out "node a@127.0.0.1:$port"
  expect err '"a log line"'
  run 0 env DOZOR_LOG_LEVEL=invalid "$dozor" run --node="b@127.0.0.1:$port" --log-level warn node.lua
  expect out "node b@127.0.0.1:$port"
  is_silent
  run 0 "$dozor" run node.lua -- --node # an argument of the script
  expect out "node a@127.0.0.1:$port"
}

repeatable_option_is_a_list_that_the_command_line_replaces() {
  local name
  for name in one two three; do write "$name/$name.lua" <<<'return { init = function() return {} end }'; done
  write has.lua <<'LUA'
local function has(name) return require("dozor").behaviors.get(name) ~= nil end
print(("one=%s two=%s three=%s"):format(has "one", has "two", has "three"))
LUA
  run 0 env DOZOR_BEHAVIORS=one::two "$dozor" run has.lua
  expect out "one=true two=true three=false"
  run 0 env DOZOR_BEHAVIORS=one:two "$dozor" run --behaviors three has.lua
  expect out "one=false two=false three=true"
}

flag_is_true_or_false_and_a_watched_host_gets_the_variables() {
  run 0 env DOZOR_WATCH=false "$dozor" run node.lua
  run 2 env DOZOR_WATCH=1 "$dozor" run node.lua
  expect err "DOZOR_WATCH: expected true or false, got '1'"
  start watch env DOZOR_WATCH=true DOZOR_LOG_FORMAT=json DOZOR_WROKERS=1 "$dozor" run node.lua
  wait_until 20 says watch "waiting for a change" || fail "it does not watch"
  expect watch '"a log line"'
  [ "$(grep -c DOZOR_WROKERS "$work/watch.log")" = 1 ] || fail "not exactly one warning"
}

only_a_near_miss_of_an_option_causes_a_warning() {
  export DOZOR_LOG_LEVEL=warn
  run 0 env DOZOR_SHUTDOWN_TIMEOUT=5 DOZOR_BEHAVIOURS=x DOZOR_DASHBORD_KEY=x "$dozor" run node.lua
  expect err "unknown variable DOZOR_SHUTDOWN_TIMEOUT; did you mean DOZOR_SHUTDOWN_TIMEOUT_MS?"
  expect err "did you mean DOZOR_BEHAVIORS?"
  expect err "did you mean DOZOR_DASHBOARD_KEY?"
  run 0 env DOZOR_NDOE=x DOZOR_workers=2 "$dozor" run node.lua
  expect err "unknown variable DOZOR_NDOE; did you mean DOZOR_NODE?"
  expect err "unknown variable DOZOR_workers; did you mean DOZOR_WORKERS?"
  run 0 env DOZOR_STORE_URL=x DOZOR_SECRET=x "$dozor" run node.lua
  expect err "unknown variable DOZOR_STORE_URL; did you mean DOZOR_STORE?"
  expect err "unknown variable DOZOR_SECRET; did you mean DOZOR_SECRET_FILE?"
  run 0 env DOZOR_STORE_URL=x DOZOR_STORE=memory "$dozor" run node.lua
  is_silent
  # Kubernetes sets these for a Service named dozor.
  run 0 env DOZOR_{PORT,PORT_8080_TCP,PORT_8080_TCP_ADDR,SERVICE_HOST,SERVICE_PORT,SERVICE_PORT_HTTP}=x "$dozor" run node.lua
  is_silent
  run 0 env DOZOR_{,CACHE,WERROR,PORT_BASE,OPTIONS,HOME,DASHBOARD_KEY,DASHBOARD_READ_KEY}=x DOZOR_BOOT_FD=0 "$dozor" run node.lua
  is_silent
}

subprocess_inherits_only_the_variables_that_are_not_options() {
  write env.lua <<<'os.execute "env"'
  run 0 env DOZOR_STORE=memory DOZOR_WORKERS=1 DOZOR_MINE=kept "$dozor" run --workers 2 env.lua
  expect out DOZOR_MINE=kept
  ! says out DOZOR_STORE && ! says out DOZOR_WORKERS || fail "it inherits an option"
}

up_ignores_the_variables_with_a_warning() {
  local port
  port=$(free_port)
  write cluster.lua <<<"return { nodes = { { id = 'a@127.0.0.1:$port', script = 'node.lua' } } }"
  export DOZOR_WORKERS=invalid XDG_RUNTIME_DIR="$work"
  run 0 "$dozor" up cluster.lua
  expect out "node a@127.0.0.1:$port"
  expect err "warning: DOZOR_WORKERS is ignored"
}

run_tests \
  every_option_in_the_help_has_a_variable_that_is_named_in_its_error \
  command_line_takes_precedence_and_an_empty_variable_is_unset \
  repeatable_option_is_a_list_that_the_command_line_replaces \
  flag_is_true_or_false_and_a_watched_host_gets_the_variables \
  only_a_near_miss_of_an_option_causes_a_warning \
  subprocess_inherits_only_the_variables_that_are_not_options \
  up_ignores_the_variables_with_a_warning
