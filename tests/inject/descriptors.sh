#!/usr/bin/env bash
# descriptors.sh DOZOR [PART...] - leaves a running node 0, 1, 2 ... free file descriptors before the first use of each part, until
# that use succeeds. The node must survive, and the part must work once descriptors are free. Needs $POSTGRES.
# With STEP=3 in the environment, it leaves 0, 3, 6 ... instead.
dozor="$(realpath "$1")"
here="$(realpath "$(dirname "${BASH_SOURCE[0]}")")"
source "$here/../integration/lib.sh"
export no_proxy='*'

# The entries of descriptors/parts.lua, with `reload` and `commands`. The order gives each lane below about the same work.
PARTS=(postgres sqlite reload postgres_again
  address groups memory sqlite_again
  sql server lost_worker program_again
  module behavior compute http
  zone shutdown commands program
  snapshot store_file child_broadcast child_compute
  file_notes)
[ $# -gt 1 ] && PARTS=("${@:2}")
LIMIT=256 MOST_FREE=100 PARTS_AT_ONCE=4

# --- the node ---

start_node() { # in a new copy of the project, which becomes the working directory
  local command=(up --node a) options=() file=node.lua
  case $part in
    postgres*) options=(--store "$POSTGRES" --store-prefix "${part}_$free") ;;
    memory) command=(run) options=(--store memory) file=script.lua ;;
    lost_worker) options=(--max-turn-ms 100) ;;
  esac

  cp -r "$here/descriptors" "$work" && cd "$work" && mkfifo input replies silence || exit 1
  exec {input}<>input {replies}<>replies {silence}<>silence
  export XDG_RUNTIME_DIR="$work"
  (ulimit -n $LIMIT && exec "$dozor" "${command[@]}" --workers 1 --spin-us 0 "${options[@]}" $file) <input >replies 2>node.log &
  node=$!
  children+=("$node")
  ask ready
}

tell() { echo "$*" >&"$input"; }

# Sets $reply to the next reply, if one has arrived. Fails the test if the node has exited.
has_replied() {
  read -t 0 -u "$replies" && read -r -u "$replies" reply && return
  ! gone "$node" || fail "$case: the node has exited"
  return 1
}

# Like `wait_until has_replied`, with a number of pauses of 10 ms. It starts no `sleep`, because the test waits thousands of times.
replies_within() {
  local pauses=$(($1 * time_scale))
  reply=""
  until has_replied; do
    ((pauses-- > 0)) || return 1
    read -r -t 0.01 -u "$silence" || true
  done
}

await_reply() {
  replies_within 6000 || fail "$case: no reply"
  [[ $reply != *WRONG* ]] || fail "$case: $reply"
}

ask() {
  tell "$@"
  await_reply
  [ "$reply" = ok ] || fail "$case: $*: $reply"
}

# --- the parts that are used from outside ---

price() { "$dozor" call app/price cents; }

# A reload that reports success must have applied the edit.
use_reload() {
  "$dozor" reload || return
  ! price >price.log || says price 200 || echo "WRONG: the reload has missed the edit" >&"$replies"
}

use_commands() {
  "$dozor" tree && "$dozor" why app/price && "$dozor" restart app/price && price && "$dozor" state ls && "$dozor" status
}

# Kills the node's agents and programs.
kill_subprocesses() {
  local pids
  mapfile -t pids < <(grep -slx "PPid:.$node" /proc/[0-9]*/status | cut -d / -f 3)
  kill -9 "${pids[@]}" || fail "$case: the node has no subprocess"
}

# --- the sweep ---

# Begins a use of the part. Its outcome arrives as a reply.
begin_use() {
  case $part in
    reload | commands) { if "use_$part" >>commands.log 2>&1; then echo ok; else echo failed; fi >&"$replies"; } & ;;
    *) tell use "$part" ;;
  esac
}

use_succeeds() {
  begin_use
  await_reply
  [ "$reply" = ok ]
}

# Runs the part with $free descriptors on a new node. Exits with 0 if those were enough, and with 3 if the node has recovered.
run_case() {
  local case="$part with $free free" work="$work/$part$free" reply="" was_enough=false
  trap end_children EXIT
  start_node
  case $part in
    reload) echo 'return { cents = 200 }' >prices.lua ;;
    commands) ;;
    *) ask prepare "$part" ;;
  esac

  case $part in
    *_again) ask hold "$free" && kill_subprocesses ;;
    lost_worker) ask leave "$free" && begin_use && await_reply ;;
    *) ask leave "$free" ;;
  esac
  begin_use

  # A use may wait for descriptors. If it is only slow, the sweep merely goes on, and gives the next one more time.
  replies_within $((20 + 2 * free)) && [ "$reply" = ok ] && was_enough=true

  tell release
  [ -n "$reply" ] || await_reply
  [[ $reply != *WRONG* ]] || fail "$case: $reply"
  wait_until use_succeeds || fail "$case: the part has not recovered: $reply"

  [ "$part" != shutdown ] || ask leave "$free"
  kill "$node"
  wait "$node" || fail "$case: the node has exited with $?"
  children=()

  ! says node "cannot let busy children finish" || fail "$case: a stop has skipped its handover"
  [ "$part$free" != commands0 ] || expect commands "has run out of file descriptors"
  $was_enough || exit 3
}

sweep() {
  local part="$1" free
  NODE_PORT="$(free_port 2)"
  export NODE_PORT

  for ((free = 0; free <= MOST_FREE; free += ${STEP:-1})); do
    (run_case)
    case $? in
      0) echo "$part: works with $free free" && return ;;
      3) ;;
      *) return 1 ;;
    esac
  done
  fail "$part: does not work with $MOST_FREE free"
}

# Runs every PARTS_AT_ONCE-th part, beginning with this index.
sweep_some() {
  local i code=0
  for ((i = $1; i < ${#PARTS[@]}; i += PARTS_AT_ONCE)); do (sweep "${PARTS[i]}") || code=1; done
  return $code
}

lanes=() code=0
for ((lane = 0; lane < PARTS_AT_ONCE; lane++)); do
  sweep_some $lane &
  lanes+=($!)
done
for lane in "${lanes[@]}"; do wait "$lane" || code=1; done
exit $code
