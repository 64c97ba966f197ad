#!/usr/bin/env bash
# coverage.sh DOZOR - `dozor test --coverage`.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$work" || exit 1

write behaviors/echo.lua <<'LUA'
return { init = function() return {} end, handle_call = function(msg)
  if msg == "never" then
    return "untested"
  end
  -- a comment
  return msg
end }
LUA
write lib/unused.lua <<'LUA'
return 1
LUA
write tests/echo_test.lua <<'LUA'
local dozor, test = require "dozor", require "dozor.test"
test("four calls, with a hook of the test's own", function()
  local lines = 0
  debug.sethook(function() lines = lines + 1 end, "l")
  dozor.supervisor.start_shared { name = "echoes", child_template = { behavior = "echo" } }
  for i = 1, 4 do dozor.call(dozor.address("echoes", "e" .. i), i) end
  debug.sethook()
  assert(lines > 0)
end)
test("a call on another node", function() dozor.call(dozor.spawn("echo", {}, { node = test.start_node() }), 1) end)
LUA
write spin/spin_test.lua <<'LUA'
local dozor, test = require "dozor", require "dozor.test"
test("an endless loop is killed", function()
  test.expect_crash "runaway"
  debug.sethook()
  local _, ref = dozor.spawn(loadstring "while true do local a, b, c, d, e, f = 1, 2, 3, 4, 5, 6 end", {}, { monitor = true })
  test.equal(dozor.receive().ref, ref)
  dofile "spin/after.lua"
end)
LUA
write spin/after.lua <<<"return 1"

has_record() { tr '\n' ' ' <lcov.info | grep -qF "SF:$(pwd -P)/$1 end_of_record" || fail "lcov.info lacks $1: $(cat lcov.info)"; }

lines_are_counted_on_all_workers_and_nodes() {
  run 0 "$dozor" test --coverage
  grep -v '^DA:1,' lcov.info >lcov.new && mv lcov.new lcov.info # each worker loads the file
  has_record "behaviors/echo.lua DA:2,5 DA:3,0 DA:6,5 LF:4 LH:3"
  has_record "lib/unused.lua LF:1 LH:0"
  ! grep -q echo_test lcov.info || fail "the tests are counted"
}

lines_are_counted_in_real_time() {
  run 0 "$dozor" test --coverage --real-time --filter four
  grep -qx DA:6,4 lcov.info || fail "a worker is not counted: $(cat lcov.info)"
}

an_endless_loop_is_killed_and_counting_goes_on() {
  run 0 "$dozor" test --coverage spin
  has_record "spin/after.lua DA:1,1 LF:1 LH:1"
}

run_tests lines_are_counted_on_all_workers_and_nodes lines_are_counted_in_real_time an_endless_loop_is_killed_and_counting_goes_on
