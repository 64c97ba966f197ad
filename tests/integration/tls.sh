#!/usr/bin/env bash
# tls.sh DOZOR - servers with the option `tls`, and curl and `openssl s_client` as their clients.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work" no_proxy='*'
port=$(free_port 4)
url="https://localhost:$port"
pki="$work/pki"
mkdir "$pki"

# issue NAME ISSUER DAYS [EXTENSION]: creates NAME.pem and NAME.key. A certificate is its own issuer if the names are equal.
issue() {
  local signer=() key=(ec -pkeyopt "ec_paramgen_curve:${CURVE:-P-256}")
  [ -z "${KEY_TYPE:-}" ] || key=("$KEY_TYPE")
  [ "$1" = "$2" ] || signer=(-CA "$pki/$2.pem" -CAkey "$pki/$2.key")
  openssl req -config /dev/null -x509 -newkey "${key[@]}" -noenc -subj "/CN=$1" -days "$3" "${signer[@]}" \
    -addext "${4:-subjectAltName=DNS:localhost}" -keyout "$pki/$1.key" -out "$pki/$1.pem" 2>"$work/openssl.log" || fail "cannot issue $1"
}
for authority in root devices strangers; do issue $authority $authority 365 basicConstraints=CA:true; done
issue intermediate root 365 basicConstraints=CA:true
issue first intermediate 90
issue second intermediate 90
issue meter-7 devices 90
issue intruder strangers 90

install_cert() { cat "$pki/$1.pem" "$pki/intermediate.pem" >"$work/app/fullchain.pem"; }
install_key() { cat "$pki/$1.key" >"$work/app/privkey.pem"; }

write app/behaviors/web.lua <<'LUA'
local dozor = require "dozor"

local function describe(_, connection)
  local tls = connection.tls
  return ("%s %s %s\n"):format(tls.version, tls.client_name or "-", tls.client_sha256 or "-")
end

local function stream_forever(_, connection)
  dozor.spawn(function()
    for i = 1, math.huge do dozor.call(connection.pid, ("%09d\n"):format(i):rep(1000), "infinity") end
  end, {}, { link = true })
  return dozor.http.response { stream = true }
end

return {
  init = function(connection)
    dozor.log.info("a handler has started")
    return connection
  end,
  handle_call = dozor.http.routes {
    ["GET /"] = describe,
    ["GET /large"] = function() return ("0123456789"):rep(1500000) end,
    ["GET /files/*"] = dozor.http.files ".",
    ["POST /echo"] = function(request) return request.body end,
    ["GET /stream"] = stream_forever,
    ["GET /flood"] = function(_, connection)
      connection.is_flooding = true
      dozor.cast(connection.pid, ("x"):rep(15e6) .. "\n\n")
      return dozor.http.event_stream()
    end,
  },
  terminate = function(_, connection)
    if not connection.is_flooding then return end
    dozor.sleep(2500) -- longer than the time between two heartbeats
    dozor.log.info("the slow handler has ended")
  end,
}
LUA
write app/behaviors/lines.lua <<'LUA'
local dozor = require "dozor"
return {
  init = function() return {} end,
  handle_call = function(line)
    if line == "crash" then error "planned" end
    if line == "bye" then dozor.exit "normal" end
    return "got " .. line
  end,
}
LUA

# write_config [TLS_FIELDS [OPTIONS]]: both servers get these further fields.
write_config() {
  write app/cluster.lua <<LUA
local function server(kind, port, behavior)
  local options = { port = port, behavior = behavior, tls = { cert = "fullchain.pem", key = "privkey.pem", ${1:-} }, ${2:-} }
  return { id = behavior, behavior = kind, shutdown_timeout_ms = 60000, args = { options } }
end
return {
  host = { store = "memory", workers = 2, spin_us = 0, shutdown_timeout_ms = 600000 },
  nodes = { { id = "a@127.0.0.1:$((port + 2))" } },
  supervisors = { { name = "servers", children = { server("http_server", $port, "web"), server("tcp_server", $((port + 1)), "lines") } } },
}
LUA
}

is_up() { [[ "$("$dozor" status 2>/dev/null)" == *"2 of 2 children"* ]]; }

start_node() { # takes the arguments of write_config
  install_cert "${CERT:-first}"
  install_key "${CERT:-first}"
  write_config "$@"
  start node "$dozor" up --node a "$work/app/cluster.lua"
  node="$started"
  wait_until is_up || fail "the node does not start"
}

get() { curl -sS --max-time $((60 * time_scale)) --cacert "$pki/root.pem" "$@"; }
s_client() { timeout $((60 * time_scale)) openssl s_client -CAfile "$pki/root.pem" -verify_return_error "$@" 2>&1; }
served_name() { s_client -connect "127.0.0.1:$port" "$@" </dev/null | sed -nE 's/^subject=CN ?= ?//p'; }

# talk LINES [OPTION...]: sends the lines to the TCP server, and waits until that closes the connection.
talk() { printf '%b' "$1" | s_client -connect "127.0.0.1:$((port + 1))" -quiet -msg "${@:2}" >"$work/out.log"; }
got_close_notify() { grep -q '^<<< .*Alert.*close_notify' "$work/out.log"; }

a_client_verifies_the_chain_with_either_version() {
  start_node
  [ "$(get "$url/")" = "TLSv1.3 - -" ] || fail "TLS 1.3"
  [ "$(get --tls-max 1.2 "$url/")" = "TLSv1.2 - -" ] || fail "TLS 1.2"

  head -c 900000 /dev/urandom >"$work/upload"
  get --data-binary "@$work/upload" -H "content-type: application/octet-stream" "$url/echo" | cmp - "$work/upload" || fail "the echo differs"

  talk 'hello\nbye\n'
  expect out "got hello"
}

large_files_share_one_connection() {
  head -c 9000001 /dev/urandom >"$work/app/big"
  start_node
  [ "$(get -w '%{num_connects} ' -o "$work/first" "$url/files/big" -o "$work/second" "$url/files/big")" = "1 0 " ] || fail "a second connection"
  cmp "$work/first" "$work/app/big" || fail "the first download differs"
  cmp "$work/second" "$work/app/big" || fail "the second download differs"
  [ -z "$(find "/proc/$node/fd" -lname "$work/app/big")" ] || fail "the file is still open"
}

weak_protocols_and_ciphers_are_refused() {
  start_node
  local options
  for options in "-tls1_1 -cipher ALL:@SECLEVEL=0" "-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA256" "-tls1_3 -groups ffdhe8192"; do
    # shellcheck disable=SC2086 # several words
    s_client -connect "127.0.0.1:$port" $options </dev/null >"$work/out.log" && fail "accepted: $options"
    expect out "SSL alert number"
  done
}

only_an_orderly_end_sends_close_notify() {
  start_node
  talk 'bye\n'
  got_close_notify || fail "no close_notify after a normal exit"
  talk 'crash\n'
  ! got_close_notify || fail "close_notify after a crash"
}

the_timeouts_of_a_server_apply() {
  start_node "" "message_timeout_ms = $((2000 * time_scale)), idle_timeout_ms = 500"
  talk ''
  got_close_notify || fail "no close_notify for an idle client"

  timeout $((30 * time_scale)) cat <"/dev/tcp/127.0.0.1/$port" || fail "a silent client stays connected"
  wait_until says node "did not finish the handshake within message_timeout_ms" || fail "it is not logged"
}

plain_http_gets_an_explanation() {
  start_node
  run 0 curl -sS -i "http://127.0.0.1:$port/"
  expect out "400 Bad Request"
  expect out "This port requires HTTPS."
  wait_until says node "the client does not use TLS" || fail "it is not logged"
  ! says node "a handler has started" || fail "a handler has run"
}

client_ca_admits_only_its_own_certificates() {
  start_node "client_ca = '$pki/devices.pem'"
  local version digest
  for version in 1.2 1.3; do
    get --tls-max $version "$url/" 2>"$work/err.log" && fail "no certificate is accepted"
    get --tls-max $version --cert "$pki/intruder.pem" --key "$pki/intruder.key" "$url/" 2>"$work/err.log" && fail "a foreign one is accepted"
  done
  wait_until says node "peer did not return a certificate" || fail "it is not logged"
  ! says node "a handler has started" || fail "a handler has run"

  digest="$(openssl x509 -in "$pki/meter-7.pem" -outform DER | sha256sum | cut -d' ' -f1)"
  [ "$(get --cert "$pki/meter-7.pem" --key "$pki/meter-7.key" "$url/")" = "TLSv1.3 meter-7 $digest" ] || fail "the handler's view"

  CURVE=P-521 issue meter-8 devices 90
  get --tls-max 1.2 --cert "$pki/meter-8.pem" --key "$pki/meter-8.key" "$url/" | grep -q "TLSv1.2 meter-8" || fail "P-521 is refused"
}

request_until_told() {
  until [ -e "$work/enough" ]; do
    get "$url/" >>"$work/responses" 2>>"$work/failures.log" || echo failed >>"$work/failures.log"
  done
}
has_responses() { [ "$(wc -l <"$work/responses")" -ge "$1" ]; }
load_goes_on() { wait_until has_responses $(($(wc -l <"$work/responses") + 4)) || fail "no responses"; }

begin_load() {
  rm -f "$work/enough" "$work/failures.log"
  : >"$work/responses"
  start load request_until_told
  load="$started"
  load_goes_on
}

end_load() {
  load_goes_on
  touch "$work/enough"
  wait "$load"
  [ ! -s "$work/failures.log" ] || fail "requests have failed"
}

a_renewal_under_load_needs_no_command_and_survives_a_half_written_pair() {
  start_node
  begin_load

  head -c 300 "$pki/second.pem" >"$work/app/next.pem" && mv "$work/app/next.pem" "$work/app/fullchain.pem"
  [ "$(served_name)" = first ] || fail "a truncated certificate is in use"
  wait_until says node "cannot use the certificate $work/app/fullchain.pem" || fail "it is not logged"

  install_cert second
  [ "$(served_name)" = first ] || fail "a certificate is in use without its key"
  load_goes_on

  install_key second
  [ "$(served_name)" = second ] || fail "the renewed pair is not in use"
  end_load
  ! says node "PRIVATE KEY" || fail "the log shows the key"
}

a_reload_keeps_the_port_open_and_is_undone_if_a_file_is_unusable() {
  start_node
  begin_load

  write_config "" "max_pending = 10"
  run 0 "$dozor" reload
  write_config "client_ca = 'absent.pem'"
  run 1 "$dozor" reload
  cat "$work/out.log" "$work/err.log" | grep -q "app/absent.pem: No such file" || fail "the reload does not name the file"
  end_load
}

a_restart_during_an_incomplete_renewal_keeps_the_previous_certificate() {
  start_node
  install_key second

  write_config "" "max_pending = 10"
  run 0 "$dozor" reload
  run 0 "$dozor" restart servers/web
  [ "$(served_name)" = first ] || fail "the previous certificate is not in use"
  run 1 "$dozor" status
  expect out certificate_unusable

  install_cert second
  [ "$(served_name)" = second ] || fail "the renewed pair is not in use"
}

a_restart_does_not_keep_the_previous_authorities() {
  cp "$pki/devices.pem" "$work/app/clients.pem"
  start_node "client_ca = 'clients.pem'"
  admits_meter() { get --cert "$pki/meter-7.pem" --key "$pki/meter-7.key" "$url/" >/dev/null 2>&1; }
  admits_meter || fail "the client is refused"

  : >"$work/app/clients.pem"
  run 1 "$dozor" restart servers/web
  ! admits_meter || fail "a client of the removed authority gets in"
}

# issue_site NAME DNS_NAME: puts NAME.pem, with its chain, and NAME.key beside the config.
issue_site() {
  issue "$1" intermediate 90 "subjectAltName=DNS:$2"
  cat "$pki/$1.pem" "$pki/intermediate.pem" >"$work/app/$1.pem"
  cp "$pki/$1.key" "$work/app"
}

# Prints the option `sni` with the files of these names.
sni_of() {
  local name list=
  for name in "$@"; do list+="{ cert = '$name.pem', key = '$name.key' }, "; done
  echo "sni = { $list }"
}

# expect_served CERTIFICATE S_CLIENT_OPTION...
expect_served() {
  local served
  served="$(served_name "${@:2}")"
  [ "$served" = "$1" ] || fail "with ${*:2}, the certificate is '$served' instead of $1"
}

the_name_that_a_client_asks_for_chooses_the_certificate() {
  issue_site shop shop.example.org
  issue_site wild '*.example.org'
  KEY_TYPE=rsa:2048 issue_site blog blog.example.net
  start_node "$(sni_of shop wild blog)"

  for version in -tls1_2 -tls1_3; do
    expect_served shop "$version" -servername SHOP.example.org
    expect_served shop "$version" -servername shop.example.org.
    expect_served wild "$version" -servername other.example.org
    expect_served blog "$version" -servername blog.example.net
    for name in example.org a.b.example.org .example.net localhost; do expect_served first "$version" -servername "$name"; done
    expect_served first "$version" -noservername
  done
  get --resolve "blog.example.net:$port:127.0.0.1" "https://blog.example.net:$port/" >/dev/null || fail "curl refuses the certificate"
}

no_name_avoids_client_ca() {
  issue_site shop shop.example.org
  start_node "client_ca = '$pki/devices.pem', $(sni_of shop)"
  get_shop() { get --resolve "shop.example.org:$port:127.0.0.1" "$@" "https://shop.example.org:$port/" 2>/dev/null; }

  ! get_shop || fail "a client without a certificate gets in"
  [[ "$(get_shop --cert "$pki/meter-7.pem" --key "$pki/meter-7.key")" == *meter-7* ]] || fail "the device is refused"
}

each_certificate_is_renewed_and_reported_by_itself() {
  issue_site shop shop.example.org
  issue_site blog blog.example.net
  rm -f "$work"/app/late.*
  start_node "$(sni_of late shop blog)"
  expect node "app/late.pem: No such file"
  expect_served first -servername late.example.com

  : >"$work/app/shop.key"
  expect_served shop -servername shop.example.org
  expect_served blog -servername blog.example.net
  run 1 "$dozor" status
  expect out app/late.pem
  expect out app/shop.key

  write_config "$(sni_of blog late shop)"
  run 0 "$dozor" reload
  expect_served shop -servername shop.example.org

  issue_site late late.example.com
  issue_site shop new.example.org
  expect_served late -servername late.example.com
  expect_served shop -servername new.example.org
  expect_healthy
}

is_closed() { ! (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

a_graceful_stop_finishes_a_response_in_progress() {
  start_node
  mkfifo "$work/download"
  start client get -o "$work/download" "$url/large"
  local client="$started"
  exec 7<"$work/download"
  head -c 1000 <&7 >/dev/null # the rest is more than the sockets and the pipe can hold

  kill "$node"
  wait_until is_closed "$port" || fail "the server does not begin to stop"

  [ "$(wc -c <&7)" = 14999000 ] || fail "the response is incomplete"
  wait "$client" || fail "curl has failed"
  wait "$node" || fail "the node has failed"
}

# The proxy holds back the last byte of the client's first large record, until the file `release` exists.
a_graceful_stop_answers_all_messages_of_an_incomplete_record() {
  write proxy.lua <<'LUA'
local dozor = require "dozor"
local uv, port, release = dozor.uv, tonumber(arg[1]), arg[2]
local listener, client, server = uv.new_tcp(), uv.new_tcp(), uv.new_tcp()
listener:bind("127.0.0.1", port + 2)
dozor.await(function(done)
  listener:listen(1, done)
  print "listening"
end, "infinity")
listener:accept(client)
dozor.await(function(done) server:connect("127.0.0.1", port, done) end, "infinity")
server:read_start(function(_, data) return data and client:write(data) or client:shutdown() end)

local last_byte = dozor.await(function(done)
  client:read_start(function(_, data)
    if #data < 3000 then return server:write(data) end
    client:read_stop()
    server:write(data:sub(1, -2), function() done(data:sub(-1)) end)
  end)
end, "infinity")
print "holding"
repeat dozor.sleep(10) until uv.fs_stat(release)
server:write(last_byte)
dozor.sleep "infinity"
LUA
  start_node "" "message_timeout_ms = 3600000"
  start proxy "$dozor" run "$work/proxy.lua" $((port + 1)) "$work/release"
  wait_until says proxy listening || fail "the proxy does not start"

  # The greeting's answer shows that the handshake is over.
  rm -f "$work/lines" && mkfifo "$work/lines" && exec 7<>"$work/lines"
  converse() { s_client -connect "127.0.0.1:$((port + 3))" -quiet <&7; }
  start client converse
  echo hello >&7
  wait_until says client "got hello" || fail "the client does not connect"
  printf 'one\ntwo%03500d\nthree\n' 0 | dd bs=4k iflag=fullblock status=none >&7 # in one write
  wait_until says proxy holding || fail "the record does not arrive"

  kill "$node"
  wait_until is_closed $((port + 1)) || fail "the server does not begin to stop"
  touch "$work/release"
  wait_until says client "got three" || fail "the last message is not answered"
}

a_stream_keeps_its_order_through_a_full_socket() {
  start_node
  get --limit-rate 20M "$url/stream" 2>/dev/null | head -n 2000000 | uniq -c >"$work/counts"
  seq -f '   1000 %09g' 2000 | cmp - "$work/counts" || fail "the stream differs"
}

# The limit drops the output, of which one record is already encrypted. A heartbeat then falls due while the handler exits.
a_stream_that_exceeds_a_limit_sends_nothing_more() {
  start_node "" "max_unsent_total_bytes = 1e6, idle_timeout_ms = 2000"
  mkfifo "$work/flood"
  start client get -o "$work/flood" "$url/flood"
  exec 7<"$work/flood"
  wait_until says node "exceeds max_unsent_total_bytes" || fail "the limit does not apply"

  cat <&7 >/dev/null
  wait_until says node "the slow handler has ended" || fail "the node has ended"
  [ "$(get "$url/")" = "TLSv1.3 - -" ] || fail "the server has ended"
}

status_warns_of_an_expiring_certificate() {
  issue brief intermediate 1
  openssl req -config /dev/null -new -key "$pki/brief.key" -subj /CN=brief |
    run 0 openssl x509 -req -CA "$pki/intermediate.pem" -CAkey "$pki/intermediate.key" -days 0 -out "$pki/brief.pem"
  CERT=brief start_node
  run 1 "$dozor" status
  [ "$(grep -c "certificate_expiring.*CN=brief.*fullchain.pem" "$work/out.log")" = 1 ] || fail "status does not warn once"
}

an_unusable_file_fails_the_start_with_its_path() {
  write main.lua <<'LUA'
local dozor = require "dozor"
dozor.behaviors.register("echo", { init = function() return {} end, handle_call = function(line) return line end })
dozor.spawn("tcp_server", { { port = 0, behavior = "echo", tls = { cert = arg[1], key = arg[2] } } })
LUA
  run 1 "$dozor" run "$work/main.lua" pki/first.pem pki/second.key
  expect err "$work/pki/second.key: it does not belong to the certificate /CN=first"

  cat "$pki/intermediate.pem" "$pki/first.pem" >"$pki/reversed.pem"
  KEY_TYPE=rsa:2048 issue rsa intermediate 90
  for key in first rsa; do
    run 1 "$dozor" run "$work/main.lua" pki/reversed.pem "pki/$key.key"
    expect err "$key.key: it does not belong to the certificate /CN=intermediate"
  done

  run 1 "$dozor" run "$work/main.lua" pki/first.key pki/first.pem
  expect err "cannot use the certificate $work/pki/first.key: the file contains none in PEM format"

  head -c 100 "$pki/first.key" >"$pki/half.key"
  run 1 "$dozor" run "$work/main.lua" pki/first.pem pki/half.key
  expect err "half.key: the file is incomplete"

  openssl pkey -in "$pki/first.key" -aes128 -passout pass:word -out "$pki/locked.key"
  run 1 "$dozor" run "$work/main.lua" pki/first.pem pki/locked.key
  expect err "passphrases are not supported"
}

the_chargers_example_compares_a_certificate_with_the_id_in_the_path() {
  local example
  example="$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../examples/chargers")"
  install_cert first
  install_key first
  cp "$pki/devices.pem" "$work/app/clients.pem"
  issue office devices 90

  start node env CHARGERS_TLS="$work/app" CHARGERS_SECRET="$(openssl rand -hex 32)" "$dozor" run --store memory "$example/main.lua" "$port"
  status_of() { get --cert "$pki/$1.pem" --key "$pki/$1.key" -o /dev/null -w '%{http_code}' "${@:2}" 2>/dev/null; }
  sets_limit() { [ "$(status_of "$1" --json 1000 "$url/api/sites/depot/set_limit")" = "$2" ]; }

  wait_until sets_limit office 200 || fail "the office is refused"
  sets_limit meter-7 401 || fail "a device can act as the office"
  [ "$(status_of office -H "Connection: Upgrade" -H "Upgrade: websocket" -H "Sec-WebSocket-Version: 13" \
    -H "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==" -H "Sec-WebSocket-Protocol: charger.v1" "$url/chargers/depot-1")" = 401 ] ||
    fail "a client can claim another's id"
}

# Each of these clients announces the longest ClientHello, for which OpenSSL would hold about 150 KiB, or 1.5 GiB in all.
# A fixed mmap threshold makes glibc return each of these buffers when it is freed. The peak then measures the memory in use, and
# not the heap's fragmentation, which grows with every round of evictions and so with the machine's load.
stalled_handshakes_take_bounded_memory_and_lock_nobody_out() {
  [ "$(ulimit -Hn)" -ge 11000 ] || { echo "  left out: it needs 11,000 file descriptors"; return; }
  write stall.lua <<'LUA'
local dozor = require "dozor"
for _ = 1, 10000 do
  local socket = dozor.uv.new_tcp()
  assert(not dozor.await(function(done) socket:connect("127.0.0.1", tonumber(arg[1]), done) end, "infinity"))
  socket:write "\22\3\1\0\5\1\2\0\0\3"
end
print "stalled"
dozor.sleep "infinity"
LUA
  MALLOC_MMAP_THRESHOLD_=16384 start_node "" "max_connections = 20000, message_timeout_ms = 600000"
  start stall "$dozor" run "$work/stall.lua" "$port"
  wait_until 60 says stall stalled || fail "the clients do not connect"

  [ "$(get "$url/")" = "TLSv1.3 - -" ] || fail "a real client is not served"
  wait_until says node "handshake has stalled while other clients wait" || fail "no eviction is logged"
  local peak_mib=$(($(awk '/VmHWM/ { print $2 }' "/proc/$node/status") / 1024))
  echo "  the node has used $peak_mib MiB"
  # servers.md allows the handshakes 160 MiB. The node and 10,000 connections take 26, and the rest is for the small blocks' gaps.
  [ "$peak_mib" -lt 220 ] || fail "the limit does not hold"
}

run_tests \
  a_client_verifies_the_chain_with_either_version \
  large_files_share_one_connection \
  weak_protocols_and_ciphers_are_refused \
  only_an_orderly_end_sends_close_notify \
  the_timeouts_of_a_server_apply \
  plain_http_gets_an_explanation \
  client_ca_admits_only_its_own_certificates \
  a_renewal_under_load_needs_no_command_and_survives_a_half_written_pair \
  a_reload_keeps_the_port_open_and_is_undone_if_a_file_is_unusable \
  a_restart_during_an_incomplete_renewal_keeps_the_previous_certificate \
  a_restart_does_not_keep_the_previous_authorities \
  the_name_that_a_client_asks_for_chooses_the_certificate \
  no_name_avoids_client_ca \
  each_certificate_is_renewed_and_reported_by_itself \
  a_graceful_stop_finishes_a_response_in_progress \
  a_graceful_stop_answers_all_messages_of_an_incomplete_record \
  a_stream_keeps_its_order_through_a_full_socket \
  a_stream_that_exceeds_a_limit_sends_nothing_more \
  status_warns_of_an_expiring_certificate \
  an_unusable_file_fails_the_start_with_its_path \
  the_chargers_example_compares_a_certificate_with_the_id_in_the_path \
  stalled_handshakes_take_bounded_memory_and_lock_nobody_out
