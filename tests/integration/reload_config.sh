#!/usr/bin/env bash
# reload_config.sh DOZOR - what `dozor reload` does with a changed config, and with changed specs.
dozor="$(realpath "$1")"
# shellcheck source=tests/integration/lib.sh
source "$(dirname "$0")/lib.sh"
export XDG_RUNTIME_DIR="$work"

write behaviors/step.lua <<'LUA'
local dozor = require "dozor"
local function report(what, label) print(("%s %s on %s."):format(what, label, dozor.node():sub(1, 1))) end
return {
  init = function(label)
    assert(label ~= "bad", "a bad label")
    if label == "brief" then dozor.send_after(50, dozor.self(), "crash") end
    report("started", label)
    return { label = label }
  end,
  handle_info = function() error "a crash" end,
  terminate = function(_, state) report("stopped", state.label) end,
}
LUA

# config FIELDS [NODE_A] [NODE_B] [MORE_NODES]: b is listed only if NODE_B is given.
config() {
  write cluster.lua <<LUA
local a, b, c = "a@127.0.0.1:$port", "b@127.0.0.1:$((port + 1))", "c@127.0.0.1:$((port + 2))"
local function step(label, id) return { id = id or label, behavior = "step", args = { label } } end
local function sup(name, ...) return { name = name, children = { ... } } end
return { nodes = { { id = a, ${2:-} }, ${3+"{ id = b, $3 },"} ${4:-} }, $1 }
LUA
}

begin() {
  port=$(free_port 3)
  rm -rf "$work/dozor-state" "$work"/*.log
  write behaviors/one.lua <<'LUA'
return function(label, name) return { name = name, children = { { id = "x", behavior = "step", args = { label } } } } end
LUA
}

is_healthy() { timeout 30 "$dozor" status >"$work/status.log" 2>&1; }
await_healthy() { wait_until is_healthy || fail "the cluster is not healthy"; }
await() { wait_until says "$1" "$2" || fail "$1.log does not say: $2"; }

# up LINE...: launches the config, and waits for these lines.
up() {
  local line
  start up "$dozor" up "$work/cluster.lua"
  for line in "$@"; do await up "$line"; done
  await_healthy
}

reload() { run "${1:-0}" "$dozor" reload "${@:2}"; }
reloads_nothing() { reload && expect out "nothing has changed"; }
has_history() { [ "$(grep -oE '(started|stopped) [a-z0-9]+ on' "$work/up.log" | cut -d ' ' -f 1,2 | xargs)" = "$1" ]; }
history_is() { wait_until 5 has_history "$1" || fail "the children's history is not: $1"; }

a_misspelt_option_of_a_server_changes_nothing() {
  begin
  write behaviors/page.lua <<<'return { init = function() return {} end, handle_call = function() return "hello" end }'
  write behaviors/site.lua <<<'return function(options)
    options.port, options.behavior = 0, "page"
    return { name = "site", children = { { id = "web", behavior = "http_server", args = { options } } } }
  end'
  config "supervisors = { sup('n', step 'n'), { 'site', { max_pending = 8 } } }"
  up "started n"

  config "supervisors = { sup('n', step('m', 'n')), { 'site', { max_pendng = 9 } } }"
  reload 2 --dry-run
  reload 2
  expect err "nothing was changed"
  expect err "children[1].args: options: unknown key 'max_pendng'; did you mean 'max_pending'?"

  local pool="{ id = 'p', behavior = 'pool', args = { { behavior = 'cache', args = { { ttl = 1 } } } } }"
  config "supervisors = { sup('n', step('m', 'n'), { id = 'sub', supervisor = sup(nil, $pool) }), { 'site', { max_pending = 8 } } }"
  reload 2
  expect err "children[2].supervisor.children[1].args[1].args: options: unknown key 'ttl'"
  history_is "started n"
}

invalid_args_of_a_child_that_is_not_started_do_not_prevent_a_reload() {
  begin
  write behaviors/nowhere.lua <<<'return function() end'
  config "supervisors = { sup('n', step 'n') }"
  up "started n"

  local bad="behavior = 'cache', args = { { ttl = 1 } }"
  config "supervisors = { sup('n', step('m', 'n')), { name = 't', child_template = { $bad } } },
    shared_supervisors = { sup('s', { id = 'far', node_selector = { where = { site = 'far' } }, $bad },
      { id = 'unplaced', node_selector = 'nowhere', $bad }) }"
  reload
  history_is "started n stopped n started m"
}

entries_are_matched_by_name_then_by_spec_then_by_position() {
  begin
  config "supervisors = { sup('n', step 'n'), { 'one', 'o' }, sup(nil, step 'p', step 'q'), sup('old', step 'old') }"
  up "started old"
  reloads_nothing

  config "supervisors = { sup('new', step 'new'), { 'one', 'o2' }, sup(nil, step 'p', step 'r'), sup('n', step 'n') }"
  reload 0 --dry-run
  expect out "+ new/new"
  expect out "- old/old"
  expect out "~ one/x"
  expect out "- supervisors[3]/q"
  reload 0 --dry-run --json
  expect out '"path":"sup_'
  reload
  history_is "started n started o started p started q started old started new stopped o started o2 stopped q started r stopped old"
  reloads_nothing
  await_healthy
}

the_config_is_evaluated_in_the_environment_and_directory_of_the_start() {
  begin
  write label <<<first
  write moves.lua <<<'assert(require("dozor.uv").chdir "/") print "has moved"'
  config "host = { workers = 1 }, supervisors = { sup('s', step(io.open('label'):read() .. os.getenv 'DOZOR_WORKERS', 'x')) }" \
    "script = 'moves.lua', attributes = { role = 'one' }"
  cd "$work" || fail "no directory"
  start up env DOZOR_WORKERS=2 DOZOR_NODE=a "$dozor" up --attribute role=given "$work/cluster.lua"
  await up "has moved"
  await_healthy

  # The options override both changed settings.
  write label <<<second
  sed -i "s/workers = 1/workers = 3/; s/role = 'one'/role = 'two'/" cluster.lua
  reload
  history_is "started first2 stopped first2 started second2"
}

a_generated_value_is_a_change() {
  local random="require('dozor').crypto.hex_encode(require('dozor').crypto.random_bytes(20))"
  begin
  config "supervisors = { sup('s', { id = 'v', behavior = 'step', args = { 'v', $random } }) }"
  up "started v"
  reload
  history_is "started v stopped v started v"
}

a_generated_secret_is_refused_with_advice() {
  begin
  config "cluster = { secret = require('dozor').unique_id():rep(4) }, supervisors = { sup('s', step 'v') }"
  up "started v"
  reload 2
  expect out "! cluster.secret"
  expect out "secret_file"
}

the_config_is_evaluated_once_and_its_pairs_is_sorted() {
  begin
  write listed.lua <<LUA
return function(step, labels)
  local children = {}
  for id, label in pairs(labels) do
    children[#children + 1], labels.gone = step(label, tostring(id)), nil
  end
  local file = assert(io.open("$work/evaluations", "a"))
  file:write "."
  file:close()
  return unpack(children)
end
LUA
  local labels="{ web = 'w', gone = 'g', [10] = 'ten', api = 'a', mail = 'm', [9] = 'nine', db = 'd', [-1] = 'minus' }"
  config "supervisors = { sup('s', require 'listed'(step, $labels)) }"
  up "started w"
  reloads_nothing
  sed -i "s/db = 'd'/db = 'e'/" "$work/cluster.lua"
  reload
  history_is "started minus started nine started ten started a started d started m started w stopped d started e"
  [ "$(cat "$work/evaluations")" = ... ] || fail "a start and two reloads have not made three evaluations"
}

a_spec_is_evaluated_again_only_if_its_code_or_its_arguments_have_changed() {
  begin
  write label.lua <<<'return "m1"'
  write behaviors/counted.lua <<LUA
local label = require "label"
return function(suffix)
  local file = assert(io.open("$work/count", "a"))
  file:write "."
  file:close()
  return { name = "counted", children = { { id = "x", behavior = "step", args = { label .. suffix } } } }
end
LUA
  config "supervisors = { { 'counted', 'a' } }"
  up "started m1a"
  : >"$work/count"
  config "supervisors = { { 'counted', 'a' }, sup('s', step 's') }"
  reload
  [ ! -s "$work/count" ] || fail "the spec was evaluated again"

  write label.lua <<<'return "m2"'
  reload
  config "supervisors = { { 'counted', 'b' }, sup('s', step 's') }"
  reload
  history_is "started m1a started s stopped m1a started m2a stopped m2a started m2b"
}

a_named_nested_spec_changes_in_place_on_its_node() {
  local inner='return function(label, more) return { children = { { id = "x", behavior = "step", args = { label } }, MORE } } end'
  begin
  write behaviors/inner.lua <<<"${inner/MORE/}"
  config "supervisors = { sup('s', { id = 'in', supervisor = 'inner', args = { 'x' }, node_selector = { node = 'b' } }) }" "" ""
  up "started x on b"
  write behaviors/inner.lua <<<"${inner/MORE/"{ id = 'y', behavior = 'step', args = { 'y' } }"}"
  reload
  expect out "+ s/in/y"
  history_is "started x started y"

  # The new function fails with the old arguments, but the parent replaces those.
  write behaviors/inner.lua <<<"${inner/MORE/"{ id = 'y', behavior = 'step', args = { 'y' .. more } }"}"
  reload 2
  expect err "s/in"
  sed -i "s/args = { 'x' }/args = { 'x', '2' }/" "$work/cluster.lua"
  reload
  history_is "started x started y stopped y stopped x started x started y2"
}

a_named_spec_under_a_template_restarts_and_is_undone() {
  begin
  write main.lua <<<'require("dozor").supervisor.start_child("t", { "x" })'
  config "supervisors = { { name = 't', strategy = 'simple_one_for_one', child_template = { supervisor = 'one' } }, sup('s') }" \
    "script = 'main.lua'"
  up "started x"
  sed -i 's/{ label }/{ label .. 2 }/' "$work/behaviors/one.lua"
  reload
  sed -i 's/label .. 2/label .. 3/' "$work/behaviors/one.lua"
  sed -i "s/sup('s')/sup('s', step 'bad')/" "$work/cluster.lua"
  reload 1
  history_is "started x stopped x started x2 stopped x2 started x3 stopped x3 started x2"
}

the_functions_of_a_spec_outlive_the_reload() {
  begin
  write behaviors/jobs.lua <<'LUA'
local dozor = require "dozor"
local function run()
  print "started f1 on a."
  return dozor.spawn(function() dozor.receive() end)
end
return { name = "jobs", node_selector = function(nodes) return nodes[1].id end, children = { { id = "f", start = run } } }
LUA
  config "supervisors = { 'jobs' }"
  up "started f1"
  reloads_nothing
  sed -i s/f1/f2/ "$work/behaviors/jobs.lua"
  reload
  reloads_nothing
  run 0 "$dozor" restart jobs/f
  history_is "started f1 started f2 started f2"
}

# refuses TEXT: the reload changes nothing, and one of its outputs has the text.
refuses() {
  reload 2
  says out "$1" || expect err "$1"
}

errors_and_settings_of_running_nodes_change_nothing() {
  local more="supervisors = { sup('s', step 's', step 't') }" secret
  secret=$(printf 'hidden%.0s' {1..6})
  begin
  config "supervisors = { sup('s', step 's') }" "" ""
  up "started s"

  config "supervisors = { sup('s', { id = 's', behavior = 'step', restrat = 'transient' }) }" "" ""
  refuses "cluster.lua: supervisors[1]"
  expect err "restrat"
  config "supervisors = { sup('s', step 's'), sup('t', { id = 't', behavior = 'stepp' }) }" "" ""
  refuses "no behaviour 'stepp'"
  config "$more, x = require('ffi').cdef 'void _exit(int);' or require('ffi').C._exit(0)" "" ""
  refuses "cluster.lua has exited without returning a value"
  config "$more," "," ""
  refuses "cluster.lua:4:"
  config "supervisors = { sup('s', step 's') }" "" ""
  mv "$work/behaviors/step.lua" "$work/step.deleted"
  refuses "no behaviour 'step'"
  mv "$work/step.deleted" "$work/behaviors/step.lua"

  config "$more, host = { workers = 3 }, cluster = { secret = '$secret' }" "" "attributes = { role = 'edge' }"
  refuses "! host.workers"
  expect out "! b.attributes.role"
  expect out "! cluster.secret"
  ! says out hidden || fail "the plan shows the secret"
  config "$more" "" ""
  sed -i "s/:$((port + 1))/:$((port + 2))/" "$work/cluster.lua"
  refuses "! b.id"
  config "$more" "" ""
  sed -i 's/^local a, b, c/local b, a, c/' "$work/cluster.lua"
  refuses "! nodes[1]"
  history_is "started s"
}

the_plan_shows_both_halves_of_a_replaced_supervisor() {
  begin
  config "" "supervisors = { sup('s', step 's') }" ""
  up "started s"
  config "" "" "supervisors = { sup('s', step 's') }"
  reload 0 --dry-run
  expect out "+ s/s"
  expect out "- s/s"
}

a_failed_addition_is_undone_and_nothing_is_removed() {
  local label
  begin
  config "supervisors = { sup('s', step('s', 'x')), sup('old', step 'old') }"
  up "started old"
  for label in bad brief; do
    config "shared_supervisors = { sup('sh', step 'sh') }, supervisors = { sup('s', step('s2', 'x')), sup('new', step '$label') }"
    reload 1
    run 0 "$dozor" tree
    ! grep -qE '^(new|sh) ' "$work/out.log" || fail "an added supervisor remains"
    await_healthy
  done
  ! says up "stopped old" || fail "a supervisor was removed"

  config "supervisors = { sup('s', step('s', 'x')), sup('old', step 'old') }"
  reloads_nothing
}

shared_supervisors_are_added_changed_and_removed() {
  local tree="name = 'tree', strategy = 'rest_for_one', node_selector = { node = 'b' }"
  begin
  config "" "" ""
  up
  wait_until eval "is_healthy && says status '2 of 2'" || fail "the nodes have not met"
  config "shared_supervisors = { { $tree, children = { step 't' } }, sup('each', step('e', 'x')) }" "" ""
  reload
  history_is "started t started e"
  config "shared_supervisors = { { $tree, children = { step 't', step 'u' } }, sup('each', step('f', 'x')) }" "" ""
  reload
  reloads_nothing
  config "" "" ""
  reload
  history_is "started t started e started u stopped e started f stopped f stopped u stopped t"
  await_healthy
  reloads_nothing
}

a_stopped_supervisor_stays_stopped_and_starts_with_its_new_spec() {
  begin
  config "supervisors = { sup('s', step('s', 'x')), { 'one', 'o' }, sup('gone', step 'g') }"
  up "started g"
  run 0 "$dozor" tree
  local unnamed
  unnamed=$(grep -o '^sup_[^ ]*' "$work/out.log")
  for path in s "$unnamed" gone; do run 0 "$dozor" stop "$path"; done

  config "supervisors = { sup('s', step('s2', 'x')), { 'one', 'o2' } }"
  reload
  expect out "dozor start s"
  for path in s "$unnamed"; do run 0 "$dozor" start "$path"; done
  config "supervisors = { sup('s', step('s2', 'x')), { 'one', 'o3' } }"
  reload
  history_is "started s started o started g stopped s stopped o stopped g started s2 started o2 stopped o2 started o3"
  await_healthy
}

a_reload_waits_for_the_start_of_the_supervisors() {
  begin
  write behaviors/slow.lua <<<'return { init = function() print "has begun" require("dozor").sleep(1000) return {} end }'
  config "supervisors = { sup('s', { id = 'slow', behavior = 'slow' }), sup('t', step 't') }"
  start up "$dozor" up "$work/cluster.lua"
  await up "has begun"
  sed -i "s/step 't'/step 'u'/" "$work/cluster.lua"
  reload
  history_is "started t stopped t started u"
}

# b has taken the new file of a spec, and has added one supervisor, when the reload's own node is killed.
a_reload_that_was_cut_short_is_finished() {
  local first
  begin
  write behaviors/gate.lua <<LUA
return { init = function()
  print "at the gate"
  while not io.open "$work/gate.log" do require("dozor").sleep(10) end
  return {}
end }
LUA
  config "" "" "supervisors = { { 'one', 'o' } }"
  start a "$dozor" up --node a "$work/cluster.lua"
  first=$started
  start up "$dozor" up --node b "$work/cluster.lua"
  await up "started o"
  await_healthy

  sed -i 's/{ label }/{ label .. 2 }/' "$work/behaviors/one.lua"
  config "" "" "supervisors = { sup(nil, step 'new', { id = 'gate', behavior = 'gate' }), { 'one', 'o' } }"
  start client "$dozor" reload --node a
  await up "at the gate"
  kill -9 "$first"
  await up "node lost"
  touch "$work/gate.log"
  wait_until "$dozor" reload --node b >"$work/out.log" 2>&1 || fail "the second reload has failed"
  history_is "started o started new stopped o started o2"
}

pinned() { echo "{ name = 'p', node_selector = { node = '$1' }, children = { step('$2', 'x') } }"; }

# Starts only a, whose second supervisor waits for b.
start_waiting() {
  begin
  config "supervisors = { sup('first', step 'first'), $(pinned b p), sup('later', step 'later') }" "" ""
  start up "$dozor" up --node a "$work/cluster.lua"
  await up "started first"
  reloads_nothing
}

a_supervisor_that_waits_for_a_node_starts_with_its_new_spec() {
  start_waiting
  config "supervisors = { sup('first', step 'first'), $(pinned b p2), sup('new', step 'new') }" "" ""
  reload
  history_is "started first"
  start b "$dozor" up --node b "$work/cluster.lua"
  await b "started p2"
  await_healthy
  history_is "started first started new"
}

a_supervisor_that_no_longer_waits_is_started_by_the_reload() {
  start_waiting
  config "supervisors = { sup('first', step 'first'), $(pinned a p), sup('later', step 'later') }"
  reload
  history_is "started first started p started later"
  await_healthy
}

nodes_are_added_to_the_list_and_removed_from_it() {
  begin
  config "supervisors = { sup('s', step 's') }"
  start up "$dozor" up --node a "$work/cluster.lua"
  await up "started s"
  await_healthy

  config "supervisors = { sup('s', step 's'), $(pinned b p) }" "" "supervisors = { { 'one', 'own' } }"
  reload
  expect out "will be pending"
  expect out ": 1 child pending"
  run 1 "$dozor" status
  expect out "1 of 2 nodes"
  start b "$dozor" up --node b "$work/cluster.lua"
  await b "started p"
  await_healthy
  reloads_nothing

  config "supervisors = { sup('s', step 's') }"
  reload
  ! says b "stopped own" || fail "the removed node has stopped its own supervisor"
  kill -9 "$started"
  wait_until eval "is_healthy && says status '1 of 1 node'" || fail "the removed node is missed"
}

a_script_keeps_its_specs_but_its_children_get_new_code() {
  begin
  write behaviors/own.lua <<<'return { init = function() print "started v1 on a." return {} end }'
  write behaviors/tree.lua <<<'return { name = "tree", children = { { id = "x", behavior = "own" } } }'
  write main.lua <<<'require("dozor").supervisor.start "tree"'
  start up "$dozor" run "$work/main.lua"
  await up "started v1"
  await_healthy
  sed -i s/v1/v2/ "$work/behaviors/own.lua"
  sed -i 's/"own" }/"own" }, { id = "y", behavior = "own" }/' "$work/behaviors/tree.lua"
  reload
  expect out "is not applied"
  history_is "started v1 started v2"
}

a_removed_file_is_refused_while_something_uses_it() {
  begin
  local name
  for name in clerk idle own; do cp "$work/behaviors/step.lua" "$work/behaviors/$name.lua"; done
  write behaviors/desks.lua <<<'return function() return { name = "desks", child_template = { behavior = "idle" } } end'
  write main.lua <<<'require("dozor").supervisor.start { name = "own", children = { { id = "o", behavior = "own", args = { "o" } } } }'
  config "supervisors = { sup('s', { id = 'c', behavior = 'clerk', args = { 'c' } }) }" "script = 'main.lua'"
  up "started c" "started o"

  mv "$work/behaviors/own.lua" "$work"
  refuses "own/o still uses behaviors/own.lua, which has been removed"
  mv "$work/own.lua" "$work/behaviors"
  rm "$work/behaviors/clerk.lua"
  refuses "clerk"
  config "supervisors = { sup('s', step 'c') }" "script = 'main.lua'"
  reload
  reloads_nothing

  # A template without children, in a spec that has not changed.
  kill "$started" && wait "$started"
  config "shared_supervisors = { 'desks' }, supervisors = { sup('s', step 'c') }"
  up "started c"
  rm "$work/behaviors/idle.lua"
  refuses "no behaviour 'idle'"
  config ""
  reload
}

a_shared_supervisor_changes_its_kind_by_two_reloads() {
  local tree="shared_supervisors = { { name = 'sh', strategy = 'rest_for_one', children = { step 'x' } } }"
  begin
  config "shared_supervisors = { sup('sh', step 'x') }"
  up "started x"
  config "$tree"
  refuses "supervisor sh cannot change from children that fail over one by one (one_for_one) to a tree"
  expect err "remove it from the config, reload, add it back"
  config ""
  reload
  config "$tree"
  reload
  history_is "started x stopped x started x"
}

the_plan_names_a_changed_behaviour_that_no_child_runs() {
  begin
  write behaviors/handler.lua <<<'return { init = function() return {} end, handle_call = function() end }'
  config "supervisors = { sup('s', step 's', { id = 'web', behavior = 'tcp_server', args = { { host = '127.0.0.1', port = $((port + 2)), behavior = 'handler' } } }) }"
  up "started s"
  sed -i '$a -- a newer version' "$work"/behaviors/{handler,step}.lua
  reload
  expect out "note: the reload starts no process of handler, so it cannot try its init"
  ! says out "starts no process of step" || fail "a behaviour that restarts has the note"
}

a_pool_restarts_for_the_code_of_its_members() {
  begin
  write behaviors/member.lua <<<'return { init = function() return {} end, handle_call = function() return "v1" end }'
  write main.lua <<'LUA'
local pool = { id = "pool", behavior = "pool", args = { { behavior = "member", size = 2 } } }
require("dozor").supervisor.start { name = "s", children = { pool, { id = "s", behavior = "step", args = { "s" } } } }
LUA
  config "" "script = 'main.lua'"
  up "started s"
  sed -i s/v1/v2/ "$work/behaviors/member.lua"
  reload
  grep -q '^~ s/pool *behaviors/member.lua has changed; restarts$' "$work/out.log" || fail "the plan lacks the pool"
  ! says out "starts no process" || fail "the plan says that no member is started"
  run 0 "$dozor" call s/pool 0 && expect out v2

  sed -i 's/v2/v3/; s/return {} end/error "no connection" end/' "$work/behaviors/member.lua"
  reload 1
  expect err "s/pool failed to start" && expect err "no connection" && expect err "the reload was undone"
  run 0 "$dozor" call s/pool 0 && expect out v2

  rm "$work/behaviors/member.lua"
  refuses "s/pool still uses behaviors/member.lua, which has been removed"
  history_is "started s"
}

the_plan_shows_added_and_removed_nodes() {
  local c
  begin
  c="c@127.0.0.1:$((port + 2))"
  config "" "" ""
  up
  wait_until eval "is_healthy && says status '2 of 2'" || fail "the nodes have not met"
  config "" "" "host = { workers = 3 }"
  sed -i "s/:$((port + 1))/:$((port + 3))/" "$work/cluster.lua"
  refuses "! b.host.workers"
  ! grep -v '^! b\.' "$work/out.log" || fail "a new port is more than an obstacle"

  config "" "" "" "{ id = c }"
  reload 0 --dry-run --json
  for field in '"outcome":"planned"' '"action":"add"' '"down":[]'; do expect out "$field"; done
  reload
  expect out "+ $c"
  config "" "" ""
  reload
  expect out "- $c"
  ! grep -E "is down|nothing has changed" "$work/out.log" || fail "the plan contradicts itself"
  reloads_nothing
}

a_refusal_is_short_and_says_what_to_run() {
  begin
  config "supervisors = { sup('s', step 's') }"
  up "started s"
  for word in cluster.lua lib.fees; do
    reload 2 "$word"
    expect err "usage: dozor reload"
  done
  cp "$work/behaviors/step.lua" "$work/step.good"
  sed -i '1i require "lib.fess"' "$work/behaviors/step.lua"
  reload 2
  mv "$work/step.good" "$work/behaviors/step.lua"
  grep -q "step.lua:1: module 'lib.fess' not found$" "$work/err.log" || fail "the error lists the search paths"
}

the_error_of_a_shared_update_names_no_internal_process() {
  begin
  write main.lua <<'LUA'
local dozor = require "dozor"
local function spec(label) return { name = "sh", children = { { id = "x", behavior = "step", args = { label } } } } end
dozor.supervisor.start_shared(spec "x")
print("result:", pcall(dozor.supervisor.update, "sh", spec "bad"))
dozor.shutdown()
LUA
  run 0 "$dozor" run --log-level off "$work/main.lua"
  expect out child_start_failed
  ! says out '$coordinator' || fail "the error names the coordinator"
}

run_tests entries_are_matched_by_name_then_by_spec_then_by_position \
  the_config_is_evaluated_in_the_environment_and_directory_of_the_start \
  a_generated_value_is_a_change a_generated_secret_is_refused_with_advice \
  the_config_is_evaluated_once_and_its_pairs_is_sorted \
  a_spec_is_evaluated_again_only_if_its_code_or_its_arguments_have_changed \
  a_named_nested_spec_changes_in_place_on_its_node \
  a_named_spec_under_a_template_restarts_and_is_undone \
  the_functions_of_a_spec_outlive_the_reload \
  errors_and_settings_of_running_nodes_change_nothing \
  a_misspelt_option_of_a_server_changes_nothing \
  invalid_args_of_a_child_that_is_not_started_do_not_prevent_a_reload \
  the_plan_shows_both_halves_of_a_replaced_supervisor \
  a_failed_addition_is_undone_and_nothing_is_removed \
  shared_supervisors_are_added_changed_and_removed \
  a_stopped_supervisor_stays_stopped_and_starts_with_its_new_spec \
  a_reload_waits_for_the_start_of_the_supervisors \
  a_reload_that_was_cut_short_is_finished \
  a_supervisor_that_waits_for_a_node_starts_with_its_new_spec \
  a_supervisor_that_no_longer_waits_is_started_by_the_reload \
  nodes_are_added_to_the_list_and_removed_from_it \
  a_script_keeps_its_specs_but_its_children_get_new_code \
  a_removed_file_is_refused_while_something_uses_it \
  a_shared_supervisor_changes_its_kind_by_two_reloads \
  the_plan_names_a_changed_behaviour_that_no_child_runs \
  a_pool_restarts_for_the_code_of_its_members \
  the_plan_shows_added_and_removed_nodes \
  a_refusal_is_short_and_says_what_to_run \
  the_error_of_a_shared_update_names_no_internal_process
