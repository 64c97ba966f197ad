#!/usr/bin/env bash
# profile.sh DOZOR - `dozor profile` on real nodes.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/queue_lib.sh"

# In the compiled loop of `pad`, the expensive line is neither the first nor the last.
write behaviors/report.lua <<'LUA'
local dozor = require "dozor"
local Report = {}
function Report:pad(size)
  local total = 0
  for i = 1, 300 do
    total = total + i
    local padding = ("x"):rep(size + i)
    total = total + #padding
  end
  return total
end
local ffi = require "ffi"
local function count()
  local n = 0
  for _ in pairs(Report) do n = n + 1 end
  return n
end
function Report:finalise()
  for _ = 1, 2000 do
    count()
    ffi.gc(ffi.new "uint8_t[64]", count)
  end
end
function Report:spin()
  while true do end
end
return dozor.entity(Report)
LUA
write reports.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "reports", child_template = { behavior = "report" } }
io.stderr:write "ready\n"
while ... == "busy" do
  dozor.ref("reports", "small"):pad(1)
  dozor.ref("reports", "big\27[2J"):pad(200000)
end
while ... == "finalisers" do
  dozor.ref("reports", "r"):finalise()
end
dozor.sleep "infinity"
LUA

start_reports() {
  start reports "$dozor" run --store memory "$@"
  wait_until 20 says reports ready || fail "the node does not start"
}
has_profiler() { echo 'dozor.whereis "$profiler" ~= nil' | "$dozor" shell | grep -qx "$1"; }
has_enough_samples() {
  run 0 "$dozor" profile --seconds "$((++seconds * 3))e-1"
  [ "$(grep -m 1 -A 1 SHARE "$work/out.log" | tail -n 1 | tr -d , | awk '{ print $1 + 0 }')" -ge 150 ]
}

the_hottest_line_child_and_message_are_named() {
  local seconds=0
  start_reports "$work/reports.lua" busy
  wait_until 60 has_enough_samples || fail "too few samples"
  grep -A 1 'LINE  *SOURCE' "$work/out.log" | grep -q 'report.lua:7 .*local padding' || fail "another line is blamed"
  grep -A 1 'CHILD' "$work/out.log" | grep -q 'reports/big.*report.lua:7  *{pad = 200000}$' || fail "another child is blamed"
  ! grep -q $'\e' "$work/out.log" || fail "an id has put an escape on the terminal"
  sees "report.lua:7 " profile --seconds 0.1 --folded
  grep -q '^reports;.*report.lua:7 [0-9]*$' "$work/out.log" || fail "the stacks are not folded"
}

a_profile_ends_with_its_client_and_spares_no_endless_loop() {
  start_reports --max-turn-ms 200 "$work/reports.lua"
  for seconds in 0 -1 nan inf 601 x ""; do
    run 2 "$dozor" profile "--seconds=$seconds"
    expect err "--seconds must be a number from 0.1 to 600"
  done
  start client "$dozor" profile --seconds 600
  wait_until 20 has_profiler true || fail "the profile does not begin"
  run 1 "$dozor" profile
  expect err "another profile is running"
  run 1 "$dozor" call reports/r spin
  wait_until 20 says reports "runaway process killed" || fail "the loop is not killed"
  ! says reports "worker lost" || fail "the worker is lost"
  kill "$started"
  wait_until 20 has_profiler false || fail "the profile outlives its client"
}

a_sample_does_not_hang_a_finaliser_that_has_compiled_code() {
  start_reports --max-turn-ms 1000 "$work/reports.lua" finalisers
  run 0 "$dozor" profile --seconds 2
  run 0 "$dozor" call reports/r finalise
  ! says reports "runaway process killed" || fail "a healthy process is killed"
}

run_tests the_hottest_line_child_and_message_are_named a_profile_ends_with_its_client_and_spares_no_endless_loop \
  a_sample_does_not_hang_a_finaliser_that_has_compiled_code
