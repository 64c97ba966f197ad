#!/usr/bin/env bash
# names.sh DOZOR - nodes whose hosts have names: with several addresses, and with a name server that does not answer.
# Runs in a network of its own, with a hosts file and a resolver of its own, which needs root.
dozor="$1"
if [ -z "${DOZOR_NAMES_INSIDE:-}" ]; then
  if ! unshare -m -n true 2>/dev/null; then
    echo "skipped: no network namespaces here"
    exit 0
  fi
  DOZOR_NAMES_INSIDE=1 exec unshare -m -n bash "$0" "$@"
fi
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

spec="$(realpath "$(dirname "${BASH_SOURCE[0]}")/../spec")"

ip link set lo up
write hosts <<<$'127.0.0.1 localhost\n127.0.0.9 alpha\n::1 alpha\n127.0.1.1 debian'
mount --bind "$work/hosts" /etc/hosts
# What goes there is dropped, so nobody answers.
ip route add 192.0.2.0/24 dev lo
write resolv.conf <<<$'nameserver 192.0.2.1\nsearch a.example b.example\noptions ndots:5'
mount --bind "$work/resolv.conf" /etc/resolv.conf
write waits.lua <<<'require("dozor").sleep(60000)'

every_address_of_a_name_is_tried() {
  start a "$dozor" run --node a@alpha:21101 --listen "[::1]:21101" "$work/waits.lua"
  start b "$dozor" run --node b@127.0.0.1:21102 --seeds a@alpha:21101 "$work/waits.lua"
  wait_until 20 says b "node up peer_node=a@alpha:21101" || fail "b did not find a"
}

# A socket to port 53 of 192.0.2.1.
asks_name_server() {
  grep -q ' 010200C0:0035 ' /proc/net/udp
}

# ends_soon OPTION...: within a few seconds of SIGTERM, where the resolver takes 20 and more.
ends_soon() {
  start "waits$#" "$dozor" run --log-level debug "$@"
  wait_until 10 asks_name_server || fail "it does not ask for the name: $*"
  kill -TERM "$started"
  wait_until 15 gone "$started" || fail "it still waits: $*"
}

node_shutdown_does_not_wait_for_dns() {
  write asks.lua <<<'local d = require "dozor" d.uv.getaddrinfo("beta", nil, {}, function() end) d.sleep(60000)'
  ends_soon --node b@127.0.0.1:21112 --seeds a@beta:21111 "$work/waits.lua"
  ends_soon --node b@beta:21112 --secret-file <(printf 'x%.0s' {1..40}) "$work/waits.lua"
  ends_soon "$work/asks.lua"
}

clients_do_not_wait_for_dns() {
  ip address add 198.41.0.4/32 dev lo # public, for public_only
  mkdir "$work/certs" && mount --bind "$work/certs" /etc/ssl/certs || fail "cannot hide the system's certificates"
  no_proxy='*' env -u SSL_CERT_FILE timeout 60 "$dozor" run --log-level off "$spec/run.lua" "$spec/client_names_spec.lua" || fail "see above"
}

default_port_is_that_of_listen_or_else_4369() {
  write ports.lua <<'LUA'
local dozor = require "dozor"
local function port_with(config)
  config.node_name = "a"
  local id = dozor.cluster.start(config)
  dozor.cluster.stop()
  return id:match "%d+$"
end
assert(port_with {} == "4369")
assert(port_with { listen = "127.0.0.1:21121" } == "21121")
assert(port_with { listen = "127.0.0.1:21121", port = 21122 } == "21122")
assert(port_with { port = 0 } ~= "4369")
LUA
  run 0 "$dozor" run "$work/ports.lua"
  write id.lua <<<'local dozor = require "dozor" print(dozor.node()) dozor.shutdown()'
  run 0 "$dozor" run --node a@127.0.0.1:0 "$work/id.lua"
  ! grep -q ':4369$' "$work/out.log" || fail "port 0 in an id does not pick a free port"
}

name_of_a_loopback_address_is_refused_if_a_peer_is_remote() {
  write stops.lua <<<'require("dozor").shutdown()'
  write two.lua <<<'return { nodes = { { id = "a@debian:21131", script = "stops.lua" }, { id = os.getenv "PEER" } } }'
  printf '%032d' 7 | write secret
  export DOZOR_SECRET_FILE="$work/secret" PEER=b@198.51.100.2:21132
  run 1 "$dozor" up --node a "$work/two.lua"
  expect err "debian resolves to the loopback address 127.0.1.1, which $PEER cannot reach"
  run 1 "$dozor" run --node a@debian:21131 --seeds "$PEER" "$work/stops.lua"
  expect err "--listen 0.0.0.0:21131"

  run 0 "$dozor" up --node a --listen 0.0.0.0:21131 "$work/two.lua"
  PEER=b@alpha:21132 run 0 "$dozor" up --node a "$work/two.lua"
}

run_tests \
  name_of_a_loopback_address_is_refused_if_a_peer_is_remote \
  default_port_is_that_of_listen_or_else_4369 \
  every_address_of_a_name_is_tried \
  node_shutdown_does_not_wait_for_dns \
  clients_do_not_wait_for_dns
