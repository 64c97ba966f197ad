#!/usr/bin/env bash
# control.sh DOZOR - a running node, asked from outside.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
write behaviors/counter.lua <"$(dirname "${BASH_SOURCE[0]}")/../../examples/supervision/behaviors/counter.lua"
export XDG_RUNTIME_DIR="$work"

start_shop() {
  write shop.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start { name = "shop", children = { { id = "till", name = "till", behavior = "counter" } } }
dozor.log.info "ready"
dozor.sleep "infinity"
LUA
  start shop "$dozor" run "$work/shop.lua"
  wait_until 10 says shop ready || fail "it did not start"
  node="local-$started"
}

commands_query_a_running_node() {
  start_shop
  wait_until 10 test -S "$work/dozor/$node.sock" || fail "there is no socket"
  [ "$(stat -c %a "$work/dozor/$node.sock")" = 600 ] || fail "the socket is not its user's alone"
  expect_healthy --node "$node"
  expect out "healthy  1 of 1 node up, 1 of 1 child running"
  expect_healthy --node "$node" --json
  expect out '"running":1'
  run 0 "$dozor" tree --node "$node"
  expect out "  till  running"
  run 0 "$dozor" ps --node "$node"
  expect out "counter"
  run 0 "$dozor" why --node "$node" shop/till
  expect out "shop/till  running on local for"
  run 0 "$dozor" logs --node "$node" ready
  expect out "info  ready"
  run 2 "$dozor" why --node "$node" nobody
  expect err "there is no child, supervisor or process 'nobody'"
  kill "$started"
  wait "$started" || fail "exit code $?"
  run 2 "$dozor" status --node "$node"
  expect err "no node $node is running on this machine"
}

lua_is_evaluated_in_a_running_node() {
  start_shop
  printf '%s\n' '1 + 1' 'x = { "a", n = 5 }' x 'for i = 1, 2 do' 'print(i, dozor.whereis "till" ~= nil)' end 'error "no"' 'foo bar' 'x.x = x' x |
    run 1 "$dozor" shell --node "$node"
  printf '%s\n' 2 '{ "a", n = 5 }' $'1\ttrue' $'2\ttrue' no "shell:1: '=' expected near 'bar'" '{ "a", n = 5, x = { ... } }' |
    diff - "$work/out.log" || fail "other answers"
  printf '1 + 1' | run 0 "$dozor" shell --node "$node"
  printf 'for i = 1, 2 do\n' | run 1 "$dozor" shell --node "$node"
  expect out "'end' expected"
}

evaluated_code_does_not_affect_other_processes() {
  start_shop
  expect_healthy --node "$node"
  mkfifo "$work/keys"
  exec 9<>"$work/keys"
  "$dozor" shell --node "$node" <&9 >"$work/shell.log" 2>&1 &
  local shell=$!
  children+=("$shell")
  echo 'print "on"; while true do end' >&9
  wait_until 10 says shell on || fail "nothing runs"
  run 0 "$dozor" status --node "$node"
  kill "$shell"
  exec 9>&-
  run 0 "$dozor" status --node "$node"
  "$dozor" call --node "$node" till '(function() while true do end end)()' >"$work/call.log" 2>&1 &
  local call=$!
  until gone "$call"; do run 0 "$dozor" tree --node "$node"; done
  expect call "the message is not a Lua value: no reply"
}

a_child_has_one_name_in_all_commands() {
  write site.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start { name = "site", children = { { id = "pages", supervisor = { children = { { id = "news", behavior = "counter" } } } } } }
dozor.log.info "ready"
dozor.sleep "infinity"
LUA
  start site "$dozor" run "$work/site.lua"
  wait_until 10 says site ready || fail "it did not start"
  run 0 "$dozor" kill --node "local-$started" news
  expect out "site/pages/news  running on local"
  run 0 "$dozor" tree --json --node "local-$started"
  expect out '"id":"news"'
  local command
  for command in events "ps" "ps --by restarts" "why news"; do
    run 0 "$dozor" $command --node "local-$started"
    grep -v " kill " "$work/out.log" | grep -qF "site/pages/news" || fail "$command has another name for it"
  done
  run 0 "$dozor" stop --node "local-$started" site/pages
  run 0 "$dozor" restart --node "local-$started" site
  run 0 "$dozor" tree --node "local-$started"
  expect out "pages  stopped" # until `dozor start`
  run 0 "$dozor" start --node "local-$started" site/pages
  run 0 "$dozor" kill --node "local-$started" site
  expect out "to start it again: dozor start site"
  run 2 "$dozor" status --node "local-$started" # down
  expect out "dozor start site"
  run 0 "$dozor" start --node "local-$started" site
  expect_healthy --node "local-$started"
}

graceful_child_exit_is_shown_as_such() {
  write once.lua <<'LUA'
local dozor = require "dozor"
local function start() return dozor.spawn(dozor.receive, nil, { name = "once" }) end
dozor.supervisor.start { name = "job", children = { { id = "once", restart = "transient", start = start } } }
dozor.log.info "ready"
dozor.sleep "infinity"
LUA
  start once "$dozor" run "$work/once.lua"
  wait_until 10 says once ready || fail "it did not start"
  node="local-$started"
  echo 'dozor.send("once", "go")' | run 0 "$dozor" shell --node "$node"
  tells_the_end() { "$dozor" why job/once --node "$node" | grep -q "exited and will not be restarted  normal"; }
  wait_until 20 tells_the_end || fail "why is it stopped?"
}

output_write_failure_is_reported() {
  start_shop
  local command code
  for command in "tree --node $node" --help; do
    code=0
    "$dozor" $command >/dev/full 2>"$work/err.log" || code=$?
    [ "$code" -eq 1 ] || fail "$command: exit code $code"
    expect err "cannot write to standard output: No space left on device"
    "$dozor" $command 2>"$work/err.log" | true
    [ ! -s "$work/err.log" ] || fail "$command: a reader that has gone is no news"
  done
}

fetch() { # fetch PORT PATH
  exec 8<>"/dev/tcp/127.0.0.1/$1" || return 1
  printf 'GET %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n' "$2" >&8
  cat <&8 >"$work/fetched.log"
  exec 8>&-
}

answers() { # answers PORT PATH TEXT
  fetch "$1" "$2" && says fetched "$3"
}

metrics_are_served_over_http() {
  local port
  port=$(free_port)
  write shop.lua <<'LUA'
require("dozor").supervisor.start { name = "shop", children = { { id = "till", behavior = "counter" } } }
LUA
  start shop "$dozor" run --metrics "127.0.0.1:$port" "$work/shop.lua"
  wait_until 30 answers "$port" /metrics 'supervisor="shop",status="running"} 1' 2>/dev/null || fail "nobody serves"
  wait_until 30 answers "$port" /readyz "200 OK" || fail "it is not ready"
  kill "$started"
  wait "$started" || fail "exit code $?"
  run 2 "$dozor" run --metrics here "$work/shop.lua"
  expect err '--metrics: expected a local IP address and a port, such as 127.0.0.1:9464, got "here"'
}

metrics_show_the_backlog_and_lease_of_a_hung_store() {
  local port agents
  port=$(free_port)
  write saver.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("saver", { durable = true, init = function() return { n = 0 } end, handle_cast = function(_, state) state.n = state.n + 1 end })
dozor.supervisor.start { name = "shop", children = { { id = "saver", name = "saver", behavior = "saver" } } }
while true do
  pcall(dozor.cast, "saver", "add")
  dozor.sleep(20)
end
LUA
  start saver "$dozor" run --store "shared:$work/metered" --metrics "127.0.0.1:$port" "$work/saver.lua"
  has() { fetch "$port" /metrics && grep -q "^dozor_store_$1{.*} $2" "$work/fetched.log"; }
  wait_until 30 has batch_duration_seconds_count '[1-9][0-9]' 2>/dev/null || fail "no latency"
  wait_until 30 has lease_valid 1 && wait_until 30 has lease_left_seconds "[12]" || fail "no lease"
  read -r -a agents < <(cat "/proc/$started"/task/*/children)
  children+=("${agents[@]}")
  kill -STOP "${agents[@]}"
  wait_until 30 has backlog '[1-9]' || fail "no backlog"
  kill -CONT "${agents[@]}" 2>/dev/null
  wait_until 30 has lease_valid 1 && wait_until 30 has backlog 0 || fail "it does not recover"
}

a_node_is_ready_once_it_has_joined() {
  local port first
  port=$(free_port 4)
  write idle.lua <<<''
  start_node() { start "$1" "$dozor" run --node "$1@127.0.0.1:$2" --seeds "$3" --metrics "127.0.0.1:$(($2 + 2))" "$work/idle.lua"; }
  start_node late $((port + 1)) "first@127.0.0.1:$port"
  wait_until 30 answers $((port + 3)) /readyz "has not joined" 2>/dev/null || fail "it is ready alone"
  wait_until 10 test -S "$work/dozor/late@127.0.0.1:$((port + 1)).sock" || fail "there is no socket"
  run 1 "$dozor" status --node late
  expect out "late  has not joined"
  local late=$started
  kill -STOP "$late"
  start_node first "$port" "first@127.0.0.1:$port,absent@127.0.0.1:1"
  first=$started
  wait_until 30 test -S "$work/dozor/first@127.0.0.1:$port.sock" || fail "there is no socket"
  wait_until 30 answers $((port + 2)) /readyz "200 OK" 2>/dev/null || fail "the first seed is not ready alone"
  kill -CONT "$late"
  wait_until 30 answers $((port + 3)) /readyz "200 OK" || fail "it is not ready"
  kill "$first"
  wait "$first"
  answers $((port + 3)) /readyz "200 OK" || fail "it is not ready without its seed"
}

# Runs a function of this file as the user nobody, whose output is kept all the same.
somebody_else() {
  local text
  text="$(declare -f "$1")"
  chmod 777 "$work" && rm -f "$work/fetched.log"
  work="$work" setpriv --reuid 65534 --clear-groups bash -c "$text; \"\$@\"" - "$@"
}

refuses() { ! (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

nodes_of_a_config_listen_on_consecutive_ports() {
  local port
  port=$(free_port 6)
  write pages.lua <<LUA
return {
  host = { metrics = "127.0.0.1:$port", dashboard = "127.0.0.1:$((port + 2))", log_level = "warn" },
  cluster = { seeds = { "a@127.0.0.1:$((port + 4))" } },
  nodes = { { id = "a@127.0.0.1:$((port + 4))" }, { id = "b@127.0.0.1:$((port + 5))" } },
}
LUA
  start pages env DOZOR_DASHBOARD_KEY=k DOZOR_DASHBOARD_READ_KEY=r "$dozor" up "$work/pages.lua"
  wait_until 30 answers "$((port + 1))" /metrics 'node="b@127.0.0.1:' 2>/dev/null || fail "nobody serves"
  wait_until 30 answers "$((port + 2))" '/query/now?key=k' '"node":"a@127.0.0.1:' 2>/dev/null || fail "no dashboard"
  fetch "$((port + 2))" '/query/now?key=r'
  expect fetched '"is_read_only":true'
  kill "$started"
  wait "$started" || fail "exit code $?"
}

programs_do_not_inherit_the_dashboard_key() {
  echo 'os.execute "echo key=[$DOZOR_DASHBOARD_KEY$DOZOR_DASHBOARD_READ_KEY]"' | write key.lua
  run 0 env DOZOR_DASHBOARD_KEY=secret DOZOR_DASHBOARD_READ_KEY=other "$dozor" run --dashboard 127.0.0.1:0 "$work/key.lua"
  expect out "key=[]"
}

dashboard_stops_when_its_command_exits() {
  local port command
  port=$(free_port)
  start_shop
  start page "$dozor" dashboard --node "$node" --port "$port"
  command=$started
  wait_until 30 says page "http://127.0.0.1:$port/?key=" || fail "no address"
  fetch "$port" "/query/now$(grep -m 1 -o '?key=.*' "$work/page.log")"
  expect fetched '"state":"healthy"'
  expect fetched '"is_read_only":false'
  fetch "$port" "/query/now$(grep -o '?key=.*' "$work/page.log" | tail -n 1)"
  expect fetched '"is_read_only":true'
  fetch "$port" /query/now
  expect fetched "403 Forbidden"
  kill "$command"
  wait_until 30 refuses "$port" || fail "it is still there"
}

# start_role ROLE [OPTION...]: starts a node that differs from the others only in its environment.
start_role() {
  echo 'require("dozor").log.info "ready"; require("dozor").sleep "infinity"' | write role.lua
  start "$1" env ROLE="$1" "$dozor" run --workers 1 "${@:2}" "$work/role.lua"
  wait_until says "$1" ready || fail "$1 did not start"
}

# A relay without a node resets the connection, so the request needs a subshell, which SIGPIPE may end.
is_relayed() { (answers "$1" "$2" " 200 ") 2>/dev/null; }

dashboard_continues_only_through_the_same_service() {
  local port staging twin key
  port=$(free_port)
  start_role staging
  twin=$started
  start_role staging
  staging=$started
  wait_until test -S "$work/dozor/local-$staging.sock" || fail "there is no socket"
  start page "$dozor" dashboard --node "local-$staging" --port "$port"
  wait_until says page Read-only || fail "no address"
  key=$(grep -m 1 -o '?key=.*' "$work/page.log")

  kill -9 "$staging"
  wait_until says page "not using local-$twin, because it was already running" || fail "the twin was not refused"
  start_role production
  wait_until says page "not using local-$started, because its environment variable ROLE differs" || fail "production was not refused"
  start_role staging
  wait_until is_relayed "$port" "/query/now$key" || fail "it did not continue"
  expect page "continuing through local-$started"
  fetch "$port" "/query/events$key"
  ! says fetched '"operator"' || fail "the failover was recorded as an operator's command"
}

dashboard_refuses_another_cluster_with_the_same_node_id() {
  local id shop
  id="a@127.0.0.1:$(free_port)"
  start_role shop --node "$id"
  shop=$started
  wait_until "$dozor" status --node a >/dev/null 2>&1 || fail "it does not respond"
  start page "$dozor" dashboard --node a
  wait_until says page Read-only || fail "no address"

  kill "$shop"
  wait "$shop"
  start_role bank --node "$id"
  wait_until says page "not using $id, because its environment variable ROLE differs" || fail "it was not refused"
}

dashboard_responds_after_a_half_close() {
  start_shop
  wait_until test -S "$work/dozor/$node.sock" || fail "there is no socket"
  start page "$dozor" dashboard --node "$node"
  wait_until says page Read-only || fail "no address"
  write half.lua <<'LUA'
local dozor = require "dozor"
local port, key = (...):match ":(%d+)/(.*)"
local socket = dozor.uv.new_tcp()
print((dozor.await(function(done)
  socket:connect("127.0.0.1", tonumber(port), function()
    socket:write(("GET /query/now%s HTTP/1.0\r\n\r\n"):format(key))
    socket:shutdown()
    socket:read_start(function(_, bytes) socket:close() done(bytes) end)
  end)
end, "infinity")))
LUA
  run 0 "$dozor" run "$work/half.lua" "$(head -n 1 "$work/page.log")"
  expect out " 200 "
}

dashboard_has_the_log_lines_of_the_members_of_a_pool() {
  local port
  port=$(free_port)
  write pool.lua <<'LUA'
local dozor = require "dozor"
local program = { command = { "sh", "-c", "echo out of ink >&2; sleep 0.2; exit 3" } }
dozor.supervisor.start { name = 'a "b', children = { { id = "\xe9", behavior = { init = function() dozor.log.info "odd id" end } } } }
dozor.supervisor.start { name = "office", children = {
  { id = "printers", behavior = "pool", args = { { behavior = "program", args = { program }, size = 1 } } } } }
dozor.sleep "infinity"
LUA
  start pool env DOZOR_DASHBOARD_KEY=k "$dozor" run --dashboard "127.0.0.1:$port" "$work/pool.lua"
  wait_until 30 answers "$port" '/query/log?key=k&of=office/printers' 'program exited' 2>/dev/null || fail "no line"
  wait_until answers "$port" '/query/log?key=k&of=office/printers' "out of ink program=sh stream=stderr part_of=office/printers" ||
    fail "no line of the program"
  fetch "$port" '/query/log?key=k&of=a%20%22b/%F4%8F%BF%A9'
  expect fetched "odd id"
  kill "$started"
  wait "$started" || fail "exit code $?"
}

following_events_or_logs_does_not_time_out_when_idle() {
  start_shop
  local shop="$started"
  start events "$dozor" events -f --node "$node"
  local events="$started"
  start logs "$dozor" logs -f --node "$node" no_such_line
  local logs="$started"
  sleep 3 # longer than a question may take
  gone "$events" && fail "events gave up"
  gone "$logs" && fail "logs -f gave up"
  kill "$shop"
  local code=0
  wait "$events" || code=$?
  [ "$code" -eq 2 ] || fail "exit code $code"
  expect events "has exited"
}

sockets_of() {
  find "/proc/$1/fd" -lname 'socket:*' | wc -l
}

has_sockets() {
  [ "$(sockets_of "$1")" -eq "$2" ]
}

client_that_disconnects_leaks_nothing() {
  start_shop
  local shop="$started" before
  before=$(sockets_of "$shop")
  start logs "$dozor" logs -f --node "$node" no_such_line
  wait_until 10 has_sockets "$shop" $((before + 1)) || fail "the question did not arrive"
  kill "$started"
  wait_until 10 has_sockets "$shop" "$before" || fail "its connection stays open"
}

command_does_not_hang_on_a_frozen_node() {
  start_shop
  kill -STOP "$started"
  local asking=() code
  for _ in {1..20}; do # more than may wait to be accepted
    timeout 20 "$dozor" status --node "$node" >/dev/null 2>&1 &
    asking+=($!)
  done
  for pid in "${asking[@]}"; do
    code=0
    wait "$pid" || code=$?
    [ "$code" -eq 2 ] || fail "exit code $code"
  done
  kill -CONT "$started"
}

node_must_be_chosen_when_several_are_running() {
  start_shop
  local first="$started"
  start other "$dozor" run "$work/shop.lua"
  wait_until 10 says other ready || fail "the second did not start"
  run 2 "$dozor" why shop/till
  expect err "dozor why shop/till --node local-$first"
  expect err "dozor why shop/till --node local-$started"
  # status is about all of them, whoever else has nodes here.
  timeout 30 "$dozor" status >"$work/out.log" 2>"$work/err.log"
  [ "$(grep -c 'of 1 child running' "$work/out.log")" -ge 2 ] || fail "not both are told of"
}

misbehaving_clients_do_not_affect_the_node() {
  start_shop
  write hostile.lua <<'LUA'
local dozor = require "dozor"
local uv, path = dozor.uv, arg[1]
for _, text in ipairs { "", "\0", "q99999999\n", "q9\nnonsense\0", "x" .. ("y"):rep(1e6), "q1", "q99\nstatus\0", "q-1\n",
  "q7\ntree\0--", "q21\nlogs\0--follow\0--\0ready\0" } do -- the last one asks, and never reads
  for _ = 1, 5 do
    local pipe = uv.new_pipe(false)
    dozor.await(function(done) pipe:connect(path, done) end)
    if #text > 0 then pipe:write(text) end
  end
end
dozor.sleep(100)
dozor.shutdown(0)
LUA
  XDG_RUNTIME_DIR="$work/other" run 0 "$dozor" run "$work/hostile.lua" "$(echo "$work"/dozor/*.sock)"
  expect_healthy --node "$node"
  expect out healthy
  gone "$started" && fail "the node has ended"
  return 0
}

node_out_of_file_descriptors_rejects_commands() {
  write full.lua <<'LUA'
local keep = {}
repeat
  local file = io.open "/dev/null"
  keep[#keep + 1] = file
until not file
io.stderr:write "full\n"
require("dozor").sleep "infinity"
LUA
  start full bash -c 'ulimit -n 64; exec "$0" run --workers 1 "$1"' "$dozor" "$work/full.lua"
  wait_until 10 says full full || fail "it did not start"
  run 2 "$dozor" status --node "local-$started"
}

usage_errors_are_reported_before_node_discovery() {
  run 3 "$dozor" status --jsn
  expect err "unknown option --jsn; did you mean --json?"
  run 3 "$dozor" status --node
  expect err "--node requires a value"
  run 2 "$dozor" why
  expect err "missing CHILD (supervisor/child, a name or a pid); usage: dozor why CHILD"
  run 2 "$dozor" why a --node x b
  expect err "unexpected argument 'b'; usage: dozor why CHILD"
  run 2 "$dozor" logs text -f --node nobody
  expect err "no node nobody is running on this machine or in its clusters"
  run 2 "$dozor" agent x
  local user=()
  [ "$(id -u)" != 0 ] || user=(setpriv --reuid 65534 --clear-groups)
  XDG_RUNTIME_DIR="$work/none" ASAN_OPTIONS=detect_leaks=0 run 2 "${user[@]}" /proc/self/fd/6 status 6<"$dozor"
  expect err "use sudo to reach a system service"
  run 0 "$dozor" status --help
  expect out "usage: dozor status"
}

waits_for_a_line() { [ "$(tail -c 7 "$work/shell.log")" = "local> " ]; }

program_without_arguments_opens_a_shell_on_a_terminal() {
  mkfifo "$work/terminal"
  exec 7<>"$work/terminal"
  # The host must ignore the variables of `dozor run`.
  DOZOR_NODE=invalid HOME="$work" script -qfec "$dozor" /dev/null <&7 >"$work/shell.log" 2>&1 &
  started=$!
  children+=("$started")
  wait_until 20 says shell "local> " || fail "there is no prompt"
  printf 'dozor.wherei\t "x" == nil\r' >&7
  wait_until 10 says shell true || fail "nothing is evaluated"
  wait_until 10 waits_for_a_line || fail "there is no second prompt"
  printf 'given up \003"a" .. "b"\r' >&7
  wait_until 10 says shell '"ab"' || fail "Ctrl-C does more than to give up the line"
  printf '\004' >&7
  wait_until 10 gone "$started" || fail "it does not end"
  exec 7>&-
}

recent_log_lines_are_found_in_any_time_zone() {
  local zone
  for zone in EAST-2 WEST+2; do
    TZ=$zone start_shop
    run 0 "$dozor" logs --node "$node" --since 10m
    expect out "info  ready"
  done
}

child_log_is_followed_across_restarts() {
  write behaviors/frail.lua <<<'return { init = function() require("dozor").log.info "awake" end, handle_call = function(text) error(text) end }'
  start_shop
  echo 'dozor.supervisor.start_child("shop", { id = "f-1", behavior = "frail" })' | run 0 "$dozor" shell --node "$node"
  start logs "$dozor" logs -f f-1 --node "$node"
  local word
  for word in first second third; do
    run 1 "$dozor" call f-1 "$word" --node "$node"
    wait_until 10 says logs "$word" || fail "the $word crash is not shown"
  done
  says logs "/f-1 process=<" || fail "its own lines are not shown"
}

workers_can_be_created_after_a_reload_and_after_every_worker() {
  write behaviors/late.lua <<<'return { init = function() return {} end, handle_call = function() return "old " .. UNIT end }'
  start_shop
  echo 'dozor.spawn "late"' | run 0 "$dozor" shell --node "$node"
  sed -i s/old/new/ "$work/behaviors/late.lua"
  run 0 "$dozor" reload --node "$node"
  run 0 "$dozor" shell --node "$node" <<'LUA'
dozor.every_worker(function() require("dozor").sleep(1) _G.UNIT = "kWh" end)
for i = 1, 3 do print(i .. dozor.call(dozor.spawn("late", {}, { own_worker = true }), "x")) end
LUA
  expect out "3new kWh"
}

socket_directory_that_is_not_private_is_reported() {
  mkdir -p "$work/planted" && mkdir -m 777 "$work/planted/dozor"
  write idle.lua <<<'return'
  run 0 env XDG_RUNTIME_DIR="$work/planted" "$dozor" run "$work/idle.lua"
  expect err "cannot create the control socket"
}

node_without_a_socket_warns_once() {
  local directory long
  long="$work/$(printf 'x%.0s' {1..90})"
  mkdir "$long"
  write idle.lua <<<'return'
  for directory in /proc/none "$long"; do
    run 0 env XDG_RUNTIME_DIR="$directory" "$dozor" run "$work/idle.lua"
    [ "$(grep -c "warn .*control socket.*set XDG_RUNTIME_DIR" "$work/err.log")" = 1 ] || fail "no warning for $directory"
  done
}

node_with_a_long_id_is_reached() {
  local label port
  label="$(printf 'x%.0s' {1..60})"
  port="$(free_port 1)"
  write idle.lua <<<''
  write secret <<<"$label"
  start long "$dozor" run --node "pod@$label.$label.invalid:$port" --listen "127.0.0.1:$port" --secret-file "$work/secret" "$work/idle.lua"
  wait_until "$dozor" status --node pod >"$work/status.log" 2>&1 || fail "no command reaches it"
}

a_silent_node_does_not_hide_the_others() {
  start_shop
  wait_until test -S "$work/dozor/$node.sock" || fail "there is no socket"
  write silent.lua <<'LUA'
local dozor = require "dozor"
local pipe = dozor.uv.new_pipe(false)
assert(pipe:bind(...))
assert(pipe:listen(8, function() end))
dozor.log.info "listening"
dozor.sleep "infinity"
LUA
  start silent env XDG_RUNTIME_DIR="$work/elsewhere" "$dozor" run "$work/silent.lua" "$work/dozor/a-silent.sock"
  wait_until says silent listening || fail "the silent node has not started"
  run 0 "$dozor" tree --node "$node"
  expect out "till"
}

# Root searches /tmp/dozor-* among other places; for another user this test passes trivially.
commands_stay_in_a_private_runtime_directory() {
  local other
  other="$(mktemp -d /tmp/dozor-test.XXXXXX)"
  start_shop
  wait_until 10 test -S "$work/dozor/$node.sock" || fail "there is no socket"
  ln -s "$work/dozor/$node.sock" "$other/"
  env XDG_RUNTIME_DIR="$work/empty" "$dozor" status >"$work/private.log" 2>&1
  env XDG_RUNTIME_DIR="$work/empty" "$dozor" tree --node "$node" >>"$work/private.log" 2>&1
  env XDG_RUNTIME_DIR=/run/user/0 "$dozor" tree --node "$node" >"$work/login.log" 2>&1
  rm -r "$other"
  expect private "no node is running on this machine with XDG_RUNTIME_DIR=$work/empty"
  expect private "no node $node is running"
  [ "$(id -u)" != 0 ] || expect login "till"
}

calls_and_shell_input_are_recorded_without_credentials() {
  start_shop
  run 0 "$dozor" call till get
  "$dozor" call till '{ add = -700, password = "s3cret" }' >/dev/null 2>&1
  printf 'account = {\n  token =\n"s3cret", owner = "ann" }\n' | run 0 "$dozor" shell
  run 0 "$dozor" events
  expect out "ran: call shop/till get"
  expect out "ran: call shop/till { add = -700, password = <redacted> }"
  expect out 'account = { token = <redacted>, owner = "ann" }'
  run 0 "$dozor" events --json
  ! says out s3cret || fail "an event has the secret"
}

json_log_names_its_node_and_is_shown_as_text() {
  local port
  port="$(free_port 2)"
  local a="a@127.0.0.1:$port" b="b@127.0.0.1:$((port + 1))"
  write paid.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("doomed", { init = function() return {} end, handle_cast = function(msg) error(msg) end })
dozor.supervisor.start { children = { { id = "stays", behavior = "counter" } } }
local spec = { restart_intensity = { max_restarts = 0, within_ms = 1000 }, children = { { id = "x", name = "x", behavior = "doomed" } } }
dozor.supervisor.start(spec)
dozor.cast("x", "boom")
dozor.log.info("paid\nin full", { cents = 12, order = { 1 }, who = "ann b", ["x=1 y"] = 2 })
dozor.sleep "infinity"
LUA
  start a "$dozor" run --log-format json --node "$a" "$work/paid.lua"
  wait_until 10 says a '"max_restarts":0,"within_ms":1000' || fail "the numbers are missing"
  write stay.lua <<<'require("dozor").sleep "infinity"'
  start b "$dozor" run --node "$b" --seeds "$a" "$work/stay.lua"
  wait_until 10 says a "\"peer_node\":\"$b\",\"reason\":\"joined\",\"node\":\"$a\"" || fail "a does not name both nodes"
  wait_until 10 says b "node up peer_node=$a reason=joined node=$b" || fail "b does not name both nodes"
  run 0 "$dozor" logs --node a
  expect out "info  paid\\nin full cents=12 order=[1] who=\"ann b\" \"x=1 y\"=2 node=$a"
  run 0 "$dozor" logs a
  ! says out cents || fail "the name of its writer makes a line match"
}

a_zero_byte_hides_nothing_and_a_key_cannot_imitate_fields() {
  write zero.lua <<'LUA'
local dozor = require "dozor"
dozor.log.info("first\0second", { name = "admin\0.example", ["a\0b"] = 1, ["a=1 role"] = "root" })
dozor.spawn(function() error("crash\0cause", 0) end, {}, { monitor = true })
dozor.receive "infinity"
error("script\0cause", 0)
LUA
  run 1 "$dozor" run "$work/zero.lua"
  expect err 'first␀second a␀b=1 "a=1 role"=root name=admin␀.example'
  expect err "crash␀cause"
  expect err "script␀cause"
  run 1 "$dozor" run --log-format json "$work/zero.lua"
  expect err '"text":"first␀second","a␀b":1,"a=1 role":"root","name":"admin␀.example"'
  expect err "crash␀cause"
  expect err "script␀cause"
}

run_tests \
  a_zero_byte_hides_nothing_and_a_key_cannot_imitate_fields \
  json_log_names_its_node_and_is_shown_as_text \
  calls_and_shell_input_are_recorded_without_credentials \
  socket_directory_that_is_not_private_is_reported \
  node_without_a_socket_warns_once \
  node_with_a_long_id_is_reached \
  commands_stay_in_a_private_runtime_directory \
  a_silent_node_does_not_hide_the_others \
  commands_query_a_running_node \
  lua_is_evaluated_in_a_running_node \
  evaluated_code_does_not_affect_other_processes \
  a_child_has_one_name_in_all_commands \
  graceful_child_exit_is_shown_as_such \
  output_write_failure_is_reported \
  metrics_are_served_over_http \
  metrics_show_the_backlog_and_lease_of_a_hung_store \
  programs_do_not_inherit_the_dashboard_key \
  dashboard_stops_when_its_command_exits \
  dashboard_continues_only_through_the_same_service \
  dashboard_refuses_another_cluster_with_the_same_node_id \
  dashboard_responds_after_a_half_close \
  dashboard_has_the_log_lines_of_the_members_of_a_pool \
  nodes_of_a_config_listen_on_consecutive_ports \
  following_events_or_logs_does_not_time_out_when_idle \
  client_that_disconnects_leaks_nothing \
  command_does_not_hang_on_a_frozen_node \
  a_node_is_ready_once_it_has_joined \
  node_must_be_chosen_when_several_are_running \
  usage_errors_are_reported_before_node_discovery \
  program_without_arguments_opens_a_shell_on_a_terminal \
  misbehaving_clients_do_not_affect_the_node \
  node_out_of_file_descriptors_rejects_commands \
  recent_log_lines_are_found_in_any_time_zone \
  child_log_is_followed_across_restarts \
  workers_can_be_created_after_a_reload_and_after_every_worker
