#!/usr/bin/env bash
# store.sh DOZOR - runs store_spec.lua and saved_values_spec.lua against memory and both kinds of SQLite file. With POSTGRES set,
# it runs them against that database instead: directly, and through pgbouncer in transaction mode. query_spec.lua and
# work_scheduler_spec.lua are slower, and run once on each engine.
set -euo pipefail
dozor="$1" here="$(dirname "$0")" work="$(mktemp -d)" pooler=""
trap '[ -z "$pooler" ] || kill "$pooler"; rm -rf "$work"' EXIT

against() {
  echo "== $*"
  "$dozor" run --log-level error --store "$@" --store-connections 1 "$here/run.lua" "$here/store_spec.lua"
  "$dozor" run --log-level off --store "$@" "$here/run.lua" "$here/saved_values_spec.lua"
}

query() {
  "$dozor" run --log-level error --store "$@" "$here/run.lua" "$here/query_spec.lua"
  "$dozor" run --log-level off --store "$@" "$here/run.lua" "$here/work_scheduler_spec.lua"
}

if [ -z "${POSTGRES:-}" ]; then
  against memory
  query memory
  against "$work/private"
  query "$work/queries"
  against "shared:$work/shared" --store-prefix shop
  exit
fi

against "$POSTGRES"
"$dozor" run --store memory "$here/run.lua" "$here/postgres_plans_spec.lua"
query "$POSTGRES" --store-prefix queries --store-connections 4
PATH="$PATH:/usr/sbin"
command -v pgbouncer >/dev/null || { echo "skipped: there is no pgbouncer"; exit 77; }
cat >"$work/pool.ini" <<END
[databases]
single = host=${POSTGRES#*host=} user=dozor dbname=postgres pool_size=1
* = host=${POSTGRES#*host=} user=dozor
[pgbouncer]
unix_socket_dir = $work
auth_type = any
admin_users = dozor
pool_mode = transaction
server_reset_query_always = 1
END
as=()
[ "$(id -u)" -ne 0 ] || { chown nobody "$work"; as=(-u nobody); } # it refuses to run as root
pgbouncer -q "${as[@]}" "$work/pool.ini" &
pooler=$!
url="postgres://dozor@/postgres?host=$work&port=6432"
until psql "$url" -qc "" 2>/dev/null; do kill -0 "$pooler"; sleep 0.02; done
against "$url" --store-prefix shop # the first run's records must not show

echo "== no setting reaches the pooler's next client"
psql "${url/@\/postgres/@/pgbouncer}" -qc "SET server_reset_query_always = 0"
url="${url/@\/postgres/@/single}"
settings() { psql "$url" -XAtc "SELECT pg_backend_pid(), name, setting FROM pg_settings WHERE name !~ '^plpgsql' ORDER BY name"; }
before="$(settings)"
"$dozor" run --log-level off --store "$url" --store-prefix single "$here/run.lua" "$here/saved_values_spec.lua"
echo 'require("dozor.pg.locks").store_blocker()' >"$work/locks.lua"
"$dozor" run --store "$url" --store-prefix single "$work/locks.lua"
diff <(echo "$before") <(settings)
