#!/usr/bin/env bash
# old_digests.sh OLD NEW - the program OLD saves values with dead and live pids, and the program NEW must recognise their digests.
# The case with PostgreSQL is skipped unless tests/support/with_postgres.sh runs this script.
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
old="$(realpath "$1")" new="$(realpath "$2")"
# shellcheck source=tests/integration/lib.sh
source "$here/../integration/lib.sh"

export XDG_RUNTIME_DIR="$work"

run_case() { # run_case NAME OPTION...
  cp -r "$here/old_digests" "$work/$1" && cp "$here/../spec/expect.lua" "$work/$1"
  install -D "$here/../support/wait.lua" "$work/$1/support/wait.lua"
  cd "$work/$1" || exit 1

  run 0 env PHASE=fill "$old" run "${@:2}" main.lua
  run 0 env PHASE=check "$new" run "${@:2}" main.lua
}

sqlite() { run_case sqlite; }
postgres() { run_case postgres --store "$POSTGRES" --store-prefix "digests_$$"; }

cases=(sqlite)
if [ -n "${POSTGRES:-}" ]; then cases+=(postgres); else echo "skipped without PostgreSQL: postgres"; fi
run_tests "${cases[@]}"
