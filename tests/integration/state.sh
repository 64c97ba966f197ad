#!/usr/bin/env bash
# state.sh DOZOR - what processes save, in hosts and agents that are killed, and in stores that do not work.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

write behaviors/meter.lua <<'LUA'
local M = { durable = { "kwh" } }
function M.init() return { kwh = 0 } end
function M.handle_call(kwh, s)
  s.kwh = s.kwh + kwh
  return s.kwh
end
return M
LUA
# Adds to one meter until it has been told so often, and prints each answer.
write count.lua <<'LUA'
local dozor = require "dozor"
local times, pause_ms = tonumber(arg[1]), tonumber(arg[2] or 0)
dozor.supervisor.start { name = "meters", children = { { id = "c-1", behavior = "meter", global = "c-1" } } }
dozor.on_event(function(event) print("event: " .. event.cause) end, { types = { "store_unavailable" } })
for _ = 1, times do
  print("answer " .. dozor.call("c-1", 1, 20000))
  dozor.sleep(pause_ms)
end
dozor.shutdown()
LUA

answered() { grep -c "^answer" "$work/$1.log"; }
has_answered() { [ "$(answered "$1")" -ge "$2" ]; }
agent_of() { pgrep -P "$1"; }

acknowledged_changes_survive_a_killed_host() {
  start killed "$dozor" run --store "$work/a" "$work/count.lua" 1000000
  wait_until 10 has_answered killed 100 || fail "no answers"
  kill -9 "$started"
  wait "$started" 2>/dev/null
  run 0 "$dozor" run --store "$work/a" "$work/count.lua" 1
  local before after
  before="$(answered killed)" after="$(sed -n 's/^answer //p' "$work/out.log")"
  # One change may have been saved whose answer nobody has read; the last line may have been cut off.
  [ "$after" -gt "$before" ] && [ "$after" -le $((before + 3)) ] || fail "$before answers, then it says $after"
}

# ends_in_order NAME PID: the host goes on, and no number it has answered is missing or came twice.
ends_in_order() {
  wait_until 20 has_answered "$1" $(($(answered "$1") + 20)) || fail "no more answers"
  kill -TERM "$2"
  wait_until 20 gone "$2" || fail "it does not end"
  grep "^answer [0-9]*$" "$work/$1.log" | awk '$2 != NR { exit 1 }' || fail "an answer is missing, or came twice"
}

killing_the_agent_loses_no_reply() {
  start agent "$dozor" run --store "$work/b" "$work/count.lua" 1000000 2
  local host="$started" old
  wait_until 10 has_answered agent 1 || fail "the store was not opened"
  for _ in 1 2 3; do
    wait_until 10 agent_of "$host" >/dev/null || fail "there is no agent"
    old="$(agent_of "$host")"
    kill -9 "$old"
    wait_until 10 has_answered agent $(($(answered agent) + 20)) || fail "no more answers"
  done
  ends_in_order agent "$host"
  [ "$(grep -c "agent has exited unexpectedly" "$work/agent.log")" = 3 ] || fail "each death must be logged once"
}

killing_the_agent_before_it_opens_the_store_loses_no_reply() {
  start early "$dozor" run --store "$work/early" "$work/count.lua" 1000000 2
  local host="$started" old="" agent deadline=$((SECONDS + 20))
  for _ in 1 2 3 4 5 6; do
    until agent="$(pgrep -P "$host" -f 'agent$')" && [ "$agent" != "$old" ]; do
      [ "$SECONDS" -lt "$deadline" ] || fail "there is no other agent"
    done
    kill -9 "$agent"
    old="$agent"
  done
  ends_in_order early "$host"
}

default_store_is_beside_the_script_and_is_logged() {
  run 0 "$dozor" run "$work/count.lua" 1
  expect err "created the state directory store=$work/dozor-state"
  [ -f "$work/dozor-state/count.db" ] || fail "there is no file named after the script"
  run 0 "$dozor" run "$work/count.lua" 1
  expect out "answer 2"
  says err "created the state directory" && fail "it was there before"
  return 0
}

store_open_failure_is_reported_with_the_reason() {
  run 1 "$dozor" run --store /proc/none "$work/count.lua" 1
  expect err "/proc/none: ENOENT"
  run 2 "$dozor" run --store redis://localhost "$work/count.lua" 1
  expect err "--store: expected a directory, a postgresql:// URL or \"memory\""
}

corrupt_file_is_reported_and_never_recreated() {
  mkdir "$work/corrupt"
  head -c 8192 /dev/urandom >"$work/corrupt/count.db"
  cp "$work/corrupt/count.db" "$work/copy"
  run 1 "$dozor" run --store "$work/corrupt" "$work/count.lua" 1
  expect err "corrupt/count.db: file is not a database"
  cmp -s "$work/corrupt/count.db" "$work/copy" || fail "the file was changed"
}

emptied_file_is_reported_and_recreated_only_after_deletion() {
  run 0 "$dozor" run --store "$work/cut" "$work/count.lua" 1
  : >"$work/cut/count.db"
  run 1 "$dozor" run --store "$work/cut" "$work/count.lua" 1
  expect err "cut/count.db: the file is empty but once had records"
  rm "$work/cut/count.db"
  run 0 "$dozor" run --store "$work/cut" "$work/count.lua" 1
  expect out "answer 1"
}

host_exits_if_its_store_file_is_deleted() {
  start deleted "$dozor" run --store "$work/gone" "$work/count.lua" 1000000 10
  wait_until 10 has_answered deleted 1 || fail "no answer"
  rm -r "$work/gone"
  wait_until 10 gone "$started" || fail "it answers what nobody will find again"
  expect deleted "gone/count.db: the file was deleted while in use"
}

a_store_has_one_owner_at_a_time() {
  start owner "$dozor" run --store "$work/c" "$work/count.lua" 1000000 10
  wait_until 10 has_answered owner 1 || fail "no answer"
  run 1 "$dozor" run --store "$work/c" "$work/count.lua" 1
  expect err "the store is in use by another host"
}

is_down() {
  local code=0
  "$dozor" status --node "$1" >"$work/out.log" 2>"$work/err.log" || code=$?
  [ "$code" -eq 2 ] && says out store_unavailable
}

full_disk_delays_replies_but_loses_none() {
  start full "$dozor" run --store "$work/d" "$work/count.lua" 1000000 1
  local host="$started" agent stuck
  wait_until 10 has_answered full 5 || fail "no answers"
  agent="$(agent_of "$host")"
  prlimit --fsize=1000:unlimited --pid "$agent" || fail "cannot limit the agent's files"
  wait_until 10 says full store_unavailable || fail "nobody says that the store does not work"
  wait_until 10 says full "event: $work/d/count.db" || fail "there is no event"
  stuck="$(answered full)"
  wait_until 20 is_down "local-$host" || fail "dozor status does not say so"
  expect out "cannot save state: $work/d/count.db"
  prlimit --fsize=unlimited --pid "$agent"
  wait_until 10 says full "the store is available again" || fail "it does not go on"
  wait_until 10 has_answered full $((stuck + 5)) || fail "no more answers"
  expect full "answer $((stuck + 2))"
}

# Adds a line to the file $FLUSHES for each flush: the inode of the flushed file, and its size.
write note_flushes.c <<'C'
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int flush(long number, int fd)
{
    struct stat file;
    int log = open(getenv("FLUSHES"), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (fstat(fd, &file) != 0 || dprintf(log, "%llu %lld\n", (unsigned long long)file.st_ino, (long long)file.st_size) < 0)
        abort();
    close(log);
    if (S_ISDIR(file.st_mode) && getenv("DIRECTORY_ERRNO")) {
        errno = atoi(getenv("DIRECTORY_ERRNO"));
        return -1;
    }
    return (int)syscall(number, fd);
}

int fsync(int fd) { return flush(SYS_fsync, fd); }
int fdatasync(int fd) { return flush(SYS_fdatasync, fd); }
C

# noting_flushes NAME COMMAND...: runs a function of lib.sh, whose programs note their flushes in NAME.flushes.
noting_flushes() {
  [ -e "$work/note_flushes.so" ] || cc -shared -fPIC -o "$work/note_flushes.so" "$work/note_flushes.c" || fail "cannot compile"
  FLUSHES="$work/$1.flushes" LD_PRELOAD="$work/note_flushes.so" ASAN_OPTIONS="${ASAN_OPTIONS:-}:verify_asan_link_order=0" "${@:2}"
}

# flushes NAME [OPTION...]: how many there are while 30 changes are saved one after another.
flushes() {
  noting_flushes "$1" run 0 "$dozor" run --store "$work/$1" "${@:2}" "$work/count.lua" 30
  expect out "answer 30"
  wc -l <"$work/$1.flushes"
}

each_change_is_synced_before_its_reply_unless_store_flush_is_off() {
  local each once_a_second
  each="$(flushes each)" once_a_second="$(flushes seldom --store-flush false)"
  [ "$each" -ge 30 ] || fail "30 changes were flushed $each times"
  [ "$once_a_second" -lt 30 ] || fail "without it they were flushed $once_a_second times, so this shows nothing"
}

# locks.lua use|read|jam: changes 100 entities, reads them, or restarts one three times and then keeps running.
write locks.lua <<'LUA'
local dozor = require "dozor"
local Lock = { uses = 0 }
function Lock:use() self.uses = self.uses + 1 end
function Lock:jam() error "jammed" end
function Lock:read() return ("uses %d token %d"):format(self.uses, dozor.fencing_token()) end
dozor.behaviors.register("lock", dozor.entity(Lock))
dozor.supervisor.start_shared { name = "locks", child_template = { behavior = "lock" } }

local locks = {}
for i = 1, 100 do locks[i] = dozor.ref("locks", tostring(i), "infinity") end
if arg[1] == "jam" then
  for _ = 1, 3 do pcall(locks[1].jam, locks[1]) end
  print(locks[1]:read())
  dozor.receive()
end

if arg[1] == "use" then dozor.call_all(locks, "use", "infinity") end
for _, lock in ipairs(locks) do print(lock:read()) end
dozor.shutdown()
LUA

waking_an_entity_for_a_read_waits_for_no_disk() {
  run 0 "$dozor" run --store "$work/woken" "$work/locks.lua" use
  noting_flushes woken run 0 "$dozor" run --store "$work/woken" "$work/locks.lua" read
  [ "$(grep -c "^uses 1 " "$work/out.log")" -eq 100 ] || fail "the entities were not read"
  [ "$(wc -l <"$work/woken.flushes")" -lt 40 ] || fail "100 reads were flushed $(wc -l <"$work/woken.flushes") times"
}

# The power cut kills the host and its agent, and cuts the log back to its size at the last flush.
power_cut_repeats_no_fencing_token_whatever_store_flush_says() {
  local flush store flushed before uses after
  for flush in true false; do
    store="$work/cut-$flush"
    run 0 "$dozor" run --store "$store" "$work/locks.lua" use
    noting_flushes "cut-$flush" start "jammed-$flush" "$dozor" run --store "$store" --store-flush "$flush" "$work/locks.lua" jam
    wait_until says "jammed-$flush" "uses 1 token" || fail "the entity does not reply"
    kill -STOP "$started"
    # shellcheck disable=SC2046 # there may be several agents
    kill -9 $(agent_of "$started") "$started"
    wait "$started" 2>/dev/null

    flushed="$(sed -n "s/^$(stat -c %i "$store/locks.db-wal") //p" "$work/cut-$flush.flushes" | tail -n 1)"
    flock "$store/locks.db.lock" truncate -s "${flushed:-0}" "$store/locks.db-wal"
    rm "$store/locks.db-shm"

    before="$(sed -n 's/^uses 1 token //p' "$work/jammed-$flush.log")"
    run 0 "$dozor" run --store "$store" "$work/locks.lua" read
    read -r _ uses _ after <"$work/out.log"
    [ "$uses" -eq 1 ] || fail "with store_flush = $flush, an earlier change is lost"
    [ "$after" -gt "$before" ] || fail "with store_flush = $flush, the token $after follows $before"
  done
}

# A supervisor of rooms, told from outside what to do: one word a line.
write behaviors/room.lua <<'LUA'
local dozor = require "dozor"
local M = { durable = { "n" } }
function M.init(id) return { id = id, n = 0 } end
function M.handle_call(msg, s)
  if msg == "leave" then dozor.exit "normal" end
  s.n = s.n + msg
  return s.n
end
return M
LUA
write rooms.lua <<'LUA'
local dozor = require "dozor"
local S = dozor.supervisor
S.start_shared { name = "rooms", child_template = { behavior = "room", restart = "transient" } }
local function list()
  local ids = {}
  for _, child in ipairs(S.children "rooms") do ids[#ids + 1] = child.id .. "=" .. child.status end
  return table.concat(ids, " ")
end
local commands = {}
function commands.enter(id) print(id .. " " .. tostring(select(2, S.ensure_child("rooms", id))) .. " " .. dozor.call(S.ensure_child("rooms", id), 1)) end
function commands.leave(id) pcall(dozor.call, S.ensure_child("rooms", id), "leave") end
function commands.close(id) S.terminate_child("rooms", id) end
function commands.forget(id) S.forget_child("rooms", id) end
function commands.expect(wanted)
  local deadline = dozor.now() + 5000
  while list() ~= wanted and dozor.now() < deadline do dozor.sleep(5) end
  print("rooms: " .. list())
end
-- That a child has ended by itself is recorded a moment later.
function commands.recorded(count)
  local deadline = dozor.now() + 5000
  local function marked()
    local n = 0
    for _, row in ipairs(require("dozor.store.client").call("list", "rooms/", "rooms0")) do n = n + (row.desired_state and 1 or 0) end
    return n
  end
  while marked() ~= tonumber(count) do
    assert(dozor.now() < deadline, "other children are recorded")
    dozor.sleep(5)
  end
end
function commands.crash() dozor.uv.kill(dozor.uv.os_getpid(), "sigkill") end
for _, word in ipairs(arg) do
  local command, what = word:match "^(%a+):?(.*)$"
  commands[command](what)
end
dozor.shutdown()
LUA

always_on_children_are_restored_after_a_restart() {
  run 0 "$dozor" run --store "$work/e" "$work/rooms.lua" enter:b enter:a enter:a/1 enter:b
  expect out "b true 1"
  expect out "b false 2"
  run 137 "$dozor" run --store "$work/e" "$work/rooms.lua" "expect:a=running a/1=running b=running" enter:a crash
  expect out "rooms: a=running a/1=running b=running"
  expect out "a false 2"
  run 0 "$dozor" run --store "$work/e" "$work/rooms.lua" "expect:a=running a/1=running b=running" leave:a close:b expect:a/1=running recorded:1
  expect out "rooms: a/1=running"
  run 0 "$dozor" run --store "$work/e" "$work/rooms.lua" expect:a/1=running enter:a enter:b forget:a forget:b enter:b
  expect out "rooms: a/1=running"
  expect out "a true 3"
  expect out "b true 3"
  expect out "b true 1"
}

write office.lua <<'LUA'
local S = require("dozor").supervisor
S.start { name = "meters", node_selector = "local_first",
  children = { { id = "c-1", behavior = "meter" }, { id = "c-2", behavior = "meter" } } }
require("dozor").call(S.child("meters", "c-1").pid, 42)
print "ready"
LUA

operator_can_view_move_and_delete_saved_state() {
  export XDG_RUNTIME_DIR="$work/run"
  mkdir -p "$XDG_RUNTIME_DIR"
  start office "$dozor" run --store "$work/f" "$work/office.lua"
  local node="local-$started"
  wait_until 10 says office ready || fail "it does not start"
  ask() { run "$1" "$dozor" state "${@:2}" --node "$node"; }
  ask 0 ls
  expect out "meters/c-1  meter     1"
  ask 0 show meters/c-1
  expect out "meter, live: { kwh = 42 }"
  ask 0 backup "$work/copy.db"
  [ -s "$work/copy.db" ] || fail "there is no copy"
  ask 2 mv meters/c-1 meters/old
  expect err "meters/c-1 is running and would overwrite this change"
  run 0 "$dozor" stop meters/c-1 --node "$node"
  ask 2 mv meters/c-1 old
  expect err "old is not the path of a child"
  ask 0 mv meters/c-1 meters/old
  ask 2 show meters/c-1
  ask 0 forget meters/old
  ask 0 ls
  expect out "no saved state"
  run 0 "$dozor" start meters/c-1 --node "$node"
  run 0 "$dozor" call meters/c-1 5 --node "$node"
  ask 2 forget meters/c-1
  expect err "meters/c-1 is running and would overwrite this change"
  run 0 "$dozor" stop meters/c-1 --node "$node"
  ask 0 forget meters/c-1
  run 0 "$dozor" start meters/c-1 --node "$node"
  answers 1 meters/c-1 1 --node "$node" || fail "it does not begin with init"
}

answers() { "$dozor" call "${@:2}" >"$work/out.log" 2>"$work/err.log" && [ "$(cat "$work/out.log")" = "$1" ]; }
tells_why() { "$dozor" why "${@:2}" >"$work/out.log" 2>"$work/err.log"; says out "$1"; }

child_is_pending_while_the_store_is_unavailable() {
  export XDG_RUNTIME_DIR="$work/run"
  mkdir -p "$XDG_RUNTIME_DIR"
  start outage "$dozor" run --store "$work/i" "$work/office.lua"
  local node="local-$started" agent
  wait_until 10 says outage ready || fail "it does not start"
  agent="$(agent_of "$started")"
  prlimit --fsize=1000:unlimited --pid "$agent" || fail "cannot limit the agent's files"
  start change "$dozor" call meters/c-2 1 --node "$node"
  wait_until 10 says outage store_unavailable || fail "nobody says that the store does not work"
  run 2 "$dozor" restart meters/c-1 --node "$node"
  expect err "cannot stop while the store is unavailable"
  run 0 "$dozor" kill meters/c-1 --node "$node"
  wait_until 10 tells_why "pending" meters/c-1 --node "$node" || fail "it is not pending"
  expect out "store_unavailable"
  prlimit --fsize=unlimited --pid "$agent"
  wait_until 20 answers 42 meters/c-1 0 --node "$node" || fail "it does not go on from its record"
  expect outage 'in="restoring its state"'
}

fresh_start_archives_the_old_record() {
  export XDG_RUNTIME_DIR="$work/run"
  mkdir -p "$XDG_RUNTIME_DIR"
  start fresh "$dozor" run --store "$work/h" "$work/office.lua"
  local node="local-$started"
  wait_until 10 says fresh ready || fail "it does not start"
  run 0 "$dozor" restart meters/c-1 --fresh --node "$node"
  expect out "meters/c-1  starting fresh; to see its previous state: dozor state show meters~1/c-1"
  expect out "meters/c-1  running on"
  run 0 "$dozor" call meters/c-1 1 --node "$node"
  [ "$(cat "$work/out.log")" = 1 ] || fail "it does not begin with init"
  run 0 "$dozor" restart meters/c-1 --fresh --node "$node"
  expect out "dozor state show meters~2/c-1"
  run 0 "$dozor" state mv meters~1/c-1 meters/c-3 --node "$node"
  run 0 "$dozor" state show meters/c-3 --node "$node"
  expect out "{ kwh = 42 }"
  run 0 "$dozor" stop meters/c-1 --node "$node" # the way back
  run 0 "$dozor" state mv meters/c-3 meters/c-1 --node "$node"
  run 0 "$dozor" start meters/c-1 --node "$node"
  run 0 "$dozor" call meters/c-1 0 --node "$node"
  [ "$(cat "$work/out.log")" = 42 ] || fail "it does not go on from its old record"
  run 2 "$dozor" restart meters/c-2 --fresh --node "$node"
  expect err "--fresh: meters/c-2 has no saved state"
  run 2 "$dozor" restart meters --fresh --node "$node"
  expect err "--fresh: meters is not a child"
}

a_renamed_behaviour_adopts_a_record() {
  export XDG_RUNTIME_DIR="$work/run"
  mkdir -p "$XDG_RUNTIME_DIR"
  run 0 "$dozor" run --store "$work/renamed" "$work/count.lua" 3
  cp "$work/behaviors/meter.lua" "$work/behaviors/gauge.lua"
  write renamed.lua <<<'require("dozor").supervisor.start { name = "meters", children = { { id = "c-1", behavior = "gauge" } } } print "ready"'
  cp "$work/renamed/count.db" "$work/renamed/renamed.db"
  start renamed "$dozor" run --store "$work/renamed" "$work/renamed.lua"
  local node="local-$started"
  wait_until 10 says renamed ready || fail "it does not start"
  wait_until 10 tells_why "dozor state adopt" meters/c-1 --node "$node" || fail "the cause is not shown"
  run 2 "$dozor" state adopt meters/c-1 gaige --node "$node"
  expect err "no node has a behaviour 'gaige'"
  run 2 "$dozor" state adopt meters/c-9 gauge --node "$node"
  expect err "meters/c-9 has no saved state"
  run 0 "$dozor" stop meters/c-1 --node "$node" # a pending child holds its record during each try
  run 0 "$dozor" state adopt meters/c-1 gauge --node "$node"
  expect out "meters/c-1 now belongs to the behaviour gauge; it was saved by meter"
  run 0 "$dozor" start meters/c-1 --node "$node"
  answers 3 meters/c-1 0 --node "$node" || fail "it does not go on from its record"
}

records_in_the_private_store_of_another_node_are_listed_and_changed() {
  export XDG_RUNTIME_DIR="$work/run"
  mkdir -p "$XDG_RUNTIME_DIR"
  local port
  port="$(free_port 2)"
  start a "$dozor" run --store memory --node "a@127.0.0.1:$port" "$work/office.lua"
  local a="$started"
  wait_until 10 says a ready || fail "it does not start"
  write joined.lua <<<'local dozor = require "dozor" while #dozor.cluster.nodes() < 2 do dozor.sleep(5) end print "ready"'
  start b "$dozor" run --store memory --node "b@127.0.0.1:$((port + 1))" --seeds "a@127.0.0.1:$port" "$work/joined.lua"
  wait_until 10 says b ready || fail "it does not join"
  rm "$XDG_RUNTIME_DIR"/dozor/a@*"$port"* # so that b answers
  run 0 "$dozor" state ls
  grep -qE '^meters/c-1 +meter +1 .* a$' "$work/out.log" || fail "the record on a is not listed"
  run 0 "$dozor" state ls --node b
  expect out "no saved state on b"
  run 0 "$dozor" stop meters/c-1
  run 0 "$dozor" state mv meters/c-1 meters/old
  run 0 "$dozor" state show meters/old
  expect out "meter, version 1: { kwh = 42 }"
  run 2 "$dozor" state forget meters/old meters/other
  expect err "unexpected argument"
  run 0 "$dozor" state forget meters/old --json
  expect out '"steps":["deleted the saved state of meters/old"]'
  run 2 "$dozor" state schema --json
  expect err "--json is not valid"
  run 0 "$dozor" state ls
  expect out "no saved state"
  kill -9 "$a"
  wait_until 10 says b "node lost" || fail "b does not notice the loss"
  run 1 "$dozor" state ls
  expect err "a@127.0.0.1:$port was lost"
}

every_checkpointed_child_that_is_killed_for_memory_is_reported() {
  write behaviors/hoarder.lua <<'LUA'
local M = { durable = { "count" }, checkpoint_ms = 600000 }
function M.init() return { count = 0 } end
function M.handle_call(_, s)
  s.count = s.count + 1
  return s.count
end
function M.handle_cast(_, s)
  s.ballast = require "table.new"(2 ^ 20, 0) -- 8 MB
  require("dozor").sleep(600000)
end
return M
LUA
  write hoard.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "rooms", child_template = { behavior = "hoarder" } }
local pids = {}
for i = 1, 10 do
  dozor.call(dozor.address("rooms", "r" .. i), "add")
  pids[i] = dozor.whereis(dozor.address("rooms", "r" .. i))
  dozor.monitor(pids[i])
end
for _, pid in ipairs(pids) do dozor.cast(pid, "hoard") end
dozor.receive()
for _, pid in ipairs(pids) do dozor.kill(pid) end
dozor.shutdown()
LUA
  run 0 "$dozor" run --workers 1 --worker-memory-mb 32 --store memory "$work/hoard.lua"
  expect err "largest processes of one behaviour: $(grep -c "process killed: out of memory" "$work/err.log")"
}

stopping_node_saves_the_checkpoints_of_a_well_filled_worker() {
  write behaviors/gallery.lua <<'LUA'
local dozor = require "dozor"
local M = { durable = { "picture" }, checkpoint_ms = 600000 }
function M.init() return {} end
function M.handle_call(msg, s)
  if msg == "paint" then s.picture = dozor.self() .. ("x"):rep(50000) end
  return s.picture ~= nil
end
return M
LUA
  write galleries.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared {
  name = "galleries",
  child_template = { behavior = "gallery", shutdown_timeout_ms = 3600000 },
}
local count = 0
for i = 1, 800 do
  if dozor.call(dozor.address("galleries", "g" .. i), arg[1], 60000) then count = count + 1 end
end
print(count .. " pictures")
dozor.shutdown()
LUA
  run 0 "$dozor" run --workers 1 --worker-memory-mb 64 --shutdown-timeout-ms 3600000 --store "$work/galleries" \
    "$work/galleries.lua" paint
  ! says err "out of memory" || fail "children were killed"
  run 0 "$dozor" run --store "$work/galleries" "$work/galleries.lua" count
  expect out "800 pictures"
}

large_state_is_logged_once_with_its_largest_field() {
  write behaviors/logbook.lua <<'LUA'
local M = { durable = { "count", "lines" } }
function M.init() return { count = 0, lines = "" } end
function M.handle_call(line, s)
  s.count, s.lines = s.count + 1, s.lines .. line
  return s.count
end
return M
LUA
  write large.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start { name = "books", children = { { id = "b-1", behavior = "logbook", name = "b-1" } } }
for _ = 1, 3 do dozor.call("b-1", ("x"):rep(40000)) end
dozor.shutdown()
LUA
  run 0 "$dozor" run --store memory "$work/large.lua"
  expect err "largest_field=lines"
  [ "$(grep -c "a saved state is large" "$work/err.log")" -eq 1 ] || fail "it is not told once"
}

shutdown_does_not_wait_for_an_unavailable_store() {
  start stops "$dozor" run --store "$work/g" "$work/count.lua" 1000000 1
  local host="$started"
  wait_until 10 has_answered stops 5 || fail "no answers"
  prlimit --fsize=1000:unlimited --pid "$(agent_of "$host")"
  wait_until 10 says stops store_unavailable || fail "nobody says that the store does not work"
  sleep 1 # whoever waits for it is told within half a second
  kill -TERM "$host"
  wait_until 4 gone "$host" || fail "it does not end" # a shutdown_timeout_ms has 5 s
  wait_until 20 "$dozor" run --store "$work/g" "$work/count.lua" 1 >"$work/next.log" 2>&1 || fail "the next host does not get the store"
}

a_script_that_joins_a_cluster_itself_finds_its_records_again() {
  write joins/main.lua <<'LUA'
local dozor = require "dozor"
local function join(when) if arg[1] == when then dozor.cluster.start { node_name = when, port = 0 } end end
join "before"
dozor.supervisor.start { name = "meters", strategy = "simple_one_for_one", child_template = { behavior = "meter" } }
join "after"
print("answer " .. dozor.call(dozor.supervisor.ensure_child("meters", "c-1"), 1))
dozor.shutdown()
LUA
  for when in before after; do
    rm -rf "$work/joins/dozor-state"
    for n in 1 2; do
      run 0 "$dozor" run --behaviors "$work/behaviors" "$work/joins/main.lua" "$when"
      expect out "answer $n"
    done
  done
}

a_child_finds_its_record_on_a_node_without_a_script() {
  local port
  port="$(free_port 3)"
  write far.lua <<LUA
return { nodes = { { id = "a@127.0.0.1:$port", script = "far_main.lua" }, { id = "b@127.0.0.1:$((port + 1))" }, { id = "c@127.0.0.1:$((port + 2))" } } }
LUA
  write far_main.lua <<'LUA'
local dozor = require "dozor"
local S = dozor.supervisor
while #dozor.cluster.nodes() < 3 do dozor.sleep(5) end
local nodes = dozor.cluster.nodes()
S.start { name = "site", children = { { id = "meters", node_selector = { node = nodes[2].id },
  supervisor = { strategy = "simple_one_for_one", child_template = { behavior = "meter" } } } } }
dozor.call(S.ensure_child(S.child("site", "meters").pid, "c-1"), 5)
local moved = S.restart_child("site", "meters", nodes[3].id)
print("answer " .. dozor.call(S.ensure_child(moved, "c-1"), 0))
dozor.shutdown()
LUA
  run 0 "$dozor" up --store "$work/far" "$work/far.lua"
  expect out "answer 5"
}

an_agent_that_is_killed_while_the_disk_is_full_does_not_end_the_host() {
  start both bash -c 'exec "$@" > >(cat) 2>&1' - "$dozor" run --store "$work/both" "$work/count.lua" 1000000 1 # a pipe has no limit
  local host="$started"
  wait_until 10 has_answered both 5 || fail "no answers"
  prlimit --fsize=1000:unlimited --pid "$host" # the next agent inherits it
  kill -9 "$(pgrep -P "$host" -f 'agent$')"
  wait_until 10 says both store_unavailable || fail "nobody says that the store does not work"
  prlimit --fsize=unlimited --pid "$(pgrep -P "$host" -f 'agent$')"
  ends_in_order both "$host"
}

durable_child_that_could_move_is_rejected_without_a_shared_store() {
  local port
  port="$(free_port 2)"
  write own.lua <<LUA
return { nodes = { { id = "a@127.0.0.1:$port", script = "own_main.lua" }, { id = "b@127.0.0.1:$((port + 1))" } } }
LUA
  write own_main.lua <<'LUA'
local dozor = require "dozor"
local S = dozor.supervisor
while #dozor.cluster.nodes() < 2 do dozor.sleep(5) end
local meters, b = { { id = "c-1", behavior = "meter" } }, { node = dozor.cluster.nodes()[2].id }
local function refused(...)
  local ok, err = pcall(...)
  assert(not ok and err.code == "invalid_spec" and err.field == "store", tostring(err))
end
for id, children in pairs { ["c-1"] = meters, inner = { { id = "inner", supervisor = { children = meters } } } } do
  refused(S.start, { name = "roams-" .. id, node_selector = "round_robin", children = children })
  S.start { name = "stays-" .. id, children = children }
  local pinned = S.start { name = "pinned-" .. id, node_selector = b, children = children }
  local pid = S.child(pinned, id).pid
  local ok, err = pcall(S.restart_child, pinned, id, dozor.node())
  assert(not ok and err.code == "no_available_node" and err.pinned and dozor.alive(pid), tostring(err))
end
dozor.shutdown()
LUA
  run 0 "$dozor" up --store memory "$work/own.lua"
}

waits_for_turn() { [[ "$(ls -l "/proc/$(agent_of "$1")/fd" 2>&1)" == *.db.turn* ]]; }

shared_file_being_created_is_not_mistaken_for_a_truncated_one() {
  export XDG_RUNTIME_DIR="$work/run"
  mkdir -p "$XDG_RUNTIME_DIR" "$work/creating"
  run 0 "$dozor" run --store "shared:$work/creating/made" "$work/count.lua" 1
  mv "$work/creating/made.db" "$work/whole"
  : >"$work/creating/made.db"
  exec 9<"$work/creating/made.db.turn"
  flock 9
  start second bash -c 'exec "$@" 9<&-' - "$dozor" run --store "shared:$work/creating/made" "$work/count.lua" 1
  wait_until 10 waits_for_turn "$started" || fail "it does not wait for the other node"
  wait_until 20 says second "the store has not been opened yet" || fail "the log does not say what it waits for"
  run 1 "$dozor" status --node "local-$started"
  expect out "starting  1 of 1 node up"
  expect out node_starting
  expect out "has not been opened yet"
  cp "$work/whole" "$work/creating/made.db"
  flock -u 9
  wait_until 10 says second "answer 2" || fail "it does not go on"
}

drained_node_keeps_its_durable_children_without_a_shared_store() {
  export XDG_RUNTIME_DIR="$work/run"
  mkdir -p "$XDG_RUNTIME_DIR"
  local port
  port="$(free_port 2)"
  start a "$dozor" run --store memory --node "a@127.0.0.1:$port" "$work/office.lua"
  wait_until 10 says a ready || fail "it does not start"
  write joined.lua <<<'local dozor = require "dozor" while #dozor.cluster.nodes() < 2 do dozor.sleep(5) end print "ready"'
  start b "$dozor" run --store memory --node "b@127.0.0.1:$((port + 1))" --seeds "a@127.0.0.1:$port" "$work/joined.lua"
  wait_until 10 says b ready || fail "it does not join"
  run 0 "$dozor" drain a --node b
  expect out "2 children can run only on that node"
  answers 42 meters/c-1 0 --node a || fail "it does not run any more"
  run 1 "$dozor" call meters/c-1 true --node a # it crashes
  wait_until 10 tells_why pending meters/c-1 --node a || fail "it does not wait for its node"
  "$dozor" status --node a >"$work/out.log"
  expect out " since "
  run 0 "$dozor" undrain a --node a
  wait_until 20 answers 42 meters/c-1 0 --node a || fail "it does not go on from its record"
}

# The query must first commit the child's earlier turn, and both are the first operations on the child's worker.
a_query_in_a_backlog_can_be_the_first_use_of_the_store() {
  write first/main.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("counter", {
  durable = true,
  init = function() return { n = 0 } end,
  handle_cast = function(message, state) state.n = state.n + (message == "add" and 10 or dozor.count "counters") end,
  handle_call = function(_, state) return state.n end,
})
dozor.supervisor.start_shared { name = "counters", child_template = { behavior = "counter" } }
local counter = dozor.address("counters", "a")
dozor.cast(counter, "add")
dozor.cast(counter, "count")
print("the reply is " .. dozor.call(counter, "get"))
dozor.shutdown()
LUA
  run 0 "$dozor" run --store memory "$work/first/main.lua"
  expect out "the reply is 11"
}

many_processes_open_a_new_store_at_once() {
  write crowd/main.lua <<'LUA'
local dozor = require "dozor"
local S, me = dozor.supervisor, dozor.self()
S.start { name = "meters", strategy = "simple_one_for_one", child_template = { behavior = "meter" } }
local function add(id)
  dozor.spawn(function() dozor.send(me, dozor.call(S.ensure_child("meters", id), 1, "infinity")) end)
end
-- The store's process has its name, and begins only when somebody has asked it, or has gone on without asking.
local store = require "dozor.store.service"
local function init()
  for i = 1, 20 do add("c-" .. i) end
  repeat dozor.sleep(1) until dozor.info(dozor.self()).mailbox > 0 or dozor.whereis "$store/opened"
  return store.init(1)
end
dozor.spawn({ init = init, handle_call = store.handle_call, handle_cast = store.handle_cast }, nil, { name = "$store", timeout_ms = "infinity" })
for _ = 1, 20 do assert(dozor.receive "infinity" == 1) end
dozor.shutdown()
LUA
  run 0 "$dozor" run --behaviors "$work/behaviors" "$work/crowd/main.lua"
  rm -r "$work/crowd/dozor-state"
  ln -s nowhere "$work/crowd/dozor-state"
  run 1 "$dozor" run --behaviors "$work/behaviors" "$work/crowd/main.lua"
  expect err "cannot open the store"
}

frozen_agent_is_reported_as_a_store_outage() {
  export XDG_RUNTIME_DIR="$work/run"
  mkdir -p "$XDG_RUNTIME_DIR"
  write impatient.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start { name = "meters", children = { { id = "c-1", behavior = "meter", name = "c-1" } } }
dozor.on_event(function(event) print("event: " .. event.cause) end, { types = { "store_unavailable" } })
while true do
  print("answer " .. dozor.call("c-1", 1, "infinity"))
  require("dozor.store.connection").SILENT_MS = 250
  dozor.sleep(2)
end
LUA
  start frozen "$dozor" run --workers 1 --store "$work/frozen" "$work/impatient.lua"
  local host="$started" agent
  wait_until 10 has_answered frozen 5 || fail "no answers"
  agent="$(agent_of "$host")"
  children+=("$agent")
  kill -STOP "$agent"
  wait_until 10 says frozen "event: the store agent has not responded" || fail "there is no event"
  wait_until 10 says frozen store_unavailable || fail "the log does not say so"
  wait_until 20 is_down "local-$host" || fail "dozor status does not say so"
  kill -CONT "$agent"
  wait_until 10 says frozen "the store is available again" || fail "it does not go on"
  ends_in_order frozen "$host"
}

backup_contains_acknowledged_changes_and_does_not_block_the_agent() {
  export XDG_RUNTIME_DIR="$work/run"
  mkdir -p "$XDG_RUNTIME_DIR" "$work/backups"
  start office "$dozor" run --store "$work/original" "$work/office.lua"
  wait_until 10 says office ready || fail "it does not start"
  local agent host="$started"
  agent="$(agent_of "$host")"
  children+=("$agent")
  kill -STOP "$agent"
  start listing "$dozor" state ls --node "local-$host"
  wait_until says office store_unavailable || fail "the store does not become unavailable"
  run 0 "$dozor" state backup "$work/backups/count.db" --node "local-$host"
  [ "$(stat -c '%a %n' "$work"/backups/*)" = "600 $work/backups/count.db" ] || fail "$(ls -l "$work/backups")"
  run 0 "$dozor" run --store "$work/backups" "$work/count.lua" 1
  expect out "answer 43"
}

a_restore_accepts_a_directory_that_cannot_be_flushed() {
  local einval=22 ebadf=9 eio=5 errno
  run 0 "$dozor" run --store "$work/unflushed" "$work/count.lua" 1
  for errno in $einval $ebadf $eio; do
    mkdir "$work/unflushed-$errno"
    DIRECTORY_ERRNO=$errno noting_flushes unflushed run $((errno == eio ? 2 : 0)) \
      "$dozor" state restore "$work/unflushed/count.db" --store "$work/unflushed-$errno/count.db"
  done
  expect err "EIO"
}

backup_of_a_cluster_without_a_shared_store_needs_a_node() {
  export XDG_RUNTIME_DIR="$work/run"
  mkdir -p "$XDG_RUNTIME_DIR" "$work/each"
  write private.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("till", { durable = true, init = function() return { n = 0 } end })
dozor.supervisor.start { name = arg[1], node_selector = "local", children = { { id = "till", behavior = "till" } } }
while not (dozor.cluster.nodes()[2] and require("dozor.store.client").is_open()) do dozor.sleep(20) end
print "ready"
LUA
  local port
  port="$(free_port 2)"
  start a "$dozor" run --node "a@127.0.0.1:$port" --store "$work/a" "$work/private.lua" north
  start b "$dozor" run --node "b@127.0.0.1:$((port + 1))" --seeds "a@127.0.0.1:$port" --store "$work/b" "$work/private.lua" south
  wait_until says a ready && wait_until says b ready || fail "the nodes do not meet"
  run 2 "$dozor" state backup "$work/each/all.db"
  expect err "back up each with --node"
  run 0 "$dozor" state backup "$work/each/b.db" --node b
  expect out "b.db (the store of b)"
  mkdir -m 700 "$work/only_a" "$work/only_a/dozor" # as if b were on another machine
  ln "$XDG_RUNTIME_DIR"/dozor/a*.sock "$work/only_a/dozor"
  XDG_RUNTIME_DIR="$work/only_a" run 2 "$dozor" state backup "$work/each/remote.db" --node b
  expect err "run this command on the machine of b"
  [ "$(ls "$work/each")" = b.db ] || fail "a refused backup has left a file"
}

run_tests \
  a_restore_accepts_a_directory_that_cannot_be_flushed \
  backup_of_a_cluster_without_a_shared_store_needs_a_node \
  backup_contains_acknowledged_changes_and_does_not_block_the_agent \
  every_checkpointed_child_that_is_killed_for_memory_is_reported \
  stopping_node_saves_the_checkpoints_of_a_well_filled_worker \
  large_state_is_logged_once_with_its_largest_field \
  each_change_is_synced_before_its_reply_unless_store_flush_is_off \
  waking_an_entity_for_a_read_waits_for_no_disk \
  power_cut_repeats_no_fencing_token_whatever_store_flush_says \
  shutdown_does_not_wait_for_an_unavailable_store \
  operator_can_view_move_and_delete_saved_state \
  child_is_pending_while_the_store_is_unavailable \
  fresh_start_archives_the_old_record \
  always_on_children_are_restored_after_a_restart \
  acknowledged_changes_survive_a_killed_host \
  killing_the_agent_loses_no_reply \
  killing_the_agent_before_it_opens_the_store_loses_no_reply \
  default_store_is_beside_the_script_and_is_logged \
  store_open_failure_is_reported_with_the_reason \
  corrupt_file_is_reported_and_never_recreated \
  emptied_file_is_reported_and_recreated_only_after_deletion \
  host_exits_if_its_store_file_is_deleted \
  a_store_has_one_owner_at_a_time \
  full_disk_delays_replies_but_loses_none \
  a_script_that_joins_a_cluster_itself_finds_its_records_again \
  a_child_finds_its_record_on_a_node_without_a_script \
  a_renamed_behaviour_adopts_a_record \
  records_in_the_private_store_of_another_node_are_listed_and_changed \
  an_agent_that_is_killed_while_the_disk_is_full_does_not_end_the_host \
  durable_child_that_could_move_is_rejected_without_a_shared_store \
  shared_file_being_created_is_not_mistaken_for_a_truncated_one \
  drained_node_keeps_its_durable_children_without_a_shared_store \
  many_processes_open_a_new_store_at_once \
  a_query_in_a_backlog_can_be_the_first_use_of_the_store \
  frozen_agent_is_reported_as_a_store_outage
