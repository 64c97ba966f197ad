#!/usr/bin/env bash
# retry_root.sh DOZOR - examples/supervision/retry_root.lua does what its header says.
dozor="$1"
here="$(realpath "$(dirname "${BASH_SOURCE[0]}")")"
source "$here/lib.sh"
export XDG_RUNTIME_DIR="$work" # otherwise a command would also find the nodes of other tests

has_amount() { [ "$("$dozor" call shop/tea '{ take = 0 }' 2>&1)" = "$1" ]; }

a_root_that_gives_up_starts_again_until_it_is_stopped() {
  start shop "$dozor" run "$here/../../examples/supervision/retry_root.lua"
  wait_until has_amount 10 || fail "the shop does not open"
  run 0 "$dozor" call shop/tea '{ take = 1 }'

  run 1 "$dozor" call shop/tea '{ take = 100 }'
  expect err "sold out"
  wait_until has_amount 10 || fail "the shop does not open again"

  "$dozor" stop shop >"$work/stop.log" 2>&1 # the host may exit before it has replied
  wait_until has_exited "$started" || fail "the host keeps running"
  wait "$started" || fail "the host exits with an error"
}

run_tests a_root_that_gives_up_starts_again_until_it_is_stopped
