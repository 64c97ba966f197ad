# lib.sh - what the shell tests share. A test is a function; its name is a sentence.
set -uo pipefail

# Multiplies every time limit. tests/support/wait.lua and waiting.h have the same scale and the same default limit.
time_scale="${DOZOR_TEST_TIME_SCALE:-1}"
if ! [[ $time_scale =~ ^[1-9][0-9]{0,2}$ ]]; then
  echo "DOZOR_TEST_TIME_SCALE: expected an integer from 1 to 999, got $time_scale" >&2
  exit 1
fi

work="$(mktemp -d)"
children=()

# A zombie has closed its sockets once its other threads have ended.
has_exited() { gone "$1" || [ "$(grep -scE '^(State:.Z|Threads:.1$)' "/proc/$1/status")" = 2 ]; }

# Kills what a test has started; `children` is its subshell's own. It also kills the children of those processes, such as
# the nodes of `dozor up`, and waits for them, because the next test may use the same ports.
end_children() {
  local pid pids=("${children[@]}")
  for pid in $(jobs -pr); do
    mapfile -t -O "${#pids[@]}" pids < <(grep -slx "PPid:.$pid" /proc/[0-9]*/status | cut -d / -f 3)
  done
  kill -9 "${pids[@]}" 2>/dev/null
  wait 2>/dev/null
  for pid in "${pids[@]}"; do wait_until has_exited "$pid"; done
}
trap 'rm -rf "$work"' EXIT

fail() {
  echo "  FAILED: $*" >&2
  for log in "$work"/*.log; do
    [ -s "$log" ] && { echo "  --- $(basename "$log")" >&2; sed 's/^/  /' "$log" >&2; }
  done
  exit 1
}

# wait_until [SECONDS] COMMAND...: repeats the command until it succeeds. Returns 1 after SECONDS (default 30), so
# write `wait_until ... || fail "why"`. The pause grows from 20 to 200 ms, or a long wait would take a core from other tests.
wait_until() {
  local deadline=$((SECONDS + 30 * time_scale)) pause_ms=20
  if [[ $1 =~ ^[0-9]+$ ]]; then
    deadline=$((SECONDS + $1 * time_scale))
    shift
  fi
  until "$@"; do
    [ "$SECONDS" -lt "$deadline" ] || return 1
    sleep "${pause_ms}e-3"
    pause_ms=$((pause_ms < 200 ? pause_ms + 5 : 200))
  done
}

shopt -s lastpipe # else a failure of `echo ... | run` would end a subshell only

# run CODE COMMAND...: the exit code must be CODE; output is in $work/out.log and $work/err.log.
run() {
  local expected="$1" code=0
  shift
  timeout $((120 * time_scale)) "$@" >"$work/out.log" 2>"$work/err.log" || code=$?
  [ "$code" -eq "$expected" ] || fail "exit code $code instead of $expected: $*"
}

start() { # start NAME COMMAND...: in the background; its process id is in $started
  local name="$1"
  shift
  : >"$work/$name.log" # at once: what an earlier test wrote there must not be taken for this one's
  "$@" >>"$work/$name.log" 2>&1 &
  started=$!
  children+=("$started")
}

# start_piped ARGUMENT...: starts dozor with a pipe as its standard output. The test reads it from descriptor 7.
start_piped() {
  rm -f "$work/pipe" && mkfifo "$work/pipe"
  exec 7<>"$work/pipe"
  "${dozor:?}" "$@" >"$work/pipe" 2>"$work/node.log" 7<&- &
  children+=("$!")
}

says() { grep -sqF -- "$2" "$work/$1.log"; }
expect() { says "$1" "$2" || fail "$1.log does not say: $2"; }
# A node's log has a thread of its own, so a line may appear after the effect that it describes.
expect_soon() { wait_until says "$1" "$2" || fail "$1.log does not say: $2"; }

# expect_healthy [OPTION...]: `dozor status` exits with 0, once the nodes are no longer all starting.
expect_healthy() {
  local code
  has_started() {
    code=0
    timeout $((120 * time_scale)) "$dozor" status "$@" >"$work/out.log" 2>"$work/err.log" || code=$?
    ! grep -qE '^starting |"state":"starting"' "$work/out.log"
  }
  wait_until has_started "$@" || fail "the nodes are still starting"
  [ "$code" -eq 0 ] || fail "exit code $code instead of 0: dozor status $*"
}

gone() { ! kill -0 "$1" 2>/dev/null; }

# have_ended PID...: each process is gone or a zombie.
have_ended() {
  local pid
  for pid in "$@"; do
    [ ! -e "/proc/$pid" ] || grep -q '^State:.Z' "/proc/$pid/status" 2>/dev/null || return 1
  done
}

write() { mkdir -p "$(dirname "$work/$1")" && cat >"$work/$1"; }

free_ports_script="$(realpath "$(dirname "${BASH_SOURCE[0]}")/../free_ports")"

# free_port [COUNT]: the first of COUNT consecutive free ports.
free_port() { "$free_ports_script" "${1:-1}"; }

run_tests() {
  local test
  [[ "$*" == *"${ONLY:-}"* ]] || fail "no test name contains '$ONLY'"
  for test in "$@"; do
    [[ $test == *"${ONLY:-}"* ]] || continue
    echo "$test"
    (trap end_children EXIT; "$test") || exit 1
    rm -f "$work"/dozor/*.sock # the next test must not find the sockets of killed nodes
  done
}

# copy_program PREFIX: copies the program to PREFIX/bin/dozor. The release archive's program needs its libraries in PREFIX/lib.
copy_program() {
  install -D "$dozor" "$1/bin/dozor"
  ln -s "$(dirname "$dozor")/../lib" "$1/lib"
}
