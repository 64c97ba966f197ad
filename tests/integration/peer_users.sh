#!/usr/bin/env bash
# peer_users.sh DOZOR - which users can join a node. Needs root, and the path of without_netlink in DOZOR_WITHOUT_NETLINK.
dozor="$1"
if [ "$(id -u)" -ne 0 ]; then
  echo "skipped: changing the user needs root"
  exit 77
fi
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$work" || exit 1
umask 022
chmod 755 .
copy_program "$work/copy" # the build's folder may be closed to other users
export XDG_RUNTIME_DIR="$work"

GENERATED="peers must have this user's generated secret"
as_nobody=(setpriv --reuid 65534 --regid 65534 --clear-groups)
without_netlink="${DOZOR_WITHOUT_NETLINK:?}"
hosts=(127.0.0.1)
! grep -sq '^0*1 ' /proc/net/if_inet6 || hosts+=("[::1]")

write node.lua <<'LUA'
local dozor = require "dozor"
local name, host, port = arg[1]:match "(.*)@(.*):(.*)"
dozor.cluster.start {
  node_name = name, host = host, port = tonumber(port), seeds = { arg[2] }, reconnect_max_delay_ms = 1000,
  secret = os.getenv "WITH_SECRET", insecure = os.getenv "WITH_INSECURE" ~= nil,
}
io.stderr:write "is listening\n"
while #dozor.cluster.nodes() < 2 do dozor.sleep(10) end
io.stderr:write "has a peer\n"
dozor.receive()
LUA

choose_ids() { # choose_ids HOST
  port="$(free_port 2)"
  a="a@$1:$port" b="b@$1:$((port + 1))"
}

# start_a [WRAPPER...] and start_b [WRAPPER...] start the nodes. b dials a.
start_a() {
  start a "$@" copy/bin/dozor run --store memory node.lua "$a"
  expect_soon a "is listening"
}
start_b() { start b "$@" copy/bin/dozor run --store memory node.lua "$b" "$a"; }

expect_no() { ! says "$1" "$2" || fail "$1.log says: $2"; }

stop_nodes() {
  end_children 2>/dev/null
  children=()
}

expect_refusal() {
  expect_soon "$1" "the nodes run as different users"
  expect "$1" --secret-file
  expect_no "$1" "has a peer"
}

expect_cluster() { # expect_cluster [WRAPPER...]
  choose_ids 127.0.0.1
  start_a "$@"
  start_b "$@"
  expect_soon a "has a peer"
  stop_nodes
}

# The intruder is `insecure` in these tests, so that only its victim checks.
another_user_cannot_join() {
  for host in "${hosts[@]}"; do
    choose_ids "$host"
    start_a
    start_b "${as_nobody[@]}" env WITH_INSECURE=1
    expect_refusal a
    expect_refusal b
    stop_nodes
  done
}

another_user_cannot_pose_as_an_absent_node_which_joins_later() {
  for host in "${hosts[@]}"; do
    choose_ids "$host"
    start_a "${as_nobody[@]}" env WITH_INSECURE=1
    local impostor="$started"
    start_b
    expect_refusal b

    kill "$impostor"
    wait "$impostor"
    start_a
    expect_soon b "has a peer"
    stop_nodes
  done
}

is_suspended() { ! grep -h '^State:' "/proc/$1"/task/*/status | grep -qv stopped; }

# The kernel may report a closed socket as root's. If the node parsed these bytes, it would log them as invalid.
bytes_from_a_closed_socket_are_ignored() {
  for host in "${hosts[@]}"; do
    choose_ids "$host"
    start_a
    kill -STOP "$started"
    wait_until is_suspended "$started" || fail "the node is still running"
    local send="echo 'this is not a handshake' >/dev/tcp/${host//[][]/}/$port"
    run 0 "${as_nobody[@]}" bash -c "$send"
    run 0 bash -c "$send"
    kill -CONT "$started"

    start_b
    expect_soon a "$b"
    expect_no a "cannot establish a link"
    stop_nodes
  done
}

two_users_join_with_a_secret_or_insecure() {
  for setting in WITH_SECRET=shared WITH_INSECURE=1; do
    choose_ids 127.0.0.1
    start_a env "$setting"
    start_b "${as_nobody[@]}" env "$setting"
    expect_soon a "has a peer"
    stop_nodes
  done
}

overflow_uid_needs_a_generated_secret_only_in_a_user_namespace() {
  grep -q ' 4294967295$' /proc/self/uid_map || { echo "  skipped: this is already a user namespace" && return; }
  expect_cluster "${as_nobody[@]}"
  expect_no a "$GENERATED"

  unshare --map-root-user true 2>/dev/null || { echo "  skipped: no user namespaces here" && return; }
  expect_cluster unshare --map-root-user
  expect_no a "$GENERATED"
  for mapping in --user --map-user=65534; do
    expect_cluster unshare "$mapping"
    expect_soon a "$GENERATED"
  done
}

without_netlink_only_the_same_user_joins() {
  mkdir other && chown 65534 other
  choose_ids 127.0.0.1
  start_a "$without_netlink"
  expect_soon a "$GENERATED"

  for setting in WITH_INSECURE=1 XDG_RUNTIME_DIR="$work/other" XDG_RUNTIME_DIR="$work"; do
    start_b "$without_netlink" "${as_nobody[@]}" env "$setting"
    expect_soon b "cannot establish a link"
    expect_no b "has a peer"
    kill "$started"
    wait "$started"
  done
  expect_no a "has a peer"

  start_b "$without_netlink"
  expect_soon a "has a peer"
}

without_netlink_a_node_that_cannot_save_its_secret_runs_alone() {
  choose_ids 127.0.0.1
  start_a "$without_netlink" env XDG_RUNTIME_DIR="$work/missing"
  start_b "$without_netlink" env XDG_RUNTIME_DIR="$work/missing"

  expect_soon b secret_mismatch
  expect_soon a "no other node can join"
  expect a "$work/missing/dozor"
  expect_no a "has a peer"
}

with_netlink_nodes_join_from_any_runtime_directory() {
  expect_cluster env XDG_RUNTIME_DIR="$work/missing"
  expect_no a "generated secret"
}

without_netlink_a_node_runs_a_program_of_another_user() {
  write job.lua <<'LUA'
local dozor = require "dozor"
dozor.spawn("program", { { user = arg[1], command = "true" } }, { monitor = true })
assert(dozor.receive().reason == "normal")
dozor.shutdown()
LUA
  (umask 077 && echo shared >secret)
  choose_ids 127.0.0.1
  local node=("$dozor" run --store memory --node "$a")
  run 0 "$without_netlink" "${node[@]}" job.lua nobody
  expect err "$GENERATED"

  run 0 "$without_netlink" "${node[@]}" --secret-file secret job.lua nobody
  expect_no err "$GENERATED"
}

run_tests \
  another_user_cannot_join \
  another_user_cannot_pose_as_an_absent_node_which_joins_later \
  bytes_from_a_closed_socket_are_ignored \
  two_users_join_with_a_secret_or_insecure \
  overflow_uid_needs_a_generated_secret_only_in_a_user_namespace \
  without_netlink_only_the_same_user_joins \
  without_netlink_a_node_that_cannot_save_its_secret_runs_alone \
  with_netlink_nodes_join_from_any_runtime_directory \
  without_netlink_a_node_runs_a_program_of_another_user
