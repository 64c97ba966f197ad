#!/usr/bin/env bash
# store_versions.sh DOZOR - versions and `dozor state restore` on the stores in rc2_store/. It tests SQLite, or PostgreSQL if $POSTGRES is set.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/store_lib.sh"
old="$(cd "$(dirname "${BASH_SOURCE[0]}")/rc2_store" && pwd)"
RECORDS=18 LAST_TOKEN=22

# `old_store NAME` loads the fixture into a new store, and sets $store. `ask SQL` runs statements in that store.
if [ -n "${POSTGRES:-}" ]; then
  ask() { psql -qAt -v ON_ERROR_STOP=1 "$store" -c "$1"; }
  new_database() {
    psql -q "$POSTGRES" -c "CREATE DATABASE $1" || fail "there is no database"
    store="${POSTGRES/\/postgres\?//$1?}"
  }
  old_store() { new_database "$1" && psql -q -v ON_ERROR_STOP=1 "$store" -f "$old/postgres.sql" || fail "the fixture does not load"; }
else
  ask() { ask_sqlite "$store" "$1"; }
  old_store() {
    mkdir "$work/$1"
    store="$work/$1/check.db"
    ask "$(cat "$old/sqlite.sql")" >/dev/null || fail "the fixture does not load"
    : >"$store.lock"
  }
fi

host() { run "$1" "$dozor" run --store "${store%/check.db}" "$old/check.lua" "$LAST_TOKEN"; }
records() { ask "SELECT * FROM dozor_record ORDER BY key; SELECT * FROM dozor_request ORDER BY key;
  SELECT * FROM dozor_message; SELECT * FROM dozor_store"; }

a_store_of_rc_2_opens_without_a_conversion() {
  old_store unconverted
  [ "$(ask "SELECT behavior FROM dozor_state WHERE supervisor = 'boxes' AND id = 'plain'")" = box ] || fail "the view lacks a record"
  count_with() { ask "SELECT count(*) FROM $1 WHERE CAST(state AS text) LIKE '%\"$2\"%'"; }
  [ "$(count_with dozor_state dozor_run)" = 0 ] || fail "the view shows a workflow's private field"
  [ "$(count_with dozor_record dozor_run)" != 0 ] && [ "$(count_with dozor_state status)" != 0 ] || fail "no workflow is shown"
  host 0
  expect out "everything has survived"
}

an_older_format_is_refused_and_left_unchanged() {
  old_store older
  ask "UPDATE dozor_store SET format = 3; ALTER TABLE dozor_store DROP oldest_version"
  local before
  before="$(records)"
  host 1
  expect err "the store has format 3, but this version of dozor supports only format 4"
  [ "$(records)" = "$before" ] || fail "the host has changed the store"
}

a_node_that_is_too_old_for_its_store_changes_nothing() {
  old_store newer
  local before version own_version
  own_version="$("$dozor" --version | grep -oP '^dozor \K\d+\.\d+')"
  everything() { records; [ -z "${POSTGRES:-}" ] || ask "SELECT * FROM dozor_lease"; }
  for version in "1.$((${own_version#*.} + 1))" 1.10 2.0; do
    ask "UPDATE dozor_store SET oldest_version = '$version'"
    before="$(everything)"
    host 1
    expect err "the store needs dozor $version or later, but this is dozor $own_version;"
    [ "$(everything)" = "$before" ] || fail "the store has changed"
  done
}

a_running_node_exits_when_it_becomes_too_old_for_its_store() {
  old_store overtaken
  write counting/check.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("counter", dozor.entity { n = 0, add = function(self) self.n = self.n + 1 end })
local counter = dozor.ref(dozor.supervisor.start_shared { name = "counters", child_template = { behavior = "counter" } }, "a")
counter:add()
io.stderr:write "has saved\n"
while true do
  pcall(counter.add, counter)
  dozor.sleep(100)
end
LUA
  start node "$dozor" run --store "${store%/check.db}" "$work/counting/check.lua"
  wait_until 30 says node "has saved" || fail "the node does not save"
  wait_until 30 ask "UPDATE dozor_store SET oldest_version = '1.9'" || fail "the store stays locked"
  wait_until 20 gone "$started" || fail "the node keeps running"
  wait "$started" && fail "the node has exited with code 0"
  expect node "the store needs dozor 1.9 or later"
}

# `reply` is moved behind the new column, because PostgreSQL accepts an INSERT that omits the last columns.
tables_and_columns_of_a_later_version_are_tolerated_and_kept() {
  old_store later
  local table
  for table in record request message store ${POSTGRES:+lease}; do ask "ALTER TABLE dozor_$table ADD extra bigint DEFAULT 7"; done
  ask "CREATE TABLE dozor_extra AS SELECT 7 AS extra; UPDATE dozor_record SET extra = 8"
  if [ -n "${POSTGRES:-}" ]; then
    ask "ALTER TABLE dozor_request RENAME reply TO former; ALTER TABLE dozor_request ADD reply bytea;
      UPDATE dozor_request SET reply = former; ALTER TABLE dozor_request DROP former"
    ask "SELECT dozor_enqueue('others', 'a', '1', 'id')" >/dev/null || fail "the function does not name its columns"
  else
    ask "VACUUM INTO '$work/later.db'"
    run 0 "$dozor" state restore "$work/later.db" --store "$store"
  fi
  host 0
  expect out "everything has survived"
  [ "$(ask "SELECT extra FROM dozor_extra UNION ALL SELECT extra FROM dozor_record WHERE id = 'due'" | xargs)" = "7 8" ] ||
    fail "the unknown data is lost"
}

# A host's SQLite file is named after its script.
write check.lua <<'LUA'
local dozor = require "dozor"
local Account = { balance = 0 }
function Account:add(order) self.balance = self.balance + order.cents end
dozor.behaviors.register("audited", dozor.entity(Account, { history = {} }))
dozor.supervisor.start_shared { name = "audited", child_template = { behavior = "audited" }, idle_timeout_ms = 1 }
dozor.ref("audited", arg[1]):add { cents = 5, note = "\27[2J", password = "hunter2" }
while dozor.whereis(dozor.address("audited", arg[1])) do dozor.sleep(10) end
print "asleep"
if arg[2] then dozor.shutdown() end
LUA

a_store_keeps_a_history_through_a_move_and_a_backup() {
  old_store audited
  start audited "$dozor" run --store "${store%/check.db}" "$work/check.lua" ann
  local host="$started"
  wait_until 20 says audited asleep || fail "the entity does not sleep"
  moves() { "$dozor" state mv audited/ann audited/bob >/dev/null 2>&1; } # the release of the record follows the exit
  wait_until 20 moves || fail "the record does not move"
  run 0 "$dozor" history audited/bob --since 1h
  expect out 'add { cents = 5, note = "\27[2J", password = "<redacted>" }   balance 0 -> 5   from <'
  run 2 "$dozor" history audited/ann
  [ -n "${POSTGRES:-}" ] || run 0 "$dozor" state backup "$work/audited.db"
  kill "$host"
  wait "$host"
  if [ -n "${POSTGRES:-}" ]; then
    pg_dump --table 'dozor_*' "$store" >"$work/audited.sql"
    new_database audited_copy
    run 0 psql -q -v ON_ERROR_STOP=1 "$store" -f "$work/audited.sql"
  else
    ask "DELETE FROM dozor_history_row"
    run 0 "$dozor" state restore "$work/audited.db" --store "$store"
  fi
  run 0 "$dozor" run --store "${store%/check.db}" "$work/check.lua" bob once
  [ "$(ask "SELECT id, seq, type, data -> 'changes' -> 'balance' ->> 'new' FROM dozor_history WHERE id = 'bob' AND at > '2020-01-01' ORDER BY seq" | xargs)" = \
    "bob|1|call|5 bob|2|call|10" ] || fail "the view shows: $(ask "SELECT * FROM dozor_history")"
}

# ------------------------------------------------------------------------------------------------------------------ PostgreSQL

a_dump_of_a_database_is_restored_with_everything() {
  old_store dumped
  ask "SELECT dozor_enqueue('others', 'a', '1')" >/dev/null
  pg_dump --table 'dozor_*' "$store" >"$work/dump.sql"
  new_database loaded
  run 0 psql -q -v ON_ERROR_STOP=1 "$store" -f "$work/dump.sql"
  [ "$(ask "SELECT nextval('dozor_token') > $LAST_TOKEN")" = t ] || fail "the dump lacks the tokens' sequence"
  host 0
  expect out "everything has survived"
  ask "SELECT dozor_enqueue('others', 'a', '2')" >/dev/null || fail "the host has not created the function"
  [ "$(ask "SELECT encode(body, 'escape') FROM dozor_message ORDER BY seq" | xargs)" = "1 2" ] || fail "the messages are out of order"
}

restore() { run "$1" "$dozor" state restore "$work/backup.db" --store "$store"; }
new_backup() { rm -f "$work/backup.db" && ask_sqlite "$work/backup.db" "$(cat "$old/sqlite.sql") ${1:-}" >/dev/null; }

a_backup_of_sqlite_is_restored_with_everything_but_only_once() {
  new_backup
  new_database moved
  restore 0
  expect err "dozor_record: $RECORDS of $RECORDS rows"
  local before view="SELECT supervisor, id, seq, type FROM dozor_history ORDER BY 1, 2, 3"
  [ "$(ask "$view")" = "$(ask_sqlite "$work/backup.db" "$view")" ] || fail "the histories differ"
  before="$(records)"
  restore 2
  expect err "the store is not empty"
  [ "$(records)" = "$before" ] || fail "the second restore has changed the store"
  host 0
  expect out "everything has survived"
  ! grep "was behind" "$work/err.log" || fail "a sequence was not restored"
}

a_restore_that_fails_halfway_leaves_no_store() {
  new_backup "UPDATE dozor_history_row SET data = 'damaged'"
  new_database halfway
  restore 2
  expect err "dozor_record: $RECORDS of $RECORDS rows"
  [ -z "$(ask "SELECT to_regclass('dozor_store')")" ] || fail "a store is left"
}

a_restore_refuses_an_empty_store_that_is_in_use() {
  new_backup
  new_database used
  echo 'require("dozor").supervisor.start_shared { name = "none" } print "ready"' >"$work/idle.lua"
  start idle "$dozor" run --store "$store" "$work/idle.lua"
  wait_until 20 says idle ready || fail "the host does not start"
  restore 2
  expect err "the store is in use"
  kill "$started"
  wait "$started"
  restore 0
}

# guide_step NUMBER prints the commands of that step in the guide to merging.
guide_step() {
  awk -v step="**$1. " '/^\*\*[0-9]\. / { is_step = index($0, step) == 1 } /^~~~/ { is_code = !is_code; next } is_step && is_code' \
    "$old/../../../docs/operate/backups.md"
}
run_guide_step() {
  run "$1" env -C "$work/split" URL="$store" PATH="$(dirname "$(realpath "$dozor")"):$PATH" bash -e -o pipefail -c "$(guide_step "$2")"
}

# The file b has the fixture, except for two records. The file a has those two, a stale copy of two others, a blank record where b has a
# workflow, and a message with the same seq as that of b. Its tokens are lower.
two_files_are_merged_by_the_steps_of_the_guide() {
  mkdir -p "$work/split/a" "$work/split/b"
  new_backup "DELETE FROM dozor_record WHERE id NOT IN ('plain', 'later', 'keys', 'paid', 'waiting');
    UPDATE dozor_record SET token = 1; UPDATE dozor_store SET token = 1;
    UPDATE dozor_record SET state = '{}' WHERE id = 'paid';
    UPDATE dozor_record SET size = NULL, header = NULL, state = NULL, history_id = NULL WHERE id = 'waiting';
    UPDATE dozor_request SET id = CAST('stale' AS BLOB); UPDATE dozor_message SET receiver = CAST('others/a' AS BLOB);"
  mv "$work/backup.db" "$work/split/a/cluster.db"
  new_backup "DELETE FROM dozor_record WHERE id IN ('plain', 'later'); UPDATE dozor_record SET state = '{}' WHERE id = 'keys';"
  mv "$work/backup.db" "$work/split/b/cluster.db"
  new_database merged

  run_guide_step 0 2
  run_guide_step 0 3
  [ "$(awk '$1 == "id" { print $3 }' "$work/split/conflicts.txt" | sort | xargs)" = "keys paid" ] || fail "other conflicts are listed"

  local before
  before="$(records)"
  run_guide_step 3 5
  expect err "duplicate key"
  [ "$(records)" = "$before" ] || fail "the refused merge has changed the store"

  ask "DELETE FROM dozor_record WHERE id = 'paid'"
  run_guide_step 0 4
  run_guide_step 0 5
  [ "$(ask "SELECT count(*) FROM dozor_record UNION ALL SELECT count(*) FROM dozor_message" | xargs)" = "$RECORDS 2" ] || fail "rows are missing"
  [ -z "$(ask "SELECT id FROM dozor_request WHERE key = 'boxes/paid' AND id = 'stale'")" ] || fail "a dropped record has left a request id"
  host 0
  expect out "everything has survived"
  ! grep "was behind" "$work/err.log" || fail "a sequence was not raised"
}

run_tests \
  a_store_of_rc_2_opens_without_a_conversion \
  an_older_format_is_refused_and_left_unchanged \
  a_node_that_is_too_old_for_its_store_changes_nothing \
  a_running_node_exits_when_it_becomes_too_old_for_its_store \
  a_store_keeps_a_history_through_a_move_and_a_backup \
  tables_and_columns_of_a_later_version_are_tolerated_and_kept
if [ -n "${POSTGRES:-}" ]; then
  run_tests \
    a_backup_of_sqlite_is_restored_with_everything_but_only_once \
    a_restore_that_fails_halfway_leaves_no_store \
    a_restore_refuses_an_empty_store_that_is_in_use \
    a_dump_of_a_database_is_restored_with_everything \
    two_files_are_merged_by_the_steps_of_the_guide
fi
