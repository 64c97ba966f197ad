#!/usr/bin/env bash
# gateway.sh DOZOR SENSOR_PLUGIN SERVER_PLUGIN - runs examples/gateway, as its README describes.
dozor="$1" sensor="$2" server="$3"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
example="$(dirname "${BASH_SOURCE[0]}")/../../examples/gateway"
export XDG_RUNTIME_DIR="$work"

# Starts the gateway, and connects descriptor 3 to it.
start_gateway() {
  start gateway "$dozor" run --workers 1 --log-level debug --store "$work/state" --metrics 127.0.0.1:0 \
    --plugin "$sensor" --plugin "$server" "$example/main.lua" 0
  wait_until 30 says gateway "listening on port" || fail "the gateway does not start"
  port="$(sed -n 's/^listening on port //p' "$work/gateway.log")"
  exec 3<>"/dev/tcp/127.0.0.1/$port"
}

reads() {
  local line
  read -r -t 30 line <&3
  [ "$line" = "$1" ] || fail "the reply is '$line' instead of '$1'"
}

has_metric() { curl -s --max-time 10 "$metrics" | sed -E 's/,?node="[^"]*",?//; s/\{\}//' | grep -xF "$1" >/dev/null; }

readings_are_saved_refused_counted_and_found() {
  local metric
  start_gateway
  printf 'report roof 21.5\nreport yard 25\nreport roof 900\nreport shed nan\nhello\nabove 20\ncou' >&3
  reads "ok: 1"
  reads "ok: 1"
  reads "out_of_range: a reading must be from -60 to 60"
  reads "out_of_range: a reading must be from -60 to 60"
  reads "invalid_input: write report ID CELSIUS, above CELSIUS or count CELSIUS"
  reads "ok: yard roof"
  printf 'nt 22\ncount -100\n' >&3
  reads "ok: 1"
  reads "ok: 2"
  printf '%0200d' 0 >"/dev/tcp/127.0.0.1/$port" # a line that is too long
  wait_until 30 says gateway "an index is ready" || fail "the index is not built"
  wait_until 30 says gateway "metrics endpoint listening" || fail "the address of the metrics is not logged"
  metrics="http://$(sed -n 's/.*metrics endpoint listening address=//p' "$work/gateway.log")/metrics"
  for metric in 'gateway_replies_total{result="ok"} 5' 'gateway_replies_total{result="out_of_range"} 2' \
    'gateway_clients 1' 'gateway_celsius_bucket{le="40"} 2' 'gateway_celsius_sum 946.5'; do
    wait_until 10 has_metric "$metric" || fail "/metrics lacks $metric"
  done
  ! says gateway crashed || fail "a process has crashed"
  kill -9 "$started"
  wait "$started" 2>/dev/null

  start_gateway
  printf 'report roof 30\nabove 20\n' >&3
  reads "ok: 2"
  reads "ok: roof yard"
  kill "$started"
  wait "$started" || fail "the gateway exits with code $?"
}

run_tests readings_are_saved_refused_counted_and_found
