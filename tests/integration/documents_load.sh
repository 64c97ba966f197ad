#!/usr/bin/env bash
# documents_load.sh DOZOR [COUNT [LARGE_MB]] - examples/documents processes COUNT documents (default 200), two of them of
# LARGE_MB (default 200), while each node is drained and restarted, the config is reloaded, and the workers' code is replaced.
# Every document must get its right result, no attempt may count as failed, and no node may exceed 100 MB.
# The store is $POSTGRES, or else SQLite.
dozor="$(realpath "$1")" count="${2:-200}" large_mb="${3:-200}"
source "$(dirname "${BASH_SOURCE[0]}")/documents_lib.sh"

MAX_KB=$((100 * 1000 * 1000 / 1024))
BATCHES=9 # one for each of the eight operations, and one for the new workers
node_options=(--shutdown-timeout-ms $((4000 * time_scale)) ${POSTGRES:+--store "$POSTGRES"})
batch=0 peak_kb=0

# Each call takes 0.1 s more, and is noted in the file `calls`. While the file `hold` exists, the large documents stay in the
# middle of their first step, so they outlast every handover.
slow_down_workers() {
  edit worker.py 's/^import sys/&\nimport time/'
  edit worker.py 's/^    try:/    print("old", call["method"], file=open("calls", "a"))\n    time.sleep(0.1)\n&/'
  edit worker.py 's/^            shutil.copyfileobj/            hold(path)\n&/'
  edit worker.py '/^METHODS = /i\
def hold(path):\
    while os.path.getsize(path) >= 1e6 and os.path.exists("hold"):\
        Path(path + ".held").touch()\
        time.sleep(0.05)\
'
  touch hold
}

are_held() { [ "$(find files -name '*.held' | wc -l)" -eq 2 ]; }

await_large_documents() {
  rm -f files/*.held
  wait_until 120 are_held || fail "the large documents are not being worked on: $("$dozor" workflows 2>&1)"
}

# submit NUMBER WORDS: uploads inputs/NUMBER, and adds it to the file `accepted`. Like a load balancer, it tries the next node
# if the connection fails.
submit() {
  local id
  id="$(upload $(($1 % 3 + 1)) "inputs/$1")" || id="$(upload $((($1 + 1) % 3 + 1)) "inputs/$1")"
  [[ $id =~ ^[0-9a-f]{32}$ ]] || fail "the upload of inputs/$1 has failed: $id"
  echo "$id inputs/$1 $2" >>accepted
}

submit_batch() {
  local n
  for ((n = 3 + batch; n <= count; n += BATCHES)); do
    seq "$n" $((n * 100)) >"inputs/$n"
    submit "$n" $((n * 99 + 1))
  done
}

# follow ID: like a browser, reconnects until it has seen the document's end. Each node is restarted under it.
follow() {
  local n=0
  until last_event $((n++ % 3 + 1)) "$1" | grep '"status":"done"'; do sleep 0.1; done
}

# under_load COMMAND...: runs the command while the large documents are being worked on, and others are arriving.
under_load() {
  local uploader began=$SECONDS
  await_large_documents
  start uploader submit_batch
  uploader=$started batch=$((batch + 1))

  "$@"
  wait "$uploader" || fail "an upload has failed during: $*"
  echo "  $*: $((SECONDS - began)) s"
}

# note_peak PID: fails once the process has exited.
note_peak() {
  local kb
  kb="$(grep -soP '^VmHWM:\s*\K\d+' "/proc/$1/status")" || return 1
  peak_kb=$((kb > peak_kb ? kb : peak_kb))
}

has_stopped() { ! note_peak "$1"; }

drain() { run 0 "$dozor" drain "$1"; }

restart() {
  note_peak "${pids[$1]}" || fail "$1 is not running"
  kill "${pids[$1]}"
  wait_until has_stopped "${pids[$1]}" || fail "$1 does not stop"
  wait "${pids[$1]}" || fail "$1 has exited with $?"

  mv "$work/$1.log" "$work/$1-before.log"
  start_node "$1"
  wait_until is_serving || fail "$1 does not return"
}

reload() {
  edit behaviors/workers.lua 's/size = 4/size = 5/'
  edit behaviors/document.lua 's/WORK_MS = 600000/WORK_MS = 900000/'
  edit cluster.lua 's/name = "documents",/& idle_timeout_ms = 30000,/'
  run 0 "$dozor" reload
}

# The command waits for the old workers' calls, so the large documents are released once it has started a successor.
replace_workers() {
  local command
  edit worker.py 's/"old"/"new"/'
  start members "$dozor" restart workers/pool --members
  command=$started

  wait_until grep -q '^new ping' calls || fail "no new worker starts"
  rm hold
  wait "$command" || fail "restart --members has exited with $?"
  expect members "replaced 5 members"
}

# Runs in a node. An excused attempt leaves no `last_error` in its step's row.
write attempts.lua <<'LUA'
local dozor = require "dozor"

local repeats, most = 0, 0
for line in io.lines(...) do
  local id = line:match "%x+"
  for _, row in ipairs(dozor.history("documents", id)) do
    assert(not row.last_error, ("an attempt of %s has failed: %s"):format(id, dozor.json.encode(row)))
    if row.type == "step" then repeats, most = repeats + row.attempts - 1, math.max(most, row.attempts - 1) end
  end
end

assert(most >= 2, "no step was interrupted as often as its max_attempts")
return ("%d attempts were interrupted, at most %d of one step"):format(repeats, most)
LUA

every_document_is_finished_through_every_deploy() {
  local node n id file words old_calls
  copy_example
  slow_down_workers
  mkdir inputs
  start_cluster

  for n in 1 2; do
    yes "document $n of forty bytes in each line." | head -n $((large_mb * 25000)) >"inputs/$n"
    submit "$n" $((large_mb * 25000 * 8))
  done
  start follower follow "$(head -c 32 accepted)"

  for node in box-1 box-2 box-3; do
    under_load drain "$node"
    under_load restart "$node"
  done
  under_load reload
  under_load replace_workers
  old_calls="$(grep -c '^old' calls)"
  submit_batch

  [ "$(wc -l <accepted)" -eq "$count" ] || fail "not all documents were uploaded"
  while read -r id file words; do expect_result "$id" "$file" "$words"; done <accepted
  [ "$(grep -c '^old' calls)" -eq "$old_calls" ] || fail "an old worker has outlived its replacement"
  wait_until says follower '"status":"done"' || fail "a client has missed the last event"
  ! is_in_a_log '^[0-9:.]* error ' || fail "a node has logged an error"

  for node in "${!pids[@]}"; do note_peak "${pids[$node]}" || fail "$node is not running"; done
  echo "print(assert(loadfile '$work/attempts.lua') '$PWD/accepted')" | run 0 "$dozor" shell --node box-1
  echo "  $count documents are right; $(cat "$work/out.log")"
  echo "  $(($(grep -vc ' ping$' calls) - 2 * count)) calls were repeated in a worker; the largest node had $((peak_kb * 1024 / 1000000)) MB"
  [ "$peak_kb" -le "$MAX_KB" ] || fail "a node has exceeded 100 MB"
}

run_tests every_document_is_finished_through_every_deploy
