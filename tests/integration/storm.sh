#!/usr/bin/env bash
# storm.sh DOZOR [SECONDS [METERS]] - no acknowledged change is lost while nodes and agents are killed at random. With POSTGRES set to the
# address of a database that is the store, else a directory.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"

export STORM_MS=$((${2:-60} * 1000)) STORM_METERS="${3:-1000}" STORM_PORT
STORM_PORT="$(free_port 4)"
timeout -s KILL $((${2:-60} + 120)) "$dozor" up --store "${POSTGRES:-$work/store}" "$here/state/storm.lua" 2>&1 |
  grep -v "was terminated by signal 9\|restarting node"
exit "${PIPESTATUS[0]}"
