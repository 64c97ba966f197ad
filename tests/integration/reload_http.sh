#!/usr/bin/env bash
# reload_http.sh DOZOR - `dozor reload` with open connections. Node a has the servers, and node b the child that they call.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work" DOZOR_STORE="$work/store"
port=$(free_port 4)

write project/routes.lua <<LUA
local dozor = require "dozor"
local function hold(request)
  io.open("$work/app/held-" .. request.params.gate, "w"):close()
  while not dozor.uv.fs_stat("$work/app/open-" .. request.params.gate) do dozor.sleep(10) end
end
return dozor.http.routes {
  before = function(request) if request.params.gate then hold(request) end end,
  ["GET /"] = function(_, state) return state.label .. " v1" end,
  ["GET /peer"] = function(_, state) return state.peer end,
  ["GET /helper"] = function(_, state)
    state.helper = state.helper or dozor.spawn("echo", {}, { link = true })
    return dozor.call(state.helper, 0)
  end,
  ["GET /held/:gate"] = function() return "held v1" end,
  ["GET /buy/:gate"] = function() return pcall(dozor.call, dozor.address("shop", "stock"), "v1") and "sold" or "crashed" end,
  ["GET /stream"] = function() return dozor.http.response { stream = true } end,
  ["GET /socket/:gate"] = function() return dozor.http.response { status = 101 } end,
  message = function() return "websocket v1\n" end,
}
LUA
write project/behaviors/web.lua <<'LUA'
return {
  init = function(label, connection) return { label = label, peer = connection.peer } end,
  handle_call = require "routes",
}
LUA
write project/behaviors/echo.lua <<<'return { init = function() return {} end, handle_call = function() return "echo v1" end }'
write project/behaviors/stock.lua <<'LUA'
local dozor = require "dozor"
return {
  init = function()
    -- in init
    return {}
  end,
  handle_call = function(message) return message == "v1" or error "unknown message" end,
}
LUA
write project/cluster.lua <<LUA
local servers = { name = "servers", node_selector = "local", children = {
  { id = "http", shutdown_timeout_ms = 60000, behavior = "http_server", args = { { port = $port, behavior = "web", args = { "red" } } } },
  { id = "tcp", behavior = "tcp_server", args = { { port = $((port + 1)), behavior = "echo" } } },
} }
local shop = { name = "shop", node_selector = "local", restart_intensity = { max_restarts = 0, within_ms = 5000 }, children = { { id = "stock", behavior = "stock" } } }
return {
  host = { shutdown_timeout_ms = tonumber(os.getenv "LIMIT_MS") or 3600000 },
  nodes = {
    { id = "a@127.0.0.1:$((port + 2))", supervisors = { servers } },
    { id = "b@127.0.0.1:$((port + 3))", supervisors = { shop } },
  },
}
LUA

stock_accepts() { "$dozor" call shop/stock "$1" --node a >"$work/call.log" 2>&1; }
is_serving() { "$dozor" call servers/tcp stats --node a >"$work/call.log" 2>&1; }
start_cluster() {
  rm -rf "$work"/{app,store}
  cp -r "$work/project" "$work/app" && cd "$work/app" || exit 1
  for node in a b; do start "$node" "$dozor" up --node "$node" cluster.lua; done
  wait_until stock_accepts v1 && wait_until is_serving || fail "the cluster does not start"
}

# The connections are file descriptors, so nothing reconnects unnoticed.
connect() { eval "exec $1<>/dev/tcp/127.0.0.1/${2:-$port}" || fail "connection $1 is refused"; }
get() { printf 'GET %s HTTP/1.1\r\nHost: test\r\n%b\r\n' "$2" "${3:-}" >&"$1"; }
upgrade() { get "$1" "$2" 'Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n'; }
read_line() { LC_ALL=C read -r -t $((30 * time_scale)) -u "$1" line || fail "connection $1 has no output"; }
read_response() {
  local length=0
  while read_line "$1" && [ "$line" != $'\r' ]; do
    [[ ${line,,} =~ ^content-length:\ ([0-9]+) ]] && length=${BASH_REMATCH[1]}
  done
  read -r -N "$length" -u "$1" body
}
expect_body() {
  read_response "$1"
  [ "$body" = "$2" ] || fail "connection $1 got '$body' instead of '$2'"
}
expect_get() { get "$1" "$2" && expect_body "$1" "$3"; }
await_held() { wait_until test -e "held-$1" || fail "nothing waits at the gate $1"; }

start_reload() {
  start reload "$dozor" reload --node b
  reload=$started
}
# The nodes free the old code as the last step before they wait for requests.
is_settled() {
  "$dozor" shell --node a <<<'local r = require("dozor.runtime.release.sources").facts().reloads.current.web return r and not r.previous' | grep -q true
}
await_settled() { wait_until is_settled || fail "the reload is not applied"; }
expect_exit() {
  wait_until has_exited "$reload" || fail "the reload does not end"
  wait "$reload"
  [ $? = "$1" ] || fail "the reload has not exited with $1"
}

a_kept_alive_connection_gets_the_new_code() {
  start_cluster
  connect 5 && get 5 /peer && read_response 5
  local peer=$body
  sed -i s/v1/v2/ routes.lua
  run 0 "$dozor" reload --dry-run
  expect_get 5 / "red v1"
  run 0 "$dozor" reload
  ! says out connections || fail "the plan counts an idle HTTP connection"
  expect_get 5 / "red v2"
  expect_get 5 /peer "$peer"

  expect_get 5 /helper "echo v1"
  sed -i s/v1/v2/ behaviors/echo.lua
  run 0 "$dozor" reload
  expect_get 5 /helper "echo v2"

  # Half of this request arrives before the reload. Unlike a router, the new handler does not decode JSON itself.
  printf 'POST / HTTP/1.1\r\nHost: test\r\nContent-Type: application/json\r\nContent-Length: 9\r\n\r\n{"a":' >&5
  sed -i 's/require "routes"/function(request) return request.json.a end/' behaviors/web.lua
  run 0 "$dozor" reload
  printf '"b"}' >&5
  expect_body 5 b
}

a_request_that_is_pipelined_after_an_old_one_gets_the_new_code() {
  start_cluster
  connect 5 && get 5 /held/1 && await_held 1
  sed -i s/v1/v2/ routes.lua
  start_reload && await_settled
  get 5 / && get 5 /held/1
  touch open-1
  expect_body 5 "held v1" && expect_body 5 "red v2" && expect_body 5 "held v2"
  expect_exit 0
}

a_server_gets_new_args_without_refusing_a_client() {
  start_cluster
  connect 5 && expect_get 5 / "red v1"
  connect 6 && get 6 /held/1 && await_held 1
  sed -i 's/"red"/"blue"/' cluster.lua
  start_reload
  run 0 cat <&5 # the stopping server closes the idle connection
  connect 7 && get 7 /
  touch open-1 && expect_body 6 "held v1" && expect_body 7 "blue v1"
  expect_exit 0

  run 0 "$dozor" stop servers/http --node a
  ! (connect 5) 2>/dev/null || fail "the port stays open after the reload"
}

streams_keep_their_code_and_do_not_delay_the_reload() {
  start_cluster
  touch open-1
  connect 5 && upgrade 5 /socket/1 && read_response 5
  connect 6 && upgrade 6 /socket/2 && await_held 2 # opens while the reload waits for it
  connect 7 && get 7 /stream && read_response 7
  connect 8 $((port + 1)) && echo >&8 && read_line 8
  sed -i s/v1/v2/ routes.lua behaviors/echo.lua
  start_reload && await_settled
  touch open-2 && read_response 6
  expect_exit 0
  expect reload "TCP connections that keep their old code: 3"

  for fd in 5 6; do printf '\x81\x81\0\0\0\0x' >&$fd; done # a text frame
  echo >&8
  for fd in 5 6 8; do
    read_line $fd
    [[ $line == *v1 ]] || fail "connection $fd got $line"
  done
  ! read -r -t 0 -u 7 || fail "the stream has ended"
  expect_healthy --json
  expect out '"problems":[]'
}

old_requests_make_no_supervisor_give_up() {
  start_cluster
  for fd in 5 6; do connect $fd && get $fd /buy/$fd && await_held $fd; done
  sed -i s/v1/v2/ routes.lua behaviors/stock.lua
  start_reload && await_settled
  for fd in 5 6; do touch open-$fd && expect_body $fd crashed; done
  expect_exit 0
  expect_get 5 /buy/5 sold
}

an_undo_replaces_the_new_handlers_and_waits_for_their_requests() {
  start_cluster
  sed -i s/v1/v2/ routes.lua behaviors/stock.lua
  sed -i 's/-- in init/io.open("held-init", "w"):close() while not dozor.uv.fs_stat "open-init" do dozor.sleep(10) end error "no"/' behaviors/stock.lua
  start_reload && await_held init
  connect 5 && expect_get 5 / "red v2"
  connect 6 && get 6 /buy/1 && await_held 1
  touch open-init
  wait_until says reload "the reload was undone" || fail "the reload is not undone"
  expect_get 5 / "red v1"
  touch open-1 && expect_body 6 crashed
  expect_exit 1
  expect_get 6 /buy/1 sold
}

the_wait_for_a_request_ends_at_the_shutdown_limit() {
  LIMIT_MS=500 start_cluster
  connect 5 && get 5 /held/1 && await_held 1
  sed -i s/v1/v2/ routes.lua
  run 0 "$dozor" reload
  touch open-1 && expect_body 5 "held v1"
  expect_get 5 / "red v2"
}

run_tests \
  a_kept_alive_connection_gets_the_new_code \
  a_request_that_is_pipelined_after_an_old_one_gets_the_new_code \
  a_server_gets_new_args_without_refusing_a_client \
  streams_keep_their_code_and_do_not_delay_the_reload \
  old_requests_make_no_supervisor_give_up \
  an_undo_replaces_the_new_handlers_and_waits_for_their_requests \
  the_wait_for_a_request_ends_at_the_shutdown_limit
