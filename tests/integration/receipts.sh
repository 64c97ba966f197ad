#!/usr/bin/env bash
# receipts.sh DOZOR - examples/receipts with its Python workers. The exit code is 77 without python3.
dozor="$1"
command -v python3 >/dev/null || { echo "skipped: there is no python3"; exit 77; }
here="$(realpath "$(dirname "${BASH_SOURCE[0]}")")"
source "$here/lib.sh"
export XDG_RUNTIME_DIR="$work" no_proxy='*'
declare -A pids

# Sixteen customers keep the pools' queues filled. Each checks that it gets its own receipt.
write customers.lua <<'LUA'
local dozor = require "dozor"
local url = ("http://127.0.0.1:%d/receipts"):format(os.getenv "DOZOR_PORT_BASE")

local function keep_ordering(customer)
  for n = 1, math.huge do
    local name = ("tea %d.%d "):format(customer, n)
    local bill = { items = { { name = name, cents = 250 } }, people = 2 }
    local ok, response = pcall(dozor.http.request, { url = url, json = bill, timeout_ms = 60000 })
    local is_right = ok and response.status == 200 and response.json.text:find(name, 1, true)
    io.stderr:write(is_right and "right\n" or ("WRONG: %s\n"):format(response.body or tostring(response)))
  end
end

for customer = 1, 16 do dozor.spawn(keep_ordering, { customer }, { link = true }) end
dozor.receive "infinity"
LUA

is_complete() { "$dozor" status --expect-nodes 3 >"$work/status.log" 2>&1; }

# Copies the example. Its workers become slow enough for calls to queue.
copy_example() {
  rm -rf "$work/receipts" && cp -r "$here/../../examples/receipts" "$work" && cd "$work/receipts" || exit 1
  rm -rf dozor-state
  sed -i 's/^    if not items:/    __import__("time").sleep(0.02)\n&/' worker.py
  grep -q sleep worker.py || fail "worker.py has changed"
  DOZOR_PORT_BASE="$(free_port 6)"
  export DOZOR_PORT_BASE
}

start_cluster() {
  for node in box-1 box-2 box-3; do
    start "$node" "$dozor" up --workers 2 --node "$node" cluster.lua
    pids[$node]=$started
  done
  wait_until is_complete || fail "the cluster does not start"
}

start_customers() { start customers env XDG_RUNTIME_DIR="$(mktemp -d -p "$work")" "$dozor" run "$work/customers.lua"; }
count_receipts() { grep -c right "$work/customers.log"; }
exceeds() { [ "$(count_receipts)" -gt "$1" ]; }

goes_on() {
  wait_until exceeds $(($(count_receipts) + 100)) || fail "the service has stopped $1"
  ! says customers WRONG || fail "a request has failed $1"
}

write post.lua <<'LUA'
local dozor = require "dozor"
local url = ("http://127.0.0.1:%d/receipts"):format(os.getenv "DOZOR_PORT_BASE" + 1)
local response = dozor.http.request { url = url, json = dozor.json.decode(arg[1]), timeout_ms = 60000 }
print("status " .. response.status, response.body)
LUA

post() { run 0 env XDG_RUNTIME_DIR="$(mktemp -d -p "$work")" "$dozor" run "$work/post.lua" "$1"; }
is_in_a_log() { grep -q "$1" "$work"/box-*.log; }

a_crash_fails_only_its_own_request_and_a_lost_node_fails_none() {
  copy_example
  start_cluster
  start_customers
  goes_on "at the start"

  post '{"items": [], "people": 1}'
  expect out "status 422"
  expect out "a receipt needs at least one item"
  post '{"items": [{"name": "tea", "cents": 250}], "people": 0}'
  expect out "status 502"
  wait_until is_in_a_log ZeroDivisionError || fail "the traceback is not logged"
  goes_on "after a crash"

  "$dozor" tree renderers | grep -q box-3 || run 0 "$dozor" move renderers/pool-1 box-3
  { kill -9 "${pids[box-3]}" && wait "${pids[box-3]}"; } 2>/dev/null
  goes_on "after the loss of a node"
}

planned_operations_fail_no_call_even_without_retries() {
  copy_example
  sed -i 's/retry = true/retry = false/' behaviors/api.lua
  grep -q "retry = false" behaviors/api.lua || fail "api.lua has changed"
  start_cluster
  start_customers
  goes_on "at the start"

  for node in box-2 box-3; do
    run 0 "$dozor" move renderers/pool-1 "$node"
    goes_on "after a move to $node"
  done

  sed -i 's/size = 2/size = 1/' behaviors/renderers.lua
  run 0 "$dozor" reload
  expect out "3 children restarted"
  goes_on "after a reload"

  run 0 "$dozor" restart renderers
  goes_on "after a restart"

  run 0 "$dozor" restart renderers/pool-1 --members
  expect out "replaced 1 member"
  goes_on "after a restart of the members"

  run 0 "$dozor" drain box-3
  goes_on "after a drain"
}

run_tests a_crash_fails_only_its_own_request_and_a_lost_node_fails_none planned_operations_fail_no_call_even_without_retries
