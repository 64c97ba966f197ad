#!/usr/bin/env bash
# operate_workflows.sh DOZOR [long] - `dozor workflows`, and what other commands do with workflows. `long` adds the tests that
# wait for a timeout or need many workflows. The store is $POSTGRES if that is set.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/queue_lib.sh"

# Its step fails while the file down exists, and is then tried again only after an hour.
write behaviors/refund.lua <<LUA
local dozor = require "dozor"
return dozor.workflow {
  run = function(flow, refund)
    flow.step("pay_back", function()
      if not dozor.uv.fs_stat "$work/down" then return end
      error { message = 'status 503 \27[2J\n{"password":"hunter2"}', retry_after_ms = 3600000 }
    end, { max_attempts = refund.attempts })
  end,
}
LUA
write behaviors/rollout.lua <<'LUA'
return require("dozor").workflow {
  run = function(flow)
    flow.map("probe", { 1, 2, 3 }, function(n) assert(n ~= 2, "no route") end, { max_attempts = 1, max_failures = 1 })
    flow.children("update", "orders", { {}, {} })
  end,
}
LUA
order() { # order FILE FIRST_LINE_OF_RUN [OPTIONS]
  write "$1" <<LUA
local dozor = require "dozor"
return dozor.workflow {
  ${3:-}
  run = function(flow, order)
    $2
    flow.step("hold", function() io.stderr:write "a step has run\n" end)
    flow.wait "payment"
    return "${RESULT:-old}"
  end,
}
LUA
}
write shop.lua <<'LUA'
local dozor = require "dozor"
for _, name in ipairs { "refund", "order", "rollout" } do
  dozor.supervisor.start_shared { name = name .. "s", child_template = { behavior = name } }
end
dozor.supervisor.start_shared { name = "boxes", child_template = { behavior = "box" } }
io.stderr:write "ready\n"
dozor.sleep "infinity"
LUA

start_shop() {
  order behaviors/order.lua ""
  touch "$work/down"
  local store=(--store "$work/store-$RANDOM")
  [ -z "${POSTGRES:-}" ] || store=(--store "$POSTGRES" --store-prefix "shop$RANDOM")
  start shop "$dozor" run "${store[@]}" "$work/shop.lua"
  wait_until 20 says shop ready || fail "the shop does not start"
}
begin() { # begin SUPERVISOR PREFIX COUNT [INPUT]: starts workflows, and waits until each has come to rest
  lua "for _, op in ipairs { 'start', 'await' } do for i = 1, $3 do local r = dozor.ref('$1', '$2' .. i) r[op](r, op == 'start' and { ${4:-} } or nil) end end"
}
matches() { grep -qE -- "$1" "$work/out.log" || fail "the output does not match: $1"; }
lacks() { ! grep -qF -- "$1" "$work/out.log" || fail "the output has: $1"; }

failed_and_stuck_workflows_are_listed_and_retried() {
  start_shop
  begin refunds f 3 "attempts = 1, region = 'eu'"
  begin refunds us 1 "attempts = 1, region = 'us'"
  begin refunds s 2
  run 0 "$dozor" workflows retry refunds s1
  sees "1 stuck" workflows
  matches '^refunds +1 stuck +step pay_back: status 503 .*redacted.* since [0-9:]+ +2 waiting$'
  matches '^refunds +4 failed +step pay_back: status 503 .* since '
  matches '^orders +no workflows$'
  lacks hunter2 && lacks $'\e' && lacks boxes
  run 1 "$dozor" status
  lacks workflows_stuck # a step may fail a few times
  for _ in 3 4 5; do
    run 0 "$dozor" workflows retry refunds s1
    lua "dozor.ref('refunds', 's1'):await()"
  done
  sees "stuck after 5 failures" status
  matches 'refunds/s1 +the workflow is stuck after 5 failures: .*dozor why refunds/s1' && lacks hunter2
  matches 'workflow_steps_failing +refunds +4 workflows have failed.* dozor workflows$'
  run 0 "$dozor" why refunds/f1
  matches '^    pay_back +step +failed +[0-9:]+ .* 1 attempt +.*status 503' && lacks hunter2
  expect out "to try again now: dozor workflows retry refunds/f1"

  run 2 "$dozor" workflows retry refunds
  expect err "give an ID, --failed, --stuck, --where CONDITION or --all"
  run 2 "$dozor" workflows abort refunds --failed
  run 2 "$dozor" workflows retry refunds f1 --stuck
  run 2 "$dozor" workflows retry refunds --all --rate 0
  run 2 "$dozor" workflows retry refunds f9
  run 2 "$dozor" workflows retry boxes --all
  run 2 "$dozor" workflows retry refunds --where workflow.staus=failed
  expect err "did you mean 'status'?"

  rm "$work/down"
  run 0 "$dozor" workflows retry refunds --failed --stuck --dry-run
  expect out "would retry 5 workflows"
  local began=${EPOCHREALTIME/./}
  run 0 "$dozor" workflows retry refunds --failed --where region=eu --rate 20
  prints "retried 3 workflows"
  ((${EPOCHREALTIME/./} - began >= 100000)) || fail "the rate is exceeded"
  run 0 "$dozor" workflows retry refunds --failed --where region=eu
  prints "no workflow to retry matches"
  run 0 "$dozor" workflows retry refunds --stuck
  sees "1 waiting, 4 done" workflows
  run 0 "$dozor" workflows --json
  json_is 'j.supervisors[2].counts.failed == 1 and j.supervisors[2].causes[1].example == "refunds/us1"'
  run 0 "$dozor" events
  expect out "ran: workflows retry refunds --failed --where region=eu"
  lacks "--failed --stuck"

  begin orders o 3
  run 0 "$dozor" workflows pause orders --all
  run 0 "$dozor" workflows resume orders/o1
  run 0 "$dozor" workflows abort orders o2
  run 0 "$dozor" workflows cancel orders --where workflow.status=waiting --json
  json_is 'j.ok and j.changed == 1 and j.examples[1] == "orders/o1"'
  sees "1 paused, 1 cancelled" workflows
  matches '^orders +1 failed +an operator has aborted'
  lacks "after a fix"
  run 1 "$dozor" workflows retry orders --failed
  expect err "orders/o2: the workflow has been aborted"
}

new_code_is_replayed_before_it_is_loaded() {
  start_shop
  begin orders o 3
  begin orders big 2 "is_big = true"
  run 0 "$dozor" stop orders/o3
  write next/rules.lua <<<'return { step = "fraud" }'
  order next/behaviors/order.lua 'if order.is_big then return order.card.number end flow.step(require("rules").step, print)'
  run 1 "$dozor" workflows check "$work/next"
  expect out "replayed 5 unfinished workflows against $work/next/behaviors/order.lua"
  expect out "orders/o1 and 2 more: history_mismatch: run has reached the step 'fraud' without the saved step 'hold'"
  matches "orders/big1 and 1 more: .*order.lua:5: attempt to index field 'card'"
  write next/rules.lua <<<'return { since = 2 }'
  order next/behaviors/order.lua 'if flow.version >= require("rules").since then flow.step("fraud", print) end' "version = 2,"
  run 0 "$dozor" workflows check "$work/next"
  order next/behaviors/order.lua 'dozor.call(dozor.address("boxes", "audit"), { set = { cents = 1 } })'
  run 1 "$dozor" workflows check "$work/next" --json
  json_is 'j.failed == 5 and j.findings[1].code == "not_deterministic" and dozor.count "boxes" == 0'
  run 2 "$dozor" workflows check "$work/nowhere"
  run 0 "$dozor" call orders/o2 '{ signal = "reject" }'
  order next/behaviors/order.lua "" 'signals = { payment = true }, input = dozor.object { is_large = { type = "boolean" } },'
  run 1 "$dozor" workflows check "$work/next"
  expect out "orders/o2: history_mismatch: the signal 'reject' has been accepted, but is no longer declared"
  expect out "history_mismatch: the saved input is no longer valid"
  order next/behaviors/order.lua 'if order.is_big then order.log = print end' 'signals = { paid = true, reject = true },'
  run 1 "$dozor" workflows check "$work/next"
  expect out "orders/o1 and 2 more: unhandled_call: the workflow has no signal 'payment'"
  matches "orders/big1 and 1 more: .*state.log"

  order behaviors/order.lua 'if order.is_big then flow.step("fraud", print) end'
  run 1 "$dozor" workflows check
  run 1 "$dozor" reload
  expect err "nothing was changed; the new code would stop 2 of 5 unfinished workflows"
  [ "$(grep -c "a step has run" "$work/shop.log")" = 5 ] || fail "a check has run a step"
  run 0 "$dozor" why orders/o3
  expect out "orders/o3  stopped"
  begin orders late 1 "is_big = true"
  run 0 "$dozor" why orders/late1
  lacks fraud

  run 0 "$dozor" reload --force
  RESULT=new order behaviors/order.lua 'if order.is_big then flow.step("fraud", print) end'
  run 0 "$dozor" reload # the running code has the same mismatches
  run 0 "$dozor" call orders/o1 '{ signal = "payment" }'
  run 0 "$dozor" call orders/o1 result
  prints '"new"'
}

a_reload_applies_keep_ms_to_finished_workflows() {
  start_shop
  begin orders o 2
  run 0 "$dozor" call orders/o1 '{ signal = "payment" }'
  run 0 "$dozor" call orders/o1 result
  order behaviors/order.lua "" "keep_ms = 0,"
  run 0 "$dozor" reload
  one_is_left() { [ "$("$dozor" shell <<<'dozor.count "orders"')" = 1 ]; }
  wait_until 20 one_is_left || fail "the finished workflow is still there"
  run 0 "$dozor" state ls
  expect out orders/o2 && lacks keep_ms
}

# Such a child has usually exited before the command can monitor it.
a_reload_tells_an_immediate_exit_from_a_crash() {
  brief() { write behaviors/brief.lua <<<"local dozor = require 'dozor'
    return { init = function() dozor.send(dozor.self(), 1) end, handle_info = function() $1 end }"; }
  brief ""
  start_shop
  lua 'local children = {} for i = 1, 30 do children[i] = { id = "b" .. i, behavior = "brief", restart = "transient" } end dozor.supervisor.start { name = "briefs", children = children }'
  brief 'dozor.exit "normal"'
  run 0 "$dozor" reload
  expect out "30 children restarted"
  brief ""
  run 0 "$dozor" reload
  run 0 "$dozor" start briefs/b1
  brief 'error "a typo"'
  run 1 "$dozor" reload
  expect err "a typo"
}

why_explains_a_workflow_and_status_finds_a_lost_child() {
  start_shop
  begin rollouts r 1
  run 0 "$dozor" call rollouts/r1 '{ signal = "hurry", value = "confidential" }'
  both_wait() { [ "$("$dozor" why rollouts/r1 | grep -c '^    orders/.* waiting$')" = 2 ]; }
  wait_until 20 both_wait || fail "the children are not listed"
  run 0 "$dozor" why rollouts/r1
  matches '^    probe +map +done .* 2 of 3 done, 1 failed$' && matches '^      item 2 has failed: .*no route'
  matches '^    update +children +waiting .* 0 of 2 done, 2 running$'
  matches '1 signal is waiting: hurry at ' && lacks confidential
  local first second
  { read -r first _ && read -r second _; } < <(grep '^    orders/' "$work/out.log")
  run 0 "$dozor" state show rollouts/r1
  expect out 'step = "update"' && lacks dozor_run

  run 0 "$dozor" call "$first" '{ signal = "payment" }'
  sees "workflow done" why "$first"
  expect out "its parent: dozor why rollouts/r1"
  matches '^    hold +step +done .* 1 attempt$'
  expect_healthy
  run 0 "$dozor" stop "$second"
  sees "waits for its child $second, which has been stopped" status
  run 0 "$dozor" why rollouts/r1
  matches "$second +stopped"
  run 0 "$dozor" state forget "$second"
  sees "waits for its child $second, which has no unfinished record" status
  run 0 "$dozor" why rollouts/r1
  matches "$second +lost" && expect out "to give it up: dozor workflows abort rollouts/r1"
  run 0 "$dozor" workflows abort rollouts/r1
  run 0 "$dozor" why rollouts/r1
  expect out "1 signal was never taken: hurry"
  run 0 "$dozor" history rollouts/r1
  matches ' item probe\[2\] +failed after .* error: .*no route' && matches ' map probe +done after .* 2 of 3 done, 1 failed +trace [0-9a-f]{8}$'
  matches ' end +failed +error: an operator has aborted the workflow +1 signal never taken$'
  expect_healthy
}

# `dozor reload` lists the children in this way, while idle workflows go to sleep.
no_child_is_missed_while_others_leave() {
  write leaving.lua <<'LUA'
local dozor = require "dozor"
local specs = {}
for i = 1, 1002 do specs[i] = { id = "c" .. i, start = function() return dozor.spawn(dozor.receive, nil, { link = true }) end } end
local sup, has_left = dozor.supervisor.start { children = specs }, false
local ids = require("dozor.inspect.find").select_children(sup, function(child)
  if not has_left then dozor.supervisor.terminate_child(sup, "c1") end
  has_left = true
  return child.id
end)
print(#ids, ids[1], ids[#ids])
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --log-level off "$work/leaving.lua"
  prints $'1001\tc2\tc1002'
}

a_run_that_never_returns_ends_the_check() {
  start_shop
  begin orders o 2
  local line
  for line in 'while true do end' 'dozor.sleep "infinity"'; do
    order behaviors/order.lua "$line"
    run 1 "$dozor" reload
    expect err "orders/o1: " && expect err "the check has ended there"
  done
  sees healthy status
}

# The new code needs 6 s for the saved steps, which exceeds both the limit of a turn and that of one resumption.
a_long_replay_is_checked_and_resumed() {
  start_shop
  local pages='for _ = 1, 60 do flow.step("page", function() end)'
  order behaviors/order.lua "$pages end"
  run 0 "$dozor" reload
  begin orders o 1
  RESULT=new order behaviors/order.lua "$pages local stop = dozor.now() + 100 repeat until dozor.now() >= stop end"
  run 0 "$dozor" reload
  lua "local o = dozor.ref('orders', 'o1') o:signal 'payment' return 'result: ' .. o:result()"
  expect out "result: new"
  ! says shop "cannot continue" || fail "the replay was ended"
}

many_workflows_are_counted_checked_and_retried() {
  start_shop
  begin refunds f 1500 "attempts = 1"
  begin orders o 1100
  run 0 "$dozor" workflows
  matches '^refunds +1,500 failed +step pay_back' && matches '^orders +1,100 waiting$'
  run 0 "$dozor" workflows check
  expect out "replayed 1,100 unfinished workflows"
  rm "$work/down"
  timeout -s INT 1 "$dozor" workflows retry refunds --failed --rate 200
  run 0 "$dozor" workflows retry refunds --failed
  lacks "retried 1,500"
  sees "1,500 done" workflows
}

run_tests \
  failed_and_stuck_workflows_are_listed_and_retried \
  new_code_is_replayed_before_it_is_loaded \
  a_reload_applies_keep_ms_to_finished_workflows \
  a_reload_tells_an_immediate_exit_from_a_crash \
  no_child_is_missed_while_others_leave \
  why_explains_a_workflow_and_status_finds_a_lost_child
[ "${2:-}" != long ] || run_tests a_run_that_never_returns_ends_the_check a_long_replay_is_checked_and_resumed \
  many_workflows_are_counted_checked_and_retried
