#!/usr/bin/env bash
# fleet.sh DOZOR PLUGIN - the config of examples/fleet is valid, and its tests pass; the plug-in is its decoder.c.
dozor="$1" plugin="$2"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cp -r "$(dirname "${BASH_SOURCE[0]}")/../../examples/fleet" "$work/fleet"
cp "$plugin" "$work/fleet/decoder.so"
cd "$work/fleet" || exit 1

the_config_is_valid() {
  run 0 "$dozor" check cluster.lua
  [ ! -s "$work/err.log" ] || fail "there is a warning"
}

its_tests_pass() { run 0 "$dozor" test; }

run_tests the_config_is_valid its_tests_pass
