#!/usr/bin/env bash
# run.sh DOZOR PLUGIN sample|pairs|all - runs the matrix in a temporary folder. The plug-in is built from native.c.
# run.sh DOZOR PLUGIN FILE.lua         - runs another test file there, which may write behaviours.
#   ONLY=PATTERN  runs the cases whose names match this Lua pattern
#   SHARD=2/8     runs every eighth cluster, beginning with the second
#   VERBOSE=1     prints the marks, the commands' output and the log
set -euo pipefail
dozor="$(realpath "$1")"
PLUGIN="$(realpath "$2")"
export PLUGIN CASES="$3" REPLAY="${DOZOR_TEST_WORKERS:+DOZOR_TEST_WORKERS=$DOZOR_TEST_WORKERS }$0 $1 $2"

folder="$(mktemp -d)"
trap 'rm -rf "$folder"' EXIT
cp -r "$(dirname "${BASH_SOURCE[0]}")/." "$folder"
cd "$folder"

if [[ "$CASES" == *.lua ]]; then
  "$dozor" test "$CASES"
  exit
fi

# A run keeps about 100 MB for each cluster, so it takes only a few, and leaves the number of the next one in a file.
status=0
touch next
while [ -e next ]; do
  first="$(cat next)"
  rm next
  FIRST="$first" "$dozor" test matrix.lua || status=1
done
exit "$status"
