#!/usr/bin/env bash
# weights.sh DOZOR - a reload of weights under both kinds of supervisor, and what an operator then sees.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work"
cd "$work" || exit 1
port="$(free_port 2)"

# config WEIGHT [FURTHER CHILD]: five children of that weight on a node with the capacity 40.
config() {
  write cluster.lua <<LUA
local function child(id, weight) return { id = id, behavior = "cache", weight = weight or $1 } end
return {
  host = { workers = 1, metrics = "127.0.0.1:$((port + 1))" },
  nodes = { { id = "a@127.0.0.1:$port", attributes = { capacity = 40 } } },
  supervisors = { { name = "plain", children = { child "x", ${2:-} } }, { name = "jobs", child_template = child() } },
  shared_supervisors = { { name = "listed", children = { child "x", ${2:-} } }, { name = "feeds", child_template = child() } },
}
LUA
}

carries() { "$dozor" nodes | grep -q "carries $1 of 40"; }
status_says() { "$dozor" status >status.log 2>&1 || true; grep -qF "$1" status.log; }
lua() { "$dozor" shell <<<"$1"; }
pids() { lua 'for _, name in ipairs { "plain", "jobs", "listed", "feeds" } do print(dozor.supervisor.child(name, "x").pid) end'; }

a_reload_counts_new_weights_and_says_what_will_not_fit() {
  config 5
  start up "$dozor" up cluster.lua
  wait_until status_says healthy || fail "the node does not start"
  lua 'for _, at in ipairs { { "jobs", "x" }, { "feeds", "x" }, { "feeds", "y" } } do dozor.supervisor.ensure_child(at[1], at[2], {}) end'
  wait_until carries 25 || fail "five children of the weight 5 are not counted"
  local before
  before="$(pids)"

  config 10
  run 0 "$dozor" reload
  expect out "a will carry 50 of 40, because a new weight moves no child"
  wait_until carries 50 || fail "the new weights are not counted"
  wait_until status_says "carries 50 of 40, and accepts no child with a weight" || fail "status does not report the overload"
  curl -s "http://127.0.0.1:$((port + 1))/metrics" >metrics.log
  grep -q '^dozor_node_load[^ ]* 50$' metrics.log || fail "there is no dozor_node_load"
  grep -q '^dozor_node_capacity[^ ]* 40$' metrics.log || fail "there is no dozor_node_capacity"

  # The room that the lighter children leave is enough for the first new child, but not for the second.
  config 2 'child("new", 20)'
  run 0 "$dozor" reload
  [ "$(grep -c 'will be pending: no room for the weight 20' out.log)" = 1 ] || fail "the plan does not name one child"
  wait_until carries 30 || fail "one of the new children does not run"
  wait_until status_says "no room for 1 pending child; the missing capacity is 20" || fail "status does not report it"

  config 2 'child("new", 15)'
  run 0 "$dozor" reload
  wait_until carries 40 || fail "the pending child has not started"
  wait_until status_says healthy || fail "the problem does not clear"
  [ "$(pids)" = "$before" ] || fail "a new weight has restarted a child"

  # An ordinary child gives up its room in a restart, so the plan must say that it will not get it back.
  local changed='{ id = "x", behavior = "cache", args = { { max_entries = 5 } }, weight = 3 }'
  sed -i "/plain/s/child \"x\"/$changed/" cluster.lua
  run 0 "$dozor" reload --dry-run
  expect out "will be pending: no room for the weight 3"
}

run_tests a_reload_counts_new_weights_and_says_what_will_not_fit
