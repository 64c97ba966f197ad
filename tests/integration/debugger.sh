#!/usr/bin/env bash
# debugger.sh DOZOR - a process may wait at a debugger's prompt for longer than --max-turn-ms.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work"

# Debuggers show their prompt inside a hook, which debugger.lua removes after the first command.
write behaviors/stopping.lua <<'LUA'
return { init = function() return {} end, handle_call = function(how)
  if how == "debug.debug" then debug.debug() end
  if how == "hook" then debug.sethook(function() debug.sethook() io.read() end, "l") end
  return "continued"
end }
LUA
write main.lua <<'LUA'
local dozor = require "dozor"
io.stderr:write(dozor.call(dozor.spawn "stopping", ..., "infinity"), "\n")
os.exit()
LUA

waits_at() {
  mkfifo "$work/keys-$1"
  exec 3<>"$work/keys-$1"
  start node bash -c 'exec "$@" <&3' - "$dozor" run --max-turn-ms 100 "$work/main.lua" "$1"
  wait_until 20 says node "a process is waiting in a debugger" || fail "the pause is not explained"
  echo cont >&3
  wait_until 20 says node continued || fail "the process does not continue"
  ! says node "running for a long time" || fail "the watchdog has counted the pause"
}
the_watchdog_waits_for_debug_debug() { waits_at debug.debug; }
the_watchdog_waits_for_a_prompt_in_a_hook() { waits_at hook; }

run_tests the_watchdog_waits_for_debug_debug the_watchdog_waits_for_a_prompt_in_a_hook
