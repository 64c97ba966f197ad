#!/usr/bin/env bash
# output.sh DOZOR - what a program prints, and how it ends when nobody reads it.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

lines_are_written_immediately_and_in_order() {
  write late.lua <<'LUA'
io.write "a "
print "ready"
require("dozor").sleep("infinity")
LUA
  start late "$dozor" run "$work/late.lua"
  wait_until 10 says late "a ready" || fail "it is not there while the program runs"
  kill -KILL "$started"
}

lines_from_different_workers_are_not_interleaved() {
  write torn.lua <<'LUA'
local dozor = require "dozor"
local main = dozor.self()
local behavior = { init = function(c) dozor.cast(dozor.self(), c) end, handle_cast = function(c)
  for _ = 1, 300 do print(c:rep(20), c:rep(20)) end
  for _ = 1, 20 do print(c:rep(20000)) end
  dozor.send(main, 1)
end }
dozor.behaviors.register("prints", behavior)
dozor.supervisor.start { children = { { id = "a", behavior = behavior, args = { "a" } }, { id = "b", behavior = behavior, args = { "b" } } } }
for _ = 1, 2 do dozor.receive(20000) end
dozor.shutdown(0)
LUA
  [ "$(timeout 30 "$dozor" run "$work/torn.lua" | 
    awk '{ c = substr($0, 1, 1); n = gsub(c, "") } n == 20000 && $0 == "" || n == 40 && $0 == "\t"' | wc -l)" = 640 ] || fail "lines are torn"
}

program_exits_gracefully_when_its_output_is_closed() {
  local how code
  for how in 'print "line"' 'io.write "line\n"' 'io.stdout:write("line\n")'; do
    write count.lua <<LUA
require("dozor").on_shutdown(function() print "to nobody" io.stderr:write "saved\n" end)
while true do $how end
LUA
    timeout 20 "$dozor" run "$work/count.lua" 2>"$work/err.log" | head -n 1 >"$work/out.log"
    code="${PIPESTATUS[0]}"
    [ "$code" -eq 141 ] || fail "$how: exit code $code"
    expect out line
    expect err saved
  done
}

# One write is larger than the pipe, so it blocks its worker while it holds the lock of the C library's stream.
a_signalled_node_exits_although_io_write_is_blocked() {
  write blocked.lua <<<'io.write(("x"):rep(2 ^ 21))'
  start_piped run --spin-us 0 --shutdown-timeout-ms 200 "$work/blocked.lua"
  read -r -n 1 -t $((30 * time_scale)) <&7 || fail "nothing is written"
  kill "${children[0]}"
  wait_until has_exited "${children[0]}" || fail "the node does not exit"
}

a_killed_process_does_not_tear_its_printed_line() {
  write killed.lua <<'LUA'
local dozor = require "dozor"
local script = dozor.self()
local pid = dozor.spawn(function()
  dozor.send(script, "printing")
  print(("x"):rep(200000))
end)
dozor.receive()
dozor.kill(pid)
dozor.log.info "the kill is sent"
print "next"
LUA
  start_piped run --spin-us 0 --workers 1 "$work/killed.lua"
  wait_until says node "the kill is sent" || fail "the script is blocked"
  [ "$(timeout $((30 * time_scale)) head -n 2 <&7 | awk '{ print length }' | xargs)" = "200000 4" ] || fail "the line is torn"
}

processes_that_keep_the_program_running_are_logged() {
  write left.lua <<<'require("dozor").spawn("cache", {}, { name = "hits" })'
  start left "$dozor" run "$work/left.lua"
  wait_until 10 says left "startup complete; running 1 process: hits" || fail "it is not told"
  kill "$started"
  wait "$started" || fail "exit code $?"
}

os_exit_shuts_down_gracefully() {
  write exit.lua <<'LUA'
local dozor = require "dozor"
dozor.on_shutdown(function() io.stderr:write "hook ran\n" end)
dozor.supervisor.start { children = { { id = "x", behavior = { init = function() return 0 end, terminate = function() io.stderr:write "data saved\n" end } } } }
if arg[1] == "callback" then
  dozor.uv.new_timer():start(1, 0, function() os.exit(3) end)
  dozor.sleep("infinity")
end
pcall(os.exit, 3)
error "not reached"
LUA
  local where
  for where in here callback; do
    run 3 "$dozor" run "$work/exit.lua" "$where"
    [ "$(cat "$work/err.log")" = $'hook ran\ndata saved' ] || fail "$where: not in order"
  done
}

wait_interrupted_by_shutdown_is_not_logged() {
  write waits.lua <<'LUA'
local dozor = require "dozor"
local slow = { init = function() end, handle_call = function() dozor.send("main", 1) dozor.sleep(60000) end }
dozor.supervisor.start { children = { { id = "slow", name = "slow", behavior = slow, shutdown_timeout_ms = 2000 } } }
dozor.spawn(function() dozor.call("slow", 1, "infinity") end)
dozor.spawn(function() dozor.receive() os.exit(3) end, {}, { name = "ender" })
dozor.receive()
dozor.send("ender", 1)
dozor.call("slow", 2, "infinity")
LUA
  run 3 "$dozor" run "$work/waits.lua"
  expect err "a child is still busy"
  [ "$(wc -l <"$work/err.log")" = 1 ] || fail "the interrupted callers are logged too"
}

mistaken_destinations_and_arguments_get_advice() {
  write diagnostics.lua <<'LUA'
local dozor = require "dozor"
local rooms = dozor.supervisor.start { name = "rooms", child_template = { behavior = "cache" } }
for _, name in ipairs { "nobody", "rooms/1", "rooms/2" } do dozor.cast(name, "hello") end
print(pcall(dozor.call, "rooms/1", "hello"))
print(pcall(dozor.call, dozor.address("rooms", "1"), "hello"))
print(pcall(dozor.spawn, "cache", { name = "x" }))
dozor.supervisor.stop(rooms)
LUA
  run 0 "$dozor" run --store memory "$work/diagnostics.lua"
  expect err "use dozor.address(supervisor, id) name=rooms/1"
  [ "$(grep -c dropped "$work/err.log")" = 1 ] || fail "more than one warning"
  expect out "registered as rooms/1; to reach a supervisor's child, use dozor.address"
  expect out "only supervisor.start_shared with a child_template"
  expect out "args must be a list without named fields"
}

run_tests \
  mistaken_destinations_and_arguments_get_advice \
  lines_are_written_immediately_and_in_order \
  lines_from_different_workers_are_not_interleaved \
  program_exits_gracefully_when_its_output_is_closed \
  a_signalled_node_exits_although_io_write_is_blocked \
  a_killed_process_does_not_tear_its_printed_line \
  processes_that_keep_the_program_running_are_logged \
  os_exit_shuts_down_gracefully \
  wait_interrupted_by_shutdown_is_not_logged
