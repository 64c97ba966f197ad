#!/usr/bin/env bash
# services.sh DOZOR - programs and connections whose host, or worker, is gone.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
write behaviors/counter.lua <"$(dirname "${BASH_SOURCE[0]}")/../../examples/supervision/behaviors/counter.lua"

subprocess_and_its_descendants_exit_when_the_host_is_killed() {
  write keeper.lua <<'LUA'
local command = "sleep 1000 & echo $! $$ > '" .. ... .. "'; echo ready; wait"
require("dozor").spawn("program", { { command = command, ready = { line = "ready" } } })
print "it runs"
LUA
  start keeper "$dozor" run "$work/keeper.lua" "$work/pids"
  wait_until 20 says keeper "it runs" || fail "the program did not start"
  local pids
  read -r -a pids <"$work/pids"
  [ "${#pids[@]}" = 2 ] && kill -0 "${pids[@]}" || fail "it is not there: ${pids[*]}"
  kill -KILL "$started"
  wait_until 20 have_ended "${pids[@]}" || fail "it lives on"
}

program_can_log_its_stop_when_the_host_is_killed() {
  write saver.sh <<'SH'
trap 'head -c 1000000 /dev/zero && echo saving && head -c 1000000 /dev/zero >&2 && touch "$1"; exit' TERM
echo ready; sleep 1000 & wait
SH
  write saver.lua <<'LUA'
require("dozor").spawn("program", { { command = { "sh", "saver.sh", ... }, ready = { line = "ready" } } })
print "it runs"
LUA
  start saver "$dozor" run "$work/saver.lua" "$work/saved"
  wait_until 20 says saver "it runs" || fail "the program did not start"
  kill -KILL "$started"
  wait_until 20 test -e "$work/saved" || fail "the program has not saved"
}

host_exits_with_an_error_after_a_significant_child_has_failed() {
  write job.lua <<'LUA'
local depth, when = tonumber(arg[1]), arg[2]
local spec = { auto_shutdown = when, children = {} }
for i = 3, #arg do
  spec.children[i - 2] = { id = "p" .. i, behavior = "program", significant = true, args = { { command = arg[i] } } }
end
for _ = 1, depth do
  spec = { auto_shutdown = when, children = { { id = "in", supervisor = spec, significant = true, restart = "transient" } } }
end
require("dozor").supervisor.start(spec)
LUA
  local depth
  for depth in 0 2; do
    run 0 "$dozor" run "$work/job.lua" "$depth" any_significant "exec sleep 60" "exit 0"
    run 1 "$dozor" run "$work/job.lua" "$depth" any_significant "exec sleep 60" "exit 3"
    run 1 "$dozor" run "$work/job.lua" "$depth" all_significant "exit 3" "sleep 0.1"
  done
}

failed_job_decides_the_exit_code_unless_it_is_retried() {
  write jobs.lua <<'LUA'
local dozor = require "dozor"
local function run_job(command)
  local job = { id = "p", behavior = "program", significant = true, args = { { command = command } } }
  dozor.monitor(dozor.supervisor.start { auto_shutdown = "any_significant", children = { job } })
  dozor.receive()
end
local helpers = dozor.supervisor.start { children = {} }
for _, command in ipairs(arg) do run_job(command) end
dozor.supervisor.stop(helpers)
LUA
  run 1 "$dozor" run "$work/jobs.lua" "exit 3"
  run 0 "$dozor" run "$work/jobs.lua" "exit 3" "exit 0"
}

error_during_a_shutdown_replaces_only_exit_code_0() {
  write late.lua <<'LUA'
local dozor = require "dozor"
dozor.on_shutdown(function() dozor.shutdown(5) end)
dozor.shutdown(tonumber(arg[1]))
LUA
  run 5 "$dozor" run "$work/late.lua" 0
  run 3 "$dozor" run "$work/late.lua" 3
}

program_inherits_no_secrets_and_its_kills_are_logged() {
  write secrets.lua <<'LUA'
local dozor = require "dozor"
dozor.spawn("program", { { command = "env; kill -9 $$", env = { DOZOR_GIVEN = "yes" } } })
dozor.supervisor.stop(dozor.supervisor.start { children = { { id = "p", behavior = "program", shutdown_timeout_ms = 20,
  args = { { command = "trap '' TERM; echo ready; exec sleep 60", ready = { line = "ready" } } } } } })
LUA
  run 0 env {PGPASSWORD,OTEL_EXPORTER_OTLP_{,TRACES_}HEADERS,DOZOR_DASHBOARD_KEY}=a=hunter2 PGUSER=app \
    "$dozor" run "$work/secrets.lua"
  expect err PGUSER=app
  expect err DOZOR_GIVEN=yes
  ! says err hunter2 || fail "a secret is inherited"
  expect err "program was terminated by a signal"
  ! says err exit_code || fail "a death by signal has an exit code"
  expect err "did not exit within its shutdown_timeout_ms and was killed"
}

connections_of_a_lost_worker_are_closed_and_new_ones_are_served() {
  mkdir -p "$work/behaviors"
  write behaviors/link.lua <<'LUA'
return { init = function() return {} end, handle_call = function(line)
  if line == "hang" then os.execute "sleep 15" end
  return line
end }
LUA
  write stuck.lua <<'LUA'
local dozor = require "dozor"
package.path = ... .. "/?.lua;" .. package.path
local client = require "client"
local probe = dozor.uv.new_tcp() -- a free port, which the restarted server has to get again
probe:bind("127.0.0.1", 0)
local port = probe:getsockname().port
dozor.await(function(done) probe:close(done) end)
dozor.supervisor.start { children = { { id = "links", name = "links", behavior = "tcp_server", args = { { port = port, behavior = "link" } } } } }

local function echoes()
  -- A listener outlives its server for a moment, if only the server was on the lost worker.
  if not pcall(dozor.behaviors.get("tcp_server").port, "links") then return false end
  local ok, c = pcall(client.connect, port)
  return ok and c:send("here\n"):receive "\n" == "here\n"
end

for _ = 1, 2 do -- once with the listener on the worker that is lost
  local hanging, beside = client.connect(port), {}
  for i = 1, 3 do beside[i] = client.connect(port) end
  assert(hanging:send("hang\n"):ended() == "", "the connection goes on")
  local deadline = dozor.now() + 10000
  while not (echoes() and echoes()) do assert(dozor.now() < deadline, "nobody is served any more") dozor.sleep(10) end
  client.connect(port)
end
print "all served"
dozor.shutdown(0)
LUA
  start stuck "$dozor" run --workers 2 --max-turn-ms 200 "$work/stuck.lua" "$(dirname "${BASH_SOURCE[0]}")/../spec"
  wait_until 40 says stuck "all served" || fail "it is not"
}

a_crashed_request_is_logged_without_its_credentials() {
  write behaviors/page.lua <<<'return { init = function() return {} end, handle_call = function() error "boom" end }'
  write crash.lua <<'LUA'
local dozor = require "dozor"
package.path = ... .. "/?.lua;" .. package.path
local port = dozor.behaviors.get("http_server").port(dozor.spawn("http_server", { { port = 0, behavior = "page" } }))
local headers = "Cookie: s3cret\r\nX-Auth-Token: s3cret\r\nX-Pin: s3cret\r\nHost: shown\r\n\r\n"
require("client").connect(port):send("GET /?access_token=s3cret&password=[a],s3cret HTTP/1.1\r\n" .. headers):ended()
for type, body in pairs {
  ["application/json"] = '{"password": "s3cret", "user": "ann"}',
  ["application/x-www-form-urlencoded"] = "user=bob&user%5Bpassword%5D=s3cret",
  ["text/xml"] = "<pin>s3cret</pin>",
} do
  dozor.http.request { method = "POST", url = ("http://127.0.0.1:%d/?key=s3cret"):format(port), headers = { ["content-type"] = type }, body = body }
end
dozor.behaviors.register("raiser", { init = function() return {} end, handle_call = function(msg) error(msg) end })
pcall(dozor.call, dozor.spawn "raiser", { password = "s3cret", request = { method = "POST", headers = {}, body = "s3cret" } })
pcall(dozor.call, dozor.spawn "raiser", { text = '{"token": "s3cret"}' })
pcall(dozor.call, dozor.spawn "page", { copied = { Authorization = "s3cret" }, headers = { pin = "s3cret" }, item = "tea" })
dozor.shutdown(0)
LUA
  run 0 "$dozor" run "$work/crash.lua" "$(dirname "${BASH_SOURCE[0]}")/../spec"
  expect err "cookie = <redacted>"
  expect err shown
  expect err tea
  expect err ann
  expect err "user=bob"
  expect err "body = <17 bytes>"
  expect err "request = <an HTTP request>"
  ! says err s3cret || fail "the log has the secret"
}

replies_to_clients_that_never_read_do_not_accumulate() {
  write behaviors/large.lua <<<'local text = ("x"):rep(1e5) return { init = function() return 0 end, handle_call = function() return text end }'
  write pile.lua <<'LUA'
local dozor = require "dozor"
package.path = ... .. "/?.lua;" .. package.path
local tcp_server, clients = dozor.behaviors.get "tcp_server", {}
local server = dozor.spawn("tcp_server", { { port = 0, behavior = "large", max_unsent_total_bytes = 2 ^ 24, write_timeout_ms = 200 } })
for i = 1, 200 do
  clients[i] = require("client").connect(tcp_server.port(server), 4096)
  clients[i].socket:read_stop()
end
for _, c in ipairs(clients) do c:send(("?\n"):rep(128)) end
require("dozor.test").eventually(function()
  local stats = tcp_server.stats(server)
  return stats.accepted == #clients and stats.connections == 0
end, 25000)
local peak_mib = io.open("/proc/self/status"):read("*a"):match "VmHWM:%s*(%d+)" / 1024
assert(peak_mib < 200, peak_mib .. " MiB")
dozor.shutdown(0)
LUA
  ASAN_OPTIONS="${ASAN_OPTIONS:-}:quarantine_size_mb=1" run 0 "$dozor" run --workers 1 "$work/pile.lua" "$(dirname "${BASH_SOURCE[0]}")/../spec"
}

a_flood_of_connections_leaves_descriptors_for_the_operator() {
  export XDG_RUNTIME_DIR="$work"
  local port fd fds=() begun=$SECONDS
  port="$(free_port)"
  write flood.lua <<<"require('dozor').spawn('tcp_server', { { port = $port, behavior = 'counter' } }) print 'ready'"
  start flood prlimit --nofile=200 "$dozor" run --workers 2 "$work/flood.lua"
  wait_until 20 says flood ready || fail "it does not start"
  for _ in {1..220}; do exec {fd}<>"/dev/tcp/127.0.0.1/$port" && fds+=("$fd"); done
  wait_until 20 says flood "not accepting new connections" || fail "the log does not say so"
  is_reported() { "$dozor" status >"$work/out.log"; says out "accepts no connections: Too many open files"; }
  wait_until 20 is_reported || fail "dozor status does not say so"
  for fd in "${fds[@]::20}"; do exec {fd}<&-; done
  wait_until 20 is_reported || fail "dozor status does not say so once the server has filled up again"
  for fd in "${fds[@]:20}"; do exec {fd}<&-; done
  wait_until 20 "$dozor" status >/dev/null || fail "the server does not recover"
  [ "$(grep -c "not accepting new connections" "$work/flood.log")" -le $((1 + (SECONDS - begun + 1) / 10)) ] || fail "the log is flooded"
}

status_of() { curl -s -o /dev/null -w '%{http_code}' "127.0.0.1:$1"; }
answers() { [ "$(status_of "$1")" = "$2" ]; }

# A request for /N is answered N ms after the shutdown has begun.
start_slow_server() {
  port=$(free_port 2)
  write slow.lua <<'LUA'
local dozor = require "dozor"
local stopping = false
dozor.on_shutdown(function() stopping = true end)
dozor.behaviors.register("slow", {
  init = function() return {} end,
  handle_call = function(request)
    dozor.log.info "request taken"
    while not stopping do dozor.sleep(10) end
    dozor.sleep(tonumber(request.path:sub(2)))
    return dozor.call("backend", "get") .. " done"
  end,
})
dozor.supervisor.start { children = {
  { id = "web", behavior = "http_server", args = { { port = tonumber((...)), behavior = "slow" } } },
  { id = "backend", name = "backend", behavior = "counter" },
} }
dozor.log.info "listening"
LUA
  start slow "$dozor" run --metrics "127.0.0.1:$((port + 1))" "$@" "$work/slow.lua" "$port"
  node=$started
  wait_until 20 says slow listening || fail "it did not start"
}

sigterm_fails_readyz_and_answers_requests_before_the_supervisors_stop() {
  start_slow_server --log-level debug
  wait_until 20 answers "$((port + 1))/readyz" 200 || fail "it is not ready"
  start reply curl -si "127.0.0.1:$port/1500"
  wait_until 20 says slow "request taken" || fail "no request"
  kill -TERM "$node"
  wait_until 5 answers "$((port + 1))/readyz" 503 || fail "it stays ready"
  wait "$node" || fail "exit code $?"
  wait "$started"
  expect reply "0 done"
  expect reply "Connection: close"
  expect slow "draining the servers"
}

shutdown_timeout_ms_cuts_off_a_request_and_the_log_reports_it() {
  start_slow_server --shutdown-timeout-ms 1000
  start reply curl -si "127.0.0.1:$port/600000"
  wait_until 20 says slow "request taken" || fail "no request"
  kill -TERM "$node"
  wait_until 10 have_ended "$node" || fail "it is still running"
  expect slow "exceeded its share of shutdown_timeout_ms"
  expect slow "connections=1"
}

start_project_with_delay() { # start_project_with_delay NAME DELAY_MS
  port=$(free_port 3)
  export XDG_RUNTIME_DIR="$work" NODES="a@127.0.0.1:$((port + 2))"
  run 0 "$dozor" new "$work/$1"
  sed -i "s/\b8080\b/$port/" "$work/$1/cluster.lua"
  start shop "$dozor" up --node a --metrics "127.0.0.1:$((port + 1))" --shutdown-delay-ms "$2" "$work/$1/cluster.lua"
  node=$started
  wait_until 20 answers "$((port + 1))/readyz" 200 || fail "it is not ready"
}

node_serves_during_the_shutdown_delay_until_a_second_signal() {
  start_project_with_delay patient 600000
  kill -TERM "$node"
  wait_until 5 answers "$((port + 1))/readyz" 503 || fail "it stays ready"
  answers "$((port + 1))/healthz" 200 || fail "it is not healthy"
  answers "$port/news?visitor=Ann" 200 || fail "it does not start an entity for a new connection"
  run 0 "$dozor" why news
  expect shop "delay_ms=600000"
  # A signal that closely follows the first one counts as a duplicate.
  is_interrupted() { kill -INT "$node" 2>/dev/null; have_ended "$node"; }
  wait_until 10 is_interrupted || fail "it is still running"
  wait "$node"
  [ $? = 130 ] || fail "it has not exited at once"
}

shutdown_begins_after_the_delay_even_if_the_signal_arrives_twice() {
  local signalled_ms
  start_project_with_delay brief 2300 # longer than the time that a duplicate signal leaves for the shutdown
  signalled_ms=$(date +%s%3N)
  kill -TERM "$node" && kill -HUP "$node"
  wait_until 20 have_ended "$node" || fail "it is still running"
  wait "$node" || fail "exit code $?"
  [ $(($(date +%s%3N) - signalled_ms)) -ge 2290 ] || fail "it has not waited"
  expect shop "shutdown complete"
  ! says shop "info  shutting down step" || fail "it logs every step"
}

exceeded_limits_and_an_unmarked_response_table_are_logged_once() {
  local port
  port=$(free_port)
  write limits.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("old", { init = function() return {} end, handle_call = function() return { status = 401, error = "no" } end })
dozor.spawn("http_server", { { port = tonumber((...)), behavior = "old", max_message_bytes = 10, message_timeout_ms = 500 } })
LUA
  start limits "$dozor" run "$work/limits.lua" "$port"
  wait_until 20 answers "$port" 200 && answers "$port" 200 || fail "it does not answer"
  curl -s -o /dev/null -d "more than ten bytes" "127.0.0.1:$port"
  exec 3<>"/dev/tcp/127.0.0.1/$port"
  printf 'GET / HT' >&3
  wait_until 20 says limits message_timeout_ms || fail "the timeout is not logged"
  expect limits max_message_bytes
  [ "$(grep -c dozor.http.response "$work/limits.log")" = 1 ] || fail "not exactly one warning"
}

failed_probe_names_its_child_and_restarts_it_under_a_shared_supervisor() {
  write probed.lua <<'LUA'
local dozor = require "dozor"
local alive = { http = "http://127.0.0.1:1/", interval_ms = 10, failures = 2 }
dozor.on_event(function(event)
  if event.type == "child_restarted" then print("restarted after " .. event.reason) end
end)
dozor.supervisor.start_shared { name = "site", children = {
  { id = "web", behavior = "program", args = { { command = "exec sleep 1000", alive = alive } } } } }
dozor.sleep "infinity"
LUA
  start probed "$dozor" run --store memory "$work/probed.lua"
  wait_until grep -q "restarted after .*liveness" "$work/probed.log" || fail "it was not restarted"
  grep -q "liveness probe failed.*child=site/web" "$work/probed.log" || fail "the warning does not name the child"
}

probe_does_not_interrupt_a_program_during_a_graceful_stop() {
  # The program closes its port at once, and takes many of the probe's intervals to stop.
  local port
  port="$(free_port)"
  write server.pl <<'PERL'
use IO::Socket::INET;
$| = 1;
my $listener = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$ARGV[0]", Listen => 16, ReuseAddr => 1) or die;
$SIG{TERM} = sub { close $listener; select undef, undef, undef, 0.5; print "has saved\n"; exit 0 };
while (my $client = $listener->accept) {
  sysread $client, my $request, 1000;
  print $client "HTTP/1.1 200 OK\r\n\r\n";
  print "was probed\n";
}
PERL
  write stopping.lua <<'LUA'
local script, port = ...
local alive = { http = "http://127.0.0.1:" .. port, interval_ms = 10, timeout_ms = 60000, failures = 1 }
require("dozor").supervisor.start_shared { name = "site", children = { { id = "web", behavior = "program",
  args = { { command = { "perl", script, port }, ready = { port = tonumber(port) }, alive = alive } } } } }
LUA
  start stopping "$dozor" run --store memory "$work/stopping.lua" "$work/server.pl" "$port"
  probed_thrice() { [ "$(grep -c "was probed" "$work/stopping.log")" -ge 3 ]; }
  wait_until probed_thrice || fail "it was not probed"
  kill -TERM "$started"
  wait_until has_exited "$started" && wait "$started" || fail "the node did not exit with 0"
  expect stopping "has saved"
  ! grep -q "liveness\|failed a check" "$work/stopping.log" || fail "the stop counted as a failure"
}

start_that_times_out_logs_why_the_probe_failed() {
  write unready.lua <<'LUA'
local options = { command = "exec sleep 1000", ready = { command = "echo >> attempts; echo no socket; exit 2" } }
require("dozor").supervisor.start { children = { { id = "p", behavior = "program", start_timeout_ms = tonumber(arg[1]), args = { options } } } }
LUA
  local limit_ms=100
  : >"$work/attempts"
  until [ "$(wc -l <"$work/attempts")" -ge 2 ]; do # a busy machine needs longer to finish an attempt
    : >"$work/attempts"
    run 1 "$dozor" run "$work/unready.lua" $((limit_ms *= 2))
  done
  expect err "readiness probe failed"
  expect err "sh exited with code 2: no socket"
}

start_that_times_out_logs_that_the_probe_hangs() {
  write hanging.lua <<'LUA'
local options = { command = "exec sleep 1000", ready = { command = "touch hangs; exec sleep 1000", timeout_ms = 3600000 } }
require("dozor").supervisor.start { children = { { id = "p", behavior = "program", start_timeout_ms = tonumber(arg[1]), args = { options } } } }
LUA
  local limit_ms=100
  until [ -e "$work/hangs" ]; do # a busy machine needs longer to begin an attempt
    run 1 "$dozor" run "$work/hanging.lua" $((limit_ms *= 2))
  done
  expect err "its first attempt has not finished"
}

run_tests \
  start_that_times_out_logs_that_the_probe_hangs \
  start_that_times_out_logs_why_the_probe_failed \
  failed_probe_names_its_child_and_restarts_it_under_a_shared_supervisor \
  probe_does_not_interrupt_a_program_during_a_graceful_stop \
  host_exits_with_an_error_after_a_significant_child_has_failed \
  failed_job_decides_the_exit_code_unless_it_is_retried \
  error_during_a_shutdown_replaces_only_exit_code_0 \
  program_inherits_no_secrets_and_its_kills_are_logged \
  exceeded_limits_and_an_unmarked_response_table_are_logged_once \
  sigterm_fails_readyz_and_answers_requests_before_the_supervisors_stop \
  shutdown_timeout_ms_cuts_off_a_request_and_the_log_reports_it \
  node_serves_during_the_shutdown_delay_until_a_second_signal \
  shutdown_begins_after_the_delay_even_if_the_signal_arrives_twice \
  a_flood_of_connections_leaves_descriptors_for_the_operator \
  replies_to_clients_that_never_read_do_not_accumulate \
  a_crashed_request_is_logged_without_its_credentials \
  subprocess_and_its_descendants_exit_when_the_host_is_killed \
  program_can_log_its_stop_when_the_host_is_killed \
  connections_of_a_lost_worker_are_closed_and_new_ones_are_served
