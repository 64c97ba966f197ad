#!/usr/bin/env bash
# plugin.sh DOZOR PLUGIN - a durable C behaviour on real nodes; the plug-in is examples/plugin/accounts.c.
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

# node.lua NAME PORT SEED_PORT. The node "client" deposits into 12 accounts while the node "victim" is killed.
write node.lua <<'LUA'
local dozor = require "dozor"
local name, port, seed = ...
io.stdout:setvbuf "line"
dozor.cluster.start { node_name = name, host = "127.0.0.1", port = tonumber(port), seeds = { "victim@127.0.0.1:" .. seed } }
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, node_selector = "round_robin" }
print "ready"
if name ~= "client" then return end

local function holder(address) return dozor.node_of(dozor.whereis(address)):match "^%a+" end
for i = 1, math.huge do -- until the victim takes children
  local probe = dozor.address("accounts", "probe" .. i)
  if dozor.call(probe, 0) and holder(probe) == "victim" then break end
end
local main, is_lost, busy = dozor.self(), false, 0
dozor.cluster.on_node_down(function() is_lost = true end)
local function deposit(address)
  local count, after_loss, first = 0, 0, nil
  while after_loss < 5 do
    count, after_loss = count + 1, after_loss + (is_lost and 1 or 0)
    local balance = dozor.call(address, 1, { id = "deposit-" .. count })
    assert(balance == count, ("%s has %d after %d deposits"):format(address, balance, count))
    first = first or holder(address)
    if count == 5 then busy = busy + 1 end
    if count == 5 and busy == 12 then print "depositing" end
  end
  assert(dozor.call(address, 1, { id = "deposit-1" }) == 1, "a request id was forgotten")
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
  wait_until 20 says victim ready || fail "the first node does not start"
  node client $((port + 1))
  wait_until 30 says client depositing || fail "the deposits do not begin"
  kill -9 "$victim"
  wait_until 30 gone "$started" || fail "the deposits do not finish"
  expect client "moved, and every deposit counted once"
}

nodes_of_a_test_have_its_plugins() {
  write tests/account_test.lua <<'LUA'
local dozor, test = require "dozor", require "dozor.test"
test("an account moves to nodes that start before and after the plug-in is loaded", function()
  local earlier = test.start_node()
  dozor.load_native(os.getenv "PLUGIN")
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
  expect out 'must register the selector "mine"'
  write spec.lua <<<'return { node_selector = "round_robbin", children = {} }'
  run 1 "$dozor" check "$work/spec.lua"
  expect err 'invalid_spec: node_selector: expected "local_first", "local", "round_robin"'
}

run_tests \
  a_registered_selector_is_chosen_by_name_under_both_supervisors \
  nodes_of_a_test_have_its_plugins \
  example_prints_the_expected_output \
  a_durable_c_child_survives_kill_9_of_its_node
