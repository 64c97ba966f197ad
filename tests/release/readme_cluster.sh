#!/bin/sh
# readme_cluster.sh README - runs the README's first cluster with the dozor on the PATH: a crash, a lost node and a reload.
# It uses the ports 7001 to 7003, so give it a network namespace of its own. It needs only what BusyBox has.
set -eu
readme="$(realpath "$1")"
cd "$(mktemp -d)"
export XDG_RUNTIME_DIR="$PWD"

fail() {
  echo "FAILED: $*" >&2
  cat cluster.log >&2
  exit 1
}

# eventually PATTERN ARGUMENT...: waits until dozor prints a matching line.
eventually() {
  pattern="$1"
  shift
  for _ in $(seq 600); do
    if dozor "$@" 2>&1 | grep -q "$pattern"; then return; fi
    sleep 0.1
  done
  fail "dozor $* does not print '$pattern'"
}

mkdir behaviors
for file in behaviors/stage.lua cluster.lua; do
  awk -v first="-- $file" '$0 == first { is_inside = 1 } is_inside && /^```/ { exit } is_inside' "$readme" >"$file"
done

dozor up cluster.lua >cluster.log 2>&1 &
launcher=$!
trap 'kill "$launcher"' EXIT
eventually "^healthy  3 of 3 nodes up, 3 of 3 children running" status

dozor call pipeline/parse oops 2>&1 | grep -q "not a number" || fail "the stage has not crashed"
eventually "index  running on c, restarted 1 time" tree

kill -9 "$(dozor nodes | awk '/^c@/ { print $3 }')"
eventually "index  running on ., restarted 2 times" tree

sed -i 's/stage "index"/&, stage "notify"/' cluster.lua
dozor reload >reload.log || fail "the reload has exited with $?"
grep -q "pipeline/notify  starts" reload.log || fail "the reload adds no stage"
eventually "notify  running" tree

trap - EXIT
kill "$launcher"
wait "$launcher" || fail "dozor up has exited with $?"
