#!/usr/bin/env bash
# internal.sh DOZOR_INJECT - ends each of dozor's own processes in turn, on a node whose store is $POSTGRES.
dozor="$1"
here="$(dirname "${BASH_SOURCE[0]}")"
source "$here/../integration/lib.sh"
export XDG_RUNTIME_DIR="$work" no_proxy='*' OTEL_BSP_SCHEDULE_DELAY=10

node() { # node kill|fail RANK N: sets $code
  local port
  port="$(free_port 2)"
  OTEL_EXPORTER_OTLP_ENDPOINT="http://127.0.0.1:$((port + 1))" timeout -s KILL 60 "$dozor" run --workers 1 --spin-us 0 \
    --store "$POSTGRES" --store-prefix "$1_$2_${3//[^a-z0-9]/_}" --metrics "127.0.0.1:$port" "$here/internal.lua" "$@" "$port" >"$work/node.log" 2>&1
  code=$?
}

a_killed_service_is_logged_and_restarted() {
  local n=0 name
  while node kill service $((++n)) && [ "$code" != 3 ]; do
    [ "$code" = 0 ] || fail "service $n: exit code $code"
    grep "an internal process has failed and will be restarted" "$work/node.log" >>"$work/killed.log" || fail "service $n is not logged"
  done
  # Some services start on demand, so their positions vary between runs, and the loop above can miss one.
  # shellcheck disable=SC2016
  for name in '$store' '$store/1' '$store/leases' '$store/scans' '$store/queries'; do
    node kill service "$name"
    [ "$code" = 0 ] || fail "$name: exit code $code"
    expect node "will be restarted process=$name "
  done
  echo "  $((n - 1)) services"
}

killing_the_helpers_of_the_services_restarts_those() {
  node kill helper all
  [ "$code" = 0 ] || fail "exit code $code"
  expect node "will be restarted"
}

a_kill_does_not_reach_an_essential_process() {
  node kill essential all
  [ "$code" = 0 ] || fail "exit code $code"
  expect node "ignored an attempt to end an essential process"
  expect node "the shutdown hook has run"
}

a_failed_essential_process_stops_the_node_at_once() {
  local n=0
  while node fail essential $((++n)) && [ "$code" != 3 ]; do
    [ "$code" = 70 ] || fail "process $n: exit code $code"
    grep "stopping, because the essential process .* has failed: .*out_of_memory" "$work/node.log" >>"$work/failed.log" ||
      fail "process $n is not logged"
    ! says node "the shutdown hook has run" || fail "process $n: the shutdown was graceful"
  done
  # shellcheck disable=SC2016
  expect failed '$coordinator'
  expect failed dozor.groups
  echo "  $((n - 1)) essential processes"
}

run_tests \
  a_killed_service_is_logged_and_restarted \
  killing_the_helpers_of_the_services_restarts_those \
  a_kill_does_not_reach_an_essential_process \
  a_failed_essential_process_stops_the_node_at_once
