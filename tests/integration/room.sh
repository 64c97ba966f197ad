#!/usr/bin/env bash
# room.sh DOZOR - runs examples/rooms while players call the room.
dozor="$1"
here="$(realpath "$(dirname "${BASH_SOURCE[0]}")")"
source "$here/lib.sh"
export XDG_RUNTIME_DIR="$work" # otherwise a command would also find the nodes of other tests
cd "$work" && cp -r "$here/../../examples/rooms/." . || exit 1

port="$(free_port 2)"
sed -i "s/:7001/:$port/; s/:7002/:$((port + 1))/" cluster.lua
goal=1000000000

write behaviors/player.lua <<'LUA'
-- Scores one point after another, without `retry`, until the room is gone. Writes down every reply and error.
local dozor = require "dozor"
local M = {}

local function append(name, line)
  local file = assert(io.open(name, "a"))
  file:write(line .. "\n")
  file:close()
end

function M.init()
  dozor.send(dozor.self(), "play")
  return {}
end

function M.handle_info()
  local ok, result = pcall(dozor.call, dozor.address("rooms", "m1", "world"), 1, { timeout_ms = 3600000 })
  if ok then append("scores", result) else append("errors.log", result.code) end
  if ok or result.code ~= "child_not_found" then dozor.send_after(1, dozor.self(), "play") end
end

return M
LUA
touch scores errors.log

ticks() { sed -n 's/.* tick=\([0-9]*\) .*/\1/p' up.log; }
worlds_that_ticked() { grep ' tick=' up.log | grep -o 'process=[^ ]*' | sort -u | wc -l; }
has_had_worlds() { [ "$(worlds_that_ticked)" = "$1" ]; }
has_scores() { [ "$(wc -l <scores)" -ge "$1" ]; }
counts_from_one() { sort -n | awk '$1 != NR { print "expected " NR ", got " $1; exit 1 }'; }
prints() { "$dozor" "${@:2}" >out.log 2>&1 && says out "$1"; }
all_players_have_left() { [ "$(grep -c child_not_found errors.log)" = 4 ]; }

plays_in_world() { # plays_in_world NUMBER
  wait_until has_had_worlds "$1" || fail "$(worlds_that_ticked) worlds have ticked instead of $1"
  wait_until has_scores $(($(wc -l <scores) + 100)) || fail "world $1 does not reply"
}

a_room_loses_no_tick_or_call_in_reloads_and_drains_and_leaves_no_record() {
  start up "$dozor" up cluster.lua
  wait_until prints "2 of 2 nodes up, 1 of 1 child running" status || fail "the cluster does not start"
  run 0 "$dozor" drain a # so that the room starts on b
  run 0 "$dozor" call game/lobby "{ id = 'm1', goal = $goal }"
  run 0 "$dozor" undrain a
  run 0 "$dozor" call rooms/m1/chat '"hello"'
  for node in a a b b; do echo 'dozor.spawn "player"' | run 0 "$dozor" shell --node "$node"; done
  plays_in_world 1
  prints rooms/m1/chat state ls rooms || fail "the chat has no record"
  ! says out rooms/m1/world || fail "the world has saved a tick or a call"

  # With such short ticks, some are due during each of the following handovers.
  sed -i 's/TICK_MS = 50/TICK_MS = 2/' behaviors/world.lua
  run 0 "$dozor" reload
  plays_in_world 2
  run 0 "$dozor" drain b
  plays_in_world 3
  sed -i 's/TICK_MS = 2/TICK_MS = 3/' behaviors/world.lua
  run 0 "$dozor" reload
  plays_in_world 4
  [ ! -s errors.log ] || fail "a call has failed"
  prints 2 call rooms/m1/chat '"bye"' || fail "the chat has lost a line"

  run 0 "$dozor" call rooms/m1/world "$goal"
  wait_until all_players_have_left || fail "the room does not end"
  wait_until prints "no saved state" state ls rooms || fail "the room has left a record"
  wait_until prints "best = $((goal + $(wc -l <scores))) " state show game/lobby || fail "the result is wrong"

  echo 'dozor.cast(dozor.address("rooms", "m1", "world"), 1)' | run 0 "$dozor" shell
  wait_until says up "dropped messages sent to an address" || fail "a late cast is not dropped"
  prints "no saved state" state ls rooms || fail "a late message has left a record"
  prints "1 of 1 child running" status || fail "a late message has started the room, or the cluster is not healthy"

  ticks | counts_from_one || fail "a tick was lost or repeated"
  counts_from_one <scores || fail "an answered call was lost or repeated"
}

run_tests a_room_loses_no_tick_or_call_in_reloads_and_drains_and_leaves_no_record
