#!/usr/bin/env bash
# reload_checks.sh DOZOR - `dozor reload` with what lies outside the specs: the store, scripts, other nodes and release folders.
# $POSTGRES is the address of a database.
dozor="$(realpath "$1")"
# shellcheck source=tests/integration/lib.sh
source "$(dirname "$0")/lib.sh"
export XDG_RUNTIME_DIR="$work"

begin() {
  port=$(free_port 2)
  a="a@127.0.0.1:$port" b="b@127.0.0.1:$((port + 1))"
  rm -rf "$work/app" "$work"/*.log
  write app/behaviors/plain.lua <<'LUA'
return { init = function(label) return { label = label } end, handle_call = function(_, state) return "v1" .. state.label end }
LUA
  cd "$work/app" || fail "no directory"
}

config() { # config FIELDS [NODES]
  cat >cluster.lua <<LUA
local function child(id, behavior, node) return { id = id, behavior = behavior, args = { id }, node_selector = node and { node = node } } end
return { nodes = { ${2:-"{ id = '$a' }"} }, $1 }
LUA
}

up() { start "$1" "$dozor" up --node "$@" cluster.lua; }
prints() { timeout 30 "$dozor" "${@:2}" >"$work/printed.log" 2>&1 && says printed "$1"; }
await() { wait_until prints "$@" || fail "dozor ${*:2} does not print: $1"; } # await TEXT COMMAND...

# refuses FILE SCRIPT TEXT: a reload is refused after sed has edited the file, which is then restored.
refuses() {
  sed -i.good "$2" "$1"
  run 2 "$dozor" reload
  says out "$3" || expect err "$3"
  mv "$1.good" "$1"
}

an_outage_refuses_only_the_changes_that_need_the_store() {
  begin
  sed 's/{ init/{ durable = true, init/' behaviors/plain.lua >behaviors/till.lua
  cp behaviors/plain.lua behaviors/site.lua
  echo 'return require("dozor").workflow { run = function() return "v1" end }' >behaviors/order.lua
  config "supervisors = { { name = 'shop', children = { child('web', 'plain'), { id = 'in', supervisor = { children = { child('till', 'till') } } } } } },
    shared_supervisors = { { name = 'sites', children = { child('x', 'site') } }, { name = 'orders', child_template = { behavior = 'order' } } }"
  ln -s "${POSTGRES#*host=}" "$work/server"
  up a --store "postgres://dozor@/postgres?host=$work/server" --store-prefix outage
  await v1till call shop/in/till 0
  await v1x call sites/x 0
  rm "$work/server"
  run 0 psql "$POSTGRES" -c "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'dozor%'"

  local cause="while the store is unavailable on a: PostgreSQL"
  refuses behaviors/till.lua s/v1/v2/ "shop/in/till cannot change $cause"
  refuses behaviors/plain.lua 's/{ init/{ durable = true, init/' "shop/web cannot change $cause"
  refuses cluster.lua "s/'in'/'new'/" "shop/new cannot change $cause"
  refuses behaviors/site.lua s/v1/v2/ "sites/x cannot change $cause"
  refuses cluster.lua "s/child('x', 'site')/&, child('y', 'site')/" "$cause"
  refuses behaviors/order.lua s/v1/v2/ "the workflows of order cannot be checked $cause"
  sed -i s/v1/v2/ behaviors/plain.lua
  run 0 "$dozor" reload
  await v2web call shop/web 0

  ln -s "${POSTGRES#*host=}" "$work/server"
  sed -i s/v1/v2/ behaviors/till.lua
  await "1 child restarted" reload
  await v2till call shop/in/till 0
}

a_changed_script_needs_a_restart() {
  begin
  echo 'print "v1"' >main.lua
  config "supervisors = { { name = 's', children = { child('x', 'plain') } } }" "{ id = '$a', script = 'main.lua' }"
  up a
  await v1x call s/x 0
  refuses main.lua s/v1/v2/ "! main.lua  is a script, and has changed"
  await "nothing has changed" reload
}

a_node_without_the_config_takes_new_code_but_no_new_shared_spec() {
  local secret=0123456789abcdef0123456789abcdef name
  begin
  config "cluster = { secret = '$secret' }, shared_supervisors = {
    { name = 'units', children = { child('x', 'plain', 'b') } },
    { name = 'tree', strategy = 'one_for_all', children = { child('x', 'plain', 'b') } },
    { name = 'nested', children = { { id = 'in', node_selector = { node = 'b' }, supervisor = { children = { child('x', 'plain') } } } } },
  }" "{ id = '$a' }, { id = '$b' }"
  cat >main.lua <<LUA
local dozor = require "dozor"
dozor.cluster.start { node_name = "b", host = "127.0.0.1", port = $((port + 1)), seeds = { "$a" }, secret = "$secret" }
for _, spec in ipairs(dofile("cluster.lua").shared_supervisors) do dozor.supervisor.start_shared(spec) end
LUA
  up a --store "$POSTGRES"
  start b "$dozor" run --store "$POSTGRES" main.lua
  for name in units tree nested/in; do await v1x call "$name/x" 0; done

  for name in units tree nested; do
    refuses cluster.lua "/'$name'/s/'x'/'y'/" "b runs the shared supervisor $name without the config"
  done
  refuses cluster.lua "/'units'/d" "b runs the shared supervisor units without the config"
  sed -i s/v1/v2/ behaviors/plain.lua
  run 0 "$dozor" reload
  for name in units tree nested/in; do await v2x call "$name/x" 0; done
}

# Starts a reload that adds a step to a module of the workflows, and then waits in a child that fails once the file "fail" exists.
start_failing_reload() {
  begin
  echo 'return { "charge" }' >steps.lua
  cat >behaviors/order.lua <<'LUA'
local dozor, steps = require "dozor", require "steps"
return dozor.workflow { signals = { paid = true, shipped = true }, run = function(flow)
  -- With the file "hold", a replay with the old code waits here, after the history has been read.
  while #steps == 1 and os.rename("hold", "hold") do io.open("held", "w"):close() end
  flow.wait "paid"
  for _, name in ipairs(steps) do flow.step(name, function() return true end) end
  flow.wait "shipped"
end }
LUA
  config "shared_supervisors = { { name = 'orders', child_template = { behavior = 'order' } } },
    supervisors = { { name = 's', children = { { id = 'x', behavior = 'plain', args = { 'x' }, start_timeout_ms = 600000 } } } }"
  up a
  await v1x call s/x 0
  run 0 "$dozor" call orders/1 '{ start = {} }'
  sed -i 's/{/{ "check",/' steps.lua
  break_plain
}

break_plain() {
  sed -i.good 's/function(label)/& io.open("began", "w"):close() repeat require("dozor").sleep(10) until io.open "fail" error "a bug"/' behaviors/plain.lua
  start reload "$dozor" reload
  reload=$started
  wait_until test -e began || fail "the reload does not reach the child"
}

pay() { run 0 "$dozor" call orders/1 paid && await shipped call orders/1 get; }

expect_failure() {
  touch fail
  wait "$reload" && fail "the reload has succeeded"
  expect reload "$1"
  mv behaviors/plain.lua{.good,}
}

finish_order() {
  run 0 "$dozor" reload
  run 0 "$dozor" call orders/1 shipped
  await '"done"' call orders/1 get
}

a_reload_is_undone_if_no_workflow_has_taken_a_new_step() {
  start_failing_reload
  expect_failure "the reload was undone"
  ! says reload "with the old code" || fail "the check reports something"
}

a_reload_stops_if_its_undo_would_strand_a_workflow() {
  start_failing_reload
  pay
  expect_failure "the reload has stopped"
  expect reload "orders/1: history_mismatch"
  finish_order
}

an_undo_names_a_workflow_that_has_gone_on_since_the_check() {
  start_failing_reload
  touch hold fail
  wait_until test -e held || fail "the workflow is not replayed with the old code"
  pay
  rm hold
  expect_failure "the reload was undone"
  expect reload "orders/1: history_mismatch"
  finish_order
}

a_program_and_the_config_follow_the_link_to_a_new_release() {
  local number
  begin
  config "supervisors = { { name = 's', children = {
    { id = 'x', behavior = 'program', args = { { command = { 'sh', 'run.sh', io.open('label'):read() } } } } } } }"
  for number in 1 2 3; do
    write "app/r$number/run.sh" <<<"echo program $number with \$1; exec sleep 3600"
    echo "label$number" >"r$number/label"
    cp cluster.lua "r$number"
  done
  ln -s r1 current && cd current || fail "no link"
  start up "$dozor" up "$work/app/current/cluster.lua"
  cd "$work/app" || fail "no directory"
  wait_until says up "program 1 with label1" || fail "the program does not start"
  await healthy status

  for number in 2 3; do
    ln -sfn "r$number" current
    run 0 "$dozor" reload
    wait_until says up "program $number with label$number" || fail "release $number does not run"
    rm -r "r$((number - 1))"
  done
}

a_relative_search_path_follows_the_link_to_a_new_release() {
  local number
  begin
  config "supervisors = { { name = 's', children = { child('x', 'till') } } }"
  for number in 1 2; do
    write "app/r$number/lib/price.lua" <<<"return 'price$number'"
    write "app/r$number/behaviors/till.lua" <<'LUA'
package.path = "./lib/?.lua;" .. package.path
local price = require "price"
return { init = function() return {} end, handle_call = function() return price end }
LUA
    cp cluster.lua "r$number"
  done
  ln -s r1 current && cd current || fail "no link"
  start up "$dozor" up "$work/app/current/cluster.lua"
  cd "$work/app" || fail "no directory"
  await price1 call s/x 0

  ln -sfn r2 current
  run 0 "$dozor" reload
  prints price2 call s/x 0 || fail "the module of the first release still runs"
}

the_default_store_is_refused_behind_the_link() {
  begin
  sed -i 's/{ init/{ durable = true, init/' behaviors/plain.lua
  echo 'require("dozor").supervisor.start { name = "s", children = { { id = "x", behavior = "plain" } } }' >main.lua
  config "shared_supervisors = { { name = 's', children = { child('x', 'plain') } } }"
  ln -s app "$work/current"
  run 1 "$dozor" up "$work/current/cluster.lua"
  expect err "outside the project with --store"
  run 1 "$dozor" run "$work/current/main.lua"
  expect err "outside the project with --store"
  [ ! -e dozor-state ] || fail "the store was created"

  mkdir "$work/state" && ln -s "$work/state" dozor-state
  start up "$dozor" up "$work/current/cluster.lua"
  await v1x call s/x 0
}

a_node_that_started_during_an_undone_reload_gets_its_share() {
  local own="supervisors = { { name = 's', children = { { id = 'x', behavior = 'plain', args = { 'x' }, start_timeout_ms = 600000 } } } }"
  begin
  cp behaviors/plain.lua behaviors/site.lua
  config "$own" "{ id = '$a' }, { id = '$b' }"
  up a
  await v1x call s/x 0
  config "$own, shared_supervisors = { { name = 'extra', children = { child('y', 'site', 'b') } } }" "{ id = '$a' }, { id = '$b' }"
  break_plain
  up b
  await v1y call extra/y 0
  expect_failure "the reload was undone"

  run 0 "$dozor" reload
  await v1y call extra/y 0
  run 0 "$dozor" shell <<<'dozor.supervisor.stop "extra"'
  run 0 "$dozor" reload
  expect out "nothing has changed"
}

the_plan_names_the_changed_module_and_counts_the_others() {
  local number
  begin
  for number in 1 2 3 4; do write "app/m$number.lua" <<<"return $number"; done
  sed -i '1i require "m1"; require "m2"; require "m3"; require "m4"' behaviors/plain.lua
  config "supervisors = { { name = 's', children = { child('x', 'plain') } } }"
  up a
  await v1x call s/x 0

  echo "return 20" >m2.lua
  run 0 "$dozor" reload --dry-run
  grep -q '^~ m2.lua  *is loaded again, and loses its state$' "$work/out.log" || fail "the changed module is not named"
  grep -q '^~ 3 unchanged modules  *are loaded again' "$work/out.log" || fail "the other modules are not counted"
  ! says out m3.lua || fail "an unchanged module is named"
  run 0 "$dozor" reload --dry-run --json
  expect out '"modules":["m1.lua","m2.lua","m3.lua","m4.lua"]'
}

the_plan_warns_of_a_lowered_version() {
  begin
  sed -i 's/{ init/{ durable = true, version = 2, upgrade = function() end, init/' behaviors/plain.lua
  config "shared_supervisors = { { name = 's', child_template = { behavior = 'plain' } } }"
  up a
  await healthy status
  sed -i 's/version = 2, upgrade = function() end,//' behaviors/plain.lua
  run 0 "$dozor" reload --dry-run --json
  expect out "the version of plain is lowered from 2 to 1"
  expect out '"is_reversible":true'
}

an_unreadable_behaviour_is_not_called_removed() {
  begin
  config "supervisors = { { name = 's', children = { child('x', 'plain') } } }"
  up a
  await v1x call s/x 0
  ln -sf /proc/sys/vm/drop_caches behaviors/plain.lua # not even root may read this file
  run 2 "$dozor" reload
  expect err "cannot read behaviors/plain.lua"
}

a_supervisor_cannot_change_between_shared_and_ordinary() {
  begin
  config "supervisors = { { name = 'own', children = { child('x', 'plain') } } },
    shared_supervisors = { { name = 'all', children = { child('x', 'plain') } } }"
  up a
  await v1x call own/x 0
  refuses cluster.lua "s/'all'/'new'/; s/'own'/'all'/" "all cannot change between a shared and an ordinary supervisor"
  refuses cluster.lua "s/'own'/'new'/; s/'all'/'own'/" "own cannot change between a shared and an ordinary supervisor"
}

run_tests \
  an_outage_refuses_only_the_changes_that_need_the_store \
  a_changed_script_needs_a_restart \
  a_node_without_the_config_takes_new_code_but_no_new_shared_spec \
  a_reload_is_undone_if_no_workflow_has_taken_a_new_step \
  a_reload_stops_if_its_undo_would_strand_a_workflow \
  an_undo_names_a_workflow_that_has_gone_on_since_the_check \
  a_program_and_the_config_follow_the_link_to_a_new_release \
  a_relative_search_path_follows_the_link_to_a_new_release \
  the_default_store_is_refused_behind_the_link \
  a_node_that_started_during_an_undone_reload_gets_its_share \
  the_plan_names_the_changed_module_and_counts_the_others \
  the_plan_warns_of_a_lowered_version \
  an_unreadable_behaviour_is_not_called_removed \
  a_supervisor_cannot_change_between_shared_and_ordinary
