#!/usr/bin/env bash
# store.sh DOZOR - the files of an SQLite store and its agents, while they are copied, replaced and killed.
# shellcheck disable=SC2046 # agents_of prints several pids
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/store_lib.sh"

count() { run "$1" "$dozor" run --store "$work/$2" "${@:4}" "$work/count.lua" "$3"; }

counting() { # counting STORE: a host that counts until it is stopped; its pid is in $host
  start counting "$dozor" run --store "$work/$1" "$work/count.lua" 1000000
  host="$started"
  goes_on counting || fail "it does not count"
}

cut_power() {
  kill -STOP "$host"
  kill -9 $(agents_of "$host") "$host"
  wait "$host" 2>/dev/null
}

shared_file_leases_end_with_their_hosts() { leases_end_with_their_hosts "shared:$work/leases"; }

a_shared_file_may_be_in_the_current_directory() {
  cd "$work" || exit 1
  run 0 "$dozor" run --store shared:here count.lua 1
  [ -s here.db ] || fail "the file is missing"
}

a_new_agent_finds_the_store_after_a_change_of_directory() {
  cd "$work" || exit 1
  mkdir elsewhere
  write moves.lua <<<'require("dozor.store.client").call("look_up", "count")
    local count = assert(loadfile "count.lua")
    assert(require("dozor.uv").chdir "elsewhere")
    count()'
  start counting "$dozor" run --store relative moves.lua 1000000
  host="$started"
  goes_on counting || fail "it does not count"
  kill -9 $(agents_of "$host")
  goes_on counting || fail "it does not continue"
  [ ! -e elsewhere/relative ] || fail "there is a second store"
}

a_renewal_does_not_wait_for_the_saves_of_a_shared_file() {
  start renews "$dozor" run --store "shared:$work/busy" "$work/lease.lua" 1
  wait_until 10 says renews "renewed=true" || fail "it has no lease"
  write writer.lua <<'LUA'
local db = require("dozor.store.sqlite.engine").open { path = arg[1] }
db:each_row("BEGIN IMMEDIATE", error)
print "writing"
require("dozor").receive()
LUA
  start writer "$dozor" run "$work/writer.lua" "$work/busy.db"
  wait_until 10 says writer writing || fail "nobody writes"
  exec 9<"$work/busy.db.turn"
  flock 9
  kill -9 "$(lease_agent_of "${children[0]}")"
  wait_until 10 has_counted renews $(($(count_of renews renewed=true) + 10)) renewed=true || fail "renewals wait"
}

stale_wal_is_not_applied_to_a_backup() {
  count 0 stale 3
  cp "$work/stale/count.db" "$work/cold.db"
  counting stale
  run 0 "$dozor" state backup "$work/hot.db" --node "local-$host"
  cut_power
  cp -a "$work/stale" "$work/crashed"
  for backup in hot cold; do
    cp "$work/$backup.db" "$work/stale/count.db"
    count 1 stale 1
    expect err "stale/count.db-wal: this log belongs to an earlier copy of count.db"
    cmp -s "$work/$backup.db" "$work/stale/count.db" || fail "the backup was changed"
  done
  rm "$work/stale/count.db-wal"
  count 0 stale 1
  expect out "count 4"
  count 0 crashed 1
  [ "$(cut -d' ' -f2 "$work/out.log")" -gt $((3 + $(count_of counting))) ] || fail "a file lost its own log"
}

a_stop_just_after_a_query_leaves_no_log() {
  write queries.lua <<<'local dozor = require "dozor"
    local Item = { n = 0 }
    function Item:add() self.n = self.n + 1 end
    dozor.behaviors.register("item", dozor.entity(Item))
    dozor.supervisor.start_shared { name = "items", child_template = { behavior = "item" } }
    for n = 1, 20 do
      dozor.ref("items", "a"):add()
      assert(dozor.count("items", { { "n", "=", n } }) == 1)
    end
    dozor.shutdown()'
  run 0 "$dozor" run --workers 1 --store "$work/queried" "$work/queries.lua"
  [ -s "$work/queried/queries.db" ] || fail "the file is missing"
  wait_until 10 test ! -e "$work/queried/queries.db-wal" || fail "the log remains"
}

restore_replaces_the_records_of_a_stopped_host_and_keeps_the_old_ones() {
  count 0 restored 3
  cp "$work/restored/count.db" "$work/three.db"
  counting restored
  run 2 "$dozor" state restore "$work/three.db" --store "$work/restored"
  expect err "the store is in use by another host"
  cut_power
  head -c 5000 "$work/three.db" >"$work/half.db"
  : >"$work/empty.db"
  for bad in half.db empty.db count.lua none.db restored/count.db; do
    run 2 "$dozor" state restore "$work/$bad" --store "$work/restored"
    expect err "nothing was restored: $work/$bad: "
  done
  run 0 "$dozor" state restore "$work/three.db" --store "$work/restored"
  expect out "the previous records were saved in $work/restored/count.db.replaced-1"
  count 0 restored 1
  expect out "count 4"
  run 0 "$dozor" state restore "$work/restored/count.db.replaced-1" --store "$work/elsewhere/count.db"
  count 0 elsewhere 1
  [ "$(cut -d' ' -f2 "$work/out.log")" -gt $((3 + $(count_of counting))) ] || fail "the old records are incomplete"
}

# The account that owns a store's folder could plant these links before root restores a backup there.
a_restore_writes_through_no_link() {
  count 0 planted 3
  cp "$work/planted/count.db" "$work/planted.db"
  echo untouched >"$work/victim"

  ln -sf "$work/victim" "$work/planted/count.db.lock"
  run 2 "$dozor" state restore "$work/planted.db" --store "$work/planted"
  expect err "count.db.lock: a store's file must not be a symbolic link"
  [ "$(cat "$work/victim")" = untouched ] || fail "the target of the lock file's link was changed"
  rm "$work/planted/count.db.lock"

  # The folder and the backup are reached through links, which is allowed.
  ln -s "$work/created" "$work/planted/count.db.replaced-1"
  ln -s planted "$work/to-planted"
  ln -s planted.db "$work/latest.db"
  run 0 "$dozor" state restore "$work/latest.db" --store "$work/to-planted/count.db"
  expect out "count.db.replaced-2"
  [ ! -e "$work/created" ] || fail "the previous records were written through a link"

  # A link takes the place of the temporary copy just after its creation.
  write swap.lua <<'LUA'
local files, luv = require "dozor.store.sqlite.files", require "luv"
local mkstemp = luv.fs_mkstemp
function luv.fs_mkstemp(template)
  local fd, path = mkstemp(template)
  assert(os.remove(path) and luv.fs_symlink(arg[1] .. "/created", path))
  return fd, path
end
local ok, err = pcall(files.restore, arg[1] .. "/planted.db", arg[1] .. "/planted/count.db")
print(ok and "restored" or err.message)
LUA
  run 0 "$dozor" run --store memory "$work/swap.lua" "$work"
  expect out "unable to open database"
  [ ! -e "$work/created" ] || fail "the copy was written through a link"
}

a_link_in_place_of_the_records_is_refused() {
  count 0 linked 3
  mv "$work/linked/count.db" "$work/moved.db"
  ln -s "$work/moved.db" "$work/linked/count.db"
  count 1 linked 1
  expect err "linked/count.db: a store's file must not be a symbolic link; link to the store's folder instead"
}

ends_with() {
  wait_until 10 has_ended "$host" || fail "it answers what nobody will find again"
  wait "$host" && fail "its exit code is 0"
  expect counting "$1"
  ! says counting "cannot open the store" || fail "it has tried to open the new file"
}

a_store_that_is_lost_during_the_shutdown_fails_the_host() {
  write late.lua <<'LUA'
local dozor, store = require "dozor", require "dozor.store.client"
store.call("claim", "first", 1, 0)
dozor.on_shutdown(function()
  assert(os.remove(arg[1]))
  repeat until not pcall(store.call, "look_up", "first")
end)
dozor.shutdown(0)
LUA
  run 1 "$dozor" run --store "$work/late" "$work/late.lua" "$work/late/late.db"
  expect err "the file was deleted while in use"
}

host_exits_if_its_store_file_is_modified() {
  count 0 other 3
  counting moved
  cp "$work/other/count.db" "$work/copy.db" && mv "$work/copy.db" "$work/moved/count.db"
  ends_with "moved/count.db: the file was replaced while in use"
  counting overwritten
  cp "$work/other/count.db" "$work/overwritten/count.db"
  ends_with "overwritten/count.db: the file was overwritten while in use"
  cmp -s "$work/other/count.db" "$work/overwritten/count.db" || fail "the new file was changed"
  counting unlogged
  rm "$work/unlogged/count.db-wal"
  ends_with "unlogged/count.db-wal: the file was deleted while in use"
  count 0 unlogged 1
  [ "$(cut -d' ' -f2 "$work/out.log")" -gt "$(count_of counting)" ] || fail "the deleted log's commits are lost"
  counting shortened
  : >"$work/shortened/count.db-wal"
  ends_with "shortened/count.db-wal: the file was truncated while in use"
  counting holed # the commit in progress extends a truncated log again, so the size shows nothing
  kill -STOP $(agents_of "$host")
  : >"$work/holed/count.db-wal"
  truncate --size 100M "$work/holed/count.db-wal"
  kill -CONT $(agents_of "$host")
  ends_with "holed/count.db-wal: the file was truncated while in use"
  counting unlocked
  rm "$work/unlocked/count.db.lock"
  ends_with "unlocked/count.db.lock: the file was deleted while in use"
  local suffix
  for suffix in -shm -leases -leases-wal -leases-shm .turn; do # a node that joins would create its own
    start counting "$dozor" run --store "shared:$work/without$suffix" "$work/count.lua" 1000000
    host="$started"
    goes_on counting || fail "it does not count"
    rm "$work/without$suffix.db$suffix"
    # The host's second agent may be opening the store just now, and SQLite then creates the missing file again.
    ends_with "without$suffix.db$suffix: the file was"
    grep -qE "db$suffix: the file was (deleted|replaced) while in use" "$work/counting.log" || fail "the cause is wrong"
  done
  counting swapped
  kill -STOP "$host"
  kill -9 $(agents_of "$host")
  mv "$work/swapped" "$work/before" && mv "$work/other" "$work/swapped"
  kill -CONT "$host"
  ends_with "swapped/count.db: the store was replaced while in use"
}

# The kernel writes to them through C pointers, which the garbage collector does not follow.
the_buffers_of_the_agent_are_not_collected() {
  write buffers.lua <<'LUA'
local ffi = require "ffi"
local new, buffers, count = ffi.new, setmetatable({}, { __mode = "v" }), 0
ffi.new = function(...)
  count = count + 1
  buffers[count] = new(...)
  return buffers[count]
end
require "dozor.store.agent"
collectgarbage()
assert(count > 0)
for i = 1, count do assert(buffers[i] ~= nil, "a buffer was collected") end
LUA
  run 0 "$dozor" run "$work/buffers.lua"
}

store_files_are_accessible_only_to_their_owner() {
  umask 022
  mkdir "$work/modes"
  counting modes
  [ "$(stat -c %a "$work"/modes/* | sort -u)" = 600 ] || fail "$(ls -l "$work/modes")"
}

a_host_with_a_new_name_does_not_silently_start_from_zero() {
  local port
  port="$(free_port)"
  count 0 named 3
  count 1 named 1 --node "a@127.0.0.1:$port"
  expect err "dozor state restore $work/named/count.db --store $work/named/a.db"
  run 0 "$dozor" state restore "$work/named/count.db" --store "$work/named/a.db"
  rm "$work"/named/count.db*
  count 0 named 1 --node "a@127.0.0.1:$port"
  expect out "count 4"
  count 0 named 1 --node "b@127.0.0.1:$port"
  expect err "$work/named/b.db does not exist, but $work/named/a.db has saved state"
  count 0 stateless 0
  count 0 stateless 1 --node "a@127.0.0.1:$port"
}

default_directory_gets_no_new_file_beside_an_unused_one() {
  mkdir "$work/renamed" && cd "$work/renamed" || exit 1
  cp ../count.lua old.lua && cp ../count.lua new.lua
  run 0 "$dozor" run old.lua 3
  run 1 "$dozor" run new.lua 1
  expect err "dozor state restore ./dozor-state/old.db --store ./dozor-state/new.db"
  expect err "start it once with --store ./dozor-state"
  [ ! -e dozor-state/new.db ] || fail "the refused host has created its file"

  run 0 "$dozor" run --store ./dozor-state new.lua 1
  run 0 "$dozor" run new.lua 1
  expect out "count 2"
  run 0 "$dozor" run old.lua 1
  expect out "count 4"
}

a_file_route_serves_no_file_of_a_store() {
  write served/site.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("saver", { durable = true, init = function() return {} end, handle_call = function() return true end })
dozor.supervisor.start { name = "site", children = { { id = "x", behavior = "saver" } } }
dozor.call(dozor.address("site", "x"), 1)

local route = dozor.http.files "."
for _, name in ipairs(arg) do
  if route { method = "HEAD", path = name, headers = {} } then io.write(name, " ") end
end
dozor.shutdown()
LUA
  count 0 served/other 1
  (cd "$work/served" && mkdir data && touch data/atlas.db copy.db notes.txt && ln -s site.db-wal link && ln -s . same)
  local names=(site.db site.db-wal site.db-leases site.db.lock link same/site.db copy.db other/count.db data/atlas.db notes.txt)
  run 0 "$dozor" run --store "$work/served/same" "$work/served/site.lua" "${names[@]}"
  [ "$(cat "$work/out.log")" = "data/atlas.db notes.txt " ] || fail "other files were served"
}

a_store_of_an_unknown_format_is_refused() {
  mkdir "$work/format"
  write future.lua <<'LUA'
require("dozor.store.common.operations").FORMAT = 5
local db = require("dozor.store.sqlite.engine").open { path = arg[1] }
db:set_up()
db:close()
LUA
  run 0 "$dozor" run "$work/future.lua" "$work/format/count.db"
  count 1 format 1
  expect err "format/count.db: the store has format 5, but this version of dozor supports only format 4"
}

the_view_is_read_only_json_and_finds_a_supervisor_by_index() {
  ask() { ask_sqlite "$work/view/orders.db" "$1"; }
  run 0 "$dozor" run --store "$work/view" "$work/orders.lua"
  the_view_shows_saved_state dozor_state
  ask "EXPLAIN QUERY PLAN SELECT * FROM dozor_state WHERE supervisor = 'orders'" >"$work/plan.log"
  expect plan "INDEX dozor_record_name (supervisor=?)"
}

only_its_host_can_stop_an_agent() {
  counting signals
  local agent
  agent="$(agents_of "$host")"
  kill -TERM "$agent"
  kill -INT "$agent"
  goes_on counting || fail "it does not go on"
  [ "$(agents_of "$host")" = "$agent" ] || fail "a signal for the whole service has ended the agent"
}

no_password_is_printed() {
  cd "$work" || fail "cannot enter $work"
  for store in "postgresql://app:s3c%ret@127.0.0.1:1/shop" "postgres://app:a@s3cret@127.0.0.1:1/shop" \
    "postgres://app:s3c/ret@127.0.0.1:1/shop" "postgres://127.0.0.1:1/shop?password=a&s3cret" \
    "mysql://app:s3cret@127.0.0.1/shop" "host=127.0.0.1 password=s3cret" "postgresql:/app:s3cret@127.0.0.1" \
    "postgresql//app:s3cret@127.0.0.1" "postgre//app:s3cret@127.0.0.1" "app:s3cret@127.0.0.1/shop" \
    "127.0.0.1/shop?password=s3cret" "postgresql://app:s3cret127.0.0.1:1/shop"; do
    timeout 30 "$dozor" run --store "$store" "$work/count.lua" 1 >"$work/out.log" 2>&1 && fail "$store is accepted"
    expect out "store"
    says out s3c && fail "the password is printed"
  done
  ! find . -name '*s3c*' | grep . || fail "a file is named after the password"
  mkdir 12:30
  run 0 "$dozor" run --store "$work/12:30/node@a" "$work/count.lua" 1
}

an_old_library_ends_the_host_with_both_versions() {
  [ ! -e "${dozor%/*}/../lib/dozor/libsqlite3.so.0" ] || return 0 # the release archive uses only its own library
  mkdir "$work/old"
  run 0 cc -shared -fPIC -o "$work/old/libsqlite3.so.0" -x c <(echo 'int sqlite3_libversion_number(void) { return 3034001; }')
  LD_LIBRARY_PATH="$work/old" count 1 unopened 1
  expect err "the SQLite library has version 3.34.1, but dozor needs 3.35 or later"
}

run_tests \
  the_buffers_of_the_agent_are_not_collected \
  shared_file_leases_end_with_their_hosts \
  a_shared_file_may_be_in_the_current_directory \
  a_renewal_does_not_wait_for_the_saves_of_a_shared_file \
  a_new_agent_finds_the_store_after_a_change_of_directory \
  stale_wal_is_not_applied_to_a_backup \
  a_stop_just_after_a_query_leaves_no_log \
  restore_replaces_the_records_of_a_stopped_host_and_keeps_the_old_ones \
  a_restore_writes_through_no_link \
  a_link_in_place_of_the_records_is_refused \
  host_exits_if_its_store_file_is_modified \
  a_store_that_is_lost_during_the_shutdown_fails_the_host \
  store_files_are_accessible_only_to_their_owner \
  a_host_with_a_new_name_does_not_silently_start_from_zero \
  default_directory_gets_no_new_file_beside_an_unused_one \
  a_file_route_serves_no_file_of_a_store \
  a_store_of_an_unknown_format_is_refused \
  the_view_is_read_only_json_and_finds_a_supervisor_by_index \
  an_old_library_ends_the_host_with_both_versions \
  only_its_host_can_stop_an_agent \
  no_password_is_printed
