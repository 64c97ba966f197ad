#!/usr/bin/env bash
# runaway.sh DOZOR PLUGIN - hosts whose workers do not come back; the plug-in is made of stuck_plugin.c.
dozor="$1"
plugin="$2"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export ASAN_OPTIONS="detect_leaks=0${ASAN_OPTIONS:+:$ASAN_OPTIONS}" # a lost worker leaves its memory behind on purpose

write behaviors/loop.lua <<'LUA'
local M = {}
function M.init() return {} end
function M.handle_cast(msg)
  if msg == "stuck" then require("dozor").uv.sleep(2 ^ 31 - 1) end
  if type(msg) == "table" then
    local dozor = require "dozor"
    for _, dest in ipairs(msg.dests) do dozor.send_after(msg.ms, dest, { "late", dest }) end
    dozor.cancel_timer(dozor.send_after(msg.ms, msg.dests[1], "cancelled"))
    dozor.send_after("infinity", msg.dests[1], "never")
  end
end
return M
LUA

# away(sup): a child on another worker than the script's.
write away.lua <<'LUA'
local dozor = require "dozor"
local here = dozor.info(dozor.self()).worker
local M = { children = {} }
for i = 1, 6 do M.children[i] = { id = "c" .. i, behavior = "loop" } end
function M.find(sup)
  for _, child in ipairs(dozor.supervisor.children(sup)) do
    if dozor.info(child.pid).worker ~= here then return child end
  end
end
return M
LUA

eight_lost_workers_end_the_host_with_70() {
  write eight.lua <<'LUA'
local dozor, away = require "dozor", require "away"
dozor.on_shutdown(function() print("hook") end)
while true do
  local sup = dozor.supervisor.start { children = away.children }
  local child = away.find(sup)
  dozor.monitor(child.pid)
  dozor.cast(child.pid, "stuck")
  print("lost", dozor.receive("infinity").reason)
  io.stdout:flush()
  dozor.supervisor.stop(sup)
end
LUA
  run 70 "$dozor" run --workers 2 --max-turn-ms 100 "$work/eight.lua"
  [ "$(grep -c "worker_stuck" "$work/out.log")" -ge 7 ] || fail "it ended too early"
  expect err "too many workers were lost"
  expect out "hook"
}

a_worker_that_blocks_after_a_caught_error_is_replaced() {
  write behaviors/careless.lua <<'LUA'
local dozor = require "dozor"
local MISTAKES = {
  call = function() dozor.call("nobody", "get") end,
  cast = function() dozor.cast(dozor.self(), print) end,
  send = function() dozor.send(dozor.self(), print) end,
  receive = function() dozor.receive "soon" end,
}
local M = {}
function M.init() return {} end
function M.handle_cast(name)
  assert(not pcall(MISTAKES[name]))
  dozor.uv.sleep(2 ^ 31 - 1)
end
return M
LUA
  write careless.lua <<'LUA'
local dozor, away = require "dozor", require "away"
for _, child in ipairs(away.children) do child.behavior = "careless" end
for _, name in ipairs { "call", "cast", "send", "receive" } do
  local sup = dozor.supervisor.start { children = away.children }
  local child = away.find(sup)
  dozor.monitor(child.pid)
  dozor.cast(child.pid, name)
  print(name, dozor.receive("infinity").reason)
  dozor.supervisor.stop(sup)
end
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --workers 2 --max-turn-ms 300 "$work/careless.lua"
  [ "$(grep -c "worker_stuck" "$work/out.log")" = 4 ] || fail "a worker was not replaced"
}

runaway_script_exits_with_1() {
  write stuck.lua <<<'while true do end'
  run 1 "$dozor" run --workers 2 --max-turn-ms 100 "$work/stuck.lua"
  expect err "runaway"
  write runaway.lua <<<'local dozor = require "dozor" while true do dozor.self() end'
  run 1 "$dozor" run --workers 1 --max-turn-ms 100 "$work/runaway.lua"
  expect err "runaway"
}

sigterm_gracefully_stops_a_host_with_a_stuck_worker() {
  write term.lua <<'LUA'
local dozor, away = require "dozor", require "away"
local sup = dozor.supervisor.start { children = away.children }
local child = away.find(sup)
dozor.cast(child.pid, "stuck")
print("ready")
io.stdout:flush()
LUA
  start term "$dozor" run --workers 2 --max-turn-ms 1000 "$work/term.lua"
  wait_until 10 says term ready || fail "it did not start"
  kill -TERM "$started"
  wait_until 20 gone "$started" || fail "it did not end"
  local code=0
  wait "$started" || code=$?
  [ "$code" -eq 0 ] || fail "exit code $code"
}

turn_may_run_indefinitely_without_a_limit() {
  write long.lua <<'LUA'
local dozor = require "dozor"
local till = dozor.now() + tonumber(arg[1])
while dozor.now() < till do end
print("done")
LUA
  run 0 "$dozor" run --max-turn-ms 0 "$work/long.lua" 600
  expect out "done"
  run 1 "$dozor" run --max-turn-ms 100 "$work/long.lua" 30000
}

by_default_a_runaway_on_a_shared_worker_ends_after_3_s() {
  write behaviors/endless.lua <<<'return { init = function() return {} end, handle_call = function() while true do end end }'
  write default.lua <<'LUA'
local dozor = require "dozor"
local sup = dozor.supervisor.start { children = { { id = "c", behavior = "endless" } } }
local _, err = pcall(dozor.call, dozor.supervisor.child(sup, "c").pid, "go", "infinity")
print(err.reason, os.clock() >= 3, os.clock() < 8) -- the CPU time of a host in which only one thread is busy
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --workers 1 "$work/default.lua"
  expect out "runaway	true	true"
  expect err "may use 3000 ms of CPU time"
  expect err "max-turn-ms"
}

a_kill_takes_effect_in_the_middle_of_a_turn() {
  local jit
  for jit in true false; do
    write "behaviors/spin_jit_$jit.lua" <<LUA
local function handle_cast(from)
  require("dozor").send(from, "spinning")
  while true do end
end
return { jit = $jit, init = function() return {} end, handle_cast = handle_cast }
LUA
  done
  write kill.lua <<'LUA'
local dozor = require "dozor"
local function spin(behavior)
  local sup = dozor.supervisor.start {
    children = { { id = "c", behavior = behavior, shutdown_timeout_ms = "brutal_kill" } },
  }
  local pid = dozor.supervisor.child(sup, "c").pid
  local ref = dozor.monitor(pid)
  dozor.cast(pid, dozor.self())
  assert(dozor.receive(5000) == "spinning")
  local began = dozor.now()
  dozor.supervisor.stop(sup)
  local took = dozor.now() - began
  print(behavior, dozor.receive(0, function(m) return m.ref == ref end).reason, took < 5000 or took)
end
spin "spin_jit_true"
spin "spin_jit_false"
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --workers 2 --max-turn-ms 0 "$work/kill.lua"
  expect out "spin_jit_true	killed	true"
  expect out "spin_jit_false	killed	true"
  [ "$(grep -c "worker lost" "$work/err.log")" -eq 0 ] || fail "a worker was lost"
}

# There are two cases: the worker is lost while the file is in the send queue, or before the connection has seen the reply.
a_lost_worker_closes_the_files_of_its_downloads() {
  truncate -s 100M "$work/big"
  write behaviors/site.lua <<'LUA'
local dozor = require "dozor"
local files = dozor.http.files "."
local function hang() dozor.uv.sleep(2 ^ 31 - 1) end
return {
  init = function() return {} end,
  handle_cast = hang,
  handle_call = function(request, state, from)
    dozor.send("downloader", dozor.self())
    local reply = files({ path = "big", method = "GET", headers = {} }, state, from)
    if request.path == "/hang" then hang() end
    return reply
  end,
}
LUA
  write download.lua <<'LUA'
local dozor = require "dozor"
local uv = dozor.uv
local function is_open()
  local folder = uv.fs_scandir "/proc/self/fd"
  for fd in function() return uv.fs_scandir_next(folder) end do
    if (uv.fs_readlink("/proc/self/fd/" .. fd) or ""):find "/big$" then return true end
  end
end

dozor.register "downloader"
local port = dozor.behaviors.get("http_server").port(dozor.spawn("http_server", { { port = 0, behavior = "site" } }))
for _, path in ipairs { "/", "/hang" } do
  local socket = uv.new_tcp()
  dozor.await(function(done) socket:connect("127.0.0.1", port, done) end)
  socket:write("GET " .. path .. " HTTP/1.1\r\nHost: test\r\n\r\n")
  local handler = dozor.receive "infinity"
  if path == "/" then
    dozor.await(function(done) socket:read_start(function() socket:read_stop() done() end) end)
    assert(is_open())
    dozor.cast(handler, "hang")
  end

  dozor.monitor(handler)
  dozor.receive "infinity"
  while is_open() do dozor.sleep(10) end
  print("closed", path)
end
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --workers 2 --max-turn-ms 200 "$work/download.lua"
  expect out "closed	/hang"
  [ "$(grep -c "worker lost" "$work/err.log")" -eq 2 ] || fail "not two workers were lost"
}

timer_messages_of_a_lost_worker_still_arrive() {
  write late.lua <<'LUA'
local dozor, away = require "dozor", require "away"
dozor.register("main process")
local sup = dozor.supervisor.start { children = away.children }
local child = away.find(sup)
local ref = dozor.monitor(child.pid)
local began = dozor.now()
dozor.cast(child.pid, { ms = 1500, dests = { dozor.self(), "main process", child.pid, { name = "main process", node = dozor.node() } } })
dozor.cast(child.pid, { ms = 3600000, dests = { dozor.self() } }) -- nobody waits for that one
dozor.cast(child.pid, "stuck")
print("lost", dozor.receive("infinity", function(m) return m.ref == ref end).reason, dozor.now() - began < 1500)
local got = {}
for _ = 1, 3 do
  local dest = dozor.receive(10000)[2]
  got[#got + 1] = dest == dozor.self() and "pid" or type(dest) == "table" and dest.name .. " there" or dest
end
table.sort(got)
print(table.concat(got, ", "), dozor.now() - began >= 1500, dozor.receive(100))
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --workers 2 --max-turn-ms 200 "$work/late.lua"
  expect out "lost	worker_stuck	true"
  expect out "main process, main process there, pid	true	nil"
}

hanging_c_behavior_has_its_worker_abandoned() {
  write c.lua <<'LUA'
local dozor = require "dozor"
local function restarted(sup, before)
  for id, child in pairs(before) do
    local now = dozor.supervisor.child(sup, id)
    if now.status ~= "running" then return false end
    if child.worker == before.stuck.worker and now.pid == child.pid then return false end
  end
  return true
end
local function read(path)
  local file = io.open(path)
  if not file then return "" end -- the thread has ended
  local text = file:read "*a"
  file:close()
  return text or ""
end
-- Returns a function that gives the CPU time, in ms, that a worker's thread has used since this call. The threads of earlier
-- cases have the same names, and some are still computing.
local abandoned = {}
local function cpu_meter(worker)
  local tasks = dozor.uv.fs_scandir "/proc/self/task"
  for id in function() return dozor.uv.fs_scandir_next(tasks) end do
    if not abandoned[id] and read("/proc/self/task/" .. id .. "/comm") == "dozor worker " .. worker .. "\n" then
      abandoned[id] = true
      local function used_ms()
        local user, system = read("/proc/self/task/" .. id .. "/stat"):match("%) " .. ("%S+ "):rep(11) .. "(%d+) (%d+)")
        return (user + system) * 10
      end
      local before = used_ms()
      return function() return used_ms() - before end
    end
  end
end
local function stick(where)
  local sup = dozor.supervisor.start { children = {
    { id = "stuck", behavior = "stuck" }, { id = "lua1", behavior = "loop" }, { id = "lua2", behavior = "loop" },
    { id = "c1", behavior = "stuck" }, { id = "c2", behavior = "stuck" },
  } }
  local before, down = {}, {}
  for _, child in ipairs(dozor.supervisor.children(sup)) do
    before[child.id] = { pid = child.pid, worker = dozor.info(child.pid).worker }
    down[child.id] = dozor.monitor(child.pid)
  end
  local began, cpu_ms = dozor.now(), cpu_meter(before.stuck.worker)
  if where == "own code" then
    local ok, err = pcall(dozor.call, before.stuck.pid, where, 60000)
    print("caller", ok, err.code, err.reason)
  else
    dozor.cast(before.stuck.pid, where)
  end
  local reason = dozor.receive(60000, function(m) return m.ref == down.stuck end).reason
  while not restarted(sup, before) do dozor.sleep(5) end
  -- A busy machine can delay a blocked worker's end without limit, so test_watchdog.c checks that it is not late.
  local is_on_time = dozor.now() - began >= 300 and cpu_ms() < 5000
  print(where, reason, dozor.call(dozor.supervisor.child(sup, "stuck").pid, "hello"), is_on_time)
  dozor.supervisor.stop(sup)
end
for _, where in ipairs { "own code", "core", "heap", "blocked" } do stick(where) end
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --plugin "$plugin" --workers 2 --max-turn-ms 300 "$work/c.lua"
  expect out "caller	false	call_failed	worker_stuck"
  local where
  for where in "own code" core heap blocked; do
    expect out "$where	worker_stuck	hello	true"
  done
  [ "$(grep -c "worker lost" "$work/err.log")" -eq 4 ] || fail "not four workers were lost"
}

hanging_c_child_of_a_shared_supervisor_restarts_on_a_new_worker() {
  write unit.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "units", child_template = { behavior = "stuck" } }
local unit = dozor.address("units", "c")
local _, err = pcall(dozor.call, unit, "core", 60000)
print(err.code, err.reason, dozor.call(unit, "hello"))
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --store memory --plugin "$plugin" --workers 2 --max-turn-ms 300 "$work/unit.lua"
  expect out "call_failed	worker_stuck	hello"
}

killing_a_hanging_c_behavior_abandons_its_worker() {
  write killed.lua <<'LUA'
local dozor = require "dozor"
local sup = dozor.supervisor.start { children = { { id = "c", behavior = "stuck", shutdown_timeout_ms = 100 } } }
local pid = dozor.supervisor.child(sup, "c").pid
local ref = dozor.monitor(pid)
dozor.cast(pid, "blocked")
dozor.supervisor.stop(sup)
print("reason", dozor.receive(0, function(m) return m.ref == ref end).reason)
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --plugin "$plugin" --workers 2 --max-turn-ms 0 "$work/killed.lua"
  expect out "reason	killed"
}

a_runaway_is_reported_with_its_message() {
  write spin.lua <<'LUA'
local dozor = require "dozor"
local function spin() while true do end end
dozor.behaviors.register("spinner", { init = function() return {} end, handle_call = spin })
dozor.supervisor.start { name = "top", children = { { id = "a", name = "a", behavior = "spinner" } } }
dozor.sleep(0)
pcall(dozor.call, "a", { campaign = "winter", password = "s3cret" }) -- a direct call, whose message is not encoded
print "ended"
dozor.sleep "infinity"
LUA
  export XDG_RUNTIME_DIR="$work"
  start spin "$dozor" run --max-turn-ms 300 "$work/spin.lua"
  wait_until 20 says spin ended || fail "the call has not ended"
  wait_until 10 grep -q "runaway process killed child=top/a .*winter" "$work/spin.log" || fail "the log lacks the message"
  run 0 "$dozor" why top/a
  expect out winter
  ! says spin s3cret && ! says out s3cret || fail "the password is shown"
}

a_runaway_in_a_durable_message_is_reported_with_that_message() {
  write spin.lua <<'LUA'
local dozor = require "dozor"
local function spin(job) while job.campaign do end end
dozor.behaviors.register("spinner", { durable = true, init = function() return {} end, handle_cast = spin })
dozor.supervisor.start_shared { name = "top", child_template = { behavior = "spinner" } }
dozor.enqueue(dozor.address("top", "a"), {})
dozor.enqueue(dozor.address("top", "a"), { campaign = "winter", password = "s3cret" })
dozor.sleep "infinity"
LUA
  start spin "$dozor" run --store memory --max-turn-ms 300 "$work/spin.lua"
  wait_until 20 grep -q "runaway process killed child=top/a .*in=handle_cast .*winter" "$work/spin.log" || fail "the log lacks the message"
  ! says spin s3cret || fail "the password is shown"
}

# Eight processes share one core, so the turn lasts about eight times as long as it computes.
waiting_for_a_core_is_not_a_long_turn() {
  write behaviors/burner.lua <<'LUA'
return { init = function() return {} end, handle_call = function(seconds)
  local till = os.clock() + seconds
  while os.clock() < till do end
  return "done"
end }
LUA
  write crowded.lua <<'LUA'
local dozor = require "dozor"
local sup = dozor.supervisor.start { children = { { id = "c", behavior = "burner" } } }
print(dozor.call(dozor.supervisor.child(sup, "c").pid, 0.2, "infinity"))
dozor.shutdown(0)
LUA
  local core
  core="$(sed -nE 's/^Cpus_allowed_list:\s*([0-9]+).*/\1/p' /proc/self/status)"
  for _ in {1..7}; do start rival taskset -c "$core" bash -c 'while ((SECONDS < 120)); do :; done'; done
  run 0 taskset -c "$core" "$dozor" run --workers 1 --max-turn-ms 1000 "$work/crowded.lua"
  expect out "done"
  ! says err "running for a long time" || fail "the wait for a core was reported as a long turn"
}

finalisers_do_not_block_the_exit() {
  write behaviors/holder.lua <<'LUA'
local hold = {}
-- The program ends when the host has exited.
function hold.pipe() return io.popen "while kill -0 $PPID; do sleep 0.1; done 2>/dev/null" end
function hold.loop()
  local proxy = newproxy(true)
  getmetatable(proxy).__gc = function() while true do end end
  return proxy
end
return {
  init = function(what) return { hold[what]() } end,
  handle_cast = function(_, state)
    local dozor = require "dozor"
    state[1] = nil
    while true do dozor.json.decode "[[], [], []]" end -- the finaliser runs inside the core
  end,
}
LUA
  write exit.lua <<'LUA'
local dozor = require "dozor"
local sup = dozor.supervisor.start { children = { { id = "c", behavior = "holder", args = { arg[1] } } } }
if arg[2] then
  dozor.await(function(done)
    dozor.on_event(done, { types = { "long_turn" } })
    dozor.cast(dozor.supervisor.child(sup, "c").pid, arg[2])
  end, "infinity")
end
dozor.shutdown(3)
LUA
  local case
  for case in pipe loop "pipe drop"; do
    # shellcheck disable=SC2086 # one or two arguments
    run 3 "$dozor" run --workers 1 --shutdown-timeout-ms 500 "$work/exit.lua" $case
    expect err "a worker has not stopped within shutdown_timeout_ms"
  done
}

# The child never takes the request for its handover, because its turn does not end.
a_runaway_that_is_being_restarted_has_missed_its_last_save() {
  write behaviors/room.lua <<'LUA'
local M = { durable = { "x" }, checkpoint_ms = 600000 }
function M.init() return { x = 0 } end
function M.handle_call(path, state)
  state.x = state.x + 1
  require("dozor").send(require("dozor").self(), path)
  return state.x
end
function M.handle_info(path)
  assert(io.open(path, "w")):close()
  while true do end
end
return M
LUA
  write restart.lua <<'LUA'
local dozor = require "dozor"
local children = { { id = "r1", behavior = "room" }, { id = "r2", behavior = "room" } }
local sup = dozor.supervisor.start { name = "top", children = children }
local id = dozor.info(dozor.supervisor.child(sup, "r1").pid).worker == dozor.info(dozor.self()).worker and "r2" or "r1"
dozor.call(dozor.supervisor.child(sup, id).pid, arg[1])
while not io.open(arg[1]) do dozor.sleep(1) end
dozor.supervisor.restart_child(sup, id)
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --workers 2 --store "$work/rooms" "$work/restart.lua" "$work/spinning"
  expect err "has lost its unsaved state"
}

a_fast_luv_timer_does_not_spoil_the_last_save() {
  write behaviors/ticker.lua <<'LUA'
local M = { durable = { "ticks" }, checkpoint_ms = 600000 }
function M.init() return { ticks = 0 } end
function M.handle_call(_, state)
  state.timer = state.timer or require("dozor").uv.new_timer()
  state.timer:start(1, 1, function() state.ticks = state.ticks + 1 end)
  return state.ticks
end
return M
LUA
  write ticks.lua <<'LUA'
local dozor = require "dozor"
local sup = dozor.supervisor.start { name = "top", children = { { id = "t", behavior = "ticker" } } }
for _ = 1, 20 do
  local before = dozor.call(dozor.address("top", "t"), "tick")
  repeat until dozor.call(dozor.address("top", "t"), "tick") > before or dozor.sleep(2)
  dozor.supervisor.restart_child(sup, "t")
end
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --workers 2 --store "$work/ticks" "$work/ticks.lua"
  ! grep "unsaved state" "$work/err.log" || fail "a save was reported as missed"
}

run_tests \
  a_runaway_that_is_being_restarted_has_missed_its_last_save \
  a_fast_luv_timer_does_not_spoil_the_last_save \
  finalisers_do_not_block_the_exit \
  waiting_for_a_core_is_not_a_long_turn \
  a_runaway_in_a_durable_message_is_reported_with_that_message \
  a_runaway_is_reported_with_its_message \
  eight_lost_workers_end_the_host_with_70 \
  a_worker_that_blocks_after_a_caught_error_is_replaced \
  runaway_script_exits_with_1 \
  sigterm_gracefully_stops_a_host_with_a_stuck_worker \
  turn_may_run_indefinitely_without_a_limit \
  by_default_a_runaway_on_a_shared_worker_ends_after_3_s \
  a_kill_takes_effect_in_the_middle_of_a_turn \
  a_lost_worker_closes_the_files_of_its_downloads \
  timer_messages_of_a_lost_worker_still_arrive \
  hanging_c_behavior_has_its_worker_abandoned \
  hanging_c_child_of_a_shared_supervisor_restarts_on_a_new_worker \
  killing_a_hanging_c_behavior_abandons_its_worker
