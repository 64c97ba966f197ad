#!/usr/bin/env bash
# factory_reload.sh DOZOR PLUGIN - runs factory_reload.lua on the first node of a copy of examples/factory.
dozor="$1" plugin="$2"
here="$(realpath "$(dirname "${BASH_SOURCE[0]}")")"
source "$here/lib.sh"
export XDG_RUNTIME_DIR="$work" # otherwise a command would also find the nodes of other tests
cp -r "$here/../../examples/factory" "$work/factory"
cp "$plugin" "$work/factory/parser.so"
cp "$here/factory_reload.lua" "$work/factory/main.lua"
cd "$work/factory" || exit 1

sed -i "s/7000 + n/$(free_port 5) + n/; s/role = \"core\" } } end/role = \"core\" }, script = n == 1 and \"main.lua\" or nil } end/" cluster.lua

# These behaviours take only casts. A call, which returns the state, also shows the caller whether a message is lost.
sed -i 's/^return M$/function M.handle_call(_, state) return state end\n&/' behaviors/{window,batch,worker}.lua

write factory/behaviors/caller.lua <<'LUA'
-- Calls one child again and again, without `retry`. A call returns how many calls were made, and their errors.
local dozor = require "dozor"

local M = {}

function M.init(address, msg)
  dozor.send(dozor.self(), "call")
  return { address = address, msg = msg, calls = 0, errors = {} }
end

function M.handle_info(_, state)
  local ok, err = pcall(dozor.call, state.address, state.msg, { timeout_ms = 3600000 })
  state.calls = state.calls + 1
  if not ok then table.insert(state.errors, tostring(err)) end
  dozor.send_after(5, dozor.self(), "call")
end

function M.handle_call(_, state) return { calls = state.calls, errors = state.errors } end

return M
LUA

under_load_a_reload_restarts_only_the_children_in_its_plan_and_no_call_fails() {
  run 0 "$dozor" up --log-level warn cluster.lua
  expect out "calls, and none failed"
  cat "$work/out.log"
}

run_tests under_load_a_reload_restarts_only_the_children_in_its_plan_and_no_call_fails
