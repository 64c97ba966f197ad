#!/usr/bin/env bash
# cli.sh DOZOR - the command line, as a user meets it.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
manual="$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../packaging/manual.lua")"

a_script_that_returns_ends_the_program_with_0() {
  write hello.lua <<<'print("hello", ...) print(arg[0] ~= nil, arg[1])'
  run 0 "$dozor" run "$work/hello.lua" one two
  expect out "hello	one	two"
  expect out "true	one"
}

store_and_cluster_options_after_the_script_need_a_double_dash() {
  local option
  write echo.lua <<<'print("<" .. table.concat(arg, " ") .. ">")'
  for option in --store --node --seeds --store=postgresql://ann:s3cret@127.0.0.1:1; do
    run 2 "$dozor" run "$work/echo.lua" 80 "$option" value -- more
    expect err "${option%=*} must come before the script"
    ! says err s3cret || fail "the error has the password"
  done
  run 0 "$dozor" run "$work/echo.lua" --help --nodes 3 -- --store x -- y
  expect out "<--help --nodes 3 --store x -- y>"
  run 0 "$dozor" run -- "$work/echo.lua" --node -- y
  expect out "<--node -- y>"
}

every_command_has_help_and_takes_options_after_an_argument() {
  local command
  run 0 "$dozor" help help
  expect out "dozor help COMMAND"
  for command in $("$dozor" help | sed -n 's/^  dozor \([a-z]\+\).*/\1/p' | grep -vx help); do
    run 0 "$dozor" help "$command"
    expect out "usage: dozor $command"
    [ "$command" != run ] || continue
    run 0 "$dozor" "$command" word -5 --help
    expect out "usage: dozor $command"
  done
  run 2 "$dozor" help rnu
  expect err "did you mean run?"
}

too_many_arguments_are_refused_instead_of_dropped() {
  run 0 "$dozor" status {1..3998} --help
  run 2 "$dozor" status {1..3999} --help
  expect err "at most 4000 arguments, got 4001"
}

manual_page_has_the_tables_and_paragraphs_of_the_help() {
  run 0 "$dozor" run "$manual" "$dozor" 1.0
  expect out ".B state show CHILD"
  expect out ".B state adopt PATH BEHAVIOR"
  expect out "Inside an id, write / as %2F"
  expect out ".SS trace (experimental)"
  ! grep '^ ' "$work/out.log" || fail "roff would wrap these indented lines as prose"
}

script_error_is_reported_with_its_traceback() {
  write error.lua <<<'local function f() error("boom") end f()'
  run 1 "$dozor" run "$work/error.lua"
  expect err "error.lua:1: boom"
  expect err "stack traceback"
  write object.lua <<<'error(setmetatable({}, { __tostring = function() return "my own text" end }))'
  run 1 "$dozor" run "$work/object.lua"
  expect err "dozor: my own text"
}

uncaught_error_shows_its_root_cause_and_source_line() {
  write cause.lua <<'LUA'
local dozor = require "dozor"
local broken = { init = function() error("no database") end }
dozor.supervisor.start { children = { { id = "x", behavior = broken } } }
LUA
  run 1 "$dozor" run "$work/cause.lua"
  expect err "cause.lua:3: child_start_failed: the child failed to start"
  expect err "cause.lua:2: no database"
  expect err "    local broken = { init"
  grep -qF "[dozor]" "$work/err.log" && fail "functions of dozor are in the traceback"
  return 0
}

running_a_config_or_behavior_file_prints_a_hint() {
  write config.lua <<<'return { nodes = { { id = "a@127.0.0.1:4369" } } }'
  run 1 "$dozor" run "$work/config.lua"
  expect err 'the script returned a cluster config; run it with `dozor up`'
  write behavior.lua <<<'return { init = function() end }'
  run 0 "$dozor" run "$work/behavior.lua"
  expect err "the script returned a behaviour; start it with dozor.spawn or a supervisor"
}

script_keeps_running_while_luv_has_work() {
  write luv.lua <<'LUA'
local uv = require "luv"
local server, timer = uv.new_tcp(), uv.new_timer()
server:bind("127.0.0.1", 0)
server:listen(16, function() end)
timer:start(50, 0, function() print("closing") server:close() end)
uv.new_idle()
LUA
  run 0 "$dozor" run "$work/luv.lua"
  expect out "closing"
  write collected.lua <<'LUA'
require("luv").new_timer():close()
require("dozor").sleep(5)
collectgarbage()
LUA
  run 0 "$dozor" run "$work/collected.lua"
  write finalised.lua <<'LUA'
local uv, weak = require "luv", setmetatable({}, { __mode = "k" })
do
  local timer = uv.new_timer()
  weak[timer] = true
  timer:close()
end
require("dozor").sleep(5)
collectgarbage()
print(pcall(uv.is_closing, (next(weak))))
LUA
  run 0 "$dozor" run "$work/finalised.lua"
  expect out "Expected uv_handle userdata"
  write uv_run.lua <<<'require("luv").run()'
  run 1 "$dozor" run "$work/uv_run.lua"
  expect err "uv_run.lua:1: bad_argument: uv.run: remove this call; dozor runs the event loop"
}

subprocesses_that_outlive_the_host_do_not_affect_its_exit() {
  write programs.lua <<'LUA'
local uv = require "luv"
for _, detached in ipairs { true, false } do
  uv.spawn("sh", { args = { "-c", "trap '' TERM; sleep 1" }, detached = detached }, function() end):unref()
end
require("dozor").shutdown()
LUA
  run 0 "$dozor" run "$work/programs.lua"
}

a_syntax_error_names_file_and_line() {
  write syntax.lua <<<'print("x"'
  run 1 "$dozor" run "$work/syntax.lua"
  expect err "syntax.lua:2: ')' expected"
}

a_script_that_is_missing_is_named() {
  run 1 "$dozor" run "$work/nowhere.lua"
  expect err "nowhere.lua: No such file or directory"
}

usage_error_exits_with_2_and_suggests_the_closest_word() {
  run 2 "$dozor" rum x.lua
  expect err "did you mean run?"
  run 2 "$dozor" run --max-turn-sm 5 x.lua
  expect err "did you mean --max-turn-ms?"
  run 2 "$dozor" run
  expect err "missing script"
  run 2 "$dozor" run --workers many x.lua
  expect err "expected an integer"
  run 2 "$dozor" run --node bad x.lua
  expect err "is not a valid node id"
}

help_and_version_end_with_0() {
  run 0 "$dozor" --version
  grep -qxE 'dozor [0-9]\S+ \(commit ([0-9a-f]{7,}(-dirty)?|unknown), LuaJIT 2\.1\.[0-9]{10}\)' "$work/out.log" || fail "the version"
  run 0 "$dozor" --help
  expect out "dozor up"
  run 0 "$dozor" run --help
  expect out "--max-turn-ms"
}

shutdown_gives_the_exit_code_and_runs_the_hooks() {
  write shutdown.lua <<'LUA'
local dozor = require "dozor"
dozor.on_shutdown(function() print("hook one") end)
dozor.on_shutdown(function() print("hook two") end)
dozor.shutdown(7)
LUA
  run 7 "$dozor" run "$work/shutdown.lua"
  [ "$(cat "$work/out.log")" = $'hook one\nhook two' ] || fail "the hooks did not run in order"
}

crash_is_logged_with_its_context() {
  write crash.lua <<'LUA'
local dozor = require "dozor"
local behavior = { init = function() end, handle_call = function() error("no paper") end }
local sup = dozor.supervisor.start { restart_intensity = { max_restarts = 9 }, children = {
  { id = "a", name = "printer", behavior = behavior },
  { id = "b", start = function() return dozor.spawn(behavior, {}, { name = "scanner" }) end },
} }
for n = 1, 2 do
  for _, name in ipairs { "printer", "scanner" } do
    pcall(dozor.call, name, "page " .. n)
    while not dozor.whereis(name) do dozor.sleep(1) end
  end
end
print(sup)
dozor.shutdown()
LUA
  run 0 "$dozor" run "$work/crash.lua"
  sup="$(cat "$work/out.log")"
  expect err "name=printer behavior=(table) in=handle_call message=\"\\\"page 1\\\"\""
  expect err "crash.lua:2: no paper"
  for attempt in 0 1; do
    [ "$(grep -c "supervisor=$sup attempt=$attempt traceback=" "$work/err.log")" = 2 ] || fail "not both tell of attempt $attempt"
  done
}

shutdown_works_where_waiting_is_impossible() {
  write callback.lua <<'LUA'
local dozor = require "dozor"
dozor.uv.new_timer():start(1, 0, function() dozor.shutdown(4) end)
dozor.sleep("infinity")
LUA
  run 4 "$dozor" run "$work/callback.lua"
}

supervisor_keeps_the_program_running_until_sigterm_stops_it_gracefully() {
  mkdir -p "$work/behaviors"
  write behaviors/noisy.lua <<'LUA'
local M = {}
function M.init(name) return { name = name } end
function M.terminate(reason, state) print("end of " .. state.name .. ": " .. tostring(reason)) io.stdout:flush() end
return M
LUA
  write up.lua <<'LUA'
local dozor = require "dozor"
for i = 1, 2 do
  dozor.supervisor.start { children = { { id = "a", behavior = "noisy", args = { "a" .. i } },
                                        { id = "b", behavior = "noisy", args = { "b" .. i } } } }
end
print("ready")
io.stdout:flush()
LUA
  start up "$dozor" run "$work/up.lua"
  wait_until 10 says up ready || fail "it did not start"
  kill -TERM "$started"
  local code=0
  wait "$started" || code=$?
  [ "$code" -eq 0 ] || fail "exit code $code"
  [ "$(grep '^end of' "$work/up.log" | tr '\n' ' ')" = "end of b2: shutdown end of a2: shutdown end of b1: shutdown end of a1: shutdown " ] ||
    fail "the order was wrong"
}

second_signal_exits_immediately() {
  write stuck.lua <<'LUA'
local dozor = require "dozor"
dozor.on_shutdown(function() print("stuck") io.stdout:flush() dozor.sleep("infinity") end)
print("ready")
io.stdout:flush()
dozor.sleep("infinity")
LUA
  start stuck "$dozor" run "$work/stuck.lua"
  wait_until 10 says stuck ready || fail "it did not start"
  kill -INT "$started"
  wait_until 10 says stuck stuck || fail "the hook did not run"
  kill -INT "$started"
  local code=0
  wait "$started" || code=$?
  [ "$code" -eq 130 ] || fail "exit code $code"
}

# timeout(1) signals the program and then its process group, so that one request comes as two signals.
duplicate_signal_counts_as_one_request() {
  write twice.lua <<'LUA'
local dozor = require "dozor"
local slow = { init = function() return 1 end, terminate = function() dozor.sleep(200) print("terminated") end }
dozor.supervisor.start { children = { { id = "slow", behavior = slow } } }
print("ready")
io.stdout:flush()
LUA
  start twice "$dozor" run "$work/twice.lua"
  wait_until 10 says twice ready || fail "it did not start"
  kill -TERM "$started"
  kill -INT "$started"
  local code=0
  wait "$started" || code=$?
  [ "$code" -eq 0 ] || fail "exit code $code"
  expect twice terminated
}

a_port_in_use_is_named() {
  local port
  port="$(free_port)"
  write node.lua <<<'print("ready") io.stdout:flush()'
  start first "$dozor" run --node "a@127.0.0.1:$port" "$work/node.lua"
  wait_until 10 says first ready || fail "the first node did not start"
  run 1 "$dozor" run --node "b@127.0.0.1:$port" "$work/node.lua"
  expect err "address_in_use"
  expect err "127.0.0.1:$port"
}

non_loopback_address_requires_a_secret() {
  write node.lua <<<'print("ready")'
  run 1 "$dozor" run --node a@127.0.0.1:4369 --listen 0.0.0.0:0 "$work/node.lua"
  expect err "requires a secret"
  printf 'short' >"$work/secret"
  run 1 "$dozor" run --node a@127.0.0.1:4369 --listen 0.0.0.0:0 --secret-file "$work/secret" "$work/node.lua"
  expect err "at least 32"
  printf '%032d' 0 >"$work/long"
  run 1 "$dozor" run --node a@127.0.0.1:4369 --listen 0.0.0.0:0 --secret-file "$work/long" \
    --accepted-secret-file "$work/secret" "$work/node.lua"
  expect err "accepted_secret is 5 bytes long"
  run 1 env DOZOR_ACCEPTED_SECRET_FILE="$work/long" "$dozor" run --node a@127.0.0.1:0 "$work/node.lua"
  expect err "requires secret"
}

check_takes_a_folder() {
  local name
  for name in .hidden/a.lua lua_modules/a.lua notes/a.txt; do write "app/$name" <<<'not Lua'; done
  write app/main.lua <<<'os.exit(3)'
  ln -s . "$work/app/loop"
  run 0 "$dozor" check "$work/app"
  write app/behaviors/room/init.lua <<<'return { init = 1 }'
  run 1 "$dozor" check "$work/app/"
  expect err "app/behaviors/room/init.lua"
  expect out "app/main.lua: ok (script"
  run 1 "$dozor" check "$work/app/notes"
  expect err "no .lua files found"
}

check_reports_the_errors_in_a_file() {
  write good.lua <<<'local dozor = require "dozor" return { init = function() return {} end }'
  write client.lua <<<'return { init = require("dozor").behaviors.get("postgres").query }'
  run 0 "$dozor" check "$work/client.lua"
  run 0 "$dozor" check "$work/good.lua"
  expect out "ok (behaviour)"
  write bad.lua <<<'return { init = function() end, handle_cal = function() end, version = "one" }'
  run 1 "$dozor" check "$work/bad.lua"
  expect err "did you mean 'handle_call'?"
  expect err "version must be a number"
  write spec.lua <<<'return { children = { { id = "x", behavior = "y", restrat = "permanent" } } }'
  run 1 "$dozor" check "$work/spec.lua"
  expect err "restrat"
  write config.lua <<<'return { nodes = { { id = "a@127.0.0.1:4369", skript = "x.lua" } } }'
  run 1 "$dozor" check "$work/config.lua"
  expect err "did you mean 'script'?"
  write many.lua <<'LUA'
return {
  cluster = { heartbeat_intervall_ms = 5 },
  nodes = { { id = "a@127.0.0.1:4369" }, { id = "nowhere" } },
  supervisors = { { strategy = "one_by_one", children = { { id = "x" } } } },
}
LUA
  run 1 "$dozor" check "$work/many.lua"
  expect err "did you mean 'heartbeat_interval_ms'?"
  expect err "nodes[2].id: 'nowhere' is not a valid node id"
  expect err "supervisors[1]: invalid_spec: strategy: expected \"one_for_one\""
  expect err "supervisors[1]: invalid_spec: children[1] (child \"x\"): one of behavior, supervisor or start is required"
}

unusable_secret_file_is_reported_with_the_reason() {
  write node.lua <<<'print("ready")'
  run 2 "$dozor" run --secret-file "$work/none" "$work/node.lua"
  expect err "none: No such file or directory"
  run 2 "$dozor" run --secret-file "$work" "$work/node.lua"
  expect err "Is a directory"
  : >"$work/empty"
  run 2 "$dozor" run --secret-file "$work/empty" "$work/node.lua"
  expect err "empty: the file is empty"
  printf '%04096d\nmore' 0 >"$work/two_lines"
  run 2 "$dozor" run --secret-file "$work/two_lines" "$work/node.lua"
  expect err "longer than 4096 bytes"
  write listed.lua <<<'local secret = { "hunter2" }
    require("dozor").cluster.start { node_name = "a", secret = secret }'
  run 1 "$dozor" run "$work/listed.lua"
  expect err "secret: expected a non-empty string"
  ! says err hunter2 || fail "the error shows the secret"
}

nodes_with_different_secrets_log_the_failure_and_keep_running() {
  local port
  port="$(free_port 2)"
  write node.lua <<'LUA'
io.stdout:setvbuf("no")
print("ready")
require("dozor").sleep("infinity")
LUA
  printf 'the secret of the one, 32 bytes long' >"$work/one"
  printf 'the secret of the other, as long as that' >"$work/other"
  start a "$dozor" run --node "a@127.0.0.1:$port" --secret-file "$work/one" "$work/node.lua"
  local a="$started"
  wait_until 10 says a ready || fail "the first node did not start"
  start b "$dozor" run --node "b@127.0.0.1:$((port + 1))" --seeds "a@127.0.0.1:$port" --secret-file "$work/other" "$work/node.lua"
  local b="$started"
  wait_until 10 says b ready || fail "the second node did not start"
  wait_until 10 says a "a different secret" || fail "the first node does not say it"
  wait_until 10 says b "a different secret" || fail "the second node does not say it"
  gone "$a" && fail "the first node has ended"
  gone "$b" && fail "the second node has ended"
  return 0
}

unusable_certificates_are_reported() {
  write tls.lua <<'LUA'
local dozor = require "dozor"
local ok, err = pcall(dozor.cluster.start, { node_name = "a", host = "127.0.0.1", port = 0,
  tls = { cert = "/nowhere/cert.pem", key = "/nowhere/key.pem", ca = "/nowhere/ca.pem" } })
print(ok, err.code, err.message)
LUA
  run 0 "$dozor" run "$work/tls.lua"
  expect out "invalid_config	cannot use the certificate /nowhere/cert.pem: No such file or directory"
}

signal_ends_a_spinning_script_even_without_a_turn_limit() {
  write spin.lua <<<'print("ready") io.stdout:flush() while true do end'
  start spin "$dozor" run --max-turn-ms 0 "$work/spin.lua"
  wait_until 10 says spin ready || fail "it did not start"
  kill -TERM "$started"
  wait_until 30 gone "$started" || fail "it did not end"
  local code=0
  wait "$started" || code=$?
  [ "$code" -eq 0 ] || fail "exit code $code"
}

program_exits_with_1_when_its_last_supervisor_gives_up() {
  local port
  port="$(free_port 1)"
  write gives_up.lua <<'LUA'
local dozor = require "dozor"
local child = { init = function() dozor.send(dozor.self(), 1) return 0 end, handle_info = function() error "boom" end }
dozor.supervisor.start { name = "shop", children = { { id = "orders", behavior = child } } }
local function ended() while #dozor.supervisor.list() > 0 do dozor.sleep(5) end end
if arg[1] == "wait" then ended() end
if arg[1] == "keep" then dozor.spawn(function() ended() dozor.sleep(200) print "still here" io.stdout:flush() end) end
LUA
  run 1 "$dozor" run "$work/gives_up.lua"
  expect err "supervisor=shop reason=max_restarts_exceeded"
  run 1 "$dozor" run "$work/gives_up.lua" wait
  run 1 "$dozor" run --node "a@127.0.0.1:$port" "$work/gives_up.lua"
  start stays "$dozor" run --keep "$work/gives_up.lua" keep
  wait_until 10 says stays "still here" || fail "it has ended in spite of --keep"
  kill -TERM "$started"
  wait_until 10 gone "$started" || fail "it did not end"
}

helper_supervisor_does_not_decide_whether_the_program_exits() {
  write helper.lua <<'LUA'
local dozor = require "dozor"
local S, how = dozor.supervisor, arg[1]
local idle = { init = function() return {} end }
local function crash(name)
  dozor.monitor(dozor.global.whereis(name))
  dozor.kill(S.child(name, "part").pid)
  dozor.receive "infinity"
end

-- The root "owner" has a child that starts the root "helper".
local helper = { name = "helper", restart_intensity = { max_restarts = 0 }, children = { { id = "part", behavior = idle } } }
if how == "job" then
  helper.auto_shutdown = "any_significant"
  helper.children = { { id = "part", behavior = idle, significant = true, restart = "temporary" } }
end
local starter = { init = function() return S.start(helper) end }
local owner = { init = function() return how == "linked" and dozor.spawn(starter, {}, { link = true }) or S.start(helper) end }
if how == "shared" then
  dozor.behaviors.register("echo", { init = idle.init, handle_call = function(message) return message end })
  owner.init = function() return { S.start_shared { name = "caches", child_template = { behavior = "echo" } } } end
end
S.start { name = "owner", restart_intensity = { max_restarts = 0 }, children = { { id = "part", behavior = owner } } }

if how == "outlives" then return crash "owner" end
if how == "shared" then
  -- If the node exits by itself, it does so as soon as this script has returned, and its exit code is 1.
  crash "owner"
  dozor.spawn(function(script)
    dozor.monitor(script)
    dozor.receive "infinity"
    dozor.call(dozor.address("caches", "c"), "still up")
    dozor.shutdown(0)
  end, { dozor.self() })
  return
end
S.stop "owner"
crash "helper"
LUA
  run 0 "$dozor" run "$work/helper.lua" child
  expect err "supervisor=helper reason=max_restarts_exceeded"
  run 0 "$dozor" run "$work/helper.lua" linked
  run 0 "$dozor" run "$work/helper.lua" job
  run 1 "$dozor" run "$work/helper.lua" outlives
  expect err "supervisor=owner reason=max_restarts_exceeded"
  run 0 "$dozor" run --store memory "$work/helper.lua" shared # a shared supervisor is no helper, whoever starts it
}

run_tests \
  a_script_that_returns_ends_the_program_with_0 \
  script_error_is_reported_with_its_traceback \
  uncaught_error_shows_its_root_cause_and_source_line \
  running_a_config_or_behavior_file_prints_a_hint \
  script_keeps_running_while_luv_has_work \
  subprocesses_that_outlive_the_host_do_not_affect_its_exit \
  a_syntax_error_names_file_and_line \
  a_script_that_is_missing_is_named \
  usage_error_exits_with_2_and_suggests_the_closest_word \
  help_and_version_end_with_0 \
  shutdown_gives_the_exit_code_and_runs_the_hooks \
  shutdown_works_where_waiting_is_impossible \
  crash_is_logged_with_its_context \
  supervisor_keeps_the_program_running_until_sigterm_stops_it_gracefully \
  second_signal_exits_immediately \
  duplicate_signal_counts_as_one_request \
  store_and_cluster_options_after_the_script_need_a_double_dash \
  every_command_has_help_and_takes_options_after_an_argument \
  too_many_arguments_are_refused_instead_of_dropped \
  a_port_in_use_is_named \
  program_exits_with_1_when_its_last_supervisor_gives_up \
  helper_supervisor_does_not_decide_whether_the_program_exits \
  non_loopback_address_requires_a_secret \
  unusable_secret_file_is_reported_with_the_reason \
  nodes_with_different_secrets_log_the_failure_and_keep_running \
  unusable_certificates_are_reported \
  signal_ends_a_spinning_script_even_without_a_turn_limit \
  manual_page_has_the_tables_and_paragraphs_of_the_help \
  check_takes_a_folder \
  check_reports_the_errors_in_a_file
