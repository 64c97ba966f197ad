#!/usr/bin/env bash
# upgrade.sh DOZOR - `dozor sim --upgrade`: a clean deployment passes, and each kind of incompatibility is reported.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
mkdir "$work/new" && cd "$work/new" || exit 1

# version DIR [BEHAVIOUR [SCRIPT]]: writes a service, with Lua code that changes its behaviour and its script. By default each call
# goes to a new order on the caller's own node.
version() {
  write "$1/behaviors/order.lua" <<LUA
local dozor = require "dozor"
local M = { durable = { "count" } }
function M.init() return { count = 0 } end
function M.handle_call(msg, order)
  if msg ~= "add" and msg ~= M.accepts then return end
  order.count = order.count + 1
  if M.remind_ms then dozor.set_alarm("remind", M.remind_ms) end
  if M.work_ms then dozor.sleep(M.work_ms) end
  return order.count
end
${2:-}
return M
LUA
  write "$1/main.lua" <<LUA
local dozor = require "dozor"
local name, id, message, timeout_ms, pause_ms = "orders", nil, "add", nil, 500
${3:-}
dozor.supervisor.start_shared { name = name, child_template = { behavior = "order" }, idle_timeout_ms = 100, node_selector = "local_first" }
while dozor.sim.phase() == "storm" do
  pcall(dozor.call, dozor.address(name, id or "o" .. dozor.unique_id()), message, timeout_ms)
  dozor.sleep(pause_ms)
end
LUA
}

upgrade() { run "$1" "$dozor" sim --upgrade ../old --nodes 2 --time-ms 10000 --calm-ms 20000 "${@:2}" main.lua; }

a_compatible_version_passes_under_faults_and_replays_exactly() {
  version old "function M.handle_info() end" 'id = "17"'
  version new 'M.durable[2], M.remind_ms = "note", 3000 function M.handle_info() end' 'id = "17"'
  upgrade 0 --runs 6
  upgrade 0 --seed 2 --replay --trace
  expect out "upgrade: h1 gets the new code"
  expect out "rollback: h1 gets the old code"
}

a_call_that_the_old_code_does_not_handle_is_reported_despite_faults() {
  version old "" 'id = "17"'
  version new 'M.accepts = "double"' 'id, message = "17", "double"'
  upgrade 1 --seed 1 --faults cut
  expect out "(new code, during the upgrade): a call fails: orders/17: "
  expect out "unhandled_call"
  expect out "replay: dozor sim --seed 1 --trace --upgrade ../old --nodes 2"
}

a_timeout_is_reported_unless_a_fault_explains_it() {
  version old
  version new "M.work_ms = 3000" "timeout_ms = 2000"
  upgrade 1 --seed 1 --faults none
  expect out "a call fails: orders/o"
  expect out "no reply within 2000 ms"
  upgrade 0 --seed 1 --faults stall
}

an_alarm_that_the_old_code_cannot_handle_is_reported() {
  version old
  version new "M.remind_ms = 86400000 function M.handle_info() end"
  upgrade 1 --seed 1 --faults none
  expect out "(old code, after the rollback): an alarm is lost: orders/o"
  expect out "the behaviour 'order' has no handle_info"
  version old "function M.handle_info() end"
  version new "M.remind_ms = 86400000 function M.handle_info() end" 'name = "carts"'
  upgrade 1 --seed 1 --faults none
  expect out "an alarm is lost: carts/o"
}

a_child_that_only_the_new_spec_lists_is_reported_only_if_it_has_an_alarm() {
  local jobs='dozor.supervisor.start_shared { name = "jobs", children = { { id = "a", behavior = "order" }, NEW } }'
  local new="${jobs/NEW/'{ id = "new", behavior = "order" }'} name, id = 'jobs', 'new'"
  version old "function M.handle_info() end" "${jobs/NEW/}"
  version new "function M.handle_info() end" "$new"
  upgrade 0 --seed 1 --faults none
  version new "M.remind_ms = 86400000 function M.handle_info() end" "$new"
  upgrade 1 --seed 1 --faults none
  expect out "an alarm is lost: jobs/new: no supervisor has this child"
}

a_crash_of_the_new_code_is_reported_with_its_child() {
  version old "" 'id = "17"'
  version new "function M.restored(order) order.count = order.total + 1 end" 'id = "17"'
  upgrade 1 --seed 1 --faults none
  expect out "(new code, during the upgrade): unexpected crash"
  expect out "child=orders/17"
}

a_sleeping_record_that_the_old_code_cannot_read_is_reported() {
  version old
  version new "M.version = 2" "pause_ms = 60000"
  upgrade 1 --seed 1 --faults none
  expect out "(old code, after the rollback): a record cannot be read: "
  expect out "orders/o"
  expect out "was saved by version 2"
}

a_new_version_is_rehearsed_without_the_rollback() {
  version old "" 'id = "17"'
  version new "M.version = 2" 'id = "17"'
  upgrade 0 --no-rollback --runs 4
  version old "M.version = 3" "pause_ms = 60000"
  version new "M.version = 2" "pause_ms = 60000"
  upgrade 1 --no-rollback --seed 1 --faults none
  expect out "(new code, after the upgrade): a record cannot be read: "
  run 2 "$dozor" sim --no-rollback --nodes 2 main.lua
  expect err "--no-rollback requires --upgrade"
}

# workflow_version DIR VERSION STEP: writes a service whose workflows wait for a while, and send each note exactly once.
workflow_version() {
  write "$1/behaviors/order.lua" <<LUA
local dozor = require "dozor"
return dozor.workflow { version = $2, run = function(flow, order)
  local notes = dozor.address("notes", "all")
  $3
  flow.call("hold", notes, "held")
  flow.sleep("pause", 3000)
  flow.enqueue("confirm", notes, "confirmed")
  order.version = flow.version
end }
LUA
  write "$1/behaviors/notes.lua" <<'LUA'
local function note(name, counts) counts[name] = counts[name] + 1 end
return { durable = true, init = function() return { checked = 0, held = 0, confirmed = 0 } end,
  handle_cast = note, handle_call = function(name, counts) return true, note(name, counts) end }
LUA
  write "$1/main.lua" <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "order" }, idle_timeout_ms = 100 }
dozor.supervisor.start_shared { name = "notes", child_template = { behavior = "notes" } }
dozor.sim.check("every workflow has taken the steps of its version once", function()
  local counts, all = dozor.query("notes")[1].state, dozor.count "orders"
  local old, new = dozor.count("orders", { { "version", "=", 1 } }), dozor.count("orders", { { "version", "=", 2 } })
  local is_exact = old + new == all and counts.held == all and counts.confirmed == all and counts.checked == new
  return is_exact and old > 0 and new > 0, ("%d old, %d new, %s"):format(old, new, dozor.json.encode(counts))
end)
while dozor.sim.phase() == "storm" do
  dozor.spawn(function() pcall(dozor.call, dozor.address("orders", dozor.unique_id()), { start = {} }, { retry = true }) end)
  dozor.sleep(200)
end
LUA
}

a_workflow_with_a_new_step_needs_a_new_version() {
  workflow_version old 1 ""
  workflow_version new 2 'if flow.version >= 2 then flow.call("check", notes, "checked") end'
  upgrade 0 --no-rollback --runs 4 --time-ms 20000 --calm-ms 60000
  workflow_version new 2 'flow.call("check", notes, "checked")'
  upgrade 1 --no-rollback --seed 1 --faults none
  expect out "history_mismatch"
}

each_version_uses_its_own_config_and_modules() {
  for dir in old new; do
    version "$dir" "" 'print("running " .. require "release" .. " with " .. arg[1])'
    write "$dir/release.lua" <<<"return '$dir module'"
    write "$dir/cluster.lua" <<<"return { nodes = { { id = 'a@127.0.0.1:1', script = 'main.lua', args = { '$dir args' } } } }"
  done
  run 0 "$dozor" sim --upgrade ../old --seed 1 --trace --faults none --time-ms 3000 --calm-ms 1000 cluster.lua
  [ "$(grep -o 'running .* args' "$work/out.log" | cut -d' ' -f2,5 | xargs)" = "old old new new old old" ] || fail "wrong versions"
  sed -i s/a@/b@/ ../old/cluster.lua
  run 1 "$dozor" sim --upgrade ../old cluster.lua
  expect err "../old/cluster.lua must have the same node ids"
}

a_bad_old_directory_is_rejected() {
  version new
  run 2 "$dozor" sim --upgrade ../nowhere --nodes 2 main.lua
  expect err "../nowhere is not a directory"
  run 1 "$dozor" sim --upgrade behaviors --nodes 2 main.lua
  expect err "behaviors/main.lua: No such file or directory; both versions need this file"
  run 2 "$dozor" sim --upgrade ../new --nodes 2 main.lua
  expect err "is the new version's own file"
  run 2 "$dozor" sim --upgrade behaviors --nodes 2 "$work/new/main.lua"
  expect err "must be a relative path"
}

run_tests \
  a_compatible_version_passes_under_faults_and_replays_exactly \
  a_call_that_the_old_code_does_not_handle_is_reported_despite_faults \
  a_timeout_is_reported_unless_a_fault_explains_it \
  an_alarm_that_the_old_code_cannot_handle_is_reported \
  a_child_that_only_the_new_spec_lists_is_reported_only_if_it_has_an_alarm \
  a_crash_of_the_new_code_is_reported_with_its_child \
  a_sleeping_record_that_the_old_code_cannot_read_is_reported \
  a_new_version_is_rehearsed_without_the_rollback \
  a_workflow_with_a_new_step_needs_a_new_version \
  each_version_uses_its_own_config_and_modules \
  a_bad_old_directory_is_rejected
