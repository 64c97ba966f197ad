#!/usr/bin/env bash
# reload.sh DOZOR - `dozor reload` on three nodes, each with its own copy of the project: what it refuses, undoes and finishes.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work" DOZOR_STORE="$work/store"
port=$(free_port 3)
declare -A process_of

write project/rates.lua <<<'return { rate = 1 }'
write project/behaviors/till.lua <<'LUA'
local dozor, rates = require "dozor", require "rates"
return {
  init = function(label)
    -- in init
    return { label = label, rate = rates.rate }
  end,
  handle_call = function(_, state) return state.label .. state.rate end,
  handle_info = function(message) error(message) end,
}
LUA
write project/behaviors/audit.lua <<'LUA'
local rates = require "rates"
return {
  init = function() return { rate = assert(rates.rate < 100 and rates.rate, "the rate is too high") } end,
  handle_call = function(_, state) return "audit" .. state.rate end,
}
LUA
write project/cluster.lua <<LUA
local function till(id, node, label) return { id = id, behavior = "till", args = { label }, node_selector = { node = node } } end
return {
  cluster = { suspect_after_ms = 3000, down_after_ms = tonumber(os.getenv "DOWN_MS") or 4000 },
  nodes = { { id = "a@127.0.0.1:$port" }, { id = "b@127.0.0.1:$((port + 1))" }, { id = "c@127.0.0.1:$((port + 2))" } },
  shared_supervisors = {
    { name = "sites", children = { till("north", "b", "n"), till("south", "c", "s") } },
  },
  supervisors = {
    { name = "shop", strategy = "rest_for_one", children = {
      till("first", "a", "f"),
      till("second", "b", "x"),
      till("third", "a", "t"),
    } },
    { name = "office", children = { { id = "audit", behavior = "audit", node_selector = { node = "a" } } } },
  },
}
LUA
CHILDREN=(sites/north sites/south shop/first shop/second shop/third office/audit)
OLD="n1 s1 f1 x1 t1 audit1"

start_node() {
  start "$1" "$dozor" up --node "$1" "$work/$1/cluster.lua"
  process_of[$1]=$started
}

replies() { for child in "${CHILDREN[@]}"; do timeout 10 "$dozor" call "$child" 0 --node b 2>&1; done | tr -d '"' | paste -sd ' '; }
replies_are() { [ "$(replies)" = "$1" ]; }
expect_replies() { replies_are "$1" || fail "the children reply with $(replies) instead of $1"; }
await_replies() { wait_until replies_are "$1" || expect_replies "$1"; }
pid_of() { "$dozor" shell --node a <<<"dozor.supervisor.child('${1%/*}', '${1#*/}').pid"; }
pids() { for child in "${CHILDREN[@]}"; do pid_of "$child"; done; }
status_says() {
  "$dozor" status --json >"$work/status.log"
  says status "$1"
}
status_is_clean() { status_says '"problems":[]'; }

start_cluster() {
  rm -rf "$work"/{a,b,c,store,hold,held}
  for node in a b c; do cp -r "$work/project" "$work/$node" && start_node "$node"; done
  await_replies "$OLD"
  before=$(pids)
}

# edit FILE SCRIPT [NODE...]: runs sed on the nodes' copies of a file; by default on all.
edit() {
  local file="$1" script="$2" node
  shift 2
  [ $# -gt 0 ] || set -- a b c
  for node in "$@"; do sed -i "$script" "$work/$node/$file"; done
}
restore() { for node in a b c; do cp -r "$work/project/." "$work/$node"; done; }

expect_untouched() {
  expect_replies "$OLD"
  [ "$(pids)" = "$before" ] || fail "a child has restarted"
}

expect_undone() {
  expect err "the reload was undone"
  expect_replies "$OLD"
  restore
  run 0 "$dozor" reload # finds any node that has kept the new code or spec
  expect out "nothing has changed"
}

# start_held_reload NODE: starts a reload that changes the rate and an argument, and returns while shop/second is starting.
start_held_reload() {
  touch "$work/hold"
  edit rates.lua s/1/2/
  edit cluster.lua 's/"x"/"y"/'
  edit behaviors/till.lua "s|-- in init|while label == 'y' and dozor.uv.fs_stat '$work/hold' do io.open('$work/held', 'w'):close() dozor.sleep(10) end|"
  start reload "$dozor" reload --node "$1"
  reload=$started
  wait_until test -e "$work/held" || fail "the reload does not reach shop/second"
}
NEW="n2 s2 f2 y2 t2 audit2"

expect_exit() {
  wait_until has_exited "$reload" || fail "the reload does not end"
  wait "$reload"
  local code=$?
  [ "$code" = "$1" ] || fail "the reload has exited with $code instead of $1"
}

an_unchanged_project_restarts_nothing() {
  start_cluster
  touch "$work"/{a,b,c}/{cluster,rates}.lua
  run 0 "$dozor" reload
  [ "$(cat "$work/out.log")" = "nothing has changed; no children were restarted" ] || fail "it has a plan"
  run 0 "$dozor" reload --json
  for field in '"outcome":"unchanged"' '"changes":[]' '"args":[]' '"down":[]'; do expect out "$field"; done
  expect_untouched
}

the_plan_is_printed_and_only_its_children_restart() {
  start_cluster
  edit cluster.lua 's/"x"/"y"/; s/{ id = "audit",.*"a" } }/{ id = "mail", behavior = "till", args = { "m", { password = "hunter2" } } }/'
  run 0 "$dozor" reload --dry-run
  diff - "$work/out.log" <<'PLAN' || fail "another plan"
~ shop/second   args { "x" } -> { "y" }; also restarts third
- office/audit  stops
+ office/mail   starts
dry run: nothing was changed
PLAN
  run 0 "$dozor" reload --dry-run --json
  for field in '"outcome":"planned"' '"because":"shop/second"' '"action":"stop"' '"field":"args"'; do expect out "$field"; done
  edit behaviors/audit.lua 's/too high/excessive/'
  run 0 "$dozor" reload --dry-run
  grep -qE '^- office/audit +stops$' "$work/out.log" || fail "the plan gives its code as the reason why a removed child stops"
  edit behaviors/audit.lua 's/excessive/too high/'
  expect_untouched

  run 0 "$dozor" reload --node c
  expect out "1 child started, 2 children restarted, 1 child stopped"
  CHILDREN[5]=office/mail
  expect_replies "n1 s1 f1 y1 t1 m1"
  [ "$(pids | head -3)" = "$(head -3 <<<"$before")" ] || fail "a child outside the plan has restarted"
  run 0 "$dozor" events
  expect out reload

  edit cluster.lua s/hunter2/hunter3/
  edit rates.lua s/1/2/
  run 0 "$dozor" reload
  expect out "<redacted>"
  ! says out hunter || fail "the plan shows a password"
  grep -q '^~ sites/\* *rates.lua has changed; restarts 2 children$' "$work/out.log" || fail "the sites do not share a line"
  grep -q '^~ rates.lua *is loaded again, and loses its state$' "$work/out.log" || fail "the module is not listed"
  expect_replies "n2 s2 f2 y2 t2 m2"
}

errors_and_differing_files_change_nothing() {
  start_cluster
  edit rates.lua s/1/2/
  edit behaviors/till.lua 's/-- in init/if then/' b
  run 2 "$dozor" reload
  expect err "nothing was changed; on b: " && expect err "till.lua:4"

  restore
  edit cluster.lua 's/"x"/"y"/; s/name = "office",/& stratgy = "one_for_all",/'
  run 2 "$dozor" reload
  expect err "nothing was changed" && expect err stratgy

  local file
  for file in rates.lua cluster.lua; do
    restore
    edit "$file" '$a -- a newer version' a b
    run 2 "$dozor" reload
    expect err "nothing was changed; $file differs between a and c"
  done

  restore
  edit cluster.lua 's/"x"/"y"/; s/{ id = "b@[^"]*"/&, attributes = { role = "edge" }/'
  run 2 "$dozor" reload
  grep -q '^! .*attributes.*needs a rolling restart$' "$work/out.log" || fail "the attributes have no mark"
  expect_untouched
}

a_frozen_node_that_is_not_yet_down_changes_nothing() {
  DOWN_MS=60000 start_cluster
  edit rates.lua s/1/2/
  kill -STOP "${process_of[c]}"
  run 2 "$dozor" reload --node a
  kill -CONT "${process_of[c]}"
  expect err "nothing was changed; c is not responding"
  await_replies "$OLD"
  [ "$(pids | sed 2d)" = "$(sed 2d <<<"$before")" ] || fail "a child has restarted" # c may have lost its lease
  wait_until status_is_clean || fail "the node does not recover"
  run 0 "$dozor" reload
  expect_replies "n2 s2 f2 x2 t2 audit2"
}

an_init_that_fails_undoes_the_reload() {
  start_cluster
  edit cluster.lua 's/"n"/"m"/; s/"x"/"y"/'
  edit behaviors/till.lua 's/-- in init/assert(label ~= "y", "no such label")/; s/rate = rates.rate/rate = 2/'
  run 1 "$dozor" reload
  expect err "shop/second failed to start" && expect err "no such label"
  expect_undone
  run 0 "$dozor" events
  expect out "reload undone"
}

a_module_that_breaks_the_last_supervisor_undoes_all() {
  start_cluster
  edit cluster.lua 's/"n"/"m"/; s/"x"/"y"/'
  edit rates.lua s/1/100/
  run 1 "$dozor" reload --node b
  expect err "office/audit failed to start" && expect err "the rate is too high"
  expect_undone
}

a_crash_just_after_the_start_undoes_the_reload() {
  start_cluster
  local label
  for label in s t; do # a shared child, and an ordinary one
    edit rates.lua s/1/2/
    edit behaviors/till.lua "s/-- in init/if label == '$label' then dozor.send_after(50, dozor.self(), 'a late crash') end/"
    run 1 "$dozor" reload
    expect err "a late crash"
    expect_undone
  done
}

ctrl_c_undoes_the_reload() {
  start_cluster
  start_held_reload a
  kill -INT "$reload"
  wait_until says reload interrupting || fail "the client ignores the signal"
  rm "$work/hold"
  expect_exit 1
  cp "$work/reload.log" "$work/err.log"
  expect err "the reload was interrupted"
  expect_undone
}

a_killed_client_undoes_the_reload() {
  start_cluster
  start_held_reload c
  kill -9 "$reload"
  wait_until has_exited "$reload"
  rm "$work/hold"
  is_undone() { "$dozor" events | grep -q "reload undone"; }
  wait_until is_undone || fail "the reload is not undone"
  expect_replies "$OLD"
}

only_one_reload_runs_at_a_time() {
  start_cluster
  start_held_reload b
  for node in a b c; do
    run 2 "$dozor" reload --node "$node"
    expect err "another reload is running"
  done
  rm "$work/hold"
  expect_exit 0
  expect_replies "$NEW"
}

the_command_finishes_after_its_own_node_was_killed() {
  start_cluster
  start_held_reload c
  kill -9 "${process_of[c]}"
  rm "$work/hold"
  expect_exit 2
  wait_until status_says node_lost || fail "status does not report the node"
  wait_until status_says children_outdated || fail "status does not report the old code"
  start_node c
  finishes() { "$dozor" reload >"$work/out.log" 2>&1; }
  wait_until status_says '"state":"healthy"' && wait_until finishes || fail "the reload is not finished"
  await_replies "$NEW"
  wait_until status_is_clean || fail "status still reports something"
  run 0 "$dozor" reload
  expect out "nothing has changed"
}

the_command_finishes_after_another_node_was_killed() {
  start_cluster
  start_held_reload a
  kill -9 "${process_of[c]}"
  wait_until status_says node_lost || fail "status does not report the node"
  rm "$work/hold"
  expect_exit 1
  expect reload "a node was unavailable: c "
  run 0 "$dozor" reload --node a
  expect out "note: c is down"
  start_node c
  await_replies "$NEW"
  wait_until status_is_clean || fail "status still reports something"
}

a_node_that_stops_gracefully_is_named_and_no_other() {
  start_cluster
  start_held_reload c
  # This process keeps c running after it has left the cluster, until the command has got its answer.
  run 0 "$dozor" shell --node c <<<"dozor.spawn { init = function() return {} end, terminate = function() while dozor.uv.fs_stat '$work/hold' do dozor.sleep(10) end end }"
  kill "${process_of[c]}"
  expect_exit 1
  expect reload "a node was unavailable: c is stopping" && expect reload "may be unfinished"
  rm "$work/hold"
  finishes() { "$dozor" reload --node a >"$work/out.log" 2>&1; }
  wait_until finishes || fail "the reload is not finished"
  wait "${process_of[c]}"
  start_node c
  await_replies "$NEW"
}

a_node_that_has_missed_a_reload_catches_up() {
  start_cluster
  kill -STOP "${process_of[c]}"
  wait_until status_says node_lost || fail "the node is not lost"
  edit rates.lua s/1/2/
  edit cluster.lua 's/"s"/"z"/'
  run 0 "$dozor" reload --node a
  expect out "note: c is down"
  kill -CONT "${process_of[c]}"
  wait_until status_says code_differs || fail "status does not report the old code"
  await_replies "n2 s1 f2 x2 t2 audit2"
  local others
  others=$(pids | sed 2d)
  run 0 "$dozor" reload
  expect_replies "n2 z2 f2 x2 t2 audit2"
  [ "$(pids | sed 2d)" = "$others" ] || fail "a child with the new code has restarted"
  wait_until status_is_clean || fail "status still reports something"
}

a_reload_that_raises_a_version_is_not_undone() {
  write project/behaviors/audit.lua <<'LUA'
return {
  durable = { "count" },
  version = 1,
  init = function() return { count = 1 } end,
  upgrade = function(state) return state end,
  handle_call = function(_, state) return "audit" .. state.count end,
}
LUA
  start_cluster
  edit behaviors/audit.lua 's/version = 1/version = 2/'
  edit behaviors/till.lua 's/-- in init/assert(label ~= "t", "no such label")/; s/rate = rates.rate/rate = 2/'
  run 1 "$dozor" reload
  expect out "the version of audit is raised from 1 to 2, so this reload cannot be undone"
  expect err "the reload has stopped"
  run 0 "$dozor" call sites/north 0
  expect out n2
  has_failed_often() { [ "$(grep -c "no such label" "$work/a.log")" -gt 4 ]; }
  wait_until has_failed_often || fail "the child is not retried"
  edit behaviors/till.lua '/no such label/d'
  run 0 "$dozor" reload
  await_replies "n2 s2 f2 x2 t2 audit1"
}

# A child that can move, and that uses a module and a behaviour only when it is asked to.
start_with_rover() {
  write extra/fee.lua <<<'return 100'
  write extra/settings.lua <<<'return 1'
  write extra/behaviors/helper.lua <<<'return { init = function() return {} end, handle_call = function() return 100 end }'
  write extra/behaviors/rover.lua <<'LUA'
local dozor = require "dozor"
return {
  init = function() return {} end,
  handle_call = function(message)
    if message == "node" then return dozor.node():match "^%a" end
    return require "fee" + dozor.call(dozor.spawn "helper", 0)
  end,
}
LUA
  write extra/cluster.lua <<LUA
require "settings"
require "machine"
return {
  nodes = { { id = "a@127.0.0.1:$port" }, { id = "b@127.0.0.1:$((port + 1))" }, { id = "c@127.0.0.1:$((port + 2))" } },
  shared_supervisors = { { name = "fleet", children = { { id = "rover", behavior = "rover" } } } },
}
LUA
  rm -rf "$work"/{a,b,c,store}
  for node in a b c; do
    cp -r "$work/extra" "$work/$node"
    write "$node/machine.lua" <<<"return '$node'"
    start_node "$node"
  done
  CHILDREN=(fleet/rover)
  wait_until rover_node >/dev/null 2>&1 || fail "the rover does not start"
}
rover_node() { "$dozor" call fleet/rover node >"$work/node.log" && tr -d '"' <"$work/node.log"; }

a_drain_after_an_undone_reload_runs_the_old_files() {
  start_with_rover
  edit fee.lua s/100/250/
  rm "$work"/{a,b,c}/behaviors/helper.lua
  edit behaviors/rover.lua 's/return {} end/error(require "fee") end/'
  run 1 "$dozor" reload
  expect err "the reload was undone"
  expect_replies 200

  local home
  home=$(rover_node)
  run 0 "$dozor" drain "$home"
  [ "$(rover_node)" != "$home" ] || fail "the rover has not moved"
  expect_replies 200
}

files_that_nothing_has_used_are_taken_without_a_restart() {
  start_with_rover
  before=$(pids)
  edit fee.lua s/100/250/
  edit behaviors/helper.lua s/100/250/
  run 0 "$dozor" reload
  expect out "nothing has changed"
  expect out "note: changed, but not used so far: behaviors/helper.lua, fee.lua" && expect out "dozor reload --all"
  edit fee.lua s/250/7/
  edit behaviors/helper.lua s/250/7/
  OLD=500 expect_untouched
}

a_module_of_the_config_may_differ_only_if_it_already_did() {
  start_with_rover
  edit machine.lua '$a -- an edit' b
  run 0 "$dozor" reload
  edit settings.lua s/1/2/ a b
  run 2 "$dozor" reload
  expect err "nothing was changed; settings.lua differs between a and c"
}

reload_all_loads_unchanged_code_and_names_what_stays() {
  start_with_rover
  edit fee.lua '1i require("ffi").cdef "struct fee { int cents; };"'
  run 0 "$dozor" reload
  expect_replies 200
  run 0 "$dozor" reload --all
  expect out "1 child restarted" && expect out "fee.lua stays loaded, because it declares FFI types"
  expect_replies 200
}

# Each copy of the module adds itself to a weak table. An entity uses it in compiled code, and a spec in a behaviour table.
old_modules_are_freed() {
  write freed/rates.lua <<'LUA'
local rates, registry = { rate = 1 }, debug.getregistry()
registry.copies = registry.copies or setmetatable({}, { __mode = "k" })
registry.copies[rates] = true
return rates
LUA
  write freed/behaviors/meter.lua <<'LUA'
local rates = require "rates"
return require("dozor").entity { price = function(_, units) return units * rates.rate end }
LUA
  write freed/behaviors/office.lua <<'LUA'
local dozor, rates = require "dozor", require "rates"
local function count_copies()
  for units = 1, 2000 do dozor.ref("meters", "m"):price(units) end
  for _ = 1, 4 do collectgarbage() end
  return require "table.nkeys"(debug.getregistry().copies)
end
return { name = "office", children = { { id = "clerk", behavior = { init = function() return rates end, handle_call = count_copies } } } }
LUA
  write freed/cluster.lua <<LUA
return {
  nodes = { { id = "a@127.0.0.1:$port" } },
  shared_supervisors = { { name = "meters", child_template = { behavior = "meter" } } },
  supervisors = { "office" },
}
LUA
  local copies=() rate
  start a "$dozor" up --workers 1 --store "$work/freed_store" --node a "$work/freed/cluster.lua"
  wait_until "$dozor" call office/clerk 0 &>/dev/null || fail "the office does not start"
  for rate in 2 3 4 5 6; do
    sed -i "s/rate = ./rate = $rate/" "$work/freed/rates.lua"
    run 0 "$dozor" reload
    copies+=("$("$dozor" call office/clerk 0)")
  done
  [ "${copies[4]}" -le "${copies[1]}" ] || fail "the copies of the module after each reload: ${copies[*]}"
}

# Each child saves only in before_move.
a_removed_supervisor_hands_its_children_over() {
  write removed/behaviors/world.lua <<'LUA'
return {
  durable = { "saved" },
  init = function() return { x = 0 } end,
  before_move = function(state) state.saved = state.x end,
  restored = function(state) state.x = state.saved or 0 end,
  handle_call = function(steps, state)
    state.x = state.x + steps
    return state.x
  end,
}
LUA
  write removed/all.lua <<LUA
local world = { id = "w", behavior = "world" }
return {
  nodes = { { id = "a@127.0.0.1:$port" }, { id = "b@127.0.0.1:$((port + 1))" } },
  supervisors = {
    { name = "stays", children = {} },
    { name = "own", node_selector = { node = "b" }, children = { world } }, -- removed
  },
  shared_supervisors = {
    { name = "listed", children = { world } }, -- removed
    { name = "tree", strategy = "one_for_all", children = { world } }, -- removed
    { name = "rooms", child_template = { supervisor = { children = { world } } } }, -- removed
  },
}
LUA
  local child config="$work/removed/cluster.lua" CHILDREN=(own/w listed/w tree/w rooms/{1,2,3,4}/w)
  cp "$work/removed/all.lua" "$config"
  for node in a b; do start "$node" "$dozor" up --store "$work/removed_store" --node "$node" "$config"; done
  await_replies "0 0 0 0 0 0 0"
  for child in "${CHILDREN[@]}"; do run 0 "$dozor" call "$child" 7; done

  sed -i '/-- removed/d' "$config"
  run 0 "$dozor" reload
  cp "$work/removed/all.lua" "$config"
  run 0 "$dozor" reload
  expect_replies "7 7 7 7 7 7 7"
}

a_behaviour_that_returns_gets_the_current_modules() {
  DOZOR_WORKERS=1 start_cluster # another worker would load the file for the first time
  edit cluster.lua '/"office"/d'
  edit rates.lua 's/1/2/'
  rm "$work"/{a,b,c}/behaviors/audit.lua
  run 0 "$dozor" reload

  for node in a b c; do cp -r "$work"/project/{cluster.lua,behaviors} "$work/$node"; done
  run 0 "$dozor" reload
  expect_replies "n2 s2 f2 x2 t2 audit2"
}

run_tests \
  a_behaviour_that_returns_gets_the_current_modules \
  a_removed_supervisor_hands_its_children_over \
  old_modules_are_freed \
  a_drain_after_an_undone_reload_runs_the_old_files \
  files_that_nothing_has_used_are_taken_without_a_restart \
  a_module_of_the_config_may_differ_only_if_it_already_did \
  reload_all_loads_unchanged_code_and_names_what_stays \
  an_unchanged_project_restarts_nothing \
  the_plan_is_printed_and_only_its_children_restart \
  errors_and_differing_files_change_nothing \
  a_frozen_node_that_is_not_yet_down_changes_nothing \
  an_init_that_fails_undoes_the_reload \
  a_module_that_breaks_the_last_supervisor_undoes_all \
  a_crash_just_after_the_start_undoes_the_reload \
  ctrl_c_undoes_the_reload \
  a_killed_client_undoes_the_reload \
  only_one_reload_runs_at_a_time \
  the_command_finishes_after_its_own_node_was_killed \
  the_command_finishes_after_another_node_was_killed \
  a_node_that_stops_gracefully_is_named_and_no_other \
  a_node_that_has_missed_a_reload_catches_up \
  a_reload_that_raises_a_version_is_not_undone
