#!/usr/bin/env bash
# format4.sh DOZOR - runs this build on the store in format4/, which version 1.0.0-rc.1 has written.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/store_lib.sh"
fixture="$(cd "$(dirname "${BASH_SOURCE[0]}")/format4" && pwd)"

saved_data_means_the_same_without_a_conversion() {
  mkdir "$work/store"
  ask_sqlite "$work/store/check.db" "$(cat "$fixture/sqlite.sql")" >/dev/null || fail "the fixture does not load"
  : >"$work/store/check.db.lock"

  run 0 "$dozor" run --store "$work/store" "$fixture/check.lua"
  expect out "everything means the same"
}

run_tests saved_data_means_the_same_without_a_conversion
