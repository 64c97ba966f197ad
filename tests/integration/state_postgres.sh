#!/usr/bin/env bash
# state_postgres.sh DOZOR - what only a store in PostgreSQL can get wrong; $POSTGRES is its address.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

write behaviors/meter.lua <<'LUA'
local M = { durable = { "kwh" } }
function M.init() return { kwh = 0 } end
function M.handle_call(kwh, s)
  s.kwh = s.kwh + kwh
  return s.kwh
end
return M
LUA
write count.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start { name = "meters", children = { { id = "c-1", behavior = "meter", name = "c-1" } } }
while true do
  print("answer " .. dozor.call("c-1", 1, "infinity"))
  dozor.sleep(2)
end
LUA

ask() { psql -qAt "$POSTGRES" -c "$1"; }
sessions() { ask "SELECT pid FROM pg_stat_activity WHERE application_name LIKE 'dozor %' $1"; }
waits() { [ -n "$(sessions "AND wait_event_type = 'Lock'")" ]; }
is_replaced() { local now; now="$(sessions "")" && [ -n "$now" ] && [[ "$now" != *"$1"* ]]; }
has_answered() { [ "$(grep -c "^answer" "$work/killed.log")" -ge "$1" ]; }

what_a_killed_agent_was_about_to_save_does_not_replace_what_is_saved_later() {
  start killed "$dozor" run --store "$POSTGRES" "$work/count.lua"
  local host="$started" session answered
  wait_until 20 has_answered 5 || fail "no answers"
  mkfifo "$work/sql"
  psql -qAt "$POSTGRES" <"$work/sql" >"$work/psql.log" 2>&1 &
  children+=("$!")
  exec 9>"$work/sql"
  echo "BEGIN; SELECT 'locked' FROM dozor FOR UPDATE;" >&9
  wait_until 20 waits || fail "no statement waits"
  session="$(sessions "")" answered="$(grep -c "^answer" "$work/killed.log")"
  kill -9 "$(pgrep -P "$host" -f 'agent$')"
  wait_until 20 is_replaced "$session" || fail "the statement of the killed agent still waits"
  echo "COMMIT;" >&9
  exec 9>&-
  wait_until 20 has_answered $((answered + 20)) || fail "it does not go on"
  kill -TERM "$host"
  wait_until 20 gone "$host" || fail "it does not end"
  grep "^answer" "$work/killed.log" | awk '$2 != NR { exit 1 }' || fail "an answer is missing, or came twice"
}

has_said() { [ "$(grep -c "$1" "$work/killed.log")" -ge "$2" ]; }
is_read_only() { ask "ALTER ROLE dozor SET default_transaction_read_only = $1"; }

a_server_that_takes_no_writes_for_a_while_is_waited_for_also_by_a_new_agent() {
  start killed "$dozor" run --store "$POSTGRES" "$work/count.lua"
  local host="$started"
  export PGOPTIONS="-c default_transaction_read_only=off"
  wait_until 20 has_answered 5 || fail "no answers"
  for round in 1 2; do
    is_read_only on
    if [ "$round" = 1 ]; then ask "SELECT pg_terminate_backend($(sessions ""))" >/dev/null; else kill -9 "$(pgrep -P "$host" -f 'agent$')"; fi
    wait_until 20 has_said "store_unavailable cause=.*read-only" "$round" || fail "nobody says that the store does not work"
    is_read_only off
    wait_until 20 has_answered $(($(grep -c "^answer" "$work/killed.log") + 5)) || fail "it does not go on"
  done
}

run_tests what_a_killed_agent_was_about_to_save_does_not_replace_what_is_saved_later \
  a_server_that_takes_no_writes_for_a_while_is_waited_for_also_by_a_new_agent
