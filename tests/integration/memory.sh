#!/usr/bin/env bash
# Even without any memory option, clients cannot make a node use all of its container's memory, and the node recovers from each
# load. A private /sys/fs/cgroup imitates the container. Nothing enforces that limit, so a peak above it counts as a kill by the
# kernel.
# With CGROUP, the nodes run in that real group of cgroup v2 instead. WORKERS is their number of workers.
if [ -z "${IN_NAMESPACE:-}" ]; then
  unshare --net --mount true 2>/dev/null || { echo "skipped: it needs root"; exit 77; }
  IN_NAMESPACE=1 exec unshare --net --mount bash "$0" "$@"
fi

dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$(dirname "${BASH_SOURCE[0]}")/memory" || exit 1
export XDG_RUNTIME_DIR="$work" GATE="$work/gate" DOZOR_SPIN_US=0 no_proxy='*'
ip link set lo up && ulimit -n 10000 || exit 1
LIMIT_MB=96
# Only a real group counts the sockets' buffers.
[ -n "${CGROUP:-}" ] || echo 4096 16384 65536 >/proc/sys/net/ipv4/tcp_wmem

# contained COMMAND...: replaces the shell with the command, and only that command sees the memory limit.
contained() {
  local bytes=$((LIMIT_MB << 20))
  if [ -n "${CGROUP:-}" ]; then
    echo "$bytes" >"$CGROUP/memory.max" && echo 0 >"$CGROUP/cgroup.procs" && exec "$@"
    exit 1
  fi
  exec ../../support/in_container.sh "$LIMIT_MB" "$@"
}

get() { curl -sf -m $((30 * time_scale)) "127.0.0.1:$1"; }
is_alive() { ! has_exited "$node" || fail "the node has been killed"; }
is_up() { is_alive && [ "$(get 8080/)" = up ]; }

# Watches the real group's memory that the kernel cannot reclaim, and appends each new peak to $work/peaks, in bytes.
watch_group() {
  local key value used peak=0
  while :; do
    used=0
    while read -r key value; do
      [[ $key =~ ^(anon|shmem|sock|kernel)$ ]] && used=$((used + value))
    done <<<"$(<"$CGROUP/memory.stat")"
    ((used <= peak)) || echo $((peak = used)) >>"$work/peaks"
    sleep 0.05
  done
}

start_node() {
  rm -f "$GATE"
  start node contained "$dozor" run --workers "${WORKERS:-2}" --store "$(mktemp -dp "$work")" --store-flush false \
    --max-turn-ms 0 --metrics 127.0.0.1:9464 node.lua
  node=$started
  [ -z "${CGROUP:-}" ] || start watcher watch_group
  wait_until is_up || fail "the node does not start"
}

# The pages of the program's file do not count, because the kernel can drop them.
expect_survival() {
  wait_until is_up || fail "the node does not recover"
  local peak_kb
  peak_kb=$(awk '/^VmHWM/ { kb += $2 } /^RssFile/ { kb -= $2 } END { print kb }' "/proc/$node/status")
  [ -z "${CGROUP:-}" ] || peak_kb=$(($(tail -n 1 "$work/peaks") >> 10))
  echo "  the peak was $((peak_kb * 100 / (LIMIT_MB << 10))) %"
  [ -n "${CGROUP:-}" ] || ((peak_kb < LIMIT_MB << 10)) || fail "the kernel would have killed the node"
}

has_refused() { is_alive && get 9464/metrics | grep -E '^dozor_memory_refusals_total\S* [1-9]' >/dev/null; }

# True once the peak has been the same in ten calls.
has_stopped_growing() {
  is_alive
  peaks+=("$(grep VmHWM "/proc/$node/status")")
  ((${#peaks[@]} >= 10)) && [ "${peaks[-1]}" = "${peaks[-10]}" ]
}

# overload LOAD TEXT: the node survives that load of clients.lua, and says so in its metric and with TEXT in its log.
overload() {
  start_node
  start clients "$dozor" run --workers 1 --max-turn-ms 0 clients.lua "$1"
  expect_soon clients "the load is on"
  wait_until has_refused || fail "the metric shows no refusal"
  expect_soon node "$2"
  wait_until has_stopped_growing || fail "the node keeps growing"

  kill -9 "$started" && wait "$started" 2>/dev/null
  touch "$GATE"
  expect_survival
}

json_for_a_slow_route_is_refused() { overload json "refus"; }
growing_sessions_are_refused_or_ended() { overload sessions "the node is short of memory"; }
slow_readers_are_closed() { overload readers "the node is short of memory for unsent output"; }
stalled_bodies_are_refused() { overload bodies "the node is short of memory for incomplete messages"; }
# The listener or a worker may notice the shortage first, and the log lines of both contain this word.
pipelining_clients_wait() { overload pipelines "memory"; }

idle_entities_go_to_sleep() {
  start_node
  local answered
  answered=$(curl -sf -Z --parallel-max 8 '127.0.0.1:8080/documents/[1-400]' 2>/dev/null | grep -cx 1)
  [ "$answered" = 400 ] || fail "$answered of 400 requests were answered"
  expect_survival
  expect_soon node "putting idle children to sleep"
}

a_heap_that_fits_keeps_its_data_and_refuses_nothing() {
  start_node
  [ "$(get 8080/churn)" = 280000 ] || fail "the cache was lost"
  expect_survival
  ! has_refused || fail "load was refused"
}

run_tests json_for_a_slow_route_is_refused growing_sessions_are_refused_or_ended slow_readers_are_closed \
  stalled_bodies_are_refused pipelining_clients_wait idle_entities_go_to_sleep \
  a_heap_that_fits_keeps_its_data_and_refuses_nothing
