#!/usr/bin/env bash
# run.sh DOZOR PLUGIN simulated|real - runs a part of the table in a temporary folder. The plug-in is built from native.c.
#   ONLY=PATTERN  runs the cells whose names match this Lua pattern
#   SEED=N        makes other choices in each cell
set -euo pipefail
here="$(realpath "$(dirname "${BASH_SOURCE[0]}")")"
dozor="$(realpath "$1")"
PLUGIN="$(realpath "$2")"
export PLUGIN GUARANTEES="$here/../../docs/look-up/guarantees.md"

folder="$(mktemp -d)"
trap 'rm -rf "$folder"' EXIT
cp -rL "$here/." "$folder"
cd "$folder"
export XDG_RUNTIME_DIR="$folder"

if [ "$3" = simulated ]; then
  "$dozor" test simulated.lua
  exit
fi

port="$("$here/../free_ports" 2)"
cat >cluster.lua <<LUA
return {
  host = { log_level = "off", store_flush = false },
  nodes = { { id = "a@127.0.0.1:$port", script = "real.lua" }, { id = "b@127.0.0.1:$((port + 1))" } },
}
LUA
"$dozor" up cluster.lua
