#!/usr/bin/env bash
# uploads.sh DOZOR - uploads to a real node: from curl, over TLS, through a reload and a kill, and from stalled clients.
dozor="$(realpath "$1")"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$work" || exit 1
export XDG_RUNTIME_DIR="$work"
port="$(free_port 2)"
url="http://127.0.0.1:$port"
head -c 3000000 /dev/urandom >scan

write_routes() { # write_routes VERSION [HANDLE_CALL]
  write behaviors/web.lua <<END
local dozor = require "dozor"
local function save_all(request)
  local lines = { "version $1", request.form.title }
  table.insert(lines, request.form_lists.tag and table.concat(request.form_lists.tag, "+"))
  for i, file in ipairs(request.files) do
    file:save(tostring(i))
    table.insert(lines, file.name)
  end
  return table.concat(lines, "|")
end
local routes = dozor.http.routes {
  ["PUT /files"] = { upload = { folder = "files", min_free_bytes = 0 }, handler = save_all },
  ["PUT /notes"] = function() return "noted" end,
}
local all = { routes }
return { init = function() return {} end, handle_call = ${2:-routes} }
END
}

# serve [OPTIONS]: starts a node, whose process id is in $started. FILES is its limit on descriptors.
serve() {
  rm -rf files
  write cluster.lua <<END
local web = { id = "web", behavior = "http_server", args = { { port = $port, behavior = "web", ${1:-} } } }
return { host = { workers = 2 },
  nodes = { { id = "a@127.0.0.1:$((port + 1))", supervisors = { { name = "front", children = { web } } } } } }
END
  start node prlimit --nofile="${FILES:-2048}" "$dozor" up --node a cluster.lua
  wait_until put /notes || fail "the node does not answer"
}

put() { curl -sk --noproxy '*' -o reply -w '%{http_code}' -X PUT "${@:2}" "$url$1" >status; }
got() { [ "$(<status)" = "$1" ] && grep -qF -- "${2:-}" reply || fail "expected $*, got $(<status) $(<reply)"; }
open_files() { find "/proc/$started/fd" -lname "$work/files/*" 2>/dev/null | wc -l; }
has_open() { [ "$(open_files)" -eq "$1" ]; }
peak_mb() { awk '/^VmHWM/ { print int($2 / 1024) }' "/proc/$started/status"; }
is_sanitized() { grep -q 'lib[at]san' "/proc/$started/maps"; }

begin_upload() { # sends the head and a part of scan on descriptor 5
  exec 5<>"/dev/tcp/127.0.0.1/$port"
  printf 'PUT /files HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 3000000\r\n\r\n' >&5
  head -c 100000 scan >&5
  wait_until has_open 1 || fail "the upload has not begun"
}

a_form_from_curl_arrives_whole_over_tls() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=localhost -keyout - >pem 2>/dev/null
  local url="https://127.0.0.1:$port"
  write_routes 1
  serve 'tls = { cert = "pem", key = "pem" }'

  put /files -F 'doc=@scan;filename=my "č" scan.pdf' -F tag=b -F title=Příliš -F doc=@pem -F tag=a
  got 200 'version 1|Příliš|b+a|my "č" scan.pdf|pem'
  cmp scan files/1 && cmp pem files/2 || fail "the files differ"

  put /files -F docs=@pem,pem
  got 400 "several files in one part"
}

memory_does_not_grow_with_the_body() {
  write_routes 1
  serve
  put /files -T scan
  local before
  before="$(peak_mb)"

  head -c 100000000 /dev/zero | put /files -T -
  got 200
  [ "$(stat -c %s files/1)" = 100000000 ] || fail "the file is incomplete"
  is_sanitized || [ $(($(peak_mb) - before)) -lt 40 ] || fail "the peak has grown from $before to $(peak_mb) MB"
}

other_routes_log_the_limit() {
  write_routes 1
  serve
  put /notes -T scan
  got 413 max_message_bytes
  expect_soon node "the request body exceeds max_message_bytes"
  ! says node wrapped || fail "a router that is not wrapped has warned"
}

a_wrapped_router_warns_once() {
  local wrapper
  for wrapper in 'routes(...)' 'all[1](...)'; do
    write_routes 1 "function(...) return $wrapper end"
    serve
    put /files -T scan
    got 413
    put /files -d small
    got 200
    kill "$started" && wait "$started"
    [ "$(grep -c "are wrapped" node.log)" = 1 ] || fail "expected one warning for $wrapper"
  done
}

a_reload_lets_an_upload_finish() {
  write_routes 1
  serve
  begin_upload
  wait_until "$dozor" status >status.log 2>&1 || fail "the node takes no commands"
  write_routes 2
  start reload "$dozor" reload
  has_new_code() { put /files -d small && grep -q "version 2" reply; }
  wait_until has_new_code || fail "new connections do not get the new code"

  tail -c +100001 scan >&5
  grep -q "version 1" <&5 && cmp scan files/1 || fail "the upload has not finished on the old code"
  wait "$started" || fail "the reload has failed"
}

a_killed_node_leaves_no_file() {
  write_routes 1
  serve
  begin_upload
  kill -9 "$started"
  wait "$started" 2>/dev/null
  [ -z "$(ls -A files)" ] || fail "left in the folder: $(ls -A files)"
}

# stall.lua PORT COUNT: opens connections that send most of the second piece of a body, and waits until all are closed.
write stall.lua <<'END'
local dozor = require "dozor"
local request = "PUT /files HTTP/1.1\r\nHost: a\r\nContent-Length: 9000000\r\n\r\n" .. ("x"):rep(125000)
local open = tonumber(arg[2])
dozor.await(function(done)
  for _ = 1, open do
    local socket = dozor.uv.new_tcp()
    socket:connect("127.0.0.1", tonumber(arg[1]), function(failure)
      assert(not failure, failure)
      socket:write(request)
      socket:read_start(function(_, response)
        assert(not response, response)
        socket:close()
        open = open - 1
        if open == 0 then done() end
      end)
    end)
  end
end, "infinity")
END

stalled_uploads_are_bounded() {
  write_routes 1
  serve "message_timeout_ms = 3600000"
  local before node="$started" clients
  before="$(peak_mb)"
  start clients "$dozor" run stall.lua "$port" 500
  clients="$started" started="$node"

  wait_until has_open 500 || fail "$(open_files) files are open"
  put /files -T scan
  got 200
  echo "  the peak has grown from $before to $(peak_mb) MB"
  # Each client may cost one piece of 128 KiB, and as much again in garbage.
  is_sanitized || [ $(($(peak_mb) - before)) -lt 125 ] || fail "that is too much"
  kill -9 "$clients"
  wait "$clients" 2>/dev/null
  wait_until has_open 0 || fail "$(open_files) files outlive their clients"
  ! says node " error " || fail "a client that leaves is logged as a crash"
}

stalled_uploads_end_by_their_timeout() {
  write_routes 1
  serve "message_timeout_ms = 500"
  run 0 "$dozor" run stall.lua "$port" 500
  wait_until has_open 0 || fail "$(open_files) files are still open"
  expect_soon node message_timeout_ms
  ! says node " error " && [ -z "$(ls -A files)" ] || fail "a handler has crashed, or a file is left"
}

forms_do_not_use_up_the_descriptors() {
  write_routes 1
  FILES=128 serve
  local parts=()
  for _ in {1..100}; do parts+=(-F doc=@cluster.lua); done
  put /files "${parts[@]}"
  got 503
  expect_soon node "too few file descriptors"
  wait_until has_open 0 || fail "$(open_files) files are still open"
}

run_tests a_form_from_curl_arrives_whole_over_tls memory_does_not_grow_with_the_body other_routes_log_the_limit \
  a_wrapped_router_warns_once a_reload_lets_an_upload_finish a_killed_node_leaves_no_file stalled_uploads_are_bounded \
  stalled_uploads_end_by_their_timeout forms_do_not_use_up_the_descriptors
