#!/usr/bin/env bash
# usage.sh DOZOR PLUGIN - the diagnostics of modules, programs, datasets and C behaviours, and stubs of C behaviours; the
# plug-in is usage_plugin.c.
dozor="$1" plugin="$2"
source "$(dirname "${BASH_SOURCE[0]}")/queue_lib.sh"

start_node() { # start_node SCRIPT [OPTION...]
  start node "$dozor" run --store memory "${@:2}" "$work/$1"
  wait_until says node ready || fail "the node does not start"
}
lists() { "$dozor" "${@:2}" >"$work/out.log" 2>&1 && grep -qE -- "$1" "$work/out.log"; }

write lib/dedupe.lua <<<'local seen = {} return function(key) seen[key] = { key } end'
write lib/small.lua <<<'return { require "dozor", require "lib.dedupe" }'
write behaviors/stage.lua <<'LUA'
local dozor = require "dozor"
local dedupe, small, own = require "lib.dedupe", require "lib.small", {}
local Stage = {}
function Stage:fill()
  for i = 1, 10000 do dedupe(("x"):rep(1000) .. i) end
  own[1], small.uses = ("y"):rep(3 * 2 ^ 20), 1
end
return dozor.entity(Stage)
LUA
write behaviors/filler.lua <<<'return { init = function() require "lib.dedupe" (("z"):rep(4 * 2 ^ 20)) return {} end }'
# Only other files refer to the functions of these two modules: a behaviour's file, and dozor's list of behaviours.
for name in by_file by_dozor; do
  write "lib/$name.lua" <<<'local seen = {} return { add = function(key) seen[key] = true end }'
done
write behaviors/adder.lua <<<'local add = require("lib.by_file").add return { init = function(key) add(key) return {} end }'
write modules.lua <<'LUA'
local dozor = require "dozor"
local add = require("lib.by_dozor").add
dozor.behaviors.register("registered", { init = function(key) add(key) return {} end })
for _, name in ipairs { "adder", "registered" } do dozor.spawn(name, { name .. ("a"):rep(2 * 2 ^ 20) }) end
dozor.supervisor.start_shared { name = "stages", child_template = { behavior = "stage" } }
dozor.ref("stages", "s"):fill()
for _ = 1, 2 do dozor.spawn("filler", {}, { own_worker = true }) end
io.stderr:write "ready\n"
LUA

# A stalled worker is left out of one listing, so the test repeats this as a whole.
lists_all_modules() {
  lists '^ *1[89][.0-9]* MiB .* module lib.dedupe' ps --by memory &&
    [ "$(grep -cE '^ *(3[0-9]{3} KiB .* behaviour stage|2[0-9]{3} KiB .* module lib.by_)' "$work/out.log")" = 3 ]
}

ps_lists_large_modules_summed_over_the_workers() {
  start_node modules.lua
  wait_until lists_all_modules || fail "a module or the behaviour's file is not listed with its size"
  [ "$(grep -cE 'module |behaviour |global' "$work/out.log")" = 4 ] || fail "small modules are listed"
  wait_until lists stages/s ps --by memory --json || fail "the JSON lacks the processes"
  ! says out dedupe || fail "the JSON lists a module"
}

# The shell's child has the memory and uses the CPU. Its control socket is in another folder, so commands ignore it.
write hog.lua <<'LUA'
local kept = ("x"):rep(60 * 2 ^ 20)
while kept do end
LUA
write programs.lua <<LUA
local dozor = require "dozor"
local command = "XDG_RUNTIME_DIR='$work/lib' '$dozor' run --max-turn-ms 600000 hog.lua; true"
dozor.supervisor.start { name = "feeds", children = {
  { id = "hog", behavior = "program", args = { { command = command, stop_signal = "sigkill" } } },
  { id = "job", behavior = "program", args = { { command = { "sleep", "600" } } }, restart = "temporary" },
} }
io.stderr:write "ready\n"
LUA
scrape() { lua 'print(require("dozor.telemetry.metrics").text "n")'; }
series_count() { scrape && [ "$(grep -c '^dozor_program' "$work/out.log")" = "$1" ]; }

ps_and_metrics_count_a_program_with_its_descendants() {
  start_node programs.lua
  wait_until lists '^ *([6-9][0-9]|[1-9][0-9][0-9])[.0-9]* MiB .*feeds/hog' ps 1 --by memory || fail "by memory"
  wait_until lists 'MiB .*feeds/hog' ps --by memory || fail "the program is not listed"
  [ "$(grep -c feeds/hog "$work/out.log")" = 1 ] || fail "the program is listed twice"
  wait_until lists '^ *[1-9][0-9]* .*feeds/hog' ps --by cpu || fail "by cpu"

  wait_until series_count 4 || fail "each program has not two series"
  grep -qE '^dozor_program_cpu_seconds_total\{node="n",child="feeds/hog"\} .*[1-9]' "$work/out.log" || fail "no CPU time"
  grep -qE '^dozor_program_memory_bytes\{node="n",child="feeds/hog"\} [0-9]{8}' "$work/out.log" || fail "no memory"
  lua 'for _, metric in ipairs(require("dozor.inspect.queries.node").metrics()) do print(metric.name) end'
  ! says out dozor_program_ || fail "the dashboard's query measures the programs"
  lua 'dozor.kill(dozor.supervisor.child("feeds", "job").pid)'
  run 0 "$dozor" stop feeds/hog
  wait_until series_count 0 || fail "ended programs keep their series"
}

write reader.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "office", children = { { id = "prices", behavior = "dataset" } } }
dozor.behaviors.get("dataset").get(dozor.address("office", "prices"))
dozor.supervisor.stop "office"
assert(#dozor.processes() == 1, "a process keeps the host running")
LUA

the_copy_of_a_dataset_is_no_listed_process() { run 0 "$dozor" run --store memory "$work/reader.lua"; }

write decoders.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor[...] { name = "feeds", children = { { id = "camera", behavior = "decoder", args = { "camera" } } } }
io.stderr:write "ready\n"
while true do dozor.call(dozor.address("feeds", "camera"), "frame", "infinity") end
LUA

the_profile_names_a_c_behaviour_and_its_child() {
  for kind in start start_shared; do
    start node "$dozor" run --store memory --plugin "$plugin" "$work/decoders.lua" "$kind"
    wait_until says node ready || fail "the node does not start"
    wait_until lists 'feeds/camera .*\[C\] decoder' profile --seconds 0.3 || fail "$kind: the child is not named"
    kill -9 "$started" && wait "$started" 2>/dev/null
  done
  return 0
}

write gauges.lua <<'LUA'
local dozor = require "dozor"
local S = dozor.supervisor

local function count() return select(2, require("dozor.telemetry.metrics").text("n"):gsub("\nlag{", "")) end

return function(start)
  S[start] { name = start, child_template = { behavior = "decoder" } }
  for i = 1, 12 do S.ensure_child(start, "f" .. i) end
  assert(count() == 12, count())
  for i = 1, 12 do S.terminate_child(start, "f" .. i) end
  assert(count() == 0, count())
end
LUA
write behaviors/slow.lua <<'LUA'
local uv = require("dozor").uv
return { init = function() return {} end, handle_call = function(ms) if ms > 0 then uv.sleep(ms) end return true end }
LUA
# A long call during a visit makes two threads exchange their workers.
write exchanges.lua <<'LUA'
local dozor = require "dozor"
for _ = 1, 8 do
  local pid = dozor.spawn("slow", {}, { spread = true })
  for _ = 1, 2000 do dozor.call(pid, 0, "infinity") end
  dozor.call(pid, 20, "infinity")
end
require "gauges" "start"
require "gauges" "start_shared"
dozor.shutdown()
LUA

a_c_childs_gauge_ends_after_workers_have_changed_threads() {
  run 0 "$dozor" run --store memory --workers 4 --plugin "$plugin" "$work/exchanges.lua"
}

write c_test.lua <<LUA
local dozor = require "dozor"
local test = require "dozor.test"
local S = dozor.supervisor

local function stub(seen)
  test.stub("decoder", {
    init = function(id) return { id = id, frames = 0 } end,
    handle_call = function(_, decoder)
      decoder.frames = decoder.frames + 1
      return decoder.id .. decoder.frames
    end,
    terminate = function(_, decoder) table.insert(seen, decoder.frames) end,
  })
end

test("a stub may come before the plug-in, and keeps a state for each process", function()
  local seen = {}
  stub(seen)
  dozor.load_plugin "$plugin"
  local a, b = dozor.spawn("decoder", { "a" }), dozor.spawn("decoder", { "b" })
  test.equal({ dozor.call(a, 1), dozor.call(a, 1), dozor.call(b, 1) }, { "a1", "a2", "b1" })
  dozor.stop(a)
  test.equal(seen, { 2 })
end)

test("the C behaviour is back in the next test, and its gauges end", function()
  test.equal(dozor.call(S.start_child(S.start { children = {} }, { id = "d", behavior = "decoder", args = { "f1" } }), 1), "decoded in C")
  require "gauges" "start"
  require "gauges" "start_shared"
end)

if dozor.sim.seed() then
  test("a stub applies on a node that starts later, to a unit and inside one", function()
    stub {}
    local decoder = { id = "d", behavior = "decoder", args = { "d" } }
    S.start_shared { name = "feeds", children = { decoder, { id = "tree", supervisor = { children = { decoder } } } } }
    local node = test.start_node()
    S.restart_child("feeds", "d", node)
    S.restart_child("feeds", "tree", node)
    for _ = 1, 2 do
      test.equal(dozor.call(dozor.address("feeds", "d"), 1), "d1")
      test.equal(dozor.call(dozor.address("feeds", "tree", "d"), 1, { retry = true }), "d1")
      node = node and test.crash_node(node)
    end
  end)
end
LUA

a_test_replaces_a_c_behaviour() {
  cd "$work" || exit 1
  run 0 "$dozor" test c_test.lua
  run 0 "$dozor" test --real-time c_test.lua
}

run_tests ps_lists_large_modules_summed_over_the_workers ps_and_metrics_count_a_program_with_its_descendants \
  the_profile_names_a_c_behaviour_and_its_child a_c_childs_gauge_ends_after_workers_have_changed_threads \
  a_test_replaces_a_c_behaviour the_copy_of_a_dataset_is_no_listed_process
