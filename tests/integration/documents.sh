#!/usr/bin/env bash
# documents.sh DOZOR - examples/documents with its Python workers, on three nodes with SQLite.
# A workflow would hide a failed call by repeating it, so other clients call the pool directly all the while.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/documents_lib.sh"

# Sixteen customers keep the pool's queue filled. Each checks that it gets its own answer.
write customers.lua <<'LUA'
local dozor = require "dozor"

local function keep_calling(customer)
  for n = 1, math.huge do
    local text = ("tea-%d.%d"):format(customer, n)
    local url = ("http://127.0.0.1:%d/echo/%s"):format(os.getenv "DOZOR_PORT_BASE", text)
    local ok, response = pcall(dozor.http.request, { url = url, timeout_ms = 60000 })
    local is_right = ok and response.status == 200 and response.body == text
    io.stderr:write(is_right and ("right %d\n"):format(customer) or ("WRONG: %s\n"):format(response.body or tostring(response)))
  end
end

for customer = 1, 16 do dozor.spawn(keep_calling, { customer }, { link = true }) end
dozor.receive "infinity"
LUA

# start_service RETRY: starts the example with a route for the customers, whose calls have this option `retry`.
# Their method is slow enough for calls to queue. A document of 13 bytes crashes its worker.
start_service() {
  copy_example
  edit worker.py 's/^METHODS = {/&"echo": lambda text: __import__("time").sleep(0.02) or text, /'
  edit worker.py 's|^    descriptor, temporary = |    1 / (os.path.getsize(path) - 13)\n&|'
  edit behaviors/api.lua 's|^    \["POST /documents"\]|    ["GET /echo/:text"] = require "echo",\n&|'
  write documents/echo.lua <<LUA
local dozor = require "dozor"
return function(request)
  local call = { method = "echo", params = { request.params.text } }
  return dozor.call(dozor.address("workers", "pool"), call, { retry = $1, timeout_ms = 3600000 })
end
LUA
  echo "one two three" >text

  start_cluster
  start customers env XDG_RUNTIME_DIR="$(mktemp -d -p "$work")" "$dozor" run "$work/customers.lua"
  goes_on "at the start"
}

count_answers() { grep -c right "$work/customers.log"; }

# are_served ANSWERS: 100 more answers have arrived, and no customer is left waiting for a call that was lost.
are_served() {
  awk -v before="$1" '/^right/ && ++count > before && !seen[$2]++ { customers++ }
    END { exit !(count > before + 100 && customers == 16) }' "$work/customers.log"
}

goes_on() {
  local answers
  answers="$(count_answers)"
  expect_result "$(upload 2 text)" text 3
  wait_until are_served "$answers" || fail "the service has stopped $1"
  ! says customers WRONG || fail "a request has failed $1"
}

expect_failure() { [[ "$(last_event 3 "$1")" == *'"status":"failed"'* ]] || fail "$2 has not failed"; }

a_crash_fails_only_its_own_document_and_a_lost_node_fails_nothing() {
  local id
  start_service true

  printf 'thirteen byte' >poison
  expect_failure "$(upload 2 poison)" "a document that crashes its workers"
  wait_until is_in_a_log ZeroDivisionError || fail "the traceback is not logged"
  goes_on "after a crash"

  # Its words span the worker's chunks, and its size exceeds max_message_bytes.
  yes 'naïve words' | head -n 300000 >large
  expect_result "$(upload 1 large)" large 600000

  "$dozor" tree workers | grep -q box-3 || run 0 "$dozor" move workers/pool box-3
  id="$(upload 1 text)"
  { kill -9 "${pids[box-3]}" && wait "${pids[box-3]}"; } 2>/dev/null
  goes_on "after the loss of a node"
  expect_result "$id" text 3
}

planned_operations_fail_no_call_even_without_retries() {
  local id
  start_service false

  printf 'caf\351 au lait\n\n' >latin
  id="$(upload 1 latin)"
  expect_failure "$id" "a document that is not UTF-8"
  [ ! -e "files/$id.gz" ] || fail "a failed document has kept its compressed copy"
  run 0 "$dozor" why "documents/$id"
  expect out "can't decode byte 0xe9"

  for node in box-2 box-3; do
    run 0 "$dozor" move workers/pool "$node"
    goes_on "after a move to $node"
  done

  edit behaviors/workers.lua 's/size = 4/size = 3/'
  run 0 "$dozor" reload
  expect out "1 child restarted"
  goes_on "after a reload"

  run 0 "$dozor" restart workers
  goes_on "after a restart"

  edit worker.py 's/errors="strict"/errors="replace"/'
  run 0 "$dozor" restart workers/pool --members
  expect out "replaced 3 members"
  goes_on "after a restart of the members"
  run 0 "$dozor" workflows retry documents --failed --from compress
  expect_result "$id" latin 3

  "$dozor" tree workers | grep -q box-3 || run 0 "$dozor" move workers/pool box-3
  run 0 "$dozor" drain box-3
  goes_on "after a drain"
}

run_tests a_crash_fails_only_its_own_document_and_a_lost_node_fails_nothing planned_operations_fail_no_call_even_without_retries
