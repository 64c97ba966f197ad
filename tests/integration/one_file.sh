#!/usr/bin/env bash
# one_file.sh DOZOR - a cluster of `dozor up` has at most one SQLite file, and no child answers from a new, empty one. Each node
# runs in a folder of its own, unless a test says otherwise. one_file_race.sh has the nodes that ask at the same time.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/homes_lib.sh"

await_status() { wait_until prints "$1" status "${@:2}" || fail "the status does not say: $1"; }
has_no_file() { for node in "$@"; do [ ! -e "$node/dozor-state/cluster.db" ] || fail "$node has a file"; done; }
keep_of() { echo "dozor state keep --store $work/$1/dozor-state/cluster.db"; }
stop() { kill "${pids[$1]}" && wait "${pids[$1]}"; }
await_note() { wait_until test -e "$1/dozor-state/cluster.db.elsewhere" || fail "$1 has not noted where the file is"; }

# root_on_b CHILDREN: gives b a root of its own, named `own`.
root_on_b() {
  sed -i "s/node(\"b\", 1)/{ id = node('b', 1).id, supervisors = { { name = 'own', children = { $1 } } } }/" {a,b,c}/cluster.lua
}

# reorder: lists b first, so that the root runs there.
reorder() { sed -i 's/node("a", 0), node("b", 1)/node("b", 1), node("a", 0)/' {a,b,c}/cluster.lua; }

# after_node NODE: the root's children start once NODE is connected. A first node would wait only a second for it.
after_node() {
  sed -i "s/children = { /&{ id = 'probe', behavior = 'cache', node_selector = { node = '$1' } }, /" {a,b,c}/cluster.lua
}

# --- where the file is ---

new_first_node_leaves_the_child_on_the_old_file() {
  new_cluster 'sum("x", "local_first")'
  launch_apart
  add top/x 70 a
  await_note b
  stop_all

  reorder
  launch b b --expect-nodes 1
  await_status "file was on a@127.0.0.1:$port, which is not connected"
  launch a a
  await_answer top/x "70 on a"
  has_no_file b c
}

empty_file_of_an_earlier_version_does_not_count_but_one_with_records_does() {
  new_cluster 'sum("x", "local_first")'
  launch_apart
  add top/x 70 a
  stop_all
  rm -r b/dozor-state c/dozor-state a/dozor-state/*.here
  echo 'require("dozor.store.client").call "store_id"; require("dozor").shutdown()' >empty.lua
  run 0 env -u DOZOR_SECRET_FILE "$dozor" run --store shared:b/dozor-state/cluster empty.lua

  reorder
  after_node a
  launch_apart
  await_answer top/x "70 on a"
  [ ! -e b/dozor-state/cluster.db.here ] || fail "the empty file counts"
}

roots_node_without_the_file_does_not_warn_of_a_child_that_runs_beside_it() {
  new_cluster ''
  reorder
  keep a
  launch_apart
  await_status "3 of 3"
  wait_until prints top tree || fail "the root does not start"

  run 0 "$dozor" shell --node b <<<'dozor.supervisor.start_child("top", { id = "x", behavior = "sum" })'
  add top/x 5 a
  expect_soon b "leaves durable children to a@"
  ! says b "postgresql://" || fail "b advises a database, although the child runs"
}

lost_file_is_an_outage_until_a_backup_is_restored() {
  new_cluster ''
  root_on_b 'sum "x", { id = "plain", behavior = "cache" }'
  launch_apart
  add own/x 70 b
  await_note a
  run 0 "$dozor" state backup "$work/lost.db" --node b
  stop b
  rm -r b/dozor-state

  launch b b
  local restore="dozor state restore BACKUP --store $work/b/dozor-state/cluster.db"
  await_status "which no longer has it; stop this node and run \`$restore\`, or run \`$(keep_of b)\`"
  expect_soon b "$(keep_of b)"
  ! says b crashed || fail "the waiting child is logged as crashed"
  wait_until prints running tree own || fail "the other child does not run"
  has_no_file a b c

  stop b
  run 0 "$dozor" state restore lost.db --store b/dozor-state/cluster.db
  launch b b
  await_answer own/x "70 on b"
}

node_that_lists_no_other_asks_a_connected_peer() {
  new_cluster ''
  sed -i 's/, node("b", 1), node("c", 2)//' a/cluster.lua
  sed -i 's/^return .*/return { nodes = { node("b", 1) }, cluster = { seeds = { node("a", 0).id } } }/' b/cluster.lua
  write b/dozor-state/cluster.db.elsewhere <<<"a@127.0.0.1:$port"
  launch a a
  wait_until prints top tree || fail "the root does not start"
  launch b b
  wait_until prints b@ nodes --node a || fail "b does not connect"

  run 0 "$dozor" shell --node a <<<'dozor.supervisor.start_child("top", { id = "x", behavior = "sum" })'
  await_status "which no longer has it" --node a
  has_no_file a
}

first_node_dials_the_listed_nodes_that_are_not_its_seeds() {
  new_cluster 'sum "x"'
  after_node b
  local slow='reconnect_base_delay_ms = 3600000, reconnect_max_delay_ms = 3600000'
  sed -i "s/^return { /&cluster = { seeds = { node('a', 0).id }, $slow }, /" {a,b}/cluster.lua
  write b/dozor-state/cluster.db.elsewhere <<<"a@127.0.0.1:$port"
  launch b b
  await_status "1 of 3"
  launch a a
  await_status "which no longer has it" --node a
  has_no_file a
}

lost_node_of_the_file_must_leave_the_config() {
  new_cluster ''
  root_on_b 'sum("x", { where = { name = "a" } })'
  sed -i "s/, node(\"c\", 2) }/ }, cluster = { seeds = { node('a', 0).id, node('c', 2).id } }/" {a,b}/cluster.lua
  write b/dozor-state/cluster.db.elsewhere <<<"c@127.0.0.1:$((port + 2))"
  launch a a && launch b b
  await_status "If it is lost for good, remove it from every node's config"
  keep a
  await_status "start c@127.0.0.1:$((port + 2)), or remove it from every node's config"

  stop a && stop b
  sed -i "s/, node('c', 2).id//" {a,b}/cluster.lua
  launch a a && launch b b
  add own/x 5 a
}

nodes_with_different_files_log_an_error_although_one_is_idle() {
  new_cluster 'sum "x"'
  launch a a --expect-nodes 1
  add top/x 5 a
  stop a
  reorder
  launch b b --expect-nodes 1
  add top/x 70 b

  launch a a
  for node in a b; do
    wait_until says "$node" "have different SQLite files" || fail "$node does not report the two files"
  done
}

deleted_file_voids_its_note_and_keep_begins_with_no_state() {
  new_cluster ''
  root_on_b 'sum "x"'
  launch_apart
  add own/x 70 b
  await_note a
  stop b
  rm -f b/dozor-state/cluster.db{,-wal,-shm}

  launch b b
  await_status "which no longer has it"
  keep b
  await_answer own/x "0 on b"
}

# --- creating the file ---

new_store_waits_for_every_known_node() {
  new_cluster ''
  root_on_b 'sum "x"'
  launch a a && launch b b
  await_status "c@127.0.0.1:$((port + 2)) has not said whether it has a store; start it, or give all nodes one store"
  expect_soon b "$(keep_of b)"
  has_no_file a b

  launch c c
  add own/x 5 b
}

first_node_waits_only_for_a_node_that_has_asked_to_create_the_file() {
  new_cluster 'sum "x"'
  write a/dozor-state/cluster.db.asked <<<"b@127.0.0.1:$((port + 1))"
  launch a a
  await_status "b@127.0.0.1:$((port + 1)) has not said"
  launch b b
  add top/x 5 a
}

frozen_peer_delays_the_file_but_fails_no_start() {
  new_cluster ''
  sed -i 's/^return { /&cluster = { suspect_after_ms = 1800000, down_after_ms = 3600000 }, /' {a,b,c}/cluster.lua
  launch_apart
  wait_until prints top tree || fail "the root does not start"
  expect_soon a "node up peer_node=b@"
  expect_soon a "node up peer_node=c@"

  kill -STOP "${pids[c]}"
  run 0 "$dozor" shell --node a <<<'dozor.supervisor.start_child("top", { id = "x", behavior = "sum", node_selector = { node = "a" } })'
  wait_until says a "c@127.0.0.1:$((port + 2)) has not said" || fail "a does not log its wait"
  has_no_file a
  kill -CONT "${pids[c]}"
  add top/x 5 a
}

first_node_of_one_machine_creates_the_file_alone_and_no_child_is_pending() {
  new_cluster 'sum "x"'
  launch a a
  add top/x 5 a
  ! says a "is waiting for a node" || fail "the child was pending"
}

shared_supervisor_reports_its_wait_and_is_refused_beside_the_file() {
  new_cluster ''
  sed -i 's/ supervisors = .*/ shared_supervisors = { { name = "bank", child_template = { behavior = "sum" } } } }/' {a,b,c}/cluster.lua
  launch b b
  await_status "run \`$(keep_of b)\` on one machine only"
  stop b || fail "a stop during the wait has failed"

  launch a a --expect-nodes 1
  add bank/x 5 a
  launch b b
  wait "${pids[b]}" && fail "b is not refused"
  expect b "the cluster's SQLite file"
  expect b "postgresql://"
  has_no_file b
}

child_that_cannot_run_beside_the_file_is_pending_and_ends_no_node() {
  new_cluster 'sum "x", sum("y", { where = { role = "back" } }), sum("z", { node = "c" })'
  launch_apart
  add top/x 5 a
  await_status "2 pending: "
  await_status "the cluster's SQLite file is in the folder of a@127.0.0.1:$port; give all nodes one store (postgresql://...)"
  await_status "3 of 3"
  has_no_file b c
}

selector_function_that_avoids_the_roots_node_ends_no_node() {
  new_cluster ''
  root_on_b 'sum("x", "on_a")'
  echo 'return function(nodes) for _, n in ipairs(nodes) do if n.id:find "^a@" then return n.id end end end' |
    tee {a,b,c}/behaviors/on_a.lua >/dev/null
  sed -i "s/, node(\"c\", 2) }/ }, cluster = { seeds = { node('a', 0).id, node('c', 2).id } }/" {a,b}/cluster.lua
  launch a a && launch b b
  await_status "1 pending: "
  await_status "c@127.0.0.1:$((port + 2)) has not said"

  keep b
  await_status "does not use the store of b@"
  prints pending tree own || fail "the child is not pending"
  has_no_file a
}

node_that_searches_by_dns_creates_no_file_and_may_not_search_after_creating_one() {
  new_server
  local root='{ name = "top", children = { { id = "x", behavior = "sum" } } }'
  sed -i "s/^if not os.getenv .*/config.supervisors = { $root }/" a/cluster.lua
  DISCOVERY=1 launch a a
  await_status "dns_discovery finds nodes that the config does not list, and one of them may have a store"
  has_no_file a
  stop a

  launch a a
  add top/x 5 a
  stop a
  DISCOVERY=1 run 1 env -C a "$dozor" up --node a cluster.lua
  expect err "created its SQLite file as the only node"
  expect err "$(keep_of a)"

  keep a
  DISCOVERY=1 launch a a
  await_answer top/x "5 on a"
}

queries_create_no_file_and_fail_on_a_node_without_it() {
  new_cluster ''
  launch_apart
  await_status "3 of 3"
  write look.txt <<'LUA'
print("rows", #dozor.query("top", { where = { { "n", ">", 0 } } }), dozor.count "top", #dozor.history("top", "x"))
LUA
  wait_until prints top tree || fail "the root does not start"
  run 0 "$dozor" shell --node b <look.txt
  expect out $'rows\t0\t0\t0'
  has_no_file a b c

  run 0 "$dozor" shell --node a <<<'dozor.supervisor.start_child("top", { id = "x", behavior = "sum" })'
  add top/x 5 a
  await_note b
  for call in 'query "top"' 'count "top"' 'history("top", "x")'; do
    run 0 "$dozor" shell --node b <<<"print(select(2, pcall(function() return dozor.$call end)))"
    expect out "store_unavailable: the cluster's SQLite file"
  done
}

# --- renames ---

renamed_config_refuses_only_the_supervisors_of_the_old_file() {
  new_server
  serves 0
  mv a/cluster.lua a/shop.lua
  run 1 env -C a "$dozor" up --node a shop.lua
  expect err "dozor state restore dozor-state/cluster.db --store dozor-state/shop.db"

  # Another supervisor creates the new file, which does not end the refusal.
  sed -i 's/"bank"/"other"/' a/shop.lua
  start a env -C a "$dozor" up --node a shop.lua
  add other/x 7 a
  echo 'dozor.count "bank"' | run 1 "$dozor" shell
  grep -q "the saved state of bank is in" out.log err.log || fail "the query gives another reason"
  kill "$started" && wait "$started"
  sed -i 's/"other"/"bank"/' a/shop.lua
  run 1 env -C a "$dozor" up --node a shop.lua
  expect err "the saved state of bank is in"

  run 0 env -C a "$dozor" state restore dozor-state/cluster.db --store dozor-state/shop.db
  start a env -C a "$dozor" up --node a shop.lua
  await_answer bank/x "1 on a"
}

second_rename_names_the_latest_file() {
  new_server
  serves 0
  mv a/cluster.lua a/web.lua
  run 0 env -C a "$dozor" state restore dozor-state/cluster.db --store dozor-state/shop.db
  local newer
  for newer in shop cluster; do
    touch -d '1 hour ago' a/dozor-state/*
    touch "a/dozor-state/$newer.db"{,-wal}
    rm -f a/dozor-state/web.db*
    run 1 env -C a "$dozor" up --node a web.lua
    expect err "dozor state restore dozor-state/$newer.db --store dozor-state/web.db"
  done
}

second_config_of_a_project_is_no_rename() {
  new_server
  serves 0
  cp a/cluster.lua a/staging.lua
  start a env -C a "$dozor" up --node a staging.lua
  await_answer bank/x "0 on a"
}

keep_before_the_first_start_ends_the_refusal_of_a_rename() {
  new_server
  serves 0
  mv a/cluster.lua a/shop.lua
  run 0 env -C a "$dozor" state keep --store dozor-state/shop.db
  start a env -C a "$dozor" up --node a shop.lua
  await_answer bank/x "0 on a"
}

renamed_config_lets_no_root_create_the_file_in_another_folder() {
  new_cluster 'sum "x"'
  launch_apart
  add top/x 70 a
  stop_all

  # The saved state is now in an unused file, as after a rename of the config.
  run 0 "$dozor" state restore a/dozor-state/cluster.db --store earlier.db
  rm -r {a,b,c}/dozor-state && mkdir a/dozor-state && mv earlier.db a/dozor-state
  sed -i 's/name = "top"/name = "idle"/' {a,b,c}/cluster.lua
  reorder
  after_node a
  launch a a && launch c c
  await_status "2 of 3"
  launch b b
  await_status "on a@127.0.0.1:$port, the saved state of top is in"
  has_no_file b
}

renamed_script_in_a_named_directory_is_refused_until_keep() {
  unset DOZOR_SECRET_FILE
  write named/old.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start { name = "a/b c", children = { { id = "x", behavior = "sum" } } }
print(dozor.call(dozor.address("a/b c", "x"), 5))
dozor.shutdown()
LUA
  cp -r project/behaviors named && cp named/old.lua named/new.lua
  run 0 "$dozor" run --store data named/old.lua
  run 1 "$dozor" run --store data named/new.lua
  expect err "dozor state keep --store $work/data/new.db"

  run 0 "$dozor" state keep --store data/new.db
  run 0 "$dozor" run --store data named/new.lua
  expect out "5 on "
  run 0 "$dozor" run --store data named/old.lua
  expect out "10 on "
}

# --- commands ---

notes_of_commands_belong_to_the_directorys_owner() {
  mkdir owned
  [ "$(id -u)" != 0 ] || chown 4242:4242 owned
  ln -s "$work/target" owned/cluster.db.here
  run 0 "$dozor" state keep --store owned
  [ ! -e target ] || fail "the note was written through a link"
  [ "$(stat -c %u:%a owned/cluster.db.here)" = "$(stat -c %u owned):600" ] || fail "$(ls -l owned)"

  run 2 "$dozor" state keep --store postgresql:///shop
  expect err "only to an SQLite store"
  run 2 "$dozor" state keep --store missing/folder
  expect err "cannot write missing/folder/cluster.db.here"

  mkdir shared
  touch shared/shop.db.nodes
  run 2 "$dozor" state keep --store shared
  expect err "specify the file, as in --store shared/shop.db"
  [ ! -e shared/cluster.db.here ] || fail "a note was written for a file that no host uses"
}

check_reports_shared_supervisors_that_the_nodes_would_refuse() {
  new_server
  for variable in LISTED DISCOVERY; do
    run 0 env "$variable=1" "$dozor" check a/cluster.lua
    expect err "postgresql://"
    run 1 env "$variable=1" DOZOR_STORE=data "$dozor" check a/cluster.lua
    expect err "postgresql://"
    run 0 env "$variable=1" DOZOR_STORE=postgresql:///shop "$dozor" check a/cluster.lua
    ! says err "postgresql://" || fail "the check warns of a database"
  done

  run 1 env DOZOR_STORE=memory "$dozor" check a/cluster.lua
  expect err "in memory"
  sed -i 's/^return config/config.host = { store = "data", expect_nodes = 2 } &/' a/cluster.lua
  run 0 "$dozor" check a/cluster.lua
  expect err "dozor state keep --store a/data/cluster.db"
}

run_tests \
  new_first_node_leaves_the_child_on_the_old_file \
  empty_file_of_an_earlier_version_does_not_count_but_one_with_records_does \
  roots_node_without_the_file_does_not_warn_of_a_child_that_runs_beside_it \
  lost_file_is_an_outage_until_a_backup_is_restored \
  node_that_lists_no_other_asks_a_connected_peer \
  first_node_dials_the_listed_nodes_that_are_not_its_seeds \
  lost_node_of_the_file_must_leave_the_config \
  nodes_with_different_files_log_an_error_although_one_is_idle \
  deleted_file_voids_its_note_and_keep_begins_with_no_state \
  new_store_waits_for_every_known_node \
  first_node_waits_only_for_a_node_that_has_asked_to_create_the_file \
  frozen_peer_delays_the_file_but_fails_no_start \
  first_node_of_one_machine_creates_the_file_alone_and_no_child_is_pending \
  shared_supervisor_reports_its_wait_and_is_refused_beside_the_file \
  child_that_cannot_run_beside_the_file_is_pending_and_ends_no_node \
  selector_function_that_avoids_the_roots_node_ends_no_node \
  node_that_searches_by_dns_creates_no_file_and_may_not_search_after_creating_one \
  queries_create_no_file_and_fail_on_a_node_without_it \
  renamed_config_refuses_only_the_supervisors_of_the_old_file \
  second_rename_names_the_latest_file \
  second_config_of_a_project_is_no_rename \
  keep_before_the_first_start_ends_the_refusal_of_a_rename \
  renamed_config_lets_no_root_create_the_file_in_another_folder \
  renamed_script_in_a_named_directory_is_refused_until_keep \
  notes_of_commands_belong_to_the_directorys_owner \
  check_reports_shared_supervisors_that_the_nodes_would_refuse
