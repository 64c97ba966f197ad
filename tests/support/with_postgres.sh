#!/usr/bin/env bash
# with_postgres.sh [--no-fsync] COMMAND... - runs the command while a PostgreSQL server of its own runs; $POSTGRES is its address. Without a server
# program on the machine it says so and exits 77. With --no-fsync, no commit waits for the disk, which matters only at a power cut.
set -euo pipefail
fsync=on
if [ "$1" = --no-fsync ]; then
  fsync=off
  shift
fi
bin="$(ls -d /usr/lib/postgresql/*/bin 2>/dev/null | sort -V | tail -n 1 || true)"
[ -n "$bin" ] || bin="$(dirname "$(command -v initdb || echo /none/initdb)")"
if [ ! -x "$bin/initdb" ]; then
  echo "skipped: there is no PostgreSQL server (Debian: postgresql)"
  exit 77
fi
dir="$(mktemp -d)"
as=()
if [ "$(id -u)" -eq 0 ]; then # it refuses to run as root
  chown nobody "$dir"
  as=(setpriv --reuid nobody --regid nogroup --clear-groups env HOME="$dir")
fi
cd "$dir"
"${as[@]}" "$bin/initdb" -D "$dir/data" -U dozor -A trust --no-sync >"$dir/initdb.log"
echo "fsync = $fsync" >>"$dir/data/postgresql.conf"
"${as[@]}" "$bin/pg_ctl" -D "$dir/data" -w -l "$dir/server.log" -o "-k '$dir' -c listen_addresses=" start >/dev/null
trap '"${as[@]}" "$bin/pg_ctl" -D "$dir/data" -m immediate stop >/dev/null; rm -rf "$dir"' EXIT
cd - >/dev/null
export POSTGRES="postgresql://dozor@/postgres?host=$dir"
"$@"
