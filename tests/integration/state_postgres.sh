#!/usr/bin/env bash
# state_postgres.sh DOZOR - what only a store in PostgreSQL can get wrong; $POSTGRES is its address.
# shellcheck disable=SC2046 # agents_of prints several pids
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/store_lib.sh"
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)"
socket="${POSTGRES#*host=}"

ask() { psql -qAt -v ON_ERROR_STOP=1 "$POSTGRES" -c "$1"; }
returns() { [ "$(ask "$2")" = "$1" ]; }
sessions() { ask "SELECT pid FROM pg_stat_activity WHERE application_name = 'dozor'"; }
end_sessions() { for pid in $(sessions); do ask "SELECT pg_terminate_backend($pid)" >/dev/null; done; }
standbys() { ask "ALTER SYSTEM SET synchronous_standby_names = '$1'" && ask "SELECT pg_reload_conf()" >/dev/null; }

counting() { # counting PREFIX [KEY...]: a host that counts until it is stopped; its pid is in $host
  start counting "$dozor" run --log-format json --store "$POSTGRES" --store-prefix "$1" --store-connections 1 \
    "$work/count.lua" 1000000 "${@:2}"
  host="$started"
  goes_on counting "${2:-count}" || fail "it does not count"
}

hold() { # hold SQL: runs it in a transaction that stays open until `commit`
  rm -f "$work/sql"
  mkfifo "$work/sql"
  : >"$work/psql.log" # now: the redirection below happens only once the pipe is open
  psql -qAt "$POSTGRES" <"$work/sql" >>"$work/psql.log" 2>&1 &
  children+=("$!")
  exec 9>"$work/sql"
  echo "BEGIN; $1; SELECT 'holding';" >&9
  wait_until 20 says psql holding || fail "psql does not get its lock"
}
prints() { "$dozor" "${@:2}" >"$work/out.log" 2>&1; says out "$1"; } # prints TEXT COMMAND...
commit() { echo "COMMIT;" >&9; exec 9>&-; }

# operate.lua URL PREFIX OPERATIONS: commits one batch, and prints its first result.
write operate.lua <<'LUA'
local engine = require("dozor.store.postgres.engine").open { url = arg[1], prefix = arg[2] }
io.stderr:write "connected\n"
print("result: " .. tostring(engine:commit(assert(loadstring("return {" .. arg[3] .. "}"))())[1]))
LUA

counted_without_gaps() { grep "^$1 " "$work/counting.log" | awk '$2 != NR { exit 1 }' || fail "a count is missing, or came twice"; }

database_leases_end_with_their_hosts() { leases_end_with_their_hosts "$POSTGRES" --store-prefix leases --store-connections 1; }

# The library adds as many seconds to the wall clock as the file $SKEW has bytes.
wall_ms_follows_the_database_from_the_start_and_through_a_step_of_the_clock() {
  write skew.c <<'C'
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t id, struct timespec *t)
{
    struct stat skew;
    int result = (int)syscall(SYS_clock_gettime, id, t);
    if (id == CLOCK_REALTIME && stat(getenv("SKEW"), &skew) == 0)
        t->tv_sec += skew.st_size;
    return result;
}
C
  write skew.lua <<'LUA'
local core, dozor = require "dozor.core", require "dozor"
local function minutes_ahead() return math.floor((core.local_wall_ms() - dozor.wall_ms()) / 60000 + 0.5) end
local at_start = minutes_ahead()
dozor.supervisor.start_shared { name = "none" }
os.remove(os.getenv "SKEW")
print(("ahead by %d, then %d"):format(at_start, minutes_ahead()))
LUA
  run 0 cc -shared -fPIC -o "$work/skew.so" "$work/skew.c"
  truncate --size 900 "$work/skew"
  start skewed env SKEW="$work/skew" LD_PRELOAD="$work/skew.so" "$dozor" run --store "$POSTGRES" --store-prefix skew "$work/skew.lua"
  wait_until 20 says skewed "agrees with the database's again" || fail "the step is not noticed"
  expect skewed "s ahead of the database's"
  expect skewed "ahead by 15, then 0"
}

a_lease_is_not_renewed_on_another_timeline() {
  start renews "$dozor" run --store "$POSTGRES" --store-prefix timeline "$work/lease.lua" 1
  wait_until 10 says renews "renewed=true" || fail "it has no lease"
  ask "UPDATE timeline_lease SET timeline = '00000000'"
  wait_until 10 last_says renews "renewed=false leases=1." || fail "it is renewed"
}

locked_row_blocks_only_its_own_process_even_with_a_new_agent() {
  counting locked a b
  hold "SELECT FROM locked_record WHERE key = 'a' FOR UPDATE"
  wait_until 20 says counting "a record is locked by another database session" || fail "the log does not name the cause"
  wait_until 20 says counting "(psql), idle in transaction" || fail "the log does not name the session"
  local stuck
  stuck="$(count_of counting a)"
  goes_on counting b || fail "the other record is not saved"
  kill -9 $(agents_of "$host")
  goes_on counting b || fail "the other record is not saved by the new agent"
  [ "$(count_of counting a)" -eq "$stuck" ] || fail "a save of the locked row was acknowledged"
  says counting store_unavailable && fail "the whole store counts as unavailable"
  commit
  goes_on counting a || fail "it does not go on"
  counted_without_gaps a
}

a_blind_claim_does_not_wait_for_a_session_that_is_changing_an_owned_record() {
  "$dozor" run --log-level error "$work/operate.lua" "$POSTGRES" blind '{ "claim", "a", 1, 0 }' >/dev/null 2>&1
  hold "UPDATE blind_record SET mark = mark"
  prints "result: false" run "$work/operate.lua" "$POSTGRES" blind '{ "claim", "a", 2, 0, true }' || fail "the claim has met the lock"
  commit
}

locked_table_is_reported_as_the_cause_of_an_outage() {
  counting whole
  hold "LOCK whole_record"
  wait_until 20 says counting "lock timeout" || fail "the log does not name the cause"
  wait_until 20 says counting '"lock":"AccessExclusiveLock on whole_record"' || fail "the log does not name the lock"
  wait_until 20 prints "AccessExclusiveLock on whole_record by session" status || fail "status does not name the lock"
  run 0 "$dozor" shell <<<'require("dozor.telemetry.metrics").text("n"):match "\ndozor_store_available[^\n]*"'
  expect out "} 0"
  commit
  goes_on counting || fail "it does not go on"
  counted_without_gaps count
}

a_claim_waits_for_a_table_that_it_only_reads() {
  run 0 "$dozor" run "$work/operate.lua" "$POSTGRES" brief '{ "look_up", "k" }'
  hold "LOCK brief_request"
  start claim "$dozor" run "$work/operate.lua" "$POSTGRES" brief '{ "claim", "k", 1, 0 }' 9>&-
  has_waited() { [ "$(ask "SELECT count(*) FROM pg_locks WHERE waitstart < now() - interval '0.6 s'")" = 1 ]; }
  wait_until 20 has_waited || fail "the claim does not wait"
  commit
  wait_until 20 says claim "result: table" || fail "the claim has failed"
}

a_blocked_statement_of_a_pool_is_logged_and_explained_while_it_waits() {
  write pooled.lua <<'LUA'
local dozor = require "dozor"
local postgres = dozor.behaviors.get "postgres"
dozor.supervisor.start { name = "app", children = { { id = "db", behavior = "postgres", args = { { url = arg[1], size = 2 } } } } }
local db = dozor.supervisor.child("app", "db").pid
for _ = 1, 5 do
  dozor.spawn(function() postgres.query(db, 'INSERT INTO audit AS "\27[2J" VALUES ($1), (\'hidden\')', "hidden too") end)
end
LUA
  ask "CREATE TABLE audit (note text)"
  hold "LOCK audit"
  start pooled "$dozor" run --workers 1 "$work/pooled.lua" "$POSTGRES" 9>&-
  wait_until 20 says pooled "is waiting for a lock" || fail "the log does not name the cause"
  expect pooled '(psql), idle in transaction, began its transaction'
  wait_until 20 prints "2 statements have been waiting for a lock" why db || fail "why does not list the statements"
  expect out 'INSERT INTO audit AS "\x1b[2J" VALUES ($1), (?)'
  expect out "blocked by session"
  expect out "3 calls are waiting for a connection"
  run 1 "$dozor" status
  expect out "3 calls queued  dozor why db"
  [ "$(grep -c 'running for more than a second pool=db' "$work/pooled.log")" -eq 1 ] || fail "the lines are not limited"
  commit
  wait_until 20 says pooled "a slow SQL statement has ended" || fail "the end is not logged"
  wait_until 20 prints "healthy" status || fail "the cluster stays degraded"
  ! grep -q $'hidden\\|\e' "$work/pooled.log" || fail "the log has a value or an escape"
}

a_slow_statement_gets_through() {
  counting slow
  ask "CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(5.5); RETURN NULL; END';
    CREATE TRIGGER pause AFTER UPDATE ON slow_record FOR EACH ROW EXECUTE FUNCTION pause()"
  wait_until 20 says counting store_unavailable || fail "the delay is not logged"
  wait_until 30 has_counted counting $(($(count_of counting count) + 1)) count || fail "the slow save is never committed"
  counted_without_gaps count
}

a_query_waits_through_an_outage_but_not_after_a_permanent_error() {
  ask "CREATE DATABASE paused"
  write query.lua <<'LUA'
local dozor = require "dozor"
local admin = require("dozor.pg").new(arg[1])
local function allow(is_allowed) admin:query(("ALTER DATABASE paused ALLOW_CONNECTIONS %s"):format(is_allowed)) end
dozor.supervisor.start_shared { name = "counters", child_template = { behavior = "cache" } }
assert(dozor.count "counters" == 0)
allow(false)
admin:query "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = 'paused'"
local me = dozor.self()
dozor.spawn(function() dozor.send(me, dozor.count "counters") end, {}, { link = true })
print("short: " .. select(2, pcall(dozor.count, "counters", nil, { timeout_ms = 1000 })).code)
allow(true)
print("long: " .. dozor.receive(15000))
require("dozor.pg").new(arg[2]):query "ALTER TABLE dozor_record RENAME header TO renamed"
print("rejected: " .. select(2, pcall(dozor.count, "counters", nil, { timeout_ms = "infinity" })).message)
dozor.shutdown()
LUA
  run 0 "$dozor" run --store "${POSTGRES/\/postgres\?//paused?}" "$work/query.lua" "$POSTGRES" "${POSTGRES/\/postgres\?//paused?}"
  expect out "short: store_unavailable"
  expect out "long: 0"
  expect out 'rejected: PostgreSQL: column "header" does not exist'
}

has_said() { [ "$(grep -c "$1" "$work/counting.log")" -ge "$2" ]; }
is_read_only() { ask "ALTER ROLE dozor SET default_transaction_read_only = $1"; }

old_and_new_agents_wait_for_a_read_only_server() {
  counting standby
  export PGOPTIONS="-c default_transaction_read_only=off"
  for round in 1 2; do
    is_read_only on
    if [ "$round" = 1 ]; then end_sessions; else kill -9 $(agents_of "$host"); fi
    wait_until 20 has_said "store_unavailable.*read-only" "$round" || fail "nobody says that the store does not work"
    is_read_only off
    goes_on counting || fail "it does not go on"
  done
  counted_without_gaps count
}

node_is_not_ready_until_its_database_is_available() {
  local port
  port="$(free_port)"
  readyz() { curl -s "http://127.0.0.1:$port/readyz" | grep -q "^$1"; }
  start counting "$dozor" run --store "postgres://dozor@/postgres?host=$work/later" --store-prefix later \
    --metrics "127.0.0.1:$port" "$work/count.lua" 1000000
  wait_until 20 says counting store_unavailable || fail "the log does not say what it waits for"
  wait_until 20 readyz "store_unavailable: .* cannot save state: PostgreSQL" || fail "/readyz does not say so"
  kill -9 $(agents_of "$started")
  ln -s "$socket" "$work/later"
  wait_until 20 says counting "count 1" || fail "it does not go on"
  wait_until 20 readyz ready || fail "it does not become ready"
}

one_of_four_connections_hangs_and_fails_alone() {
  write four.lua <<'LUA'
local dozor = require "dozor"
require("dozor.store.client").await_available() -- so that the four agents are the oldest
dozor.spawn("http_server", { { host = "127.0.0.1", port = tonumber(arg[2]), behavior = "metrics" } }) -- --metrics would start a fifth earlier
local function add(_, state)
  state.n = state.n + 1
  return state.n
end
dozor.behaviors.register("counter", { durable = true, init = function() return { n = 0 } end, handle_call = add })
dozor.supervisor.start_shared { name = "four", child_template = { behavior = "counter" } }
local main = dozor.self()
for i = 1, 16 do
  dozor.spawn(function()
    repeat
      print(("c%d %d"):format(i, dozor.call(dozor.address("four", "c" .. i), "add", 60000)))
      dozor.sleep(5)
    until dozor.uv.fs_stat(arg[1])
    dozor.send(main, "done")
  end, {}, { link = true })
end
for _ = 1, 16 do dozor.receive() end
dozor.shutdown()
LUA
  local port agents key stuck=() before=()
  port="$(free_port)"
  readyz() { curl -s "http://127.0.0.1:$port/readyz" | grep -q "^$1"; }
  counts() { awk '/^c[0-9]+ / { last[$1] = $2 } END { for (key in last) print key "|" last[key] }' "$work/counting.log" | sort; }
  all_count() { [ "$(counts | wc -l)" -eq 16 ]; }
  have_advanced() { [ "$(count_of counting "c[0-9]*")" -ge "$1" ]; }
  others_go_on() { wait_until 4 have_advanced $(($(count_of counting "c[0-9]*") + 100)); } # a silent agent is replaced after 5 s
  ln -s "$socket" "$work/four"
  start counting "$dozor" run --store "postgres://dozor@/postgres?host=$work/four" --store-prefix four --store-connections 4 \
    "$work/four.lua" "$work/stop" "$port"
  wait_until 20 all_count || fail "it does not count"
  mapfile -t agents < <(ps -o pid:1= --ppid "$started" --sort start_time,pid)

  kill -STOP "${agents[3]}"
  for key in {1..16}; do before[key]="$(count_of counting "c$key")"; done
  others_go_on || fail "a frozen agent stops the other connections"
  rm "$work/four" # the next agent cannot connect
  kill -9 "${agents[3]}"
  wait_until 20 readyz "store_unavailable: .* cannot save state: PostgreSQL" || fail "/readyz does not report the failed connection"
  others_go_on || fail "a failed connection stops the others"
  for key in {1..16}; do [ "$(count_of counting "c$key")" -gt $((before[key] + 1)) ] || stuck+=("c$key"); done
  [ "${#stuck[@]}" -gt 0 ] || fail "no child uses the failed connection"

  ln -s "$socket" "$work/four"
  goes_on counting "${stuck[0]}" || fail "the connection is not replaced"
  wait_until 20 readyz ready || fail "it does not become ready"
  kill -0 "${agents[0]}" && kill -0 "${agents[1]}" && kill -0 "${agents[2]}" || fail "a healthy agent was replaced"
  [ "$(grep -c "store_unavailable.*connection=[2-4]" "$work/counting.log")" -eq 1 ] || fail "the log does not name one connection"
  touch "$work/stop"
  wait "$started" || fail "the host has failed"
  for key in {1..16}; do counted_without_gaps "c$key"; done
  [ "$(ask "SELECT id, state ->> 'n' FROM four_state" | sort)" = "$(counts)" ] || fail "the saved totals differ from the replies"
}

another_store_warns_that_it_has_one_connection() {
  run 0 "$dozor" run --store "$work/file" --store-connections 2 "$work/count.lua" 1
  expect err "store_connections is ignored, because the store is not PostgreSQL"
}

# The host has nothing to save, and whenever its agent has exited, it makes one attempt at a read.
an_outage_ends_only_when_an_agent_has_connected() {
  write idle.lua <<'LUA'
local dozor = require "dozor"
while true do
  require("dozor.store.client").try("look_up", "key")
  dozor.monitor "$store"
  dozor.receive()
end
LUA
  has_logged() { [ "$(grep -c "$1" "$work/idle.log")" -eq "$2" ]; }
  mkdir "$work/silent"
  ln -s "$work/silent" "$work/server"
  start silent nc -dlU "$work/silent/.s.PGSQL.5432" # accepts one connection, and never replies
  wait_until 20 test -S "$work/silent/.s.PGSQL.5432" || fail "nc does not listen"
  start idle "$dozor" run --store "postgres://dozor@/postgres?host=$work/server" --store-prefix idle --store-connections 1 \
    "$work/idle.lua"
  for round in 1 2; do
    wait_until 20 has_logged "store_unavailable.*PostgreSQL" "$round" || fail "the log does not name the cause"
    has_logged "available again" $((round - 1)) || fail "the outage has ended too early"
    ln -sfn "$socket" "$work/server"
    wait_until 20 has_logged "available again" "$round" || fail "the end of the outage is not noticed"
    rm "$work/server"
    [ "$round" = 2 ] || kill -9 $(agents_of "$started")
  done
}

refusal_of_an_earlier_timeline_warns_of_lost_commits() {
  write moved_on.lua <<'LUA'
local store = require "dozor.store.client"
store.require_timeline(2)
print(select(2, store.lease("enter", 1, "holder", false)))
require("dozor").shutdown()
LUA
  run 0 "$dozor" run --store "$POSTGRES" --store-prefix moved "$work/moved_on.lua"
  expect out "refusing a primary on timeline 1, because the cluster has used timeline 2"
  expect out "commits may be lost"
}

# Node a loses its connection for scans, and may not open another one. Alarms are then set for children of both nodes' shares.
# Until it starts its supervisor, the node "live" reads no leases, and so it finds routes to the copy.
a_node_on_a_copy_keeps_no_routes_and_cannot_stop_a_supervisor() {
  write places.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("place", {
  durable = { "visits" },
  init = function() return { visits = 0 } end,
  handle_call = function() return dozor.node_of(dozor.self()) end,
  handle_cast = function(_, place) place.visits = place.visits + 1 end,
})
if arg[1] == "late" then
  while not pcall(dozor.call, dozor.address("places", "called"), "where") do dozor.sleep(20) end
  dozor.cast(dozor.address("places", "cast"), "visit")
  print("at first on " .. dozor.call(dozor.address("places", "cast"), "where"))
end
dozor.supervisor.start_shared { name = "places", child_template = { behavior = "place" } }
while arg[1] == "late" do
  dozor.cast(dozor.address("places", "cast"), "visit")
  for _, id in ipairs { "called", "cast" } do print(id .. " on " .. dozor.call(dozor.address("places", id), "where", 20000)) end
  dozor.sleep(100)
end
LUA
  # The server hides its identity, so both nodes get a lease, as on a physical copy.
  ask "CREATE ROLE driller LOGIN" && ask "CREATE DATABASE drills OWNER driller"
  local port POSTGRES="${POSTGRES/\/postgres\?//drills?}"
  ask "REVOKE EXECUTE ON FUNCTION pg_control_system() FROM PUBLIC"
  POSTGRES="${POSTGRES/dozor@/driller@}"
  port="$(free_port 2)"
  ask "$("$dozor" state schema --store-prefix live) $("$dozor" state schema --store-prefix drill)
    UPDATE drill_store SET id = (SELECT id FROM live_store)" >/dev/null
  start drill "$dozor" run --node "drill@127.0.0.1:$port" --store "$POSTGRES" --store-prefix drill "$work/places.lua"
  start live "$dozor" run --node "live@127.0.0.1:$((port + 1))" --seeds "drill@127.0.0.1:$port" --store "$POSTGRES" \
    --store-prefix live "$work/places.lua" late
  wait_until 20 says live "called on live" && wait_until 20 says live "cast on live" || fail "a route still leads to the copy"
  expect live "at first on drill"
  run 0 "$dozor" shell --node drill <<<'dozor.supervisor.stop "places"'
  run 0 "$dozor" shell --node live <<<'return "new on " .. dozor.call(dozor.address("places", "new"), "where")'
  expect out "new on live"
}

a_node_that_cannot_scan_is_not_ready_and_its_peer_takes_its_share() {
  write scanner.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("bell", {
  durable = { "rings" },
  init = function() return { rings = 0 } end,
  handle_call = function() dozor.set_alarm("ring", 1500) return true end,
  handle_info = function(_, bell) bell.rings = 1 end,
})
dozor.supervisor.start_shared { name = "bells", child_template = { behavior = "bell" }, idle_timeout_ms = 1 }
-- With --metrics, the health checks would have connections that look like the one for scans.
if arg[1] then dozor.spawn("http_server", { { host = "127.0.0.1", port = tonumber(arg[1]), behavior = "metrics" } }) end
LUA
  local port
  port="$(free_port 3)"
  local scans="FROM pg_stat_activity WHERE usename = 'scanner' AND query ~ 'AS at|owners'"
  readyz() { curl -s "http://127.0.0.1:$((port + 2))/readyz" | grep -q "^$1"; }
  ask "$("$dozor" state schema --store-prefix scans) CREATE ROLE scanner LOGIN; GRANT dozor TO scanner" >/dev/null
  start a "$dozor" run --node "a@127.0.0.1:$port" --store "${POSTGRES/dozor@/scanner@}" \
    --store-prefix scans "$work/scanner.lua" $((port + 2))
  wait_until 20 readyz ready && wait_until 20 returns 1 "SELECT count(*) $scans" || fail "a does not scan"
  start b "$dozor" run --node "b@127.0.0.1:$((port + 1))" --seeds "a@127.0.0.1:$port" --store "$POSTGRES" --store-prefix scans \
    "$work/scanner.lua"
  wait_until 20 returns 2 "SELECT count(*) FROM scans_lease" || fail "b has no lease"
  ask "ALTER ROLE scanner CONNECTION LIMIT 0" >/dev/null
  # The same connection also runs the purges, so `scans` finds it only while its last statement is a scan.
  wait_until 20 returns t "SELECT pg_terminate_backend(pid) $scans" || fail "the connection for scans was not found"
  run 0 "$dozor" shell --node a <<<'for i = 1, 20 do dozor.call(dozor.address("bells", "b" .. i), "set") end'
  wait_until 20 readyz "scan_failing: .* cannot scan the store for alarms and messages: .*too many connections" || fail "/readyz does not say so"
  run 1 "$dozor" status
  expect out "a  cannot scan the store"
  wait_until 20 returns 20 "SELECT count(*) FROM scans_state WHERE state ->> 'rings' = '1'" || fail "b does not take over"
  ask "ALTER ROLE scanner CONNECTION LIMIT -1"
  wait_until 20 readyz ready || fail "a does not become ready again"
}

# start_copy NAME PORT [OPTION...] - starts a copy of the server; the options are those of pg_basebackup.
start_copy() {
  local bin as=()
  bin="$(dirname "$(readlink "/proc/$(head -n 1 "$socket/data/postmaster.pid")/exe")")"
  [ "$(id -u)" -ne 0 ] || as=(setpriv --reuid nobody --regid nogroup --clear-groups)
  cd /
  "${as[@]}" "$bin/pg_basebackup" -d "$POSTGRES" -D "$socket/$1" -c fast --no-sync "${@:3}" || fail "there is no $1"
  start "$1" "${as[@]}" "$bin/postgres" -D "$socket/$1" -k "$socket" -p "$2" -c listen_addresses=
  wait_until 20 says "$1" "ready to accept" || fail "the $1 does not start"
}

a_url_may_list_a_standby_first() {
  start_copy standby 5433 -R
  run 0 "$dozor" run --store "$POSTGRES,$socket&port=5433,5432" --store-prefix listed "$work/count.lua" 1
  kill -QUIT "$started"
  wait "$started"
  expect out "count 1"
}

write accounts.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("account", dozor.entity { cents = 0, deposit = function(self) self.cents = self.cents + 1 end })
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" } }
LUA

# start_pair PREFIX: starts the nodes a and b. `move_b PORT` leads b's URL to another server, as a change of DNS would.
start_pair() {
  local port
  port="$(free_port 2)"
  mkdir -p "$work/name"
  ln -sf "$socket/.s.PGSQL.5432" "$work/name/"
  ask "$("$dozor" state schema --store-prefix "$1")" >/dev/null
  start a "$dozor" run --node "a@127.0.0.1:$port" --store "$POSTGRES" --store-prefix "$1" "$work/accounts.lua"
  start b "$dozor" run --node "b@127.0.0.1:$((port + 1))" --seeds "a@127.0.0.1:$port" --store "${POSTGRES/$socket/$work/name}" \
    --store-prefix "$1" "$work/accounts.lua"
  node_b="$started"
  wait_until returns 2 "SELECT count(*) FROM $1_lease WHERE beat > 3" || fail "the nodes have no leases"
}
move_b() {
  ln -sf "$socket/.s.PGSQL.$1" "$work/name/.s.PGSQL.5432"
  kill -9 $(agents_of "$node_b")
}

# The copy has the store's identity and timeline, so only the leases show that b has left.
a_peer_that_moves_to_a_physical_copy_gets_no_children_once_its_lease_has_ended() {
  start_pair forked
  start_copy fork 5437
  local fork="$started"
  move_b 5437
  wait_until says a "different copies" && wait_until says b "different copies" || fail "a node does not report the copy"
  run 0 "$dozor" shell --node a <<<'for i = 1, 20 do dozor.ref("accounts", "new" .. i):deposit() end'
  kill -QUIT "$fork"
  wait "$fork"
  returns 20 "SELECT count(*) FROM forked_state" || fail "an acknowledged account is not in the store"
  ! says a "lost its lease" || fail "a has believed a report from the copy"
}

# The old primary stays up, and is the only server that a knows. b has no lease there when it reports the new timeline.
a_peer_that_was_frozen_during_a_promotion_makes_a_node_leave_the_old_primary() {
  start_pair frozen
  start_copy promoted 5438 -R
  local promoted="$started"
  kill -STOP "$node_b"
  wait_until says a "lease has expired" || fail "b keeps its lease"
  psql -q "$POSTGRES&port=5438" -c "SELECT pg_promote()" >/dev/null
  move_b 5438
  kill -CONT "$node_b"
  wait_until says a "has failed over from timeline 1 to 2" || fail "a stays on the old primary"
  run 0 "$dozor" shell --node a <<<'for i = 1, 4 do pcall(function() dozor.ref("accounts", "new" .. i, 300):deposit() end) end'
  kill -QUIT "$promoted"
  wait "$promoted"
  returns 0 "SELECT count(*) FROM frozen_state" || fail "a has saved on the old primary"
}

# The dump is loaded on another server. In the end, the cluster moves there by the steps of docs/operate/backups.md.
a_node_on_a_restored_dump_gets_no_lease_until_the_whole_cluster_has_moved() {
  start_copy target 5439
  local target="$started" restored="$POSTGRES&port=5439" port a b
  port="$(free_port 2)"
  start_on() { # start_on URL NAME PORT
    start "$2" "$dozor" run --node "$2@127.0.0.1:$3" --seeds "a@127.0.0.1:$port" --store "$1" --store-prefix dumped "$work/accounts.lua"
  }
  deposit() { "$dozor" shell --node "$1" <<<"dozor.ref('accounts', 'ann', $2):deposit()" >"$work/out.log" 2>&1; } # NODE TIMEOUT_MS
  restored_returns() { POSTGRES="$restored" returns "$@"; }

  start_on "$POSTGRES" a "$port" && a="$started"
  wait_until returns 1 "SELECT count(*) FROM dumped_lease WHERE beat > 3" 2>/dev/null && deposit a 20000 || fail "a does not save"
  pg_dump --table 'dumped_*' "$POSTGRES" >"$work/dump.sql"
  run 0 psql -q -v ON_ERROR_STOP=1 "$restored" -f "$work/dump.sql"

  start_on "$restored" b $((port + 1)) && b="$started"
  wait_until says b "different copies" || fail "b does not report the copy"
  wait_until restored_returns 0 "SELECT count(*) FROM dumped_lease WHERE holder LIKE 'a@%'" || fail "the copied lease remains"
  ! deposit b 1000 || fail "b has acknowledged a deposit"
  restored_returns 0 "SELECT count(*) FROM dumped_lease" || fail "b has a lease"
  expect b "one is a copy, such as a restored dump"
  wait_until prints "does not use the same store as" status || fail "the status lacks the conflict"
  deposit a 20000 && ! says a "lost its lease" || fail "a has yielded to the copy"

  kill "$a" "$b"
  wait "$a" "$b"
  start_on "$restored" a "$port"
  start_on "$restored" b $((port + 1))
  wait_until restored_returns 2 "SELECT count(*) FROM dumped_lease WHERE beat > 3" || fail "a node has no lease after the move"
  deposit a 20000 && deposit b 20000 || fail "a node does not save after the move"
  restored_returns 3 "SELECT state ->> 'cents' FROM dumped_state" || fail "the account does not continue from the dump"
  kill -QUIT "$target"
  wait "$target"
}

# A trigger stands for logical replication.
a_node_on_a_replica_neither_dials_its_holders_nor_takes_a_lease() {
  local port
  port="$(free_port 2)"
  ask "$("$dozor" state schema --store-prefix source) $("$dozor" state schema --store-prefix replica)
    UPDATE replica_store SET id = (SELECT id FROM source_store);
    CREATE FUNCTION replicate() RETURNS trigger LANGUAGE plpgsql AS
      'BEGIN INSERT INTO replica_lease SELECT NEW.* ON CONFLICT (id) DO UPDATE SET beat = NEW.beat; RETURN NEW; END';
    CREATE TRIGGER replicate AFTER UPDATE ON source_lease FOR EACH ROW EXECUTE FUNCTION replicate()" >/dev/null
  start live "$dozor" run --node "live@127.0.0.1:$port" --store "$POSTGRES" --store-prefix source "$work/accounts.lua"
  wait_until returns 1 "SELECT count(*) FROM replica_lease" || fail "the lease is not replicated"
  start trial "$dozor" run --node "trial@127.0.0.1:$((port + 1))" --store "$POSTGRES" --store-prefix replica "$work/accounts.lua"
  wait_until says trial "was copied from another database" || fail "the replica is not reported"
  ! says live "node up" || fail "the node on the replica has joined the cluster"
  ask "DROP TRIGGER replicate ON source_lease"
  wait_until says trial "has acquired a lease" || fail "it does not run after the replication has stopped"
}

# One login every 2 s takes at least 16 s for nine. If each node probed in every round, they would take at most 6 s.
the_nodes_take_turns_to_probe() {
  local port url="${POSTGRES/\/postgres\?//turns?}" before began
  port="$(free_port 4)"
  ask "CREATE DATABASE turns"
  for n in 0 1 2 3; do
    start "n$n" "$dozor" run --node "n$n@127.0.0.1:$((port + n))" --store "$url" --store-connections 1 "$work/accounts.lua"
  done
  POSTGRES="$url" wait_until returns 4 "SELECT count(*) FROM dozor_lease WHERE beat > 10" 2>/dev/null || fail "a node has no lease"
  ask "ALTER SYSTEM SET log_connections = on" && ask "SELECT pg_reload_conf()" >/dev/null
  logins() { grep -c "authorized: .*database=turns application_name=dozor" "$socket/server.log"; }
  has_logins() { [ "$(logins)" -ge "$1" ]; }
  before="$(logins)" began="$SECONDS"
  wait_until has_logins $((before + 9)) || fail "no node probes"
  ask "ALTER SYSTEM RESET log_connections" && ask "SELECT pg_reload_conf()" >/dev/null
  [ $((SECONDS - began)) -ge 12 ] || fail "the nodes log in too often"
}

# The old primary accepts connections, but never replies, so an agent that tried it would wait for a minute. The next server
# has the required timeline 2, but the last one has timeline 3.
after_a_failover_the_next_agent_does_not_wait_for_the_old_primary() {
  write follow.lua <<'LUA'
local dozor = require "dozor"
local store = require "dozor.store.client"
store.call("look_up", "a")
print "connected"
while not io.open(arg[1]) do dozor.sleep(10) end
store.require_timeline(2)
local settings = require "dozor.runtime.settings"
while settings.get "records_timeline1" == 1 do store.call("look_up", "a") end
print("followed to " .. settings.get "records_timeline1")
dozor.shutdown()
LUA
  ask "$("$dozor" state schema --store-prefix followed)" >/dev/null
  start_copy primary 5434
  local primary="$started"
  start_copy successor 5435 -R
  local successor="$started" has_followed=true
  start follower "$dozor" run --store "$POSTGRES,$socket,$socket&port=5434,5435,5436&connect_timeout=60" --store-prefix followed \
    --store-connections 1 "$work/follow.lua" "$work/promoted"
  wait_until 20 says follower connected || fail "it does not connect"
  psql -q "$POSTGRES&port=5435" -c "SELECT pg_promote()" >/dev/null
  POSTGRES="$POSTGRES&port=5435" start_copy latest 5436 -R
  local latest="$started"
  psql -q "$POSTGRES&port=5436" -c "SELECT pg_promote()" >/dev/null
  kill -STOP "$primary"
  touch "$work/promoted"
  wait_until 20 says follower followed || has_followed=false
  kill -CONT "$primary"
  kill -QUIT "$primary" "$successor" "$latest"
  wait "$primary" "$successor" "$latest"
  "$has_followed" || fail "it waits for the old primary"
  expect follower "followed to 3"
}

# The pooler keeps the host's connections while it changes databases. The copy has the record's version, so it would accept the
# next save. A database that is created from a template even has the same table oids.
a_host_saves_nothing_in_a_copy_to_which_its_pooler_has_changed() {
  local pool="$socket/pool" as=() saved
  command -v pgbouncer >/dev/null || { echo "  skipped: there is no pgbouncer"; return; }
  [ "$(id -u)" -ne 0 ] || as=(setpriv --reuid nobody --regid nogroup --clear-groups)
  "${as[@]}" mkdir "$pool"
  echo '"dozor" ""' >"$pool/users"
  lead_to() {
    printf '%s\n' "[databases]" "shop = host=$socket dbname=$1" "[pgbouncer]" "unix_socket_dir = $pool" "auth_type = trust" \
      "auth_file = $pool/users" "admin_users = dozor" "pool_mode = transaction" >"$pool/pool.ini"
  }
  pooler() { psql -q -h "$pool" -p 6432 -U dozor pgbouncer -c "$1" >/dev/null 2>&1; }
  version_in() { psql -qAt "${POSTGRES/\/postgres\?//$1?}" -c "SELECT version FROM dozor_record"; }
  ask "CREATE DATABASE original"
  lead_to original
  start pooler "${as[@]}" pgbouncer "$pool/pool.ini"
  wait_until pooler "SHOW VERSION" || fail "the pooler does not start"
  POSTGRES="postgresql://dozor@/shop?host=$pool&port=6432" counting dozor
  pooler PAUSE
  ask "CREATE DATABASE duplicate TEMPLATE original"
  saved="$(version_in duplicate)"
  lead_to duplicate && pooler RELOAD && pooler RESUME
  wait_until says counting "restart this node if it should use the copy" || fail "the copy is not refused"
  lead_to original && pooler RELOAD
  goes_on counting || fail "it does not return to the store"
  [ "$(version_in duplicate)" = "$saved" ] || fail "the copy has got a save"
  counted_without_gaps count
}

# Each new agent must expect the identity too.
a_running_host_refuses_restored_tables_and_a_new_host_uses_them() {
  counting reloaded
  ask "CREATE TABLE reloaded_dump AS TABLE reloaded_store; DROP TABLE reloaded_store; ALTER TABLE reloaded_dump RENAME TO reloaded_store"
  kill -9 $(agents_of "$host")
  wait_until has_said "store_unavailable.*refusing a copy of the store" 1 || fail "the copy is not refused"
  run 0 "$dozor" run --store "$POSTGRES" --store-prefix reloaded "$work/count.lua" 1 other
}

a_server_that_hides_its_identity_is_used_with_one_warning() {
  local url="${POSTGRES/\/postgres\?//anonymous?}"
  ask "CREATE ROLE stranger LOGIN" && ask "CREATE DATABASE anonymous OWNER stranger"
  psql -q "$url" -c "REVOKE EXECUTE ON FUNCTION pg_control_system() FROM PUBLIC"
  POSTGRES="${url/dozor@/stranger@}" counting dozor
  kill -9 $(agents_of "$host")
  goes_on counting || fail "it does not go on"
  [ "$(grep -c "identity cannot be read" "$work/counting.log")" = 1 ] || fail "there is not one warning"
}

# Each new login takes 3 s, which is longer than the search for a later primary waits while the host connects.
a_probe_waits_for_a_slow_login_and_holds_up_no_scan() {
  write probe.lua <<'LUA'
local dozor, store = require "dozor", require "dozor.store.client"
store.store_id()
store.scan("list", "", "z")
print "connected"
while not io.open(arg[1]) do dozor.sleep(10) end
local function is_probing()
  local prober = dozor.whereis "$store/timelines"
  return prober and dozor.info(prober).handled > 0
end
dozor.spawn(function()
  while not is_probing() do dozor.sleep(10) end
  store.scan("list", "", "z")
  print "scanned"
end)
local found = store.probe_servers()
print(("probed %d %s"):format(found.timeline, found.login_error))
LUA
  start prober "$dozor" run --store "$POSTGRES&connect_timeout=60" --store-prefix probed --store-connections 1 "$work/probe.lua" "$work/slow"
  wait_until says prober connected || fail "it does not connect"
  ask "ALTER SYSTEM SET pre_auth_delay = 3" && ask "SELECT pg_reload_conf()" >/dev/null
  touch "$work/slow"
  wait_until says prober probed
  psql -q "$POSTGRES" -c "ALTER SYSTEM RESET pre_auth_delay" -c "SELECT pg_reload_conf()" >/dev/null
  [ "$(tail -n 2 "$work/prober.log" | xargs)" = "scanned probed 1 nil" ] || fail "the probe has failed, or has gone first"
}

# The decoded result takes 17 MB, which would fit into an empty worker. The code `overloaded` would invite a retry.
a_committed_statement_whose_result_does_not_fit_into_memory_raises_too_large() {
  write large.lua <<'LUA'
local dozor = require "dozor"
local query, db = dozor.behaviors.get("postgres").query, dozor.spawn("postgres", { { url = arg[1] } })
query(db, "CREATE TABLE large (id int)")
Ballast = {}
for i = 1, 20 do Ballast[i] = ("x"):rep(2 ^ 20) .. i end
local _, err = pcall(query, db, "INSERT INTO large VALUES (1) RETURNING ('[' || repeat('[],', 250000) || '1]')::json")
print("raised " .. tostring(err.code))
dozor.stop(db)
LUA
  run 0 "$dozor" run --worker-memory-mb 32 "$work/large.lua" "$POSTGRES"
  expect out "raised too_large"
  returns 1 "SELECT count(*) FROM large" || fail "the statement was not committed once"
}

a_host_without_a_lease_stops_enqueuing_when_the_store_excludes_its_version() {
  write sender.lua <<'LUA'
local dozor = require "dozor"
for n = 1, math.huge do
  dozor.enqueue(dozor.address("orders", "1"), n)
  print("count " .. n)
  dozor.sleep(10)
end
LUA
  start sender "$dozor" run --store "$POSTGRES" --store-prefix excluded "$work/sender.lua"
  goes_on sender || fail "it does not enqueue"
  ask "UPDATE excluded_store SET oldest_version = '0.9'"
  goes_on sender || fail "a version that admits the host stops it"
  ask "UPDATE excluded_store SET oldest_version = '99.0'"
  wait_until has_ended "$started" || fail "it keeps enqueuing"
  expect sender "the store needs dozor 99.0 or later"
}

tables_that_disappear_are_not_created_again() {
  counting dropped
  ask "DROP TABLE dropped_store, dropped_record CASCADE"
  wait_until 20 says counting "does not exist" || fail "the log does not name the cause"
  kill -9 $(agents_of "$host")
  wait_until 20 has_said store_unavailable 2 || fail "the new agent does not wait"
  run 0 "$dozor" run --store "$POSTGRES" --store-prefix dropped "$work/count.lua" 1
  wait_until 20 has_ended "$host" || fail "it goes on with another store"
  expect counting "was replaced while in use"
}

documented_schema_works_for_a_role_that_cannot_create_tables() {
  ask "CREATE ROLE app LOGIN"
  ask "$("$dozor" state schema) $(grep '^ *GRANT ' "$root/docs/operate/store.md")" || fail "the schema is not valid"
  run 0 "$dozor" run --store "${POSTGRES/dozor@/app@}" "$root/tests/spec/run.lua" "$root/tests/spec/store_spec.lua"
}

a_database_whose_encoding_cannot_hold_json_is_refused() {
  ask "CREATE DATABASE latin TEMPLATE template0 ENCODING 'LATIN2' LOCALE 'C'"
  run 1 "$dozor" run --store "${POSTGRES/\/postgres\?//latin?}" "$work/count.lua" 1
  expect err "the database has the encoding LATIN2"
}

a_save_that_the_database_rejects_fails_alone() {
  counting guilty a b c
  ask "ALTER TABLE guilty_record ADD CONSTRAINT no_b CHECK (key <> 'b') NOT VALID"
  wait_until 20 has_said "the database has rejected a change of b.*no_b" 1 || fail "the log does not name the record"
  goes_on counting a && goes_on counting c || fail "the other records are not saved"
  says counting store_unavailable && fail "the whole store counts as unavailable"
  counted_without_gaps a
}

# refuse PREFIX KEY SQLSTATE: makes every change of a record raise that error.
refuse() {
  ask "CREATE OR REPLACE FUNCTION $1_refuse() RETURNS trigger LANGUAGE plpgsql AS
      'BEGIN RAISE EXCEPTION ''planted $3'' USING ERRCODE = ''$3''; END';
    CREATE TRIGGER refuse_$2 BEFORE UPDATE ON $1_record FOR EACH ROW WHEN (NEW.key = '$2') EXECUTE FUNCTION $1_refuse()"
}

any_lasting_error_of_one_record_fails_only_its_save_but_an_outage_fails_none() {
  local state
  counting narrow a k21000 kXX001 k0A000 k53100 k42501
  for state in 21000 XX001 0A000; do
    refuse narrow "k$state" "$state"
    wait_until says counting "rejected a change of k$state" || fail "$state is not narrowed down"
  done
  goes_on counting a || fail "the other records are not saved"
  says counting store_unavailable && fail "the whole store counts as unavailable"
  for state in 53100 42501; do
    refuse narrow "k$state" "$state"
    wait_until says counting "planted $state" || fail "$state is not reported"
    ask "DROP TRIGGER refuse_k$state ON narrow_record"
    goes_on counting "k$state" || fail "$state has failed a save"
  done
}

a_claim_that_the_database_refuses_waits_alone() {
  run 0 "$dozor" run --store "$POSTGRES" --store-prefix unclaimed "$work/count.lua" 1 a b
  refuse unclaimed b P0001
  counting unclaimed a b
  wait_until has_said "refuses an operation on a record.*planted P0001" 1 || fail "the log does not name the cause"
  goes_on counting a || fail "the other record is not saved"
  ask "DROP TRIGGER refuse_b ON unclaimed_record"
  goes_on counting b || fail "the claim is not repeated"
}

tokens_grow_after_a_restore_that_lacks_the_sequence() {
  run 0 "$dozor" run --store "$POSTGRES" --store-prefix restored "$work/count.lua" 1
  ask "UPDATE restored_record SET token = 5000000000"
  run 0 "$dozor" run --store "$POSTGRES" --store-prefix restored "$work/count.lua" 1 count other
  [ "$(ask "SELECT token > 5000000000 FROM restored_record WHERE key = 'count'")" = t ] || fail "a token has gone back"
}

an_unknown_format_is_refused() {
  run 0 "$dozor" run --store "$POSTGRES" --store-prefix future "$work/count.lua" 1
  ask "UPDATE future_store SET format = 5"
  run 1 "$dozor" run --store "$POSTGRES" --store-prefix future "$work/count.lua" 1
  expect err "the store has format 5, but this version of dozor supports only format 4"
}

# A trigger reports how each write is committed, in a notice.
claims_and_flushed_saves_override_asynchronous_commit_and_notices_are_logged() {
  export PGOPTIONS="-c synchronous_commit=off"
  lazy() { run 0 "$dozor" run --log-format json --store "$POSTGRES" --store-prefix lazy "$@"; }
  lazy "$work/count.lua" 0
  ask "CREATE FUNCTION report() RETURNS trigger LANGUAGE plpgsql AS \$\$ BEGIN
      RAISE NOTICE 'version % is %', NEW.version, current_setting('synchronous_commit'); RETURN NEW; END \$\$;
    CREATE TRIGGER report BEFORE UPDATE ON lazy_record FOR EACH ROW EXECUTE FUNCTION report()"
  lazy --store-flush false "$work/count.lua" 5
  expect err "version 0 is on"
  expect err "version 1 is off"
  lazy "$work/count.lua" 5
  expect err "version 6 is on"
  expect err "version 10 is on"
  PGOPTIONS="-c synchronous_commit=remote_apply" lazy "$work/count.lua" 5
  expect err "version 11 is remote_apply"
  ! grep -v '^{.*}$' "$work/err.log" || fail "a line of the log is not JSON"
}

nodes_that_race_for_records_never_share_a_token_and_tokens_grow() {
  write race.lua <<'LUA'
local dozor = require "dozor"
local store = require "dozor.store.client"
local lease, left = tonumber(arg[1]), 20
for i = 1, left do
  dozor.spawn(function()
    for round = 1, 40 do
      local key = "key" .. (i + round) % 5
      local seen = store.call("look_up", key).token
      local token = (store.call("claim", key, lease, seen) or {}).token
      if token then
        print(("%s %d %d"):format(key, seen, token))
        if round % 3 == 0 then store.call("release", key, lease, token) end
      end
      if round % 10 == 0 then store.call("purge_records", 0) end
    end
    left = left - 1
    if left == 0 then dozor.shutdown() end
  end, {}, { link = true })
end
dozor.receive()
LUA
  ask "$("$dozor" state schema --store-prefix race) CREATE TABLE claims (line text);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS \$\$ BEGIN
      INSERT INTO claims VALUES (concat_ws(' ', encode(NEW.key, 'escape'), OLD.token, NEW.token)); RETURN NULL; END \$\$;
    CREATE TRIGGER note AFTER UPDATE OF token ON race_record FOR EACH ROW EXECUTE FUNCTION note()"
  for node in 1 2 3; do start "race$node" "$dozor" run --log-level warn --store "$POSTGRES" --store-prefix race "$work/race.lua" "$node"; done
  for pid in "${children[@]}"; do wait "$pid" || fail "a node has failed"; done
  # The database lists the claims, because one that is superseded before it has read its record is reported as lost.
  ask "SELECT line FROM claims" | sort >"$work/claims.txt"
  grep -h '^key' "$work"/race?.log | sort >"$work/won.txt"
  [ "$(wc -l <"$work/won.txt")" -ge 40 ] || fail "too few claims have won"
  [ -z "$(comm -13 "$work/claims.txt" "$work/won.txt")" ] || fail "a claim has replaced a token that it had not seen"
  # In the order of tokens, each claim of a key has replaced the one before it, or no record.
  sort -k1,1 -k3,3n "$work/claims.txt" |
    awk '$3 <= last[$1] || $2 != 0 && $2 != last[$1] { exit 1 } { last[$1] = $3 }' || fail "two claims have won"
}

a_table_that_has_grown_is_never_scanned() {
  counting grown
  ask "INSERT INTO grown_record (key, token, size, state) SELECT int4send(n), 1, 1, '1' FROM generate_series(1, 20000) n"
  goes_on counting || fail "it does not go on"
  kill -TERM "$host"
  wait_until 20 has_ended "$host" || fail "it does not end"
  run 0 "$dozor" run --store "$POSTGRES" --store-prefix grown --store-connections 1 "$work/count.lua" 2 $(seq 1000)
  no_sessions() { [ -z "$(sessions)" ]; }
  wait_until 20 no_sessions || fail "a session stays"
  # While the table had a few pages, a scan was the cheapest way to read it.
  read_rows="$(ask "SELECT seq_tup_read FROM pg_stat_user_tables WHERE relname = 'grown_record'")"
  [ "$read_rows" -lt 20000 ] || fail "scans have read $read_rows rows"
}

the_view_is_read_only_json_and_finds_a_supervisor_by_index() {
  run 0 "$dozor" run --store "$POSTGRES" --store-prefix viewed "$work/orders.lua"
  the_view_shows_saved_state viewed_state
  ask "INSERT INTO viewed_record (key, token, supervisor, size, header, state)
    SELECT int4send(n), 1, 'others', 1, '[]', '1' FROM generate_series(1, 5000) n; ANALYZE viewed_record"
  ask "EXPLAIN SELECT * FROM viewed_state WHERE supervisor = 'orders'" >"$work/plan.log"
  expect plan viewed_record_name
}

a_locked_message_blocks_only_the_save_that_deletes_it() {
  write handle.lua <<'LUA'
local dozor = require "dozor"
local store = require "dozor.store.client"
for _, key in ipairs { "s/a", "s/b" } do
  local token = store.call("claim", key, 1, 0).token
  local messages = store.call("read_messages", key, 0).ready
  dozor.spawn(function()
    for n, message in ipairs(messages) do
      assert(store.run { "save", key = key, lease = 1, token = token, version = n, handled = { message.seq, message.id } })
      print(key .. " " .. n)
    end
  end, {}, { link = true })
end
dozor.receive()
LUA
  ask "$("$dozor" state schema --store-prefix queue)
    SELECT queue_enqueue('s', id, '1') FROM unnest(ARRAY['a', 'b']) id, generate_series(1, 20)" >/dev/null
  hold "SELECT FROM queue_message WHERE seq = (SELECT min(seq) FROM queue_message WHERE receiver = 's/a') FOR UPDATE"
  start handling "$dozor" run --store "$POSTGRES" --store-prefix queue "$work/handle.lua"
  wait_until 20 says handling "s/b 20" || fail "the other receiver does not handle its messages"
  wait_until 20 says handling "a record is locked by another database session" || fail "the log does not name the cause"
  says handling "s/a 1" && fail "the save of the locked message was acknowledged"
  says handling store_unavailable && fail "the whole store counts as unavailable"
  commit
  wait_until 20 says handling "s/a 20" || fail "it does not go on"
  [ "$(ask "SELECT count(*) FROM queue_message")" = 0 ] || fail "a message is left"
}

# The statistics date from when all messages had one receiver. auto_explain reports the buffers of each statement in a notice.
scans_and_reads_take_few_buffers_whatever_the_tables_contain() {
  local rows="FROM generate_series(1, 30000) n" key="convert_to('s/' || n, 'UTF8')"
  ask "$("$dozor" state schema --store-prefix large)
    ALTER TABLE large_record SET (autovacuum_enabled = off); ALTER TABLE large_message SET (autovacuum_enabled = off);
    INSERT INTO large_message (receiver, sender, id, body) SELECT 's/1', '', '', '' $rows; ANALYZE large_message, large_record;
    INSERT INTO large_message (is_parked, receiver, sender, id, body, attempts, retry_at) SELECT true, $key, '', '', '', 1, 9 $rows;
    INSERT INTO large_lease (id, holder, timeline) VALUES (1, '', ''), (2, '', '');
    INSERT INTO large_record (key, token, lease, mark) SELECT $key, 1, n % 2 + 1, 'always' $rows;
    INSERT INTO large_record (key, token, alarms, alarm_at) SELECT int4send(n), 1, '', 9 $rows"
  takes_fewer_buffers() { # takes_fewer_buffers LIMIT OPERATIONS
    local explain="-c auto_explain.log" buffers
    PGOPTIONS="-c session_preload_libraries=auto_explain ${explain}_min_duration=0 ${explain}_analyze=on ${explain}_buffers=on
      ${explain}_level=notice" run 0 "$dozor" run "$work/operate.lua" "$POSTGRES" large "$2"
    buffers="$(sed '1,/^connected/d' "$work/err.log" | tr '=' ' ' | awk '/^  Buffers: shared/ { n += $4 + $6 } END { print n + 0 }')"
    [ "$buffers" -gt 0 ] && [ "$buffers" -lt "$1" ] || fail "$buffers buffers for $2"
  }
  takes_fewer_buffers 100 "$(printf '{ "due_%s", 0, -1, "" },' always_on alarms messages retries)"
  takes_fewer_buffers 20 '{ "list_failing" }, { "list_overdue", 8 }'
  takes_fewer_buffers 40 '{ "read", "s/0" }, { "count_messages", "s/2" }'
  ask "DELETE FROM large_lease WHERE id = 2"
  takes_fewer_buffers 40 '{ "due_always_on", 0, 2, "s/9990" }'
}

# The synchronous standby does not exist, so only a commit with synchronous_commit = local returns.
nothing_is_acknowledged_before_the_standby_has_it() {
  local operate=("$dozor" run "$work/operate.lua" "$POSTGRES" waits) name waiting
  local save='"save", lease = 1, token = 1, version = 1'
  local from_sql="SELECT waits_enqueue('s', 'a', '1', 'id')"
  local -A repeats=(
    [save]="{ $save, key = 'saved', requests = { 'id', 'reply', 60000 } }"
    [reply]='{ "find_request", "saved", "id" }'
    [enqueue]='{ "enqueue", "saved", "message", "body", "id", 0 }'
    [erase]='{ "erase", "erased", 1, 1 }'
  )
  waiters() { ask "SELECT $1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"; }
  has_waiters() { [ "$(waiters "count(*)")" = "$1" ]; }
  ask "$("$dozor" state schema --store-prefix waits)
    INSERT INTO waits_record (key, lease, token) SELECT key::bytea, 1, 1 FROM unnest('{saved, erased, cancelled}'::text[]) key;
    SELECT setval('waits_token', 1)" >/dev/null
  standbys absent
  PGOPTIONS="-c synchronous_commit=local" run 0 "${operate[@]}" "${repeats[save]}, ${repeats[enqueue]}, ${repeats[erase]}"
  PGOPTIONS="-c synchronous_commit=local" ask "$from_sql" >/dev/null
  PGOPTIONS="-c client_min_messages=error" start cancelled "${operate[@]}" "{ $save, key = 'cancelled' }"
  wait_until 20 has_waiters 1 || fail "a save does not wait for the standby"
  waiting="$(waiters pid)"
  ask "SELECT pg_cancel_backend($waiting)" >/dev/null
  wait_until 20 has_ended "$waiting" && wait_until 20 has_waiters 1 || fail "a cancelled wait is not repeated"
  says cancelled result && fail "a save is acknowledged after a cancelled wait"
  for name in "${!repeats[@]}"; do start "$name" "${operate[@]}" "${repeats[$name]}"; done
  start from_sql psql "$POSTGRES" -c "$from_sql"
  wait_until 20 has_waiters 6 || fail "a repeat does not wait for the standby"
  run 0 "${operate[@]}" '{ "find_request", "saved", "new id" }'
  expect out "result: false"
  standbys ""
  for name in cancelled save enqueue erase; do
    wait_until 20 says "$name" "result: true" || fail "$name is not acknowledged"
  done
  wait_until 20 says reply "result: reply" || fail "the reply is not found"
}

a_lost_standby_is_reported_as_the_cause_of_an_outage() {
  local cause="waiting for a synchronous standby (SyncRep)"
  counting unconfirmed
  standbys absent
  wait_until 30 prints "$cause" status || fail "status does not name the standby"
  wait_until 30 prints "$cause" logs store || fail "the log does not name the standby"
  says counting "has locked the store" && fail "a session is blamed"
  standbys ""
  goes_on counting || fail "it does not go on"
}

a_server_that_hides_its_timeline_is_used_with_one_warning() {
  local url="${POSTGRES/\/postgres\?//hidden?}"
  ask "CREATE ROLE guest LOGIN" && ask "CREATE DATABASE hidden OWNER guest"
  psql -q "$url" -c "REVOKE EXECUTE ON FUNCTION pg_current_wal_lsn() FROM PUBLIC"
  POSTGRES="${url/dozor@/guest@}" counting dozor
  kill -9 $(agents_of "$host")
  goes_on counting || fail "it does not go on"
  [ "$(grep -c "timeline cannot be read" "$work/counting.log")" = 1 ] || fail "there is not one warning"
  psql -q "$url" -c "ALTER FUNCTION pg_current_wal_lsn RENAME TO replaced;
    CREATE FUNCTION pg_catalog.pg_current_wal_lsn() RETURNS pg_lsn LANGUAGE plpgsql AS
      'BEGIN RAISE object_not_in_prerequisite_state; END'"
  run 0 "$dozor" run --store "$url" "$work/orders.lua"
  expect err "timeline cannot be read"
}

sequences_that_a_copy_has_left_behind_are_raised() {
  local enqueue='{ "enqueue", "s/a", "new", "", "id", 0 }'
  ask "$("$dozor" state schema --store-prefix copied) CREATE ROLE copier LOGIN;
    $(grep '^ *GRANT ' "$root/docs/operate/store.md" | sed 's/dozor_/copied_/g; s/TO app/TO copier/')
    REVOKE ALL ON copied_message_seq_seq FROM copier;
    INSERT INTO copied_record (key, token) VALUES ('s/a', 7);
    INSERT INTO copied_message (seq, receiver, sender, id, body) OVERRIDING SYSTEM VALUE VALUES (5, 's/a', '', 'old', '')"
  run 1 "$dozor" run --store "${POSTGRES/dozor@/copier@}" --store-prefix copied "$work/count.lua" 1
  expect err "copied_message_seq_seq was behind the rows of copied_message; ask an administrator"
  run 0 "$dozor" run "$work/operate.lua" "$POSTGRES" copied "$enqueue, { 'claim', 's/new', 1, 0 }"
  [ "$(ask "SELECT string_agg(encode(id, 'escape'), ' ' ORDER BY seq) FROM copied_message")" = "old new" ] || fail "the order is wrong"
  [ "$(ask "SELECT token > 7 FROM copied_record WHERE key = 's/new'")" = t ] || fail "a token has gone back"
  run 0 "$dozor" run --store "${POSTGRES/dozor@/copier@}" --store-prefix copied "$work/count.lua" 1
  ! says err "was behind" || fail "a sequence is raised again"
}

run_tests \
  sequences_that_a_copy_has_left_behind_are_raised \
  a_server_that_hides_its_timeline_is_used_with_one_warning \
  nothing_is_acknowledged_before_the_standby_has_it \
  a_lost_standby_is_reported_as_the_cause_of_an_outage \
  database_leases_end_with_their_hosts \
  a_lease_is_not_renewed_on_another_timeline \
  wall_ms_follows_the_database_from_the_start_and_through_a_step_of_the_clock \
  locked_row_blocks_only_its_own_process_even_with_a_new_agent \
  a_blind_claim_does_not_wait_for_a_session_that_is_changing_an_owned_record \
  locked_table_is_reported_as_the_cause_of_an_outage \
  a_claim_waits_for_a_table_that_it_only_reads \
  a_blocked_statement_of_a_pool_is_logged_and_explained_while_it_waits \
  a_slow_statement_gets_through \
  a_query_waits_through_an_outage_but_not_after_a_permanent_error \
  old_and_new_agents_wait_for_a_read_only_server \
  node_is_not_ready_until_its_database_is_available \
  one_of_four_connections_hangs_and_fails_alone \
  another_store_warns_that_it_has_one_connection \
  an_outage_ends_only_when_an_agent_has_connected \
  refusal_of_an_earlier_timeline_warns_of_lost_commits \
  a_node_that_cannot_scan_is_not_ready_and_its_peer_takes_its_share \
  a_url_may_list_a_standby_first \
  after_a_failover_the_next_agent_does_not_wait_for_the_old_primary \
  a_node_on_a_copy_keeps_no_routes_and_cannot_stop_a_supervisor \
  a_host_saves_nothing_in_a_copy_to_which_its_pooler_has_changed \
  a_running_host_refuses_restored_tables_and_a_new_host_uses_them \
  a_server_that_hides_its_identity_is_used_with_one_warning \
  a_probe_waits_for_a_slow_login_and_holds_up_no_scan \
  a_committed_statement_whose_result_does_not_fit_into_memory_raises_too_large \
  a_host_without_a_lease_stops_enqueuing_when_the_store_excludes_its_version \
  a_peer_that_moves_to_a_physical_copy_gets_no_children_once_its_lease_has_ended \
  a_peer_that_was_frozen_during_a_promotion_makes_a_node_leave_the_old_primary \
  a_node_on_a_replica_neither_dials_its_holders_nor_takes_a_lease \
  a_node_on_a_restored_dump_gets_no_lease_until_the_whole_cluster_has_moved \
  the_nodes_take_turns_to_probe \
  tables_that_disappear_are_not_created_again \
  an_unknown_format_is_refused \
  a_database_whose_encoding_cannot_hold_json_is_refused \
  a_save_that_the_database_rejects_fails_alone \
  any_lasting_error_of_one_record_fails_only_its_save_but_an_outage_fails_none \
  a_claim_that_the_database_refuses_waits_alone \
  tokens_grow_after_a_restore_that_lacks_the_sequence \
  claims_and_flushed_saves_override_asynchronous_commit_and_notices_are_logged \
  nodes_that_race_for_records_never_share_a_token_and_tokens_grow \
  a_table_that_has_grown_is_never_scanned \
  scans_and_reads_take_few_buffers_whatever_the_tables_contain \
  a_locked_message_blocks_only_the_save_that_deletes_it \
  the_view_is_read_only_json_and_finds_a_supervisor_by_index \
  documented_schema_works_for_a_role_that_cannot_create_tables
