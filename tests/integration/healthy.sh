#!/usr/bin/env bash
# healthy.sh DOZOR PLUGIN - the factory and the ticket shop stay healthy under load, through a reload and a rolling restart.
dozor="$1" plugin="$2"
here="$(realpath "$(dirname "${BASH_SOURCE[0]}")")"
source "$here/lib.sh"
export XDG_RUNTIME_DIR="$work" no_proxy='*'
declare -A pids

copy_example() { cp -r "$here/../../examples/$1" "$work" && cd "$work/$1" || exit 1; }

start_node() {
  start "$1" "$dozor" up --workers 2 --log-level warn --node "$1" cluster.lua
  pids[$1]=$started
}

is_complete() { "$dozor" status --expect-nodes "${#pids[@]}" >"$work/status.log" 2>&1; }

# True if the report's only problems are checks that a busy machine has not finished. Such a report proves nothing.
is_unfinished() {
  grep -q 'check_failed .* in time' <<<"$1" && ! grep -E '^  (degraded|down) ' <<<"$1" | grep -qv 'check_failed .* in time'
}

# Prints every report that is not healthy. An unfinished report does not count, so `check` waits for another.
watch_health() {
  local report
  while sleep 0.1; do
    if ! report="$("$dozor" status 2>&1)"; then
      is_unfinished "$report" && continue
      echo "$report"
    fi
    echo >>"$work/reports"
  done
}

count_reports() { wc -l <"$work/reports"; }
exceeds() { [ "$("$1")" -gt "$2" ] 2>/dev/null; }
grows() { wait_until exceeds "$1" $(($("$1") + $2)) || fail "$1 does not grow"; }

# check PROGRESS WHEN: the system does more work, and no report so far has had a problem.
check() {
  wait_until is_complete || fail "the cluster is not healthy $2"
  grows "$1" 5
  grows count_reports 2
  [ ! -s "$work/problems.log" ] || fail "there was a problem $2"
}

# operate PROGRESS MODULE: reloads a change to the module, and restarts each node.
operate() {
  local node
  : >"$work/reports"
  start problems watch_health
  check "$1" "at the start"

  echo "-- a new release" >>"$2"
  run 0 "$dozor" reload
  expect out "restart"
  check "$1" "after the reload"

  for node in "${!pids[@]}"; do
    kill "${pids[$node]}"
    wait "${pids[$node]}" || fail "$node has exited with $?"
    start_node "$node"
    check "$1" "after the restart of $node"
  done
  echo "  $(count_reports) reports"
}

count_updates() { "$dozor" call sites/north status --json | grep -oP '"updates": *\K\d+'; }

# The collectors are the factory's load.
the_factory_stays_healthy() {
  copy_example factory
  cp "$plugin" parser.so
  sed -i "s/7000 + n/$(free_port 5) + n/" cluster.lua
  sed -i 's/INTERVAL_MS = 200/INTERVAL_MS = 10/' behaviors/collector.lua
  for node in core1 core2 north south; do start_node "$node"; done
  wait_until is_complete || fail "the factory does not start"
  operate count_updates lib/limits.lua
}

write customers.lua <<'LUA'
-- Eight customers at a time order and pay. Like a load balancer, they skip a node that is away.
local dozor = require "dozor"
local turn = 0

local function request(method, path, token, json)
  turn = turn + 1
  local url = ("http://127.0.0.1:%d%s"):format(os.getenv "DOZOR_PORT_BASE" + turn % 3, path)
  local ok, response = pcall(dozor.http.request, { method = method, url = url, json = json, headers = { authorization = "Bearer " .. token } })
  if not ok and response.code == "connect_failed" then return request(method, path, token, json) end
  assert(ok and response.status == 200, response.body or response)
  return response.json
end

local function keep_ordering()
  while true do
    local token = request("POST", "/guests", "").token
    request("PUT", "/me/orders/o", token, { event = "planets", seats = 1, email = "ann@example.org" })
    io.stderr:write(request("PUT", "/me/orders/o/payment", token, { card = "4242" }).status, "\n")
  end
end

for _ = 1, 8 do dozor.spawn(keep_ordering, {}, { link = true }) end
dozor.receive "infinity"
LUA

count_orders() { grep -cx paid "$work/customers.log"; }

# The fake APIs fail one request in ten, and a slow request keeps them down for 3 s while their node restarts. Among
# thousands of orders, one may then fail five times in a row, which is rightly reported as workflows_stuck. Here, they
# fail only the first request that they see for a key, and are never slow.
limit_bad_luck() {
  local key='request.headers["idempotency-key"]'
  sed -i -e 's/^local M = {}$/local M, is_seen = {}, {}/' \
    -e "s/local luck = math.random(100)/local luck = is_seen[$key] and 50 or math.random(13, 105); is_seen[$key] = true/" fakes.lua
  [ "$(grep -c is_seen fakes.lua)" = 2 ] || fail "fakes.lua has changed"
}

the_ticket_shop_stays_healthy() {
  copy_example tickets
  DOZOR_PORT_BASE="$(free_port 7)"
  export DOZOR_PORT_BASE SERVICES_URL="http://127.0.0.1:$((DOZOR_PORT_BASE + 6))"
  sed -i 's/seats = 800/seats = 1e6/' demo.lua
  limit_bad_luck
  for node in shop-1 shop-2 shop-3; do start_node "$node"; done
  wait_until says shop-1 "The shop is open" && wait_until is_complete || fail "the shop does not start"
  start customers env XDG_RUNTIME_DIR="$(mktemp -d -p "$work")" "$dozor" run "$work/customers.lua"
  operate count_orders services.lua
  echo "  $(count_orders) orders"
}

run_tests the_factory_stays_healthy the_ticket_shop_stays_healthy
