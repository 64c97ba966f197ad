#!/usr/bin/env bash
# stores.sh DOZOR [--short | --old=DOZOR] [PATTERN] - a durable counter never replies from an empty store, however its cluster is
# set up. Each row of stores.txt is a cluster of real nodes, on machines that share no files. Exits with 77 where it cannot run.
#
#     --short       only the rows of the second tier
#     --old=DOZOR   only the rows that need the last release, which are otherwise left out
#     PATTERN       only the rows that match this regular expression, with single spaces between the columns
#
# The counter is raised through every node: at the start, after a kill of its node, after that node's return, and after a
# restart of a. The rows with PostgreSQL are skipped unless tests/support/with_postgres.sh runs this script. JOBS rows run at
# once (default 5). Each has network, mount and pid namespaces of its own, so no process, interface or mount outlives it.
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
dozor="$(realpath "$1")"
shift
# shellcheck source=tests/integration/lib.sh
source "$here/../integration/lib.sh"
export PATH="$PATH:/usr/sbin:/sbin" no_proxy='*'

# Only a row that hangs reaches this limit.
LIMIT_S=120

# How long a row watches for a wrong reply while the counter may be down. On a busy machine it sees less, but does not fail.
# A node may wait 30 s for the others before it starts its supervisors, so the watch after a start is longer.
WATCH_S=8
WATCH_START_S=45

# --- the machines ---

declare -A machine_of folder_of id_of program_of pid_of
nodes=()
shared_paths=()
root=a # the node of an ordinary supervisor

in_network() { nsenter --net="/run/netns/machine$1" "${@:2}"; } # in_network MACHINE COMMAND...

# Replaces the calling shell with the command, which runs on the node's machine and in its folder. Each node has its own
# runtime directory, so that a command of dozor reaches the cluster through that node.
exec_on() { # exec_on NODE [VARIABLE=VALUE...] COMMAND...
  local machine="machine${machine_of[$1]}"
  exec nsenter --net="/run/netns/$machine" "$here/../support/on_machine.sh" "${shared_paths[@]}" "$work/$machine" \
    env -C "${folder_of[$1]}" "XDG_RUNTIME_DIR=/tmp/run-$1" "${@:2}"
}

on() { (exec_on "$@"); }

# The machine is not connected to the others until plug_in.
add_machine() { # add_machine NUMBER
  ip netns add "machine$1" &&
    ip link add "port$1" up type veth peer name eth0 netns "machine$1" &&
    printf '%s\n' "address add 10.9.0.$1/24 dev eth0" "link set eth0 up" "link set lo up" | in_network "$1" ip -batch - &&
    install -D -m 600 "$work/secret" "$work/machine$1/secret"
}

plug_in() {
  local machine
  for machine in "${machine_of[@]}"; do ip link set "port$machine" master hub || fail "cannot connect machine $machine"; done
}

add_node() { # add_node NAME MACHINE FOLDER
  local node="$1" machine="$2" folder="$3" disk="$work/machine$2" port=$((4369 + ${#nodes[@]}))
  if [ ! -d "$disk" ]; then
    add_machine "$machine" || fail "cannot create machine $machine"
    port=4369
  fi
  mkdir -m 700 "$disk/run-$node"

  if [ "$folder" = V ]; then
    folder_of[$node]="$work/project"
    shared_paths+=(--share "$work/project")
  else
    folder_of[$node]="/tmp/$folder"
    [ -d "$disk/$folder" ] || cp -r "$work/project" "$disk/$folder"
  fi

  nodes+=("$node")
  machine_of[$node]="$machine"
  id_of[$node]="$node@10.9.0.$machine:$port"
  program_of[$node]="$dozor"
  if [[ $when == old,* || $when == "old-$node" ]]; then program_of[$node]="$OLD_DOZOR"; fi
}

# Leaves a dozor-state in the project, from a node that has never run the counter.
run_project_on_laptop() {
  local environment=(env -C "$work/project" "XDG_RUNTIME_DIR=$work" "DOZOR_SECRET_FILE=$work/secret")
  write project/laptop.lua <<'LUA'
return {
  nodes = { { id = "laptop@127.0.0.1:7009" } },
  shared_supervisors = { { name = "other", child_template = { behavior = "total" } } },
}
LUA
  start laptop "${environment[@]}" "$dozor" up --node laptop laptop.lua
  wait_until "$LIMIT_S" paced "${environment[@]}" "$dozor" call other/z 1 &>/dev/null || fail "the laptop saves nothing"

  kill "$started"
  wait "$started"
}

set_up() {
  local names=(a b c) place
  unset "${!DOZOR_@}"
  export DOZOR_SECRET_FILE=/tmp/secret DOZOR_WORKERS=1 DOZOR_SPIN_US=0
  (umask 077 && printf '%032d' 7 >"$work/secret")
  [[ $store != pg* ]] || shared_paths+=(--share "${POSTGRES##*host=}")

  printf '10.9.0.%s peers\n' 1 2 3 >"$work/hosts"
  if ! { mount --bind "$work/hosts" /etc/hosts && mount -t tmpfs tmpfs /run && ip link set lo up && ip link add hub up type bridge; }; then
    fail "cannot create the network"
  fi

  if [ "$start" = new ]; then run 0 env -C "$work" "$dozor" new project; else cp -r "$here/stores" "$work/project"; fi
  [[ $layout != *C* ]] || run_project_on_laptop
  for place in ${layout//,/ }; do add_node "${names[${#nodes[@]}]}" "${place:0:1}" "${place:1}"; done
}

# --- the nodes ---

has_shared_supervisor() { [[ $child == @(shared|scripted|entity) ]]; }
is_running() { ! gone "${pid_of[$1]}"; }

# Prints the ids of all nodes, except the named one.
ids() { # ids [NODE]
  local node
  for node in "${nodes[@]}"; do [ "$node" = "${1:-}" ] || echo "${id_of[$node]}"; done | paste -s -d ' '
}

# Prints the node's DOZOR_STORE, or nothing if it has none.
store_of() { # store_of NODE first|again
  case "$store,$2" in
    dir,*) echo data ;;
    memory,*) echo memory ;;
    moved,again) echo elsewhere ;;
    default,* | moved,first | "pg-$1",* | pg-later,again) ;;
    *) echo "$POSTGRES" ;;
  esac
}

launch() { # launch NODE first|again
  local node="$1" location options=() command
  local variables=("NAME=$node" "CHILD=$child" "MEET=$meet" "ALL=$(ids)" "ROOT=$root")

  location="$(store_of "$@")"
  [ -z "$location" ] || variables+=("DOZOR_STORE=$location")
  [ "$location" != "${POSTGRES:-none}" ] || variables+=("DOZOR_STORE_PREFIX=row${number}_$RUN_ID")

  case "$meet" in
    listed) variables+=("NODES=$(ids)") ;;
    laptop) ;;
    *) variables+=("NODES=${id_of[$node]}") ;;
  esac
  case "$meet,$node" in
    seeds,*)
      options=(--seeds "$(ids "$node" | tr ' ' ,)")
      has_shared_supervisor || options+=(--expect-nodes 3)
      ;;
    expect,*) options=(--expect-nodes 3) ;;
    client,b) options=(--seeds "${id_of[a]}") ;;
  esac

  case "$start,$meet,$node" in
    run,* | *,client,b) command=(run --node "${id_of[$node]}" "${options[@]}" node.lua) ;;
    *,laptop,*) command=(up cluster.lua) ;;
    *) command=(up --node "$node" "${options[@]}" cluster.lua) ;;
  esac
  exec_on "$node" "${variables[@]}" "${program_of[$node]}" "${command[@]}" >>"$work/node-$node.log" 2>&1 &
  pid_of[$node]=$!
}

kill_node() { # kill_node NODE
  local signal=KILL
  [ "$meet" != laptop ] || signal=TERM # that process is the launcher, which must stop its nodes
  { kill -s "$signal" "${pid_of[$1]}" && wait "${pid_of[$1]}"; } 2>/dev/null
}

kill_cluster() {
  local node
  for node in "${nodes[@]}"; do kill_node "$node"; done
}

has_logged() { grep -qE "$1" "$work"/node-?.log; }
is_refused() { has_logged 'invalid_spec|invalid_config|shared_supervisors need|cannot save state'; }
is_refused_after_restart() { has_logged 'invalid_spec|different stores|another store|cannot save state'; }
have_met_or_refused() { is_refused || has_logged 'node up'; }

# --- the counter ---

acknowledged=0 # the greatest count in any reply
counter_node=a # where the counter ran at the last reply
step=""        # what has happened last, for the messages
unanswered=()  # the running nodes through which no reply has come in this step
has_reply=""   # set once a reply has come in this step

# Pauses after a failure, for conditions that cost too much to be checked continuously.
paced() { "$@" || { sleep 0.5 && false; }; }

call() { on "$1" timeout $((6 * time_scale)) "${program_of[$1]}" call "$2" 1 2>>"$work/calls.log"; } # call NODE PATH

# Raises the counter through a node, and prints the count and, if it is known, the counter's node id.
request_through() { # request_through NODE
  if [ "$child" = entity ]; then
    on "$1" curl -sf --max-time $((6 * time_scale)) '127.0.0.1:8080/home?visitor=x' | sed -nE 's/.*visitor ([0-9]+).*/\1/p'
  elif [ "$child" = subtree ]; then
    call "$1" totals/sub/x | tr -d '"'
  else
    call "$1" totals/x | tr -d '"'
  fi
}

# Returns 1 if there is no reply. Fails the row if the reply lacks an acknowledged change.
raise_through() { # raise_through NODE
  local reply count node_id
  reply="$(request_through "$1")" || return 1
  read -r count node_id <<<"$reply"
  echo "$step: $reply, through $1" >>"$work/replies.log"
  [[ $count =~ ^[0-9]+$ ]] || fail "$step, the reply has no count: $reply"

  [[ $count -gt $acknowledged ]] || fail "$step, change $((acknowledged + 1)) has got the number $count"
  acknowledged="$count" has_reply=yes
  [ -z "$node_id" ] || counter_node="${node_id%%@*}"
}

begin_step() { step="$1" unanswered=("${nodes[@]}") has_reply="" step_began=$SECONDS; }

# Tries once through each running node that has not replied in this step. Succeeds if none remains.
all_reply() {
  local node remaining=()
  for node in "${unanswered[@]}"; do
    if is_running "$node" && ! raise_through "$node"; then remaining+=("$node"); fi
  done
  unanswered=("${remaining[@]}")
  [ ${#unanswered[@]} -eq 0 ]
}

# An ordinary supervisor ends with its node. A shared one can run as long as any node does.
can_reply() {
  local node
  has_shared_supervisor || [ "$child" = rival ] || is_running "$root" || return 1
  for node in "${nodes[@]}"; do is_running "$node" && return; done
  return 1
}

# Succeeds if a reply has come, or if none can come any more.
is_decided() {
  all_reply
  [ -n "$has_reply" ] || ! can_reply
}

# One node's refusal does not stop the others, so the row still watches for a reply for WATCH seconds.
is_decided_or_refused() { # is_decided_or_refused WATCH REFUSAL_CHECK
  is_decided || { [ "$want" != works ] && [ $((SECONDS - step_began)) -ge "$1" ] && "$2"; }
}

# Returns 0 after a reply, and 1 after a refusal that the row allows. Otherwise the row fails.
await_reply() { # await_reply WATCH REFUSAL_CHECK
  wait_until "$LIMIT_S" paced is_decided_or_refused "$@"
  [ -z "$has_reply" ] || return 0

  if [ "$want" = works ] || ! "$2"; then fail "$step, the counter does not reply"; fi
  return 1
}

# --- one row ---

pass() {
  echo "$1"
  exit 0
}

# Nodes that cannot reach each other must not each begin a counter of their own.
raise_while_apart() {
  begin_step "before the nodes meet"
  wait_until "$WATCH_START_S" paced all_reply

  plug_in
  wait_until "$WATCH_S" have_met_or_refused
}

start_cluster() {
  local node
  [ "$when" = late ] || plug_in
  for node in "${nodes[@]}"; do launch "$node" first; done
  [ "$when" != late ] || raise_while_apart

  begin_step "after the start"
  await_reply "$WATCH_START_S" is_refused || [ "$acknowledged" -gt 0 ] || pass refused

  # Each node has a web server of its own, which may be slower to start than the first.
  [ "$child" != entity ] || wait_until "$WATCH_START_S" paced all_reply
  [ "$child" != pinned ] || wait_until "$LIMIT_S" paced call a totals/y >/dev/null || fail "the counter on a does not reply"
}

upgrade_cluster() {
  local node
  kill_cluster
  for node in "${nodes[@]}"; do
    program_of[$node]="$dozor"
    launch "$node" first
  done

  begin_step "after the upgrade"
  await_reply "$WATCH_START_S" is_refused
}

# Restarts the nodes one by one with a program, in the order that the row names.
roll_cluster() { # roll_cluster PROGRAM
  local node
  for node in $(fold -w 1 <<<"${when#old,}"); do
    kill "${pid_of[$node]}" && wait "${pid_of[$node]}"
    program_of[$node]="$1"
    launch "$node" first

    begin_step "after the restart of $node with $1"
    wait_until "$LIMIT_S" paced raise_through "$node" || fail "$step, the counter does not reply"
  done
}

# The counter may move while its node is down, but only with its state.
restart_node() { # restart_node NODE
  local watch_s="$WATCH_START_S"
  kill_node "$1"
  begin_step "after the kill of $1"
  wait_until "$WATCH_S" paced is_decided

  # A node that returns with another store is refused at once, so a short watch is enough.
  [[ $store != @(pg-later|moved) ]] || watch_s=$((2 * WATCH_S))
  launch "$1" again
  begin_step "after the return of $1"
  await_reply "$watch_s" is_refused_after_restart
}

# start_nodes STEP NODE...
start_nodes() {
  local node
  for node in "${@:2}"; do launch "$node" first; done
  begin_step "$1"
  await_reply "$WATCH_START_S" is_refused
}

# Gives b a copy of the state directory of a, which then saves more changes, and makes b the supervisor's node.
run_beside_stale_copy() {
  local copy="$work/machine2/x/dozor-state"
  kill_cluster
  rm -rf "$copy"
  flock "$work/machine1/x/dozor-state/cluster.db.lock" cp -r "$work/machine1/x/dozor-state" "$copy" || fail "cannot copy the state"
  start_nodes "after the copy" a b c

  kill_cluster
  root=b
  start_nodes "with the supervisor beside the copy" a b c

  # `dozor state keep` makes b use its stale copy, and accepts the loss of the later changes.
  kill_cluster
  on b "$dozor" state keep >/dev/null || fail "dozor state keep fails"
  acknowledged=1
  start_nodes "after dozor state keep" b
}

# Starts only b, which has never opened the file on the shared volume.
run_without_first_user() {
  kill_cluster
  ! grep -q "^by ${id_of[b]}" "$work/project/dozor-state/cluster.db.here" || fail "b has opened the file, so this shows nothing"
  root=b
  start_nodes "without the file's first user" b
}

run_row() { # run_row NUMBER COLUMN...
  local victim
  read -r number start meet layout store child when want _ <<<"$*"
  [[ $store != pg* || -n ${POSTGRES:-} ]] || pass "skipped without PostgreSQL"
  set_up
  start_cluster

  case "$when" in
    copied) run_beside_stale_copy && pass "never replied from the copy" ;;
    b-only) run_without_first_user && pass "kept $acknowledged changes" ;;
    old,new) upgrade_cluster ;;
    old,*) roll_cluster "$dozor" && roll_cluster "$OLD_DOZOR" && roll_cluster "$dozor" ;;
  esac

  victim="$counter_node"
  is_running "$victim" || victim=a
  restart_node "$victim"
  [ "$victim" = a ] || restart_node a
  if [ -n "$has_reply" ]; then pass "kept $acknowledged changes"; else pass "kept $acknowledged changes, and then refused"; fi
}

# --- the table ---

isolate=(unshare --net --mount --pid --fork --kill-child --mount-proc)
[ "$(id -u)" -eq 0 ] || isolate+=(--map-root-user)

skip() {
  echo "skipped: $1"
  exit 77
}

check_requirements() {
  local tool why probe='mount -t tmpfs tmpfs /run && ip netns add probe && ip link add hub type bridge &&
    ip link add port type veth peer name eth0 netns probe && unshare --uts hostname probe'
  for tool in ip curl hostname; do command -v "$tool" >/dev/null || skip "$tool is not installed"; done
  why="$("${isolate[@]}" sh -c "$probe" 2>&1)" || skip "namespaces are not allowed here: $why"
}

# Prints the selected rows, each after its line number.
select_rows() { # select_rows [--short | --old=DOZOR] [PATTERN]
  local filter=(-v ' old')
  case "${1:-}" in
    --short) filter=(' short$') && shift ;;
    --old=*) filter=(' old') && shift ;;
  esac
  grep -n '^[a-z]' "$here/stores.txt" | tr -s ': ' ' ' | grep "${filter[@]}" | grep -E "${1:-.}"
}

# Runs a row in its own namespaces, and prints its result in one piece, with the logs if it has failed.
report_row() { # report_row NUMBER COLUMN...
  local output verdict=ok began=$SECONDS
  if ! output="$("${isolate[@]}" "$BASH" "$here/stores.sh" "$dozor" --row "$@" 2>&1 </dev/null)"; then
    verdict=FAILED
    touch "$work/failed"
  fi
  printf '%-7s%-4s%-8s%-9s%-9s%-9s%-8s%-6s%3d s  %s\n' "$verdict" "${@:2:7}" $((SECONDS - began)) "$output"
}

run_table() {
  local rows row columns
  check_requirements
  export RUN_ID=$$ # keeps the tables of two runs apart in one database
  [[ ${1:-} != --old=* ]] || OLD_DOZOR="$(realpath "${1#--old=}")"
  export OLD_DOZOR

  mapfile -t rows < <(select_rows "$@")
  [ ${#rows[@]} -gt 0 ] || fail "no row matches"
  for row in "${rows[@]}"; do
    [ "$(jobs -pr | wc -l)" -lt "${JOBS:-5}" ] || wait -n
    read -ra columns <<<"$row"
    report_row "${columns[@]}" &
  done
  wait
  [ ! -e "$work/failed" ]
}

if [ "${1:-}" = --row ]; then run_row "${@:2}"; else run_table "$@"; fi
