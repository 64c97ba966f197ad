#!/usr/bin/env bash
# trace.sh DOZOR PLUGIN - `dozor trace`, and the causes of planned restarts, on two nodes.
dozor="$1" plugin="$2"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work"

write behaviors/meter.lua <<'LUA'
local dozor = require "dozor"
local M = {}
function M.init() return {} end
function M.handle_call(message)
  if message == "crash" then error "bang" end
  if message == "ignore" then return dozor.NOREPLY end
  return message
end
function M.handle_cast(message) if message == "hang" then dozor.sleep "infinity" end end
function M.handle_info() end
return M
LUA
write behaviors/sensor.lua <<'LUA'
local dozor = require "dozor"
local M = {}
function M.init() return {} end
function M.handle_call(errand)
  local to = errand.to or "<@sites/north/meter>"
  if errand.by_pid then to = dozor.whereis(to) end
  if errand.blocks then -- many senders, whose worker then does not reply to the trace
    for i = 1, 100 do dozor.spawn(function() dozor.cast(to, i) dozor.sleep "infinity" end, {}, { link = true }) end
    os.execute(("timeout 100 sh -c 'until [ -e %s ]; do sleep 0.1; done'"):format(errand.blocks))
  elseif errand.linked then
    dozor.spawn(function() dozor.cast(to, errand.value) end, {}, { link = true })
  elseif errand.briefly then -- the sender has exited before the trace can ask about it
    dozor.spawn(function() dozor.cast(to, errand.value) end, {}, { name = errand.briefly })
  else
    for _ = 1, errand.times or 1 do dozor.cast(to, errand.value) end
  end
  return true
end
return M
LUA
write behaviors/account.lua <<'LUA'
local dozor = require "dozor"
local Account = { total = 0 }
function Account:add(m)
  self.total = self.total + m.n
  return { total = self.total, token = "HIDDEN" }
end
function Account:pay(m) dozor.enqueue(dozor.address("accounts", m.to), { add = { n = 42, iban = "HIDDEN" } }) end
function Account:remind() dozor.set_alarm("ring", 0) end
function Account:ring() end
return dozor.entity(Account, { history = { redact = { "iban" } } })
LUA

# Commands do not find the socket of b, so a serves them, even while b restarts.
start_b() {
  mkdir -p "$work/b"
  start b env XDG_RUNTIME_DIR="$work/b" "$dozor" up --node b "$work/cluster.lua"
  node_b=$started
}
start_cluster() {
  local port
  port=$(free_port 2)
  write cluster.lua <<LUA
local function tree(name, ...) return { name = name, strategy = "one_for_all", children = { ... } } end
local function child(id, behavior) return { id = id, behavior = behavior } end
return {
  plugins = { "$plugin" }, host = { store = "store-$port", workers = 8 },
  nodes = {
    { id = "a@127.0.0.1:$port", supervisors = { tree("near", child("s1", "sensor"), child("m1", "meter")) } },
    { id = "b@127.0.0.1:$((port + 1))", supervisors = { tree("far", child("s2", "sensor"), child("c", "relay")) } },
  },
  shared_supervisors = {
    { name = "sites", child_template = { supervisor = { children = { child("meter", "meter") } } } },
    { name = "accounts", child_template = { behavior = "account" } },
  },
}
LUA
  start a "$dozor" up --node a "$work/cluster.lua"
  start_b
  wait_until 30 "$dozor" status --expect-nodes 2 >/dev/null 2>&1 || fail "the cluster did not start"
  run 0 "$dozor" shell <<<'dozor.call("<@sites/north/meter>", 1)'
}

begin() { # begin ARGUMENT...: starts a trace
  start trace "$dozor" trace "$@"
  tracer=$started
  wait_until 20 says trace "tracing " || fail "the trace did not begin"
}
shows() { wait_until 20 grep -qE -- "$1" "$work/trace.log" || fail "the trace does not show: $1"; }
call() { run 0 "$dozor" call "$@"; }

names_the_senders_of_casts_to_an_address() {
  start_cluster
  begin sites/north/meter
  for sensor in near/s1 far/s2; do
    call "$sensor" '{ value = "routed" }' # the first cast passes through the router, and the second does not
    shows "cast  \"routed\"  from $sensor\$"
    call "$sensor" '{ value = "direct" }'
    shows "cast  \"direct\"  from $sensor\$"
    call "$sensor" '{ value = "by pid", by_pid = true }'
    shows "cast  \"by pid\"  from $sensor\$"
  done

  call far/s2 '{ value = 1, briefly = "first" }'
  shows 'cast  1  from first <b@'
  call far/s2 '{ value = 2, briefly = "second", by_pid = true }'
  shows 'cast  2  from second <b@'
  call far/s2 '{ value = 3, linked = true }'
  shows 'cast  3  from far/s2$'
  call far/c relay
  shows 'cast  17  from far/c$'

  # The successor gets the casts that a killed child has not handled.
  call far/s2 '{ value = "hang" }'
  call far/s2 '{ value = "returned" }'
  shows '"returned"'
  run 0 "$dozor" kill sites/north/meter
  has_both() { [ "$(grep -c '"returned"  from far/s2$' "$work/trace.log")" = 2 ]; }
  wait_until 20 has_both || fail "a returned cast has lost its sender"
}

follows_a_child_through_a_crash_moves_a_reload_and_a_new_node() {
  start_cluster
  begin accounts/ann
  add() { call "accounts/${2:-ann}" "{ add = { n = $1, password = 'HIDDEN', iban = { 'HIDDEN' } } }"; }
  add 1
  add 999 bob
  run 1 "$dozor" call accounts/ann '{ add = {} }'
  for node in a b; do
    run 0 "$dozor" move accounts/ann "$node"
    add 10
  done
  echo "-- edited" >>"$work/behaviors/account.lua"
  run 0 "$dozor" reload
  add 100

  kill "$node_b"
  shows 'b@.* is not traced until it joins'
  wait "$node_b"
  start_b
  shows 'b@.* has joined, and is traced'
  wait_until 30 "$dozor" move accounts/ann b >/dev/null 2>&1 || fail "the child did not move back"
  add 1000
  shows ' b #[0-9]+ reply .*total = 1121'

  call accounts/bob '{ pay = { to = "ann" } }'
  call accounts/ann remind
  for line in '#1 start <' 'exit .*arithmetic' 'error .*call_failed' 'queue .*42.*  from accounts/bob$' 'alarm .*ring'; do
    shows "$line"
  done
  [ "$(grep -oE 'total = [0-9]+' "$work/trace.log" | cut -c9- | xargs)" = "1 11 21 121 1121" ] || fail "not every reply is shown once"
  ! grep -E 'HIDDEN|n = 999' "$work/trace.log" || fail "it shows a credential, or another child's message"
  run 0 "$dozor" events
  expect out "ran: trace accounts/ann"
}

shows_a_behaviour_in_c_and_a_call_that_times_out() {
  start_cluster
  begin far/c --count 1 --json
  call far/c relay
  wait "$tracer" || fail "the trace has failed"
  grep '"kind":"reply"' "$work/trace.log" | grep '"number":1' | grep -q relayed || fail "the reply is missing"

  begin near/m1
  run 0 "$dozor" shell <<<'pcall(dozor.call, dozor.supervisor.child("near", "m1").pid, "ignore", 50)'
  shows '#1 ended the caller has timed out  after'
}

blocked_senders_cost_no_event() {
  start_cluster
  run 0 "$dozor" move sites/north a
  begin sites/north/meter --seconds 3600
  start blocker "$dozor" call far/s2 "{ blocks = '$work/released', by_pid = true }"
  shows "stopped by --count after 100 events"
  touch "$work/released"
}

takes_the_pid_of_a_shared_child() {
  start_cluster
  call accounts/ann remind
  run 0 "$dozor" shell <<<'print(dozor.whereis "<@accounts/ann>")'
  begin "$(grep -o '<[ab]@[^>]*>' "$work/out.log")"
  expect trace "tracing accounts/ann on 2 nodes"
}

ends_at_its_limits_and_with_its_client() {
  start_cluster
  begin sites/north/meter --count 2000
  call far/s2 '{ value = ("x"):rep(4000), times = 3000 }'
  wait "$tracer" || fail "the trace has failed"
  expect trace "stopped by --count after 2,000 events"
  [ "$(grep -cE 'cast  "x{400,520}.*  from far/s2$' "$work/trace.log")" = 2000 ] || fail "the casts are not cut, or lack their sender"

  run 0 "$dozor" trace near/m1 --seconds 1
  expect err "stopped by --seconds after 0 events"

  begin near/m1 --seconds 3600
  run 1 "$dozor" trace near/s1
  expect err "another trace is running"
  kill -9 "$tracer"
  wait_until 20 "$dozor" trace near/m1 --seconds 1 >/dev/null 2>&1 || fail "the trace has outlived its client"

  run 2 "$dozor" trace near
  expect err "near is a supervisor"
  run 2 "$dozor" trace near/m1 --count 0
  expect err "--count must be a number from 1 to 2000"
}

why_names_the_cause_of_a_planned_restart() {
  start_cluster
  why() { run 0 "$dozor" why "$1" && expect out "$2"; }
  call accounts/ann remind
  echo "-- edited" | tee -a "$work/behaviors/account.lua" >>"$work/behaviors/meter.lua"
  run 0 "$dozor" reload
  for child in near/m1 accounts/ann sites/north/meter; do
    why "$child" "restarted for a reload"
  done

  run 0 "$dozor" restart near/m1
  why near/m1 "restarted on request"
  why near/s1 "restarted with a sibling"
  run 0 "$dozor" restart accounts/ann
  why accounts/ann "restarted on request"
  run 0 "$dozor" kill near/m1
  why near/m1 "restarted by dozor kill"
  run 1 "$dozor" call near/m1 crash
  wait_until 20 "$dozor" call near/m1 1 >/dev/null 2>&1 || fail "the child did not restart"
  why near/m1 "crashed in handle_call"
}

run_tests \
  names_the_senders_of_casts_to_an_address \
  follows_a_child_through_a_crash_moves_a_reload_and_a_new_node \
  shows_a_behaviour_in_c_and_a_call_that_times_out \
  blocked_senders_cost_no_event \
  takes_the_pid_of_a_shared_child \
  ends_at_its_limits_and_with_its_client \
  why_names_the_cause_of_a_planned_restart
