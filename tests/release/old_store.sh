#!/usr/bin/env bash
# old_store.sh OLD NEW - the program OLD fills a store, and the program NEW must find everything in it, without an upgrade step.
# OLD may be any stable release. ONLY selects cases by a part of their names. Needs sqlite3. The cases with PostgreSQL
# are skipped unless tests/support/with_postgres.sh runs this script.
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
old="$(realpath "$1")" new="$(realpath "$2")"
# shellcheck source=tests/integration/lib.sh
source "$here/../integration/lib.sh"

INDEX_COUNT=3 # in old_store/behaviors/item.lua

ask() { # ask SQL
  if [ "$store" = sqlite ]; then sqlite3 -readonly dozor-state/*.db "$1"; else psql -XAt "$POSTGRES" -c "$1"; fi
}

# On SQLite, a name ends with the build of the library, which may change. The digest before it identifies the index.
list_indexes() {
  local names="SELECT name FROM sqlite_schema"
  [ "$store" = sqlite ] || names="SELECT indexrelid::regclass::text AS name FROM pg_index WHERE indisvalid"
  ask "SELECT name FROM ($names) AS names WHERE name LIKE '${prefix}_index_%' ORDER BY name" | grep -oE '_index_[0-9a-f]+'
}

has_indexes() { [ "$(list_indexes | wc -l)" = "$INDEX_COUNT" ]; }
has_old_indexes() { [ "$(list_indexes)" = "$old_indexes" ]; }

says_or_has_exited() { says "$1" "$2" || has_exited "$started"; }

await_line() { # await_line LOG TEXT
  wait_until 120 says_or_has_exited "$@"
  expect "$@"
}

# Freezes a process and its descendants, so that none of them can react to another's death, and prints their pids.
freeze_tree() { # freeze_tree PID
  local child
  kill -STOP "$1" && echo "$1"
  for child in $(pgrep -P "$1"); do freeze_tree "$child"; done
}

stop_cleanly() {
  kill "$started" || fail "the program has exited early"
  wait_until 60 has_exited "$started" || fail "the program does not stop"
  wait "$started" || fail "the program has stopped with exit code $?"
}

kill_everything() {
  local pids
  mapfile -t pids < <(freeze_tree "$started")
  [ "${#pids[@]}" -gt 0 ] || fail "the program has exited early"
  { kill -9 "${pids[@]}" && wait "$started"; } 2>/dev/null
  wait_until have_ended "${pids[@]}" || fail "a process has survived"
}

run_case() { # run_case sqlite|postgres run|up stop|kill
  local store="$1" prefix=dozor old_indexes command=(run main.lua)
  [ "$2" = run ] || command=(up cluster.lua)
  if [ "$store" = postgres ]; then
    prefix="$2_$3_$$"
    command=("$2" --store "$POSTGRES" --store-prefix "$prefix" "${command[1]}")
  fi

  rm -rf "${work:?}"/*
  mkdir -m 700 "$work/run"
  cp -r "$here/old_store" "$work/project" && cp "$here/../spec/expect.lua" "$work/project"
  install -D "$here/../support/wait.lua" "$work/project/support/wait.lua"
  cd "$work/project" || exit 1
  FIRST_PORT="$(free_port 2)"
  export XDG_RUNTIME_DIR="$work/run" FIRST_PORT COMMAND="$2" ENDING="$3"

  start old env PHASE=fill "$old" "${command[@]}"
  await_line old "the store is filled"
  wait_until has_indexes || fail "the old program builds no indexes"
  old_indexes="$(list_indexes)"
  if [ "$3" = stop ]; then stop_cleanly; else kill_everything; fi
  sleep 1 # nothing runs, so only time passes: the short alarms, sleeps and backoffs become due

  start new env PHASE=check "$new" "${command[@]}"
  await_line new "only the delayed message is left"
  run 0 "$new" queue retry accounts/delayed
  await_line new "everything is right"
  wait_until has_old_indexes || fail "the new program has other indexes"
  [ "$store" != sqlite ] || [ "$(ask 'PRAGMA integrity_check')" = ok ] || fail "the file is damaged"
  stop_cleanly
}

stores=(sqlite)
if [ -n "${POSTGRES:-}" ]; then stores+=(postgres); else echo "skipped without PostgreSQL: postgres_*"; fi

cases=()
for store in "${stores[@]}"; do
  for name in "$store"_{run,up}_{stop,kill}; do
    eval "$name() { run_case ${name//_/ }; }"
    cases+=("$name")
  done
done
run_tests "${cases[@]}"
