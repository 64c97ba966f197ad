#!/usr/bin/env bash
# operate_queue.sh DOZOR - `dozor queue`, what other commands report about durable messages, and `dozor state ls --where`
# and `upgrade`.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/queue_lib.sh"
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)"

# A node has version 2 if the file new-NODE exists when it loads the behaviour.
write behaviors/meter.lua <<LUA
local dozor = require "dozor"
local function exists(name) return os.rename("$work/" .. name, "$work/" .. name) end
local M = { durable = { "kwh", "wh" }, version = exists("new-" .. dozor.node():sub(1, 1)) and 2 or 1 }
function M.init() return {} end
function M.upgrade(saved)
  assert(saved.kwh ~= 13 or not exists "broken-upgrade", "an unlucky reading")
  return { wh = saved.kwh * 1000 }
end
function M.handle_call(kwh, meter)
  meter.kwh = kwh
  return true
end
return M
LUA

start_cluster() {
  port=$(free_port 4)
  write cluster.lua <<LUA
return {
  host = { store = "store-$port", metrics = "127.0.0.1:$((port + 2))", log_level = "off" },
  nodes = { { id = "a@127.0.0.1:$port" }, { id = "b@127.0.0.1:$((port + 1))" } },
  shared_supervisors = { { name = "boxes", child_template = { behavior = "box" } }, $1 },
}
LUA
  start up "$dozor" up "$work/cluster.lua"
  sees "shared by a, b" why boxes
  both_have_leases() { [ "$("$dozor" nodes | grep -c " valid$")" = 2 ]; }
  wait_until 20 both_have_leases || fail "a node has no lease"
}

place() { tells "running on $2" why "$1" || tells "running on $2" move "$1" "$2" || fail "$1 does not move to $2"; }
send() { run 0 "$dozor" call "boxes/$1" "{ to = '$2', send = { $3 } }"; }
metrics_of() { curl -s "http://127.0.0.1:$((port + $1))/metrics" >"$work/out.log"; }

failing_messages_are_reported_and_managed_through_another_node() {
  start_cluster ""
  touch "$work/broken-card"
  run 0 "$dozor" queue ls
  prints "no messages are waiting"
  for command in why history "state show"; do
    run 2 "$dozor" $command box/bob
    expect err "did you mean 'boxes'?"
  done
  run 2 "$dozor" why b
  expect err "b is a node; see dozor nodes"
  gets bob "{}"
  place boxes/bob b
  send ann bob '{ n = 1, bad = "card", note = "\27]0;x\7\255" }, { n = 2 }'
  send ann cid '{ n = 3, bad = "card" }'
  sees "blocked" queue ls boxes/bob --node a
  sees "refused" queue ls boxes/cid
  run 0 "$dozor" queue ls boxes --json
  json_is 'j.count == 3 and j.failing == 2 and not j.is_partial and j.messages[3].status == "blocked"'
  run 0 "$dozor" queue ls boxes/bo
  prints "no messages are waiting for boxes/bo"
  sees "degraded  message_retrying" status
  run 1 "$dozor" status
  grep -q "boxes/bob  *a message has failed .*refused %s.* again  *dozor queue ls boxes/bob" "$work/out.log" || fail "no cause"
  sees "2 durable messages are waiting, 1 failing" why boxes/bob
  expect out "refused"
  reports_failures() { metrics_of 2 && grep -q '^dozor_queue_failing_messages{.*} 2$' "$work/out.log"; }
  wait_until 20 reports_failures || fail "the failures are not reported"
  grep -q '^dozor_queue_messages{.*} 3$' "$work/out.log" || fail "the first node does not report the depth"
  grep -q '^dozor_queue_oldest_age_seconds{.*} [0-9]*\.[0-9]' "$work/out.log" || fail "the age is not reported"
  leaves_it_to_the_first() { metrics_of 3 && says out dozor_uptime && ! says out dozor_queue_; }
  wait_until 20 leaves_it_to_the_first || fail "the second node reports the shared store too"
  lua 'require("dozor.dashboard.server").now().queue.count'
  prints 3

  local id
  id="$(first_id boxes/bob)"
  run 0 "$dozor" queue show boxes/bob "$id"
  expect out "message $id from boxes/ann to boxes/bob"
  expect out 'body: { bad = "card", n = 1, note = "\27]0;x\7\xff" }'
  grep -q $'\e' "$work/out.log" && fail "a control character reaches the terminal"
  run 2 "$dozor" queue discard boxes/cid "$id"
  run 2 "$dozor" queue discard boxes/bob
  run 0 "$dozor" queue discard boxes/bob "$id" --node a --json
  json_is "j.id == '$id' and j.body.n == 1 and j.sender == 'boxes/ann'"
  gets bob "{ 2 }"
  sees "queue discard boxes/bob $id" events

  run 0 "$dozor" stop boxes/cid
  expect out "1 durable message is waiting for boxes/cid; see dozor queue ls boxes/cid"
  run 0 "$dozor" call boxes/dan '{ set = { cents = 1 } }'
  run 0 "$dozor" stop boxes/dan
  send ann dan '{ n = 4, bad = "card" }, { n = 5 }'
  sees "boxes/dan is stopped" status
  run 0 "$dozor" state mv boxes/dan boxes/eve
  expect out "2 durable messages are waiting for boxes/dan"
  run 0 "$dozor" queue discard boxes/dan "$(first_id boxes/dan)"
  expect out "discarded message"
  run 0 "$dozor" queue show boxes/dan --json
  json_is 'j.body.n == 5'
  run 0 "$dozor" state forget boxes/dan
  expect out "1 durable message is waiting for boxes/dan"
  gets dan "{ 5 }"
  run 0 "$dozor" call boxes/fay '{ alarm_ms = 3600000 }'
  run 0 "$dozor" stop boxes/fay
  send ann fay '{ n = 6 }'
  run 2 "$dozor" state mv boxes/fay boxes/gus
  expect err "1 durable message is waiting for boxes/fay, and its alarms would fire without them"
  run 0 "$dozor" start boxes/fay
  gets fay "{ 6 }"
  rm "$work/broken-card"
  run 0 "$dozor" start boxes/cid
  gets cid "{ 3 }"
  "$dozor" dismiss boxes work_failing &>/dev/null # if there were five failures, they count for two minutes
  sees healthy status
}

# Sets the next attempt of every failed message to the far future, so that only `queue retry` can deliver it.
postpone() { sql "UPDATE dozor_message SET retry_at = 9e12 WHERE retry_at IS NOT NULL"; }
write sql.lua <<'LUA'
local sqlite = require "dozor.store.sqlite.engine"
local db, ffi = sqlite.open { path = arg[1] }, require "ffi"
ffi.cdef "int sqlite3_exec(void *, const char *, void *, void *, char **);"
local function print_row(_, count, values)
  print(ffi.string(ffi.cast("char **", values)[count - 1]))
  return 0
end
local callback = ffi.cast("int (*)(void *, int, void *, void *)", print_row)
assert(ffi.load("libsqlite3.so.0").sqlite3_exec(db.db, arg[2], callback, nil, nil) == 0)
db:close()
LUA
sql() { run 0 "$dozor" run --store memory "$work/sql.lua" "$work/alone/boxes.db" "$1"; }

a_host_with_its_own_store_retries_messages_and_reports_unknown_receivers() {
  start host "$dozor" run --log-level off --store "$work/alone" "$work/boxes.lua"
  wait_until 20 says host ready || fail "the host does not start"
  touch "$work/broken-card"
  run 0 "$dozor" call boxes/a%2Fb '{ set = { cents = 1 } }'
  send ann a/b '{ n = 1, bad = "card" }'
  send ann cid '{ n = 2, bad = "card" }'
  sees '"failing":2' queue ls --json
  run 0 "$dozor" restart --fresh boxes/a%2Fb
  expect out "1 durable message is waiting for boxes/a%2Fb"
  are_postponed() { postpone && [ "$("$dozor" queue ls | grep -c "failing.* days ")" = 2 ]; }
  wait_until 20 are_postponed || fail "the messages are not postponed"
  rm "$work/broken-card"
  run 0 "$dozor" queue retry boxes
  gets a%2Fb "{ 1 }"
  gets cid "{ 2 }"
  sees "queue retry boxes" events
  run 0 "$dozor" queue retry boxes/cid
  prints "boxes/cid has no failed messages"
  run 0 "$dozor" queue retry cid
  prints "the supervisor cid has no failed messages"

  lua 'dozor.enqueue(dozor.address("boxs", "x"), 1)'
  sees "unknown receiver" status
  run 1 "$dozor" status
  expect out "boxs/x"
  for command in "state forget" why; do
    run 2 "$dozor" $command boxs/x
    expect err "1 durable message is waiting for it; see dozor queue ls boxs/x"
  done
  run 0 "$dozor" queue discard boxs/x "$(first_id boxs)"
  expect_healthy

  has_index() { sql "SELECT name FROM sqlite_master" && says out dozor_index_; }
  wait_until 20 has_index || fail "the index is not built"
  sql "EXPLAIN QUERY PLAN $(query_sql sqlite dozor)"
  expect out "USING INDEX dozor_index_"
}

a_host_without_a_store_does_not_get_one() {
  write none/main.lua <<<'io.stderr:write "ready\n" require("dozor").sleep "infinity"'
  start host "$dozor" run "$work/none/main.lua"
  wait_until 20 says host ready || fail "the host does not start"
  expect_healthy
  run 0 "$dozor" queue ls
  run 0 "$dozor" queue retry boxes
  run 2 "$dozor" queue show boxes/ann
  run 0 "$dozor" state ls boxes --where a=1
  lua 'assert(not require("dozor.telemetry.metrics").text("a"):find "dozor_queue")'
  [ ! -e "$work/none/dozor-state" ] || fail "a store was created"
  source "$root/packaging/completion.bash"
  COMP_WORDS=("$dozor" queue "") COMP_CWORD=2
  _dozor
  [ "${COMPREPLY[*]}" = "ls show retry discard" ] || fail "the completion offers: ${COMPREPLY[*]}"
}

matches() { # matches IDS CONDITION...
  local condition options=()
  for condition in "${@:2}"; do options+=(--where "$condition"); done
  run 0 "$dozor" state ls boxes "${options[@]}"
  [ "$(sed -n 's|^boxes/\([^ ]*\) .*|\1|p' "$work/out.log" | xargs)" = "$1" ] || fail "${*:2} does not match exactly: $1"
}

states_are_listed_by_conditions_and_upgraded() {
  start_cluster '{ name = "meters", child_template = { behavior = "meter" } }'
  run 0 "$dozor" call boxes/1 '{ set = { status = "held", cents = 900, zip = "11000" } }'
  run 0 "$dozor" call boxes/2 '{ set = { status = "held", cents = 5000, zip = 11000 } }'
  run 0 "$dozor" call boxes/3 '{ set = { status = true, cents = 7000, zip = "007" } }'
  matches "1 2" status=held
  matches 2 status=held "cents >= 5000"
  matches "" "status=held and cents>=5000"
  expect err 'compares status with the text `held and cents>=5000`'
  matches 1 "cents<5e3"
  matches 2 zip=11000
  matches 1 'zip="11000"'
  matches 3 zip=007 status=true "cents>5000" "cents<=7000"
  matches "" 'status="true"'
  run 0 "$dozor" state ls boxes --where zip=007 --json
  json_is 'j.path == "boxes/3" and j.version == 1 and j.state.cents == 7000'
  for condition in status status==held status!=held "a b=1" 'zip="1' cents=1e999 ''; do
    run 2 "$dozor" state ls boxes --where "$condition"
    expect err "--where $condition: "
  done
  run 2 "$dozor" state ls boxs --where a=1
  run 2 "$dozor" state show boxes/1 --where a=1

  # The children 1 to 40 sleep, 13 cannot be upgraded, and "far" runs on the other node.
  lua 'for n = 1, 40 do dozor.call(dozor.address("meters", tostring(n)), n) dozor.supervisor.terminate_child("meters", tostring(n)) end'
  run 0 "$dozor" call meters/far 50
  run 0 "$dozor" stop meters/7
  run 0 "$dozor" state upgrade meters
  prints "upgraded 0 of 41 records
no older record remains"
  touch "$work/new-a" "$work/broken-upgrade"
  echo "-- a" >>"$work/behaviors/meter.lua"
  run 0 "$dozor" reload
  place meters/far b
  run 1 "$dozor" state upgrade meters --node a
  expect out "b has version 1 of meter, not version 2"
  expect out "the child runs version 1 on b"
  run 0 "$dozor" shell --node a <<<'dozor.supervisor.ensure_child("meters", "new") dozor.supervisor.restart_child("meters", "new", dozor.node())'
  run 0 "$dozor" call meters/new 1
  run 1 "$dozor" move meters/new b # b cannot read what version 2 has saved
  expect err "meters/new did not start on b"
  lua 'dozor.supervisor.forget_child("meters", "new")'
  touch "$work/new-b"
  echo "-- b" >>"$work/behaviors/meter.lua"
  run 0 "$dozor" reload
  place meters/far b
  run 1 "$dozor" state upgrade meters --node a
  grep -q "meters/13  *version 1 .*an unlucky reading" "$work/out.log" || fail "the failed upgrade is not reported"
  grep -q "meters/7  *version 1  the child is stopped" "$work/out.log" || fail "the stopped child is not reported"
  expect out "2 older records remain"
  sees "running, 39 sleeping" status
  run 0 "$dozor" state ls meters --where "wh>=40000"
  prints "path        version  state
meters/40   2        { wh = 40000 }
meters/far  2        { wh = 50000 }"
  rm "$work/broken-upgrade"
  run 0 "$dozor" start meters/7
  run 0 "$dozor" state upgrade meters --json
  json_is 'j.ok and j.upgraded == 2 and j.remaining == 0'
  run 2 "$dozor" state upgrade metres

  lua 'dozor.supervisor.start { name = "own", node_selector = "local", children = { { id = "m", behavior = "meter" } } }'
  run 0 "$dozor" call own/m 1
  sed -i 's/and 2 or 1/and 3 or 1/' "$work/behaviors/meter.lua"
  run 0 "$dozor" stop meters
  run 0 "$dozor" reload
  run 0 "$dozor" state upgrade own
  expect out "upgraded 1 of 1 record"
}

why_lists_the_steps_of_a_workflow() {
  write shop.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("order", dozor.workflow {
  run = function(flow, order)
    flow.step("hold", function() return order.card end)
    flow.step("charge", function() error("the bank is down", 0) end)
  end,
})
dozor.behaviors.register("report", {
  durable = true,
  init = function() return {}, dozor.set_alarm("nightly", { cron = "0 3 * * *", zone = "Europe/Prague" }) end,
  handle_info = function() end,
})
dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "order" } }
dozor.supervisor.start_shared { name = "jobs", children = { { id = "report", behavior = "report" } } }
dozor.call(dozor.address("orders", "17"), { start = { card = "4242-4242" } })
dozor.sleep "infinity"
LUA
  start shop env TZ=UTC "$dozor" run --store memory "$work/shop.lua"
  waits_to_retry() { tells "attempts  the bank is down" why orders/17 && says out "workflow waiting"; }
  wait_until 20 waits_to_retry || fail "the workflow does not wait after a repeated attempt"
  grep -q "hold  *step  done .* 1 attempt" "$work/out.log" || fail "the finished step is not listed"
  run 0 "$dozor" why orders/17 --json
  ! grep -q 4242-4242 "$work/out.log" || fail "the card's number is shown"
  json_is 'j.workflow.steps[2].name == "charge" and j.workflow.steps[2].attempts >= 2'
  sees ":00:00 UTC, repeats at '0 3 * * *' in Europe/Prague" why jobs/report
}

run_tests \
  why_lists_the_steps_of_a_workflow \
  failing_messages_are_reported_and_managed_through_another_node \
  a_host_with_its_own_store_retries_messages_and_reports_unknown_receivers \
  a_host_without_a_store_does_not_get_one \
  states_are_listed_by_conditions_and_upgraded
