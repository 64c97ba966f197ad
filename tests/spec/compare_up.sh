#!/usr/bin/env bash
# compare_up.sh DOZOR CONFIG [EXPECTED] - the cluster runs on free ports and ends by itself with exit code 0.
# Its nodes print exactly what is in the file EXPECTED.
source "$(dirname "${BASH_SOURCE[0]}")/../integration/lib.sh"

DOZOR_PORT_BASE="$(free_port 3)"
export DOZOR_PORT_BASE
run 0 "$1" up --log-level off "$2"
[ $# -lt 3 ] || diff "$work/out.log" "$3" || fail "it printed something else than $3"
