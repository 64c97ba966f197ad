#!/usr/bin/env bash
# start_shared.sh DOZOR - supervisor.start_shared on real nodes whose stores are shared, differ, or are their own. $POSTGRES is a database.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work/run"
mkdir -m 700 "$XDG_RUNTIME_DIR"

write behaviors/meter.lua <<'LUA'
return { durable = { "n" }, init = function() return { n = 0 } end, handle_call = function(add, s) s.n = s.n + add return s.n end }
LUA
write behaviors/lamp.lua <<'LUA'
return { init = function() return {} end, handle_call = function() return require("dozor").node():match "^%a+" end }
LUA
write behaviors/ticker.lua <<LUA
local dozor = require "dozor"
local function tick() local file = io.open("$work/ticks", "a") file:write(dozor.node(), "\n") file:close() end
local M = {}
function M.init()
  dozor.spawn(function() dozor.sleep "infinity" end, {}, { link = true, name = "helper" })
  dozor.send(dozor.self(), "tick")
  return {}
end
function M.handle_info() tick() dozor.send_after(20, dozor.self(), "tick") end
function M.handle_call(ms) print "sleeping" dozor.sleep(ms) return true end
return M
LUA
write main.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared(assert(loadstring("return " .. arg[1]))())
print "shared"
LUA
meters='{ name = "site", child_template = { behavior = "meter" } }'

id_of() { echo "$1@127.0.0.1:$((port + 0x$1 - 0xa))"; }

node() { # node NAME SPEC OPTION...: its process id is in $started
  start "$1" "$dozor" run --node "$(id_of "$1")" "${@:3}" "$work/main.lua" "$2"
}
has_shared() { wait_until 20 says "$1" shared || fail "$1 has not started its supervisor"; }

yields() { # yields NODE EXPRESSION VALUE
  echo "'<' .. tostring($2) .. '>'" | timeout 30 "$dozor" shell --node "$1" >"$work/shell.log" 2>&1
  says shell "<$3>"
}
answers() { yields "$1" "dozor.call(dozor.address('site', '$2'), $3)" "$4"; } # answers NODE ID MESSAGE REPLY

seedless_first_node_finds_its_peers_and_their_state_after_a_restart() {
  port="$(free_port 2)"
  node a "$meters" --store "$POSTGRES" --store-prefix returns
  local a="$started"
  has_shared a
  answers a m 1 1 || fail "no first change"
  node b "$meters" --store "$POSTGRES" --store-prefix returns
  has_shared b
  kill -TERM "$a"
  wait "$a" || fail "exit code $?"
  node a "$meters" --store "$POSTGRES" --store-prefix returns
  has_shared a
  answers a m 100 101 && answers b m 0 101 || fail "the nodes do not share one meter"
}

nodes_without_a_shared_supervisor_join_through_the_store_if_they_expect_others() {
  port="$(free_port 4)"
  write plain.lua <<<'print("peers: " .. #require("dozor").cluster.nodes() - 1) io.stdout:flush()'
  plain() { # plain NAME OPTION...
    start "$1" "$dozor" run --node "$(id_of "$1")" --store "$POSTGRES" --store-prefix plain "${@:2}" "$work/plain.lua"
    wait_until says "$1" peers: || fail "$1 has not started"
  }

  plain a --expect-nodes 2
  plain b --expect-nodes 2
  wait_until yields a "#dozor.cluster.nodes()" 2 || fail "the nodes have not joined"

  # A node that expects no others, or that has seeds, takes no lease.
  plain c
  expect c "peers: 0"
  plain d --expect-nodes 2 --seeds "$(id_of d),absent@127.0.0.1:1"
  expect d "peers: 0"
}

the_lease_outlasts_a_pause_of_the_coordinators_worker_but_not_a_hang() {
  write behaviors/hog.lua <<'LUA'
local dozor = require "dozor"
local ffi = require "ffi"
ffi.cdef "int usleep(unsigned microseconds);"
return {
  init = function() return {} end,
  handle_cast = function(stop_file) repeat ffi.C.usleep(20000) until dozor.uv.fs_stat(stop_file) end,
}
LUA
  write busy.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "site", child_template = { behavior = "meter" } }
local meter = dozor.address("site", "m")
dozor.call(meter, 1)
local worker = dozor.info(dozor.whereis "$coordinator").worker
local stop_file, began = ..., dozor.wall_ms()
dozor.cast(require("dozor.runtime.spawn").hidden("hog", {}, { worker = worker }), stop_file)
local served_ms = 0
while served_ms < 10000 and pcall(dozor.call, meter, 1, 1000) do
  served_ms = dozor.wall_ms() - began
  dozor.sleep(20)
end
io.open(stop_file, "w"):close()
assert(served_ms > 4000 and served_ms < 8000, ("the child was served for %d ms"):format(served_ms))
dozor.call(meter, 1)
print "served, paused, and served again"
dozor.shutdown()
LUA
  run 0 "$dozor" run --store "$POSTGRES" --store-prefix busy "$work/busy.lua" "$work/stop"
  expect out "served, paused, and served again"
}

would_move_to() { "$dozor" rebalance --dry-run --node "$1" 2>&1 | grep -F "would move from $1 to $2" >/dev/null; } # FROM TO

a_node_that_leaves_reports_every_child_that_it_has_moved() {
  port="$(free_port 2)"
  node a "$meters" --store "$POSTGRES" --store-prefix leaves --log-level debug
  local a="$started"
  has_shared a
  yields a "(function() for i = 1, 20 do dozor.supervisor.ensure_child('site', 'm' .. i) end return 20 end)()" 20 || fail "no meters"
  node b "$meters" --store "$POSTGRES" --store-prefix leaves
  has_shared b
  wait_until 20 would_move_to a b || fail "a has not learnt that b accepts children"
  kill -TERM "$a"
  wait "$a" || fail "exit code $?"
  expect a "ended=20 moved=20"
}

# The nodes meet only when both hold a lease. Each store is the newcomer's once, so that their random ids do not decide.
joining_node_with_a_different_store_reports_it_and_releases_its_lease() {
  local stores a b
  for stores in "one two 1" "two one 2"; do
    set -- $stores
    port="$(free_port 2)"
    node a "$meters" --store "$POSTGRES" --store-prefix "$1"
    a="$started"
    has_shared a
    answers a "m$3" 100 100 || fail "no first change"
    kill -STOP "$a"
    node b "$meters" --store "$POSTGRES" --store-prefix "$2" --seeds "$(id_of a)"
    b="$started"
    has_shared b
    kill -CONT "$a"
    wait_until 20 says b "cannot acquire a lease yet" || fail "b says nothing"
    expect b "this node and $(id_of a) use different stores"
    [ "$(psql -qAt "$POSTGRES" -c "SELECT count(*) FROM $2_lease")" = 0 ] || fail "b has a lease"
    ! says a "lost its lease" || fail "the cluster has yielded to the newcomer"
    answers b "m$3" 0 100 || fail "the meter has started where its record is not"
    kill -TERM "$a"
    wait "$a"
    yields b "pcall(dozor.call, dozor.address('site', 'm$3'), 0, 1200)" false || fail "b has taken over in its own store"
    kill -KILL "$b"
    wait "$b" 2>/dev/null || true
  done
}

ticks_on() { grep -qs "^$1@" "$work/ticks"; }

a_node_with_another_strategy_gives_way_when_it_meets_the_cluster() {
  port="$(free_port 2)"
  local listed='children = { { id = "t", behavior = "ticker" } }'
  node a "{ name = 'site', $listed }" --store "$POSTGRES" --store-prefix kinds
  has_shared a
  rm -f "$work/ticks"
  node b "{ name = 'site', strategy = 'rest_for_one', $listed }" --store "$POSTGRES" --store-prefix kinds
  wait_until 20 says b "runs this supervisor with per-child failover" || fail "b does not name the conflict"
  wait_until 20 ticks_on a || fail "the child no longer runs on a"
  ! ticks_on b || fail "a second copy has run"
}

a_frozen_node_does_not_resume_a_child_that_its_tree_has_replaced() {
  port="$(free_port 2)"
  rm -f "$work/ticks"
  local last='function(nodes) table.sort(nodes, function(x, y) return x.id < y.id end) return nodes[#nodes].id end'
  local tree="{ name = 'site', strategy = 'rest_for_one', children = { { id = 't', behavior = 'ticker', node_selector = $last } } }"
  node a "$tree" --store "$POSTGRES" --store-prefix guest
  has_shared a
  node b "$tree" --store "$POSTGRES" --store-prefix guest
  local b="$started"
  has_shared b
  moves_to_b() { "$dozor" restart --node a site/t >/dev/null 2>&1; ticks_on b; }
  wait_until 20 moves_to_b || fail "the child does not run on b"
  kill -STOP "$b"
  rm "$work/ticks"
  wait_until 20 ticks_on a || fail "the child is not replaced"
  rm "$work/ticks" # on a busy machine, SIGSTOP does not stop all threads at once
  kill -CONT "$b"
  wait_until 20 yields b "dozor.whereis 'helper'" nil || fail "the old copy does not end"
  ! ticks_on b || fail "the old copy has handled a message"
}

a_node_that_loses_the_database_and_its_peer_ends_its_children_and_their_helpers() {
  port="$(free_port 2)"
  local site='{ name = "site", children = { { id = "t", behavior = "ticker" } } }'
  node a "$site" --store "$POSTGRES" --store-prefix isolated
  has_shared a
  node b "$site" --store "$POSTGRES" --store-prefix isolated
  local b="$started"
  has_shared b
  wait_until 20 yields a "#dozor.cluster.nodes() == 2 and dozor.whereis 'helper' ~= nil" true || fail "no helper"
  have_seen_each_other() { [ "$(psql -qAt "$POSTGRES" -c "SELECT count(*) FROM isolated_lease WHERE beat > 3")" = 2 ]; }
  wait_until 20 have_seen_each_other || fail "the nodes do not renew their leases"
  kill -STOP "$b"
  start locker psql -qAt "$POSTGRES" -c "LOCK isolated_lease; SELECT pg_sleep(60)"
  wait_until 20 yields a "dozor.whereis 'helper'" nil || fail "the helper is still running"
}

a_long_handler_does_not_delay_the_next_lease() {
  port="$(free_port 1)"
  local slow='{ id = "t", behavior = "ticker", shutdown_timeout_ms = 120000 }'
  node a "{ name = 'site', children = { { id = 'm', behavior = 'meter' }, $slow } }" --store "$POSTGRES" --store-prefix slow
  has_shared a
  answers a m 1 1 || fail "no first change"
  start caller "$dozor" call site/t 120000
  wait_until 20 says a sleeping || fail "the handler has not begun"
  psql -qAt "$POSTGRES" -c "DELETE FROM slow_lease"
  wait_until 20 says a "lost its lease" || fail "the lease is not lost"
  answers a m 1 2 || fail "the other child does not answer"
}

a_node_named_local_is_part_of_a_cluster_too() {
  start a "$dozor" run --node "local@127.0.0.1:$(free_port 1)" --store "$work/local" "$work/main.lua" \
    '{ name = "site", children = { { id = "m", behavior = "meter" } } }'
  wait_until 20 says a "requires a store that all nodes share" || fail "start_shared is accepted"
}

a_cluster_without_a_shared_store_refuses_start_shared_and_names_the_remedies() {
  port="$(free_port 1)"
  node a '{ name = "site", children = { { id = "l", behavior = "lamp" } } }' --store "$work/own"
  wait "$started" && fail "it has started"
  expect a "invalid_spec"
  expect a "PostgreSQL (--store postgresql://...), or the SQLite file of dozor up"
}

a_host_with_its_own_store_gives_up_its_supervisor_when_it_joins_another_that_runs_it() {
  port="$(free_port 2)"
  write joins.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "site", children = { { id = "l", behavior = "lamp" } } }
dozor.cluster.start { node_name = arg[1], host = "127.0.0.1", port = tonumber(arg[2]), seeds = { arg[3] } }
print "shared"
LUA
  start a "$dozor" run --store "$work/a" "$work/joins.lua" a "$port"
  has_shared a
  start b "$dozor" run --store "$work/b" "$work/joins.lua" b "$((port + 1))" "$(id_of a)"
  wait_until 20 says b "runs this supervisor, and the nodes share no store" || fail "both hosts run the supervisor"
  wait_until 20 yields b "#dozor.supervisor.list()" 0 || fail "b has not stopped its supervisor"
  answers b l 0 a || fail "the child does not run on a"
}

a_node_is_not_ready_before_its_script_has_started_the_server_after_a_slow_start_shared() {
  port="$(free_port 2)"
  write slow.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("slow", { init = function() dozor.sleep(2100) return {} end })
dozor.supervisor.start_shared { name = "site", children = { { id = "s", behavior = "slow" } } }
dozor.sleep(200)
dozor.spawn("http_server", { { port = tonumber(arg[1]), behavior = "lamp" } })
LUA
  start slow "$dozor" run --store memory --metrics "127.0.0.1:$((port + 1))" "$work/slow.lua" "$port"
  wait_until 20 curl -sf -o /dev/null "127.0.0.1:$((port + 1))/readyz" || fail "it does not become ready"
  curl -sf -o /dev/null "127.0.0.1:$port/" || fail "it was ready before its server"
}

misspelt_durable_fields_and_behaviour_names_are_logged() {
  write typos.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("account", { durable = { "piad", "note" }, init = function() return { paid = 0, id = 1 } end })
dozor.supervisor.start_shared { name = "accounts", children = { { id = "a", behavior = "account" } } }
dozor.supervisor.start_shared { name = "meters", child_template = { behavior = "metre" } }
dozor.shutdown(0)
LUA
  timeout 30 "$dozor" run --store memory "$work/typos.lua" >"$work/typos.log" 2>&1 || fail "exit code $?"
  expect typos "the durable field 'piad' is not set, but a similar field is; did you mean 'paid'?"
  expect typos "this node has no behaviour 'metre'"
  ! says typos "'note'" || fail "a field that starts as nil was reported"
  ! says typos "no behaviour 'account'" || fail "a registered behaviour was reported"
}

# The slow children fill the mover's slots until its time is up, so the supervisor itself stops the others.
a_shutdown_that_runs_out_of_time_leaves_every_child_always_on() {
  write slow.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("room", {
  init = function(id) return { id = id } end,
  terminate = function(_, room) if room.id:find "^a" then dozor.sleep(4000) end end,
})
dozor.supervisor.start_shared { name = "rooms", child_template = { behavior = "room" } }
local me = dozor.self()
for first = 1, 100 do
  dozor.spawn(function()
    for i = first, 4000, 100 do dozor.supervisor.ensure_child("rooms", "a" .. i) end
    dozor.supervisor.ensure_child("rooms", "z" .. first)
    dozor.send(me, "done")
  end)
end
for _ = 1, 100 do dozor.receive() end
dozor.shutdown(0)
LUA
  timeout 60 "$dozor" run --store "$work/slow" --shutdown-timeout-ms 1200 "$work/slow.lua" >"$work/slow.log" 2>&1
  write slow.lua <<'LUA'
local dozor = require "dozor"
local store, count, after = require "dozor.store.client", 0, ""
repeat
  local rows = store.call("list", after, "\255")
  for _, row in ipairs(rows) do
    count = count + (row.desired_state == "always" and 1 or 0)
    after = row.key
  end
until #rows == 0
print(count .. " children are always on")
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --store "$work/slow" "$work/slow.lua"
  expect out "4100 children are always on"
}

run_tests \
  a_shutdown_that_runs_out_of_time_leaves_every_child_always_on \
  misspelt_durable_fields_and_behaviour_names_are_logged \
  seedless_first_node_finds_its_peers_and_their_state_after_a_restart \
  nodes_without_a_shared_supervisor_join_through_the_store_if_they_expect_others \
  a_node_that_leaves_reports_every_child_that_it_has_moved \
  joining_node_with_a_different_store_reports_it_and_releases_its_lease \
  a_node_with_another_strategy_gives_way_when_it_meets_the_cluster \
  a_frozen_node_does_not_resume_a_child_that_its_tree_has_replaced \
  a_node_that_loses_the_database_and_its_peer_ends_its_children_and_their_helpers \
  a_long_handler_does_not_delay_the_next_lease \
  the_lease_outlasts_a_pause_of_the_coordinators_worker_but_not_a_hang \
  a_node_named_local_is_part_of_a_cluster_too \
  a_cluster_without_a_shared_store_refuses_start_shared_and_names_the_remedies \
  a_host_with_its_own_store_gives_up_its_supervisor_when_it_joins_another_that_runs_it \
  a_node_is_not_ready_before_its_script_has_started_the_server_after_a_slow_start_shared
