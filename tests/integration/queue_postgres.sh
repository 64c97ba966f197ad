#!/usr/bin/env bash
# queue_postgres.sh DOZOR - messages from SQL, large backlogs and indexes in PostgreSQL; $POSTGRES is its address.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/queue_lib.sh"
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)"

ask() { psql -qAt -v ON_ERROR_STOP=1 "$POSTGRES" -c "$1"; }
is() { [ "$(ask "$2")" = "$1" ]; }
becomes() { wait_until 20 is "$@" || fail "the result is not $1: $2"; }

hold() { # hold SQL: runs it in a transaction that stays open until `finish`
  rm -f "$work/sql"
  mkfifo "$work/sql"
  : >"$work/psql.log"
  psql -qAt -v ON_ERROR_STOP=1 "$POSTGRES" <"$work/sql" >>"$work/psql.log" 2>&1 &
  children+=("$!")
  exec 9>"$work/sql"
  echo "BEGIN; $1; SELECT 'holding';" >&9
  wait_until 20 says psql holding || fail "psql does not get its lock"
}
finish() { # finish COMMIT|ROLLBACK
  echo "$1; SELECT 'finished';" >&9
  exec 9>&-
  wait_until 20 says psql finished || fail "the transaction does not end"
}

start_host() { # start_host NAME PREFIX [OPTION...]
  start "$1" "$dozor" run --log-level debug --store "${url:-$POSTGRES}" --store-prefix "$2" "${@:3}" "$work/boxes.lua"
}
is_ready() { wait_until 20 grep -qx ready "$work/$1.log" || fail "$1 does not start"; }
create_tables() { ask "$("$dozor" state schema --store-prefix "$1")" || fail "the schema is not valid"; }
saves() { run 0 timeout 5 "$dozor" call "boxes/$1" "{ set = { cents = $RANDOM.5 } }" "${@:2}"; }

sql_messages_are_delivered_after_their_commit_in_any_order() {
  start_host host dozor
  is_ready host
  hold "SELECT dozor_enqueue('boxes', 'ann', '{\"n\": 0}')"
  finish ROLLBACK
  hold "SELECT dozor_enqueue('boxes', 'ann', '{\"n\": 1}')"
  ask "SELECT dozor_enqueue('boxes', 'ann', '{\"n\": 2}', 'once'), dozor_enqueue('boxes', 'ann', '{\"n\": 2.0}', 'once'),
    dozor_enqueue('boxes', 'a/b%2F', '{\"\$bytes\": \"AA==\"}', 'once')" >/dev/null
  gets ann "{ 2 }"
  ask "SELECT dozor_enqueue('<boxes', 'ann', '1')" >/dev/null
  sees "unknown receiver" queue ls "<boxes"
  run 0 "$dozor" queue discard "<boxes/ann" "$(first_id "<boxes")"
  gets a%2Fb%252F '{ { ["$bytes"] = "AA==" } }'
  ask "SELECT dozor_enqueue('boxes', 'ann', '{\"n\": 2}', 'once')" >/dev/null
  finish COMMIT # just after a scan, which is the worst time
  local began="${EPOCHREALTIME/[.,]/}"
  becomes "[2, 1]" "SELECT state -> 'got' FROM dozor_state WHERE id = 'ann'"
  local took_ms=$(((${EPOCHREALTIME/[.,]/} - began) / 1000))
  [ "$took_ms" -le 2000 ] || fail "the delivery took $took_ms ms"
  is 0 "SELECT count(*) FROM dozor_message" || fail "a message is left"
  ask "SELECT dozor_enqueue('boxes', 'nulls', '{\"a\": null, \"b\": [null]}'),
    dozor_enqueue(supervisor => 'boxes', id => 'kept', message => '{\"a\": null}', keep_nulls => true)" >/dev/null
  becomes '[{"b": [null]}]' "SELECT state -> 'got' FROM dozor_state WHERE id = 'nulls'"
  becomes '[{"a": null}]' "SELECT state -> 'got' FROM dozor_state WHERE id = 'kept'"
  ask "SELECT dozor_enqueue('boxes', 'large', '[1234567890123456789, 7]')" >/dev/null
  becomes '[["1234567890123456789", 7]]' "SELECT state -> 'got' FROM dozor_state WHERE id = 'large'"

  refused() {
    run 1 psql "$POSTGRES" -c "SELECT dozor_enqueue($2)"
    expect err "$1"
  }
  for value in NULL "''" "repeat('x', 256)"; do
    refused "supervisor must be 1 to 255 bytes" "$value, 'ann', '1'"
    refused " id must be 1 to 255 bytes" "'boxes', $value, '1'"
    [ "$value" = NULL ] || refused "request_id must be NULL, or 1 to 255 bytes" "'boxes', 'ann', '1', $value"
  done
  refused "id_conflict: the request id 'once' was already used" "'boxes', 'ann', '{\"n\": 3}', 'once'"
  refused "message must not be NULL" "'boxes', 'ann', NULL"
  refused "message must be at most 1 MiB" "'boxes', 'ann', to_jsonb(repeat('x', 1048575))"
  refused "message must be nested less than 60" "'boxes', 'ann', (repeat('[', 61) || repeat(']', 61))::jsonb"

  hold "SELECT dozor_enqueue('boxes', 'bob', '{\"n\": 1}', 'held')"
  local server_log="${POSTGRES#*host=}/server.log" logged
  logged="$(wc -l <"$server_log")"
  has_met_a_lock() { awk -v from="$logged" 'NR > from && /lock timeout/ { found = 1 } END { exit !found }' "$server_log"; }
  write enqueue.lua <<<'dozor.enqueue(dozor.address("boxes", "bob"), { n = 2 }, { id = "held" })'
  timeout 20 "$dozor" shell <"$work/enqueue.lua" >"$work/enqueue.log" 2>&1 9>&- &
  local enqueue=$!
  wait_until 20 has_met_a_lock || fail "the enqueue does not meet the lock"
  saves ann
  saves bob
  kill -0 "$enqueue" || fail "the enqueue has not waited for the other transaction"
  says host store_unavailable && fail "the whole store counts as unavailable"
  finish COMMIT
  wait "$enqueue" || fail "the enqueue has failed"
  gets bob "{ 1 }"
}

a_late_message_degrades_the_status_and_a_large_backlog_hides_no_failure() {
  start_host host large
  is_ready host
  ask "INSERT INTO large_message (is_parked, receiver, sender, id, attempts, body, created_at)
    SELECT true, 'boxes/a', 'boxes/s', int4send(n), 0, '', now() FROM generate_series(1, 100001) n"
  expect_healthy --json
  json_is 'j.queue.count == 100000 and j.queue.is_partial'
  ask "UPDATE large_message SET created_at = now() - interval '61 s' WHERE seq <= 2; DELETE FROM large_message WHERE seq = 3"
  ask "INSERT INTO large_message (is_parked, receiver, sender, id, attempts, retry_at, cause, is_json, body, created_at)
    VALUES (true, 'boxes/z', 'z1', 'z1', 3, 9e12, 'no stock', true, '{\"n\": 7}', now() - interval '61 s')"
  run 0 "$dozor" queue ls
  [ "$(wc -l <"$work/out.log")" = 102 ] || fail "the output is not bounded"
  sed -n 2p "$work/out.log" | grep -q "^boxes/z .*failing.*no stock" || fail "the failing message is not first"
  expect out "at least 100,001 durable messages are waiting"
  run 0 "$dozor" queue discard boxes/z z1
  expect out "body: { n = 7 }"
  run 1 "$dozor" status
  grep -q "boxes/a  *a message has waited for .*at least 100,000 durable" "$work/out.log" || fail "the late message is not reported"
}

index_state() { echo "SELECT string_agg(indisvalid::text, ' ') FROM pg_index WHERE indexrelid::regclass::text LIKE '$1\_index\_%'"; }

run_logged_statement() { # run_logged_statement PREFIX: does what the log of `host` asks of an administrator
  wait_until 20 says host "ask an administrator to run the statement" || fail "the statement is not logged"
  grep "ask an administrator" "$work/host.log" >"$work/line.json"
  lua "io.open('$work/index.sql', 'w'):write(dozor.json.decode(io.open('$work/line.json'):read '*l').statement) collectgarbage()"
  psql -q -v ON_ERROR_STOP=1 "$POSTGRES" -f "$work/index.sql" && is true "$(index_state "$1")" || fail "the statement does not create the index"
}

two_nodes_build_an_index_once_without_blocking_saves() {
  local port
  port="$(free_port 2)"
  create_tables built
  ask "INSERT INTO built_record (key, token, size, header, state) SELECT ('boxes/n' || n)::bytea, 1, 1, '[\"box\", 1, []]',
    jsonb_build_object('status', n::text, 'cents', n) FROM generate_series(1, 2000) n"
  hold "UPDATE built_record SET token = 2 WHERE key = 'boxes/n1'" # a build waits for this transaction
  start_host a built --node "a@127.0.0.1:$port" --seeds "a@127.0.0.1:$port" 9>&-
  start_host b built --node "b@127.0.0.1:$((port + 1))" --seeds "a@127.0.0.1:$port" 9>&-
  is_ready a
  is_ready b
  becomes false "$(index_state built)"
  saves ann --node a
  saves bob --node b
  is 1 "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'CREATE INDEX%' AND state = 'active'" || fail "there is not one build"
  finish COMMIT
  for node in a b; do
    wait_until 20 says "$node" "an index is ready" || fail "$node does not find the index"
    says "$node" "could not be built" && fail "a build has failed on $node"
  done
  is true "$(index_state built)" || fail "there is not one valid index"
  ask "ANALYZE built_record; EXPLAIN $(query_sql postgres built)" >"$work/out.log"
  expect out "using built_index_"
}

an_invalid_index_is_rebuilt_and_a_role_without_the_right_logs_the_statement() {
  create_tables weak
  ask "CREATE ROLE app LOGIN; $(grep '^ *GRANT ' "$root/docs/operate/store.md" | sed s/dozor_/weak_/g)"
  url="${POSTGRES/dozor@/app@}" start_host host weak --log-format json
  is_ready host
  saves ann
  run_logged_statement weak
  kill -TERM "$started"
  wait "$started"

  local broken
  broken="$(ask "UPDATE pg_index SET indisvalid = false WHERE indexrelid::regclass::text LIKE 'weak\_index\_%' RETURNING indexrelid")"
  start_host host weak
  becomes true "$(index_state weak)"
  is 0 "SELECT count(*) FROM pg_index WHERE indexrelid = $broken" || fail "the invalid index was kept"
}

# Creates a store whose owner has a time limit, and an open transaction for which a build must wait.
hold_up_a_limited_build() { # hold_up_a_limited_build ROLE-AND-PREFIX
  ask "CREATE ROLE $1 LOGIN; GRANT CREATE ON SCHEMA public TO $1; SET ROLE $1; $("$dozor" state schema --store-prefix "$1")" ||
    fail "cannot create the store"
  ask "ALTER ROLE $1 SET statement_timeout = 1000"
  hold "LOCK TABLE $1_record IN ROW EXCLUSIVE MODE"
}

a_roles_time_limits_do_not_cancel_the_build_of_an_index() {
  hold_up_a_limited_build limited
  ask "ALTER ROLE limited SET lock_timeout = 500"
  url="${POSTGRES/dozor@/limited@}" start_host host limited 9>&-
  becomes 1 "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'CREATE INDEX%limited%' AND state = 'active'
    AND query_start < now() - interval '1.2 s'"
  finish COMMIT
  becomes true "$(index_state limited)"
  ! says host "could not be built" || fail "a build has failed"
}

behind_a_pooler_a_cancelled_build_is_left_to_an_administrator() {
  local pool="${POSTGRES#*host=}/limits" as=() PATH="$PATH:/usr/sbin"
  command -v pgbouncer >/dev/null || { echo "  skipped: there is no pgbouncer"; return; }
  [ "$(id -u)" -ne 0 ] || as=(setpriv --reuid nobody --regid nogroup --clear-groups)
  "${as[@]}" mkdir "$pool"
  printf '%s\n' "[databases]" "shop = host=${POSTGRES#*host=} dbname=postgres user=pooled" "[pgbouncer]" \
    "unix_socket_dir = $pool" "auth_type = any" "pool_mode = transaction" >"$pool/pool.ini"
  start pooler "${as[@]}" pgbouncer "$pool/pool.ini"
  local url="postgresql://pooled@/shop?host=$pool&port=6432"

  hold_up_a_limited_build pooled
  wait_until psql -q "$url" -c "" 2>/dev/null || fail "the pooler does not start"
  start_host host pooled --log-format json 9>&-
  wait_until 20 says host "ask an administrator" || fail "the build is not given up"
  finish COMMIT
  run_logged_statement pooled
  [ "$(psql -qAt "$url" -c "SHOW statement_timeout")" = 1s ] || fail "a setting has reached the pooler's next client"
}

a_roles_time_limits_do_not_end_a_restore() {
  write source.lua <<<'require("dozor.store.client").store_id() require("dozor").shutdown()'
  run 0 "$dozor" run --store "$work/backup" "$work/source.lua"
  ask "CREATE ROLE restorer LOGIN SUPERUSER; ALTER ROLE restorer SET statement_timeout = 1000; ALTER ROLE restorer SET lock_timeout = 500"
  ask "ALTER ROLE restorer SET transaction_timeout = 1000" 2>/dev/null # only PostgreSQL 17 and later have it
  create_tables target
  hold "LOCK TABLE target_record"
  start restore "$dozor" state restore "$work/backup/source.db" --store "${POSTGRES/dozor@/restorer@}" --store-prefix target 9>&-
  becomes 1 "SELECT count(*) FROM pg_stat_activity WHERE usename = 'restorer' AND wait_event_type = 'Lock'
    AND query_start < now() - interval '1.2 s'"
  finish COMMIT
  wait "$started" || fail "the restore has failed"
}

# A lock on the table would block saves too, so a row security policy makes only the queries wait for one.
a_blocked_query_times_out_and_delays_no_save() {
  create_tables slow
  ask "CREATE ROLE reader LOGIN; $(grep '^ *GRANT ' "$root/docs/operate/store.md" | sed 's/dozor_/slow_/g; s/TO app/TO reader/')
    ALTER TABLE slow_record ENABLE ROW LEVEL SECURITY;
    CREATE POLICY waits ON slow_record USING (CASE WHEN current_query() LIKE 'SELECT count(*) AS count FROM slow%'
      THEN pg_advisory_xact_lock_shared(1)::text = '' ELSE true END)"
  url="${POSTGRES/dozor@/reader@}" start_host host slow
  is_ready host
  saves ann
  hold "SELECT pg_advisory_xact_lock(1)"
  timeout 20 "$dozor" shell <<<'dozor.count "boxes"' >"$work/count.log" 2>&1 9>&- &
  local count=$!
  local waiting="SELECT count(*) FROM pg_locks WHERE NOT granted"
  becomes 1 "$waiting"
  saves ann
  lua 'select(2, pcall(dozor.count, "boxes", nil, { timeout_ms = 300 })).code'
  prints '"timeout"'
  becomes 1 "$waiting"
  lua 'for _ = 1, 4 do dozor.spawn(function() pcall(dozor.count, "boxes") end) end'
  becomes 4 "$waiting"
  run 0 timeout 5 "$dozor" queue ls
  finish COMMIT
  wait "$count" && [ "$(cat "$work/count.log")" = 1 ] || fail "the first query has not finished"
}

# An open transaction has the first and the last message of one sender, with another sender's backlog between them. It commits
# while the receiver is in the middle of that backlog.
a_save_that_commits_during_a_backlog_keeps_its_order() {
  write late.lua <<LUA
local dozor = require "dozor"
dozor.behaviors.register("log", {
  durable = { "got" },
  init = function() return { got = {} } end,
  handle_call = function(_, log) return log.got end,
  handle_cast = function(msg, log)
    if msg == 250 then io.stderr:write "halfway\n" end
    while msg == 250 and not dozor.uv.fs_stat "$work/committed" do dozor.sleep(10) end
    if type(msg) == "string" then table.insert(log.got, msg) end
  end,
})
dozor.supervisor.start_shared { name = "boxes", child_template = { behavior = "log" } }
LUA
  create_tables late
  local add="INSERT INTO late_message (receiver, sender, id, is_json, body) SELECT 'boxes/ann',"
  hold "$add 'slow/1', 'a', true, '\"first\"'; SELECT count(nextval('late_message_seq_seq')) FROM generate_series(1, 1000);
    $add 'slow/1', 'b', true, '\"second\"'"
  ask "INSERT INTO late_message (seq, receiver, sender, id, is_json, body) OVERRIDING SYSTEM VALUE
    SELECT n, 'boxes/ann', 'fast/1', n::text::bytea, true, n::text::bytea FROM generate_series(2, 1100) n WHERE n <> 1002"
  start late "$dozor" run --store "$POSTGRES" --store-prefix late "$work/late.lua"
  wait_until 20 says late halfway || fail "the backlog is not handled"
  finish COMMIT
  touch "$work/committed"
  gets ann '{ "first", "second" }'
}

the_sql_function_writes_to_the_store_in_its_own_schema() {
  opens_store() { run 0 "$dozor" run --store "${POSTGRES/dozor@/$1@}" --store-prefix own /dev/stdin <<<'require("dozor.store.client").store_id()'; }
  billing_enqueues() { run 0 psql "${POSTGRES/dozor@/billing@}" -c "SELECT \"Shop\".own_enqueue('boxes', 'ann', '1', '$1')"; }
  ask 'CREATE ROLE "Shop" LOGIN; CREATE ROLE billing LOGIN; CREATE SCHEMA AUTHORIZATION "Shop"; CREATE SCHEMA AUTHORIZATION billing'
  opens_store Shop
  opens_store billing
  ask 'GRANT USAGE ON SCHEMA "Shop" TO billing; GRANT INSERT ON "Shop".own_message, "Shop".own_request TO billing'
  billing_enqueues first
  ask 'ALTER FUNCTION "Shop".own_enqueue SET search_path = "$user", public'
  opens_store Shop
  billing_enqueues second
  billing_enqueues second
  is "2|0" 'SELECT (SELECT count(*) FROM "Shop".own_message), count(*) FROM billing.own_message' || fail "a message is misdirected"
  ask "UPDATE pg_proc SET prosrc = replace(prosrc, '/* revision ', '/* revision 9') WHERE proname = 'own_enqueue'"
  opens_store Shop
  is 2 "SELECT count(*) FROM pg_proc WHERE prosrc LIKE '%/* revision 9%'" || fail "a later revision was replaced"
  ask "UPDATE pg_proc SET prosrc = replace(prosrc, '/* revision 9', '/* revision ') WHERE proname = 'own_enqueue'"
  ask 'ALTER FUNCTION "Shop".own_enqueue OWNER TO dozor'
  opens_store Shop
  says err "out of date" && fail "a current function is reported"
  ask 'ALTER FUNCTION "Shop".own_enqueue RESET search_path'
  opens_store Shop
  expect err "own_enqueue is missing or out of date"
}

locked_request_ids_delay_only_their_own_messages() {
  write held.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "boxes", child_template = { behavior = "box" } }
local me, ann = dozor.self(), dozor.address("boxes", "ann")
dozor.call(ann, {})
for n = 1, 101 do -- the last id is free, but shares its batch with the others
  dozor.spawn(function()
    dozor.enqueue(dozor.address("boxes", "bob"), { n = n }, { id = "event " .. n, timeout_ms = "infinity" })
    dozor.send(me, n)
  end, {}, { link = true })
end
assert(dozor.receive(15000) == 101)
for n = 1, 50 do dozor.call(ann, { set = { cents = n } }) end
print("short: " .. select(2, pcall(dozor.enqueue, dozor.address("boxes", "bob"), {}, { id = "event 1", timeout_ms = 50 })).code)
for _ = 1, 100 do assert(dozor.receive(15000)) end
print "all are enqueued"
dozor.sleep "infinity"
LUA
  create_tables held
  hold "SELECT count(held_enqueue('boxes', 'bob', '{}', 'event ' || n)) FROM generate_series(1, 100) n"
  start host "$dozor" run --store "$POSTGRES" --store-prefix held "$work/held.lua" 9>&-
  wait_until 20 says host "short: timeout" || fail "the saves and the free id have waited for the locked ids"
  finish ROLLBACK
  wait_until 20 says host "all are enqueued" || fail "the messages are not enqueued"
  becomes 101 "SELECT jsonb_array_length(state -> 'got') FROM held_state WHERE id = 'bob'"
  ! says host store_unavailable || fail "the whole store counts as unavailable"
}

# PostgreSQL publishes the statistics of a session when it ends.
an_old_snapshot_is_reported_and_handled_messages_are_not_read_again() {
  write postgres/low_watermarks.lua <<'LUA'
local dozor = require "dozor"
local admin = require("dozor.pg").new(arg[1])
local engine = require("dozor.store.postgres.engine").open { url = arg[1], prefix = "old" }
local function churn()
  admin:query "INSERT INTO old_message (receiver, sender, id, body) SELECT 's/a', '', '', '' FROM generate_series(1, 10000)"
  admin:query "DELETE FROM old_message"
end
local function read()
  local page, _, due = unpack(engine:commit {
    { "read_messages", "s/a", 0 }, { "read", "s/a" }, { "due_messages", 0, -1, "" } })
  return #page.ready + #due
end
churn()
repeat
  dozor.sleep(500)
until read() == 0 and engine.watermarks:get() == 20000
for _ = 1, 50 do read() end

local run_all = engine.session.run_all
local transactions = 0
function engine.session:run_all(list)
  transactions = transactions + #list
  return run_all(self, list)
end
local function scan()
  engine.watermarks.checked_at = -math.huge -- as after a pause
  transactions = 0
  return #engine:commit({ { "due_messages", 0, -1, "" } })[1]
end
assert(scan() == 0 and transactions == 1, "an idle scan must take one transaction")
admin:query "SELECT old_enqueue('s', 'a', '1')"
assert(scan() == 1, "the scan has missed a new message")

admin:query "TRUNCATE old_message RESTART IDENTITY; SELECT old_enqueue('s', 'a', '1')"
while read() ~= 2 do dozor.sleep(20) end
engine:close()
admin:close()
LUA
  create_tables old
  hold "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT pg_current_xact_id()"
  ask "INSERT INTO old_record (key, token) VALUES ('s/a', 0);
    INSERT INTO old_message (receiver, sender, id, body) SELECT 's/a', '', '', '' FROM generate_series(1, 10000);
    DELETE FROM old_message"
  run 0 "$dozor" run "$work/postgres/low_watermarks.lua" "$POSTGRES" 9>&-
  becomes 0 "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'dozor'"
  becomes t "SELECT sum(idx_scan) > 100 AND sum(idx_tup_read) < 100000 FROM pg_stat_user_indexes WHERE relname = 'old_message'"
  ask "CREATE ROLE watcher LOGIN; $(grep '^ *GRANT ' "$root/docs/operate/store.md" | sed 's/dozor_/old_/g; s/TO app/TO watcher/')"
  url="${POSTGRES/dozor@/watcher@}" start_host host old 9>&-
  is_ready host
  ask "INSERT INTO old_record (key, token) SELECT int4send(n), 0 FROM generate_series(1, 10000) n;
    DELETE FROM old_record WHERE token = 0 AND lease IS NULL"
  ask 'DO $$ BEGIN FOR i IN 1..500 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$' # as old as 5 s
  sees "session $(ask "SELECT pid FROM pg_stat_activity WHERE state = 'idle in transaction'") (psql) has kept an old snapshot" status
  finish COMMIT
  "$dozor" status >"$work/out.log"
  ! says out snapshot || fail "a snapshot that has ended is reported"
}

# Otherwise each probe would pass all the deleted rows that an old snapshot keeps.
the_probes_of_a_busy_receiver_raise_its_low_watermark() {
  write postgres/probes.lua <<'LUA'
local dozor = require "dozor"
local admin = require("dozor.pg").new(arg[1])
local engine = require("dozor.store.postgres.engine").open { url = arg[1], prefix = "busy" }
local function run(operation) return engine:commit({ operation })[1] end
admin:query "INSERT INTO busy_message (receiver, sender, id, body) SELECT 's/b', '', '', '' FROM generate_series(1, 1000)"
admin:query "DELETE FROM busy_message WHERE seq < 1000"
assert(run { "enter", 1, "holder", false })
local token, version = run({ "claim", "s/a", 1, run({ "look_up", "s/a" }).token }).token, 0
repeat
  version = version + 1
  local sent = { "s/b", "id" .. version, "" }
  assert(run { "save", key = "s/a", lease = 1, token = token, version = version, sent = sent, at = 0, probes = true } == true)
  assert(version < 1000, "the low watermark has not risen")
  dozor.sleep(20)
until engine.watermarks:get "s/b" == 999
engine:close()
admin:close()
LUA
  create_tables busy
  run 0 "$dozor" run "$work/postgres/probes.lua" "$POSTGRES"
}

# Each sender draws its seqs, and commits them up to 150 ms later. Meanwhile the others' later seqs are read and handled.
slowly_committing_senders_keep_their_order_and_lose_nothing() {
  write order.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("order", {
  durable = { "last" },
  init = function() return { last = {} } end,
  handle_cast = function(msg, state)
    assert(msg.n == (state.last[msg.from] or 0) + 1, "out of order")
    state.last[msg.from] = msg.n
  end,
})
dozor.supervisor.start_shared { name = "boxes", child_template = { behavior = "order" } }
io.stderr:write "ready\n"
for _ = 1, math.huge do -- SQL sends no hints
  require("dozor.routing.router").wake { dozor.address("boxes", "ann") }
  dozor.sleep(10)
end
LUA
  start host "$dozor" run --store "$POSTGRES" --store-prefix racing "$work/order.lua"
  is_ready host
  local sender senders=()
  for sender in 1 2 3 4; do
    start "sender$sender" psql -q "$POSTGRES" -c "DO \$\$ BEGIN FOR round IN 0..14 LOOP
      INSERT INTO racing_message (receiver, sender, id, is_json, body) SELECT 'boxes/ann', 's$sender', ('$sender-' || n)::bytea, true,
        json_build_object('from', 's$sender', 'n', n)::text::bytea FROM generate_series(round * 40 + 1, round * 40 + 40) n;
      PERFORM pg_sleep(random() * 0.15); COMMIT; END LOOP; END \$\$"
    senders+=("$started")
  done
  wait "${senders[@]}"
  becomes '{"s1": 600, "s2": 600, "s3": 600, "s4": 600}' "SELECT state -> 'last' FROM racing_state"
  ! says host "out of order" || fail "a message has overtaken another"
}

# A row security policy slows down the scan for retries, and counts the passes of two scans.
an_expensive_scan_is_repeated_less_often() {
  create_tables costly
  ask "CREATE ROLE scanner LOGIN; $(grep '^ *GRANT ' "$root/docs/operate/store.md" | sed 's/dozor_/costly_/g; s/TO app/TO scanner/')
    CREATE SEQUENCE slow_passes; CREATE SEQUENCE passes; GRANT ALL ON slow_passes, passes TO scanner;
    CREATE FUNCTION note_pass() RETURNS boolean LANGUAGE sql AS \$\$ SELECT CASE
      WHEN current_query() LIKE 'SELECT retry_at AS at%' THEN nextval('slow_passes') || pg_sleep(0.3)::text = ''
      WHEN current_query() LIKE 'SELECT alarm_at AS at%' THEN nextval('passes') = 0 ELSE true END \$\$;
    INSERT INTO costly_message (is_parked, receiver, sender, id, body, attempts, retry_at) VALUES (true, 'boxes/a', '', '', '', 1, 1);
    INSERT INTO costly_record (key, token, alarms, alarm_at) VALUES ('boxes/a', 0, '', 1);
    ALTER TABLE costly_message ENABLE ROW LEVEL SECURITY; CREATE POLICY notes ON costly_message USING (note_pass());
    ALTER TABLE costly_record ENABLE ROW LEVEL SECURITY; CREATE POLICY notes ON costly_record USING (note_pass())"
  url="${POSTGRES/dozor@/scanner@}" start_host host costly
  becomes t "SELECT a.last_value >= b.last_value + 2 AND b.last_value >= 2 FROM passes a, slow_passes b"
}

run_tests \
  an_expensive_scan_is_repeated_less_often \
  slowly_committing_senders_keep_their_order_and_lose_nothing \
  an_old_snapshot_is_reported_and_handled_messages_are_not_read_again \
  the_probes_of_a_busy_receiver_raise_its_low_watermark \
  locked_request_ids_delay_only_their_own_messages \
  the_sql_function_writes_to_the_store_in_its_own_schema \
  a_save_that_commits_during_a_backlog_keeps_its_order \
  sql_messages_are_delivered_after_their_commit_in_any_order \
  a_late_message_degrades_the_status_and_a_large_backlog_hides_no_failure \
  two_nodes_build_an_index_once_without_blocking_saves \
  an_invalid_index_is_rebuilt_and_a_role_without_the_right_logs_the_statement \
  a_roles_time_limits_do_not_cancel_the_build_of_an_index \
  behind_a_pooler_a_cancelled_build_is_left_to_an_administrator \
  a_roles_time_limits_do_not_end_a_restore \
  a_blocked_query_times_out_and_delays_no_save
