# documents_lib.sh - what the tests of examples/documents share. They exit with 77 without python3 or curl.
for tool in python3 curl; do
  command -v "$tool" >/dev/null || { echo "skipped: there is no $tool"; exit 77; }
done
here="$(realpath "$(dirname "${BASH_SOURCE[0]}")")"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work" no_proxy='*'
unset DOCUMENTS_FOLDER
declare -A pids
node_options=()

# edit FILE SED_SCRIPT: the script must change the file, or the example no longer fits its test.
edit() {
  sed "$2" "$1" >"$work/edited"
  ! cmp -s "$1" "$work/edited" || fail "$2 does not change $1"
  mv "$work/edited" "$1"
}

copy_example() {
  rm -rf "$work/documents" && mkdir "$work/documents" && cd "$work/documents" || exit 1
  cp -r "$here"/../../examples/documents/{behaviors,cluster.lua,worker.py} .
  DOZOR_PORT_BASE="$(free_port 6)"
  export DOZOR_PORT_BASE
}

url_of() { echo "http://127.0.0.1:$((DOZOR_PORT_BASE + $1 - 1))/documents"; } # url_of NODE_NUMBER
is_in_a_log() { grep -q "$1" "$work"/box-*.log; }

is_serving() {
  local n
  for n in 1 2 3; do curl -s -o /dev/null "$(url_of "$n")" || return 1; done
  "${dozor:?}" status --expect-nodes 3 >"$work/status.log" 2>&1
}

start_node() {
  start "$1" "$dozor" up --workers 2 "${node_options[@]}" --node "$1" cluster.lua
  pids[$1]=$started
}

start_cluster() {
  for node in box-1 box-2 box-3; do start_node "$node"; done
  wait_until is_serving || fail "the cluster does not start"
}

# upload NODE_NUMBER FILE: prints the id, or the response if it has none. Returns curl's exit code.
upload() {
  curl -sS --max-time $((300 * time_scale)) -X POST -T "$2" -w '\n' "$(url_of "$1")" |
    sed -E 's/^\{"id":"([0-9a-f]{32})"\}$/\1/'
}

# last_event NODE_NUMBER ID: follows a document's events to the stream's end, and prints the last.
last_event() { curl -sSN --max-time $((300 * time_scale)) "$(url_of "$1")/$2/events" | grep '^data: ' | tail -n 1; }

# expect_result ID FILE WORDS: waits for the document's end, and checks its count and its compressed copy.
expect_result() {
  local event
  event="$(last_event 1 "$1")"
  [[ $event == *'"status":"done"'* ]] || fail "$2 is not done: $event: $("$dozor" why "documents/$1" 2>&1)"
  [[ $event == *"\"words\":$3"[,\}]* ]] || fail "$2 has $3 words: $event"
  [[ $event == *"\"compressed_bytes\":$(stat -c %s "files/$1.gz")"[,\}]* ]] || fail "$2 has a wrong size: $event"
  gzip -dc "files/$1.gz" | cmp -s - "$2" || fail "the compressed copy of $2 differs"
}
