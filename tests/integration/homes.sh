#!/usr/bin/env bash
# homes.sh DOZOR - a durable child starts only on a store that has its record, and shared supervisors refuse an SQLite file that
# other nodes cannot use. Each node runs in a folder of its own, unless a test says otherwise. $POSTGRES is a database.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/homes_lib.sh"

# --- durable children ---

nodes_with_other_files_decline_a_child_and_the_roots_node_takes_it() {
  new_cluster 'sum("x", "last"), { id = "sub", node_selector = "last", supervisor = { children = { sum "y" } } }'
  launch_apart
  add top/x 500 a
  add top/sub/y 5 a
  expect c "could start on c@127.0.0.1:$((port + 2)) without its saved state"
  expect c "postgresql://"

  run 1 "$dozor" move top/x b
  await_answer top/x "500 on a"
}

child_fails_over_between_nodes_that_open_one_file_but_not_to_a_copy() {
  new_cluster 'sum("x", "last")'
  for node in c b a; do launch "$node" a; done
  add top/x 500 c
  crash c
  await_answer top/x "500 on b"
  ! says b warn || fail "b warns"
  mv dozor/b@*.sock hidden # as if b ran in another container
  run 0 "$dozor" state backup "$work/shared.db" --node b

  launch c a
  wait_until prints "3 of 3 nodes" status || fail "c does not return"
  stop_all
  cp -r a/dozor-state c
  launch c c && launch b a && launch a a
  await_answer top/x "500 on b"
  expect c "has saved state both in the file of c@"
}

drained_root_still_tells_the_others_that_they_share_its_file() {
  new_cluster 'sum("x", "local_first")'
  for node in c b a; do launch "$node" a; done
  add top/x 500 a
  run 1 "$dozor" drain a # the root itself cannot move
  await_answer top/x "500 on "
  ! answers top/x "on a" || fail "the child has not moved"
}

first_durable_children_of_a_node_start_during_an_outage() {
  new_cluster ''
  sed -i 's/ supervisors = / shared_supervisors = { { name = "bank", children = { sum("z", { node = "b" }) } } },&/' a/cluster.lua
  for node in c b a; do launch "$node" a; done
  add bank/z 1 b

  exec {turn}<a/dozor-state/cluster.db.turn
  flock "$turn"
  run 124 timeout 3 "$dozor" call bank/z 1 # makes b notice the outage
  run 0 "$dozor" shell --node a <<'LUA'
dozor.supervisor.start_child("top", { id = "x", behavior = "sum", node_selector = { where = { name = "b" } } })
dozor.supervisor.start_child("top", { id = "y", behavior = "sum", node_selector = { node = "c" } })
LUA
  exec {turn}<&-

  add top/x 500 b
  add top/y 5 c
}

where_that_avoids_the_roots_node_gets_the_file() {
  new_cluster 'sum("x", { where = { name = "c" } })'
  launch_apart
  add top/x 500 c
  run 0 "$dozor" state ls --node a
  expect err "omits the state of c"
  run 2 "$dozor" state backup "$work/none.db" --node a
  expect err "run this command on the machine of c"
  install -d -m 700 only_a only_a/dozor && ln dozor/a@*.sock only_a/dozor # as if b were on another machine
  run 2 env "XDG_RUNTIME_DIR=$work/only_a" "$dozor" state backup "$work/none.db" --node b
  expect err "a node backs up only its own store"

  crash c
  await_pending
  launch c c
  await_answer top/x "500 on c"
}

where_does_not_pin_a_child_to_a_second_file() {
  new_cluster '{ id = "probe", behavior = "cache", node_selector = { node = "b" } }'
  keep a && keep b
  launch b b && launch a a --expect-nodes 2
  wait_until prints "running on b" tree top || fail "b does not accept children"
  echo 'dozor.supervisor.start_child("top", { id = "x", behavior = "sum", node_selector = { where = { name = "b" } } })' |
    run 1 "$dozor" shell --node a
  expect_soon b "without its saved state"
}

child_stays_on_the_only_file_that_has_its_record() {
  new_cluster 'sum("x", { node = "c" })'
  launch_apart
  add top/x 500 c
  stop_all

  sed -i 's/{ node = "c" }/"last"/' {a,b,c}/cluster.lua
  keep a
  launch_apart
  await_answer top/x "500 on c"
  expect_soon c "stays on this node, because its saved state is here"
  crash c
  await_pending
  launch c c
  await_answer top/x "500 on c"
}

root_without_the_database_does_not_take_the_child_of_a_lost_node() {
  new_cluster 'sum("x", "last")'
  launch c c --store "$POSTGRES" --store-prefix lost && launch b a && launch a a
  add top/x 500 c
  crash c
  await_pending
  expect_soon a "uses PostgreSQL; give this node the same store"
  expect_soon b "does not use the store of c@"

  launch c c --store "$POSTGRES" --store-prefix lost
  await_answer top/x "500 on c"
}

shared_supervisor_does_not_make_the_file_the_home_of_an_ordinary_root() {
  new_cluster 'sum("x", "last")'
  sed -i "s/ supervisors = / shared_supervisors = { { name = 'idle', child_template = { behavior = 'sum' } } },&/" a/cluster.lua
  sed -i 's/node("b", 1), //' {a,c}/cluster.lua
  keep a
  launch c c --store "$POSTGRES" --store-prefix mixed && launch a a
  wait_until prints "running on c" tree top || fail "x does not start on c"
  crash c
  await_pending
  expect_soon a "does not use the store of c@"
}

shared_tree_that_is_added_beside_a_database_uses_the_file() {
  new_cluster '{ id = "probe", behavior = "cache", node_selector = { node = "c" } }'
  sed -i 's/node("b", 1), //' {a,c}/cluster.lua
  keep a
  launch c c --store "$POSTGRES" --store-prefix added && launch a a
  wait_until prints "running on c" tree top || fail "c does not accept children"
  echo 'dozor.supervisor.start_child("top", { id = "x", behavior = "sum", node_selector = { node = "a" } })' |
    run 0 "$dozor" shell --node a

  local tree='{ name = "tree", strategy = "rest_for_one", children = { { id = "y", behavior = "sum", node_selector = "round_robin" } } }'
  echo "dozor.supervisor.start_shared $tree" | run 0 "$dozor" shell --node a
  add tree/y 5 a
}

saved_child_stays_in_its_file_when_a_peer_gets_a_database() {
  new_cluster 'sum("x", "last")'
  for node in c b a; do launch "$node" a; done
  add top/x 500 c
  stop_all

  launch c a && launch b b --store "$POSTGRES" --store-prefix idle && launch a a
  await_answer top/x "500 on c"
  expect a "a peer uses PostgreSQL, but this node has an SQLite store"
  expect_soon c "stays on this node"
}

file_that_was_moved_to_the_database_is_not_used_again() {
  new_cluster 'sum("x", "last")'
  for node in c b a; do launch "$node" a; done
  add top/x 500 c
  stop_all
  run 0 "$dozor" state restore a/dozor-state/cluster.db --store "$POSTGRES" --store-prefix moved

  launch c a && launch b b --store "$POSTGRES" --store-prefix moved && launch a a
  await_answer top/x "500 on b"
  run 0 "$dozor" call top/x 100
  crash b
  await_pending
  expect a "may have newer state in the store of b@"
}

root_that_has_started_alone_without_the_database_is_reported() {
  new_cluster 'sum("x")'
  launch a a --expect-nodes 1
  add top/x 500 a
  launch b b --store "$POSTGRES" --store-prefix late
  wait_until prints "does not use the same store as b" status || fail "the status does not report the stores"
  run 0 "$dozor" state backup "$work/whole.db" --node a # b has saved nothing
}

peer_that_returns_with_a_database_does_not_take_a_child_from_the_file() {
  new_cluster 'sum("x", "last")'
  launch b a && launch a a --expect-nodes 2
  add top/x 500 b
  launch c c --store "$POSTGRES" --store-prefix returns
  wait_until prints "does not use the same store as c" status || fail "the status does not report the stores"

  local lease='(require("dozor.inspect.shared_view").lease() or {}).state'
  has_lease() { [[ "$("$dozor" shell --node a <<<"$lease")" == *valid* ]]; }
  wait_until has_lease || fail "a takes no lease"
  kill "${pids[b]}" && wait "${pids[b]}"
  wait_until says c "cannot acquire a lease" || fail "c is not refused"
  crash c
  await_answer top/x "500 on a"
}

idle_client_on_a_database_does_not_keep_a_shared_tree_from_moving() {
  new_cluster ''
  local back='{ where = { role = "back" }, by = "round_robin" }'
  local tree="{ name = 'tree', strategy = 'one_for_all', node_selector = 'last', children = { sum('x', $back), sum('y', $back) } }"
  sed -i "s/node(\"a\", 0), //; s/ supervisors = .*/ shared_supervisors = { $tree } }/" a/cluster.lua
  launch b a && launch c a
  add tree/x 500 ""

  echo 'require("dozor").receive "infinity"' >idle.lua
  start client "$dozor" run --node "client@127.0.0.1:$port" --seeds "b@127.0.0.1:$((port + 1))" \
    --store "$POSTGRES" --store-prefix client idle.lua
  wait_until says b "client@" || fail "the client does not join"

  kill "${pids[c]}" && wait "${pids[c]}"
  await_answer tree/x "500 on b"
  await_answer tree/y "0 on b"
}

children_pinned_to_two_files_are_reported_and_make_a_backup_incomplete() {
  new_cluster 'sum("x", { node = "a" }), sum("y", { node = "b" })'
  keep a && keep b
  launch_apart
  wait_until prints "need one PostgreSQL database" status || fail "the status does not name PostgreSQL"
  wait_until grep -q "give all nodes one PostgreSQL database" a.log b.log || fail "no log names PostgreSQL"

  run 1 "$dozor" state backup "$work/part.db" --node a
  expect err "the backup is incomplete"
  [ -s part.db ] || fail "the part was not saved"
}

# --- shared supervisors ---

store_is_not_created_for_unlisted_nodes_but_an_existing_one_serves() {
  new_server
  local seed="b@127.0.0.1:$((port + 1))"
  refuses "does not list the seed $seed" --node a --seeds "$seed"
  expect err "dozor state keep --store dozor-state/cluster.db"
  refuses "does not list the seed $seed" --node a --seeds "$seed" --store dozor-state
  refuses "expect_nodes counts nodes" --node a --expect-nodes 2
  refuses "expect_nodes counts nodes" --expect-nodes 2

  keep a
  serves 0 --seeds "$seed"
  rm a/dozor-state/cluster.db.here # as in a store of 1.1
  serves 1 --seeds "$seed"
}

script_may_not_create_the_store_if_another_machine_is_listed() {
  new_server
  write a/share.lua <<<'require("dozor").supervisor.start_shared { name = "bank", child_template = { behavior = "sum" } }'
  export SCRIPT=share.lua LISTED=1
  refuses "b@192.0.2.1:4369 is on another machine" --node a
  keep a
  serves 0
}

reload_may_not_add_a_shared_supervisor_if_another_machine_is_listed() {
  new_server
  write a/idle.lua <<<'require("dozor").receive "infinity"'
  export SCRIPT=idle.lua LISTED=1
  launch a a --store data --expect-nodes 1
  wait_until prints "1 of 1" status || fail "the node does not start"

  sed -i 's/if not os.getenv "SCRIPT" then/do/' a/cluster.lua
  run 1 "$dozor" reload
  grep -q "is on another machine" out.log err.log || fail "the reload gives another reason"
}

users_own_behaviour_may_be_named_dns_discovery() {
  new_server
  echo 'return { init = function() return {} end }' >a/behaviors/dns_discovery.lua
  DISCOVERY=1 serves 0
}

discovery_and_shared_supervisors_exclude_each_other_in_either_order() {
  new_server
  DISCOVERY=1 refuses "dns_discovery finds nodes" --node a

  write a/connect.lua <<LUA
local dozor = require "dozor"
dozor.cluster.connect "127.0.0.1:$((port + 1))"
dozor.supervisor.start_shared { name = "bank", child_template = { behavior = "sum" } }
LUA
  SCRIPT=connect.lua refuses "cluster.connect may find nodes" --node a

  launch a a
  await_answer bank/x "0 on a"
  echo "dozor.cluster.connect '127.0.0.1:$((port + 1))'" | run 1 "$dozor" shell
  grep -q "cluster.connect may find nodes" out.log err.log || fail "the dial is not refused"
}

run_tests \
  nodes_with_other_files_decline_a_child_and_the_roots_node_takes_it \
  child_fails_over_between_nodes_that_open_one_file_but_not_to_a_copy \
  drained_root_still_tells_the_others_that_they_share_its_file \
  first_durable_children_of_a_node_start_during_an_outage \
  where_that_avoids_the_roots_node_gets_the_file \
  where_does_not_pin_a_child_to_a_second_file \
  child_stays_on_the_only_file_that_has_its_record \
  root_without_the_database_does_not_take_the_child_of_a_lost_node \
  shared_supervisor_does_not_make_the_file_the_home_of_an_ordinary_root \
  shared_tree_that_is_added_beside_a_database_uses_the_file \
  saved_child_stays_in_its_file_when_a_peer_gets_a_database \
  file_that_was_moved_to_the_database_is_not_used_again \
  root_that_has_started_alone_without_the_database_is_reported \
  peer_that_returns_with_a_database_does_not_take_a_child_from_the_file \
  idle_client_on_a_database_does_not_keep_a_shared_tree_from_moving \
  children_pinned_to_two_files_are_reported_and_make_a_backup_incomplete \
  store_is_not_created_for_unlisted_nodes_but_an_existing_one_serves \
  script_may_not_create_the_store_if_another_machine_is_listed \
  reload_may_not_add_a_shared_supervisor_if_another_machine_is_listed \
  users_own_behaviour_may_be_named_dns_discovery \
  discovery_and_shared_supervisors_exclude_each_other_in_either_order
