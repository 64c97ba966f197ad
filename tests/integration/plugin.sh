#!/usr/bin/env bash
# plugin.sh DOZOR PLUGIN - plug-ins, named selectors and the paths of a config; the plug-in is examples/plugin/accounts.c.
dozor="$1" plugin="$2"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
examples="$(dirname "${BASH_SOURCE[0]}")/../../examples/plugin"
export XDG_RUNTIME_DIR="$work"

example_prints_the_expected_output() {
  run 0 "$dozor" run --store memory --log-level off --plugin "$plugin" "$examples/accounts.lua"
  [ "$(cat "$work/out.log")" = 'deposited: 40
repeated: 40
crashed: not a valid amount
balance: 40' ] || fail "the output differs"
}

a_changed_plugin_needs_a_restart() {
  cp "$plugin" "$work/copy.so"
  write changed.lua <<'LUA'
local code, path = require "dozor.runtime.release.code", ...
assert(#code.read().report.obstacles == 0)
local bytes = assert(io.open(path, "rb")):read "*a"
os.remove(path) -- the loaded library must stay as it is
local file = assert(io.open(path, "wb"))
file:write(bytes, "more")
file:close()
local obstacle = code.read().report.obstacles[1]
assert(obstacle.subject == "copy.so" and obstacle.message:find "is a plug%-in, and has changed")
LUA
  run 0 "$dozor" run --plugin "$work/copy.so" "$work/changed.lua" "$work/copy.so"
}

# node.lua NAME PORT SEED_PORT. The node "client" deposits into 12 accounts while the node "victim" is killed.
write node.lua <<'LUA'
local dozor = require "dozor"
local name, port, seed = ...
io.stdout:setvbuf "line"
dozor.cluster.start { node_name = name, host = "127.0.0.1", port = tonumber(port), seeds = { "victim@127.0.0.1:" .. seed },
  suspect_after_ms = 1800000, down_after_ms = 3600000 }
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, node_selector = "round_robin" }
print "ready"
if name ~= "client" then return end

local function holder(address) return dozor.node_of(dozor.whereis(address)):match "^%a+" end
for i = 1, math.huge do -- until the victim takes children
  local probe = dozor.address("accounts", "probe" .. i)
  if dozor.call(probe, 0, 3600000) and holder(probe) == "victim" then break end
end
local main, is_lost, busy = dozor.self(), false, 0
dozor.cluster.on_node_down(function() is_lost = true end)
local function deposit(address)
  local count, after_loss, first = 0, 0, nil
  while after_loss < 5 do
    count, after_loss = count + 1, after_loss + (is_lost and 1 or 0)
    local balance = dozor.call(address, 1, { id = "deposit-" .. count, timeout_ms = 3600000 })
    assert(balance == count, ("%s has %d after %d deposits"):format(address, balance, count))
    first = first or holder(address)
    if count == 5 then busy = busy + 1 end
    if count == 5 and busy == 12 then print "depositing" end
  end
  assert(dozor.call(address, 1, { id = "deposit-1", timeout_ms = 3600000 }) == 1, "a request id was forgotten")
  dozor.send(main, first ~= holder(address))
end
for i = 1, 12 do
  dozor.spawn(function() deposit(dozor.address("accounts", "a" .. i)) end, {}, { link = true })
end
local moved = 0
for _ = 1, 12 do moved = moved + (dozor.receive() and 1 or 0) end
print(moved > 0 and "moved, and every deposit counted once" or "nothing has moved")
dozor.shutdown(0)
LUA

a_durable_c_child_survives_kill_9_of_its_node() {
  local port victim
  port="$(free_port 2)"
  node() {
    start "$1" "$dozor" run --workers 1 --store "shared:$work/state" --plugin "$plugin" "$work/node.lua" "$1" "$2" "$port"
  }
  node victim "$port"
  victim="$started"
  wait_until says victim ready || fail "the first node does not start"
  node client $((port + 1))
  wait_until says client depositing || fail "the deposits do not begin"
  kill -9 "$victim"
  wait_until gone "$started" || fail "the deposits do not finish"
  expect client "moved, and every deposit counted once"
}

nodes_of_a_test_have_its_plugins() {
  write tests/account_test.lua <<'LUA'
local dozor, test = require "dozor", require "dozor.test"
test("an account moves to nodes that start before and after the plug-in is loaded", function()
  local earlier = test.start_node()
  dozor.load_plugin(os.getenv "PLUGIN")
  dozor.supervisor.start_shared { name = "accounts", children = { { id = "a", behavior = "account" } } }
  local account = dozor.address("accounts", "a")
  for count, node in ipairs { earlier, test.start_node() } do
    dozor.supervisor.restart_child("accounts", "a", node)
    test.equal({ dozor.call(account, 1), dozor.node_of(dozor.whereis(account)) }, { count, node })
  end
end)
LUA
  PLUGIN="$plugin" run 0 "$dozor" test "$work/tests/account_test.lua"
  expect out "1 passed, 0 failed"
}

a_registered_selector_is_chosen_by_name_under_both_supervisors() {
  write named.lua <<'LUA'
local dozor = require "dozor"
local S, placed = dozor.supervisor, {}
local function mine(nodes, id)
  placed[id] = true
  return nodes[1].id
end
local function child(id, selector) return { id = id, behavior = "account", node_selector = selector } end
local function refused(ok, err)
  assert(not ok and err.code == "invalid_spec", tostring(err))
  assert(err.message:find '"round_robin", .*"mine", .*got "round_robbin"', err.message)
end
dozor.selectors.register("mine", mine)
assert(select(2, pcall(dozor.selectors.register, "round_robin", mine)).code == "bad_argument")
for _, kind in ipairs { "start", "start_shared" } do
  refused(pcall(S[kind], { name = kind, node_selector = "round_robbin", children = {} }))
  local sup = S[kind] { name = kind, children = { child(kind, "mine") } }
  refused(pcall(S.start_child, sup, child("misspelt", "round_robbin")))
  S.start_child(sup, child(kind .. "-added", "mine"))
  assert(placed[kind] and placed[kind .. "-added"], kind)
end
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --store memory --plugin "$plugin" "$work/named.lua"
  write spec.lua <<<'return { node_selector = "mine", children = {} }'
  run 0 "$dozor" check "$work/spec.lua"
  expect err 'must register the selector "mine"'
  write spec.lua <<<'return { node_selector = "round_robbin", children = {} }'
  run 0 "$dozor" check "$work/spec.lua"
  expect err "must register the selector \"round_robbin\"; did you mean 'round_robin'?"
}

the_check_sees_what_a_plugin_registers() {
  quiet() { run 0 "$dozor" check "$@" && [ ! -s "$work/err.log" ] || fail "there is a warning: $*"; }
  config() {
    write meters/cluster.lua <<<"return { plugins = { $1 }, nodes = { { id = 'a@127.0.0.1:1' } },
      supervisors = { { children = { { id = 'm', behavior = 'meter' } } } } }"
  }
  run 0 cc -shared -fPIC -I"$examples/../../core/include" -xc - -o "$work/crc.so" <<<'#include <dozor.h>
static int crc(void *ctx, dz_reader *args, dz_builder *result) { dz_builder_int(result, 7); return 0; }
int dozor_plugin(dz_host *host) { return dz_host_register_function(host, "modbus.crc", crc, NULL); }'
  write meters/behaviors/meter.lua <<<'assert(require "modbus.crc"() == 7) return { init = print, handle_call = print }'
  write meters/spec.lua <<<'return { node_selector = "by_region", children = { { id = "a", behavior = "account" } } }'
  config ""
  run 1 "$dozor" check "$work/meters/cluster.lua"
  quiet --plugin "$work/crc.so" --plugin "$plugin" "$work/meters"
  run 1 "$dozor" check --plugin "$work/none.so" "$work/meters"
  expect err "--plugin: $work/none.so: "

  config "'../crc.so'"
  quiet "$work/meters/cluster.lua"
  quiet "$work/meters/cluster.lua" "$work/meters/behaviors"
  quiet --plugin "$plugin" "$work/meters/cluster.lua" "$work/meters"
  DOZOR_PLUGIN="$work/crc.so:$plugin" quiet "$work/meters"
  sed -i s/handle_call/handle_cal/ "$work/meters/behaviors/meter.lua"
  run 1 "$dozor" check "$work/meters/cluster.lua"
  expect err "did you mean 'handle_call'?"
}

copy_example() {
  local port
  port="$(free_port 3)"
  sed "s/:7001/:$port/; s/:7002/:$((port + 1))/; s/:7003/:$((port + 2))/" "$examples/cluster.lua" | write bank/cluster.lua
  cp "$plugin" "$work/bank/accounts.so"
}

tree_shows() { "$dozor" tree >"$work/tree.log" 2>&1 && grep -qE "$1" "$work/tree.log"; }

the_example_config_fails_over_within_a_region() {
  local holder
  copy_example
  start up "$dozor" up --workers 1 "$work/bank/cluster.lua"
  wait_until tree_shows 'shared by a, b, c' || fail "the cluster does not form"
  wait_until tree_shows 'us-savings +running on a' || fail "the American account is not in its region"
  wait_until tree_shows 'eu-savings +running on [bc]' || fail "the European account is not in its region"
  holder="$(sed -nE 's/.*eu-savings +running on (.).*/\1/p' "$work/tree.log")"
  run 0 "$dozor" call accounts/eu-savings 40
  kill -9 "$(echo 'dozor.uv.os_getpid()' | "$dozor" shell --node "$holder")" || fail "the node is not killed"
  wait_until tree_shows "eu-savings +running on $(tr bc cb <<<"$holder")" || fail "the account does not move"
  run 0 "$dozor" call accounts/eu-savings 2
  expect out 42
  kill "$started"
  wait_until gone "$started" || fail "the cluster does not stop"
}

check_and_sim_know_the_selectors_of_a_configs_plugins() {
  local command
  copy_example
  run 0 "$dozor" check "$work/bank/cluster.lua"
  run 0 "$dozor" sim --seed 1 "$work/bank/cluster.lua"
  sed -i s/by_region/round_robbin/ "$work/bank/cluster.lua"
  for command in check up; do
    run 1 "$dozor" "$command" "$work/bank/cluster.lua"
    grep -q 'invalid_spec.*round_robin.*by_region.*round_robbin' "$work/err.log" || fail "$command does not list the selectors"
  done
}

an_unusable_plugin_is_named_in_the_error() {
  local name command restart
  library() { run 0 cc -shared -fPIC -xc - -o "$work/$1.so" <<<"$2"; }
  write text.so <<<'not a library'
  library no_entry 'int other;'
  library other_abi 'const unsigned dozor_plugin_abi = 1000000; int dozor_plugin(void *host) { return 0; }'
  library refuses 'int dozor_plugin(void *host) { return -1; }'
  for name in missing text no_entry other_abi refuses; do
    restart=true
    [ "$name" != refuses ] || restart=false # the entry point runs only in the nodes
    write bad.lua <<<"return { plugins = { '$name.so' }, nodes = { { id = 'a@127.0.0.1:$(free_port)', restart = $restart } } }"
    for command in up check sim; do
      run 1 "$dozor" "$command" "$work/bad.lua"
      says out "$work/$name.so: " || expect err "$work/$name.so: "
    done
  done
}

an_invalid_behaviour_is_named_with_its_field() {
  run 0 cc -shared -fPIC -I"$examples/../../core/include" -xc - -o "$work/sizeless.so" <<<'#include <dozor.h>
int dozor_plugin(dz_host *host) { return dz_host_register_behavior(host, "tally", &(dz_native_behavior){0}); }'
  run 1 "$dozor" run --plugin "$work/sizeless.so" "$examples/main.lua"
  grep -q 'size. must be sizeof.*behavior=tally' "$work/err.log" || fail "the error does not name the field"
  write sizeless.lua <<<"return { plugins = { 'sizeless.so' }, nodes = { { id = 'a@127.0.0.1:1' } } }"
  run 1 "$dozor" check "$work/sizeless.lua"
  grep -q 'size. must be sizeof.*behavior=tally' "$work/err.log" || fail "dozor check does not name the field"
}

a_plugin_is_told_of_the_stop_and_may_call_the_host_until_the_exit() {
  run 0 cc -shared -fPIC -I"$examples/../../core/include" -xc - -o "$work/late.so" <<'C'
#include <dozor.h>
#include <stdio.h>
static dz_host *host;
static void call_host(void *when)
{
    dz_host_find_process(host, "any"); /* crashes if the host has been freed */
    printf("%s: %s\n", (char *)when, dz_error_name(dz_host_cluster_nodes(host, NULL, NULL)));
}
__attribute__((destructor)) static void at_exit(void) { call_host("exit"); }
int dozor_plugin(dz_host *given) { return dz_host_on_stopped(host = given, call_host, "stopped"); }
C
  was_closed() { [ "$(tail -n 2 "$work/out.log")" = $'stopped: closed\nexit: closed' ] || fail "$1 has not kept the host"; }
  write empty.lua <<<''
  run 0 "$dozor" run --plugin "$work/late.so" "$work/empty.lua"
  was_closed run
  write load_test.lua <<<"require 'dozor.test'('loads', function() require('dozor').load_plugin '$work/late.so' end)"
  run 0 "$dozor" test --real-time "$work/load_test.lua"
  was_closed test
  write late.lua <<<"return { plugins = { 'late.so' }, nodes = { { id = 'a@127.0.0.1:1' } } }"
  run 0 "$dozor" check "$work/late.lua"
  expect out "stopped: closed"
  expect out "exit: closed"
}

# The node names begin with a digit, like the host names of containers.
a_configs_paths_do_not_depend_on_the_working_directory() {
  local port
  port="$(free_port 2)"
  write app/cluster.lua <<LUA
return {
  cluster = { tls = { cert = "cert.pem", key = "key.pem", ca = "cert.pem" } },
  host = { store = "data", workers = 1 },
  behaviors = { "more" },
  shared_supervisors = { { name = "origins", child_template = { behavior = "origin" } } },
  nodes = { { id = "1a@127.0.0.1:$port", script = "main.lua" }, { id = "22@127.0.0.1:$((port + 1))" } },
}
LUA
  write app/main.lua <<'LUA'
local dozor = require "dozor"
while #dozor.cluster.nodes() < 2 do dozor.sleep(10) end
print(dozor.call(dozor.spawn("origin", {}, { node = dozor.cluster.nodes()[2].id }), "where"))
dozor.shutdown(0)
LUA
  write app/place.lua <<<'return "beside the config"'
  write app/more/origin.lua <<<'return { init = function() return {} end, handle_call = function() return (require "place") end }'
  write behaviors/origin.lua <<<'error "from the working directory"'
  cd "$work" || exit 1
  run 1 "$dozor" check app/cluster.lua
  expect err "cluster.tls.key: app/key.pem: "
  run 0 openssl req -x509 -newkey ed25519 -nodes -subj /CN=nodes -addext subjectAltName=IP:127.0.0.1,DNS:1a,DNS:22 \
    -keyout app/key.pem -out app/cert.pem
  run 0 "$dozor" check app/cluster.lua
  run 0 "$dozor" up app/cluster.lua
  expect out "[1a] beside the config"
  [ -d app/data ] || fail "the store is not beside the config"
}

run_tests \
  the_check_sees_what_a_plugin_registers \
  the_example_config_fails_over_within_a_region \
  check_and_sim_know_the_selectors_of_a_configs_plugins \
  an_unusable_plugin_is_named_in_the_error \
  a_changed_plugin_needs_a_restart \
  an_invalid_behaviour_is_named_with_its_field \
  a_plugin_is_told_of_the_stop_and_may_call_the_host_until_the_exit \
  a_configs_paths_do_not_depend_on_the_working_directory \
  a_registered_selector_is_chosen_by_name_under_both_supervisors \
  nodes_of_a_test_have_its_plugins \
  example_prints_the_expected_output \
  a_durable_c_child_survives_kill_9_of_its_node
