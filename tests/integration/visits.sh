#!/usr/bin/env bash
# visits.sh DOZOR - what Lua code can see of a thread that runs another worker (core/sched/visit.h). Each case begins with
# many short requests, so that the request under test runs during a visit.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export ASAN_OPTIONS="detect_leaks=0${ASAN_OPTIONS:+:$ASAN_OPTIONS}" # a lost worker leaves its memory behind on purpose
cd "$work" || exit 1

write threads.lua <<'LUA'
local uv = require("dozor").uv
local M = {}

--- Returns the text of /proc/self/task/*/NAME for each thread.
function M.read_all(name)
  local texts = {}
  for task in uv.fs_scandir_next, assert(uv.fs_scandir "/proc/self/task") do
    local file = io.open("/proc/self/task/" .. task .. "/" .. name)
    if file then
      texts[#texts + 1] = file:read "*a"
      file:close()
    end
  end
  return texts
end

function M.sleeps()
  local sum = 0
  for _, status in ipairs(M.read_all "status") do
    sum = sum + tonumber(status:match "\nvoluntary_ctxt_switches:%s*(%d+)")
  end
  return sum
end

--- Returns the kernel's id of the calling thread, without pinning the worker.
function M.id() return assert(uv.fs_readlink "/proc/thread-self") end

--- Blocks the thread until the file exists. Does nothing without a path.
function M.await(path)
  while path and not uv.fs_stat(path) do uv.sleep(1) end
  return true
end

return M
LUA

write behaviors/runner.lua <<'LUA'
-- Runs the Lua source that it gets as its argument or as a message, and replies with the id of its thread.
local threads = require "threads"
local function run(source)
  if type(source) ~= "string" then return true end
  assert(loadstring(source))()
  return threads.id()
end
return { init = function(source) return { run(source) } end, handle_call = run, handle_cast = function(m) run(m) end }
LUA

write prelude.lua <<'LUA'
local dozor = require "dozor"
local supervisor = dozor.supervisor
local M = { HOUR_MS = 3600000 }

M.sup = supervisor.start { strategy = "simple_one_for_one", child_template = { behavior = "runner", restart = "temporary" } }

function M.add_and_remove_child() supervisor.terminate_child(M.sup, (select(2, supervisor.start_child(M.sup)))) end

function M.warm_up(pid)
  for _ = 1, 1000 do dozor.call(pid, 0, M.HOUR_MS) end
end

return M
LUA

run_script() { # run_script [OPTION...] <SOURCE
  write main.lua
  run 0 "$dozor" run --workers 2 --store memory --log-level off "$@" main.lua
  expect out "done"
}

# A series of operations is repeated until it causes few sleeps once, because a busy machine adds sleeps. Without visits, each
# operation would put a thread to sleep at least once.
short_requests_put_no_thread_to_sleep() {
  grep -qE '__(asan|tsan)_init' "$dozor" && return 0 # a sanitizer makes the rounds too long for visits
  run_script --spin-us 0 <<'LUA'
local dozor, prelude, threads = require "dozor", require "prelude", require "threads"
local pool = dozor.spawn("pool", { { behavior = "runner", size = 4 } })
local operations = {
  child = prelude.add_and_remove_child,
  group = function()
    dozor.groups.join "room"
    assert(dozor.groups.leave "room")
  end,
  pool = function() assert(dozor.call(pool, 0)) end,
  compute = function() assert(dozor.compute("threads", "await", {})) end,
}

for name, operation in pairs(operations) do
  local attempts = 0
  repeat
    attempts = attempts + 1
    assert(attempts <= 100, name .. ": threads sleep at more than every fourth operation")
    local before = threads.sleeps()
    for _ = 1, 1000 do operation() end
  until threads.sleeps() - before < 250
end
print "done"
dozor.shutdown()
LUA
}

long_turn_after_short_requests_delays_no_other_worker() {
  run_script --max-turn-ms 0 <<'LUA'
local dozor, prelude = require "dozor", require "prelude"
local own = dozor.spawn("runner", {}, { own_worker = true })
local function source(path) return path and ("require('threads').await %q"):format(path) or 0 end
local ways = {
  own_worker = function(path) dozor.call(own, source(path), prelude.HOUR_MS) end,
  compute = function(path) dozor.compute("threads", "await", { path }) end,
  child = function(path)
    local pid, id = dozor.supervisor.start_child(prelude.sup)
    dozor.call(pid, source(path), prelude.HOUR_MS)
    dozor.supervisor.terminate_child(prelude.sup, id)
  end,
}

for round = 1, 3 do
  for name, request in pairs(ways) do
    for _ = 1, 500 do request() end
    dozor.spawn(function() -- needs this worker's timers, and the system thread
      dozor.sleep(5)
      dozor.supervisor.count_children(prelude.sup)
      assert(io.open(name .. round, "w")):close()
    end)
    request(name .. round)
  end
end
print "done"
dozor.shutdown()
LUA
}

cast_arrives_during_the_long_turn_that_sent_it() {
  run_script --max-turn-ms 0 <<'LUA'
local dozor, prelude, threads = require "dozor", require "prelude", require "threads"
local other = dozor.spawn("runner", {}, { own_worker = true })
for round = 1, 5 do
  prelude.warm_up(other)
  for step = 1, 3 do -- the later casts come from a turn that is already old
    local path = ("cast%d.%d"):format(round, step)
    dozor.cast(other, ("assert(io.open(%q, 'w')):close()"):format(path))
    threads.await(path)
  end
end
print "done"
dozor.shutdown()
LUA
}

watchdog_ends_only_the_visited_turn() {
  mkfifo never
  run_script --max-turn-ms 500 <<'LUA'
local dozor, prelude = require "dozor", require "prelude"
local function expect(reason, ok, err)
  local text = ok and "no error" or dozor.json.encode { err.reason, err.cause, err.code }
  assert(text:find(reason), text)
end

for reason, source in pairs { runaway = "while true do end", worker_stuck = "io.open 'never'" } do
  local pid = dozor.supervisor.start_child(prelude.sup)
  prelude.warm_up(pid)
  expect(reason, pcall(dozor.call, pid, source, prelude.HOUR_MS))

  for _ = 1, 300 do prelude.add_and_remove_child() end
  expect(reason, pcall(dozor.supervisor.start_child, prelude.sup, { source }))
end
print "done"
dozor.shutdown()
LUA
}

worker_keeps_its_thread_after_each_way_to_foreign_code() {
  write foreign.c <<<'int luaopen_foreign(void *L) { return 0; } int luaopen_foreign_part(void *L) { return 0; }'
  run 0 "${CC:-cc}" -shared -fPIC foreign.c -o foreign.so
  run_script <<'LUA'
local dozor, prelude = require "dozor", require "prelude"
local WAYS = {
  "require 'ffi'",
  "package.loaded.ffi.cdef 'int abs(int);'",
  "require 'foreign'",
  "require 'foreign.part'",
  "package.loadlib('./foreign.so', 'luaopen_foreign')",
  "for _, search in ipairs(package.loaders) do search 'foreign' end",
  "local uv = require('dozor').uv; uv.os_setpriority(0, uv.os_getpriority(0))",
  "require('dozor').uv.thread_self()",
}

--- Returns true if the worker has changed its thread within this many series of calls.
local function moves(source, series)
  local pid = dozor.spawn("runner", {}, { own_worker = true })
  prelude.warm_up(pid)
  local first = dozor.call(pid, "package.cpath = './?.so'; " .. source)

  for _ = 1, series do
    dozor.sleep(2) -- without a pause, one thread would run both sides for ever
    for i = 1, 20 do
      if dozor.call(pid, i == 20 and "require('dozor').uv.sleep(2)" or "") ~= first then return true end
    end
  end
  return false
end

assert(moves("", 2000), "a worker without foreign code is never visited")
for _, source in ipairs(WAYS) do assert(not moves(source, 20), source) end
print "done"
dozor.shutdown()
LUA
}

low_priority_stays_with_the_workers_that_inherit_it() {
  run_script <<'LUA'
local dozor, prelude = require "dozor", require "prelude"
local function own_priority() return dozor.uv.os_getpriority(0) end

local usual, background = own_priority(), dozor.spawn("runner", {}, { own_worker = true })
dozor.call(background, [[local dozor = require "dozor"
  dozor.uv.os_setpriority(0, 19)
  dozor.spawn("runner", {}, { own_worker = true, name = "heir" })]])

for _ = 1, 100 do
  prelude.warm_up "heir"
  dozor.call("heir", "require('dozor').uv.sleep(2)") -- a long visit makes two threads exchange their workers
  assert(own_priority() == usual, "the script runs on a thread with the low priority")
end
print "done"
dozor.shutdown()
LUA
}

run_tests short_requests_put_no_thread_to_sleep long_turn_after_short_requests_delays_no_other_worker \
  cast_arrives_during_the_long_turn_that_sent_it watchdog_ends_only_the_visited_turn \
  worker_keeps_its_thread_after_each_way_to_foreign_code low_priority_stays_with_the_workers_that_inherit_it
