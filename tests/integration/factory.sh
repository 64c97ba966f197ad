#!/usr/bin/env bash
# factory.sh DOZOR PLUGIN - examples/factory passes the checks that its README lists; the plug-in is its parser.c.
dozor="$1" plugin="$2"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cp -r "$(dirname "${BASH_SOURCE[0]}")/../../examples/factory" "$work/factory"
cp "$plugin" "$work/factory/parser.so"
cd "$work/factory" || exit 1

the_config_is_valid_on_a_laptop_and_on_four_machines() {
  run 0 "$dozor" check cluster.lua
  [ ! -s "$work/err.log" ] || fail "there is a warning"
  run 0 env FACTORY_NET=10.0.0 "$dozor" check cluster.lua
  expect err "needs a secret"
}

its_tests_pass() { run 0 "$dozor" test; }

# The config has no script, so this one adds the checks to it.
write factory/checked.lua <<'LUA'
local config = require "cluster"
for _, node in ipairs(config.nodes) do node.script = "checks.lua" end
return config
LUA
write factory/checks.lua <<'LUA'
local dozor = require "dozor"

dozor.sim.check("the pipeline runs on the core nodes", function()
  local stages = dozor.supervisor.children "pipeline"
  for _, stage in ipairs(stages) do
    assert(stage.status == "running" and stage.node_id:find "^core", stage.id .. " is " .. stage.status)
  end
  return #stages == 3
end)

for _, name in ipairs { "north", "south" } do
  local site = dozor.address("sites", name)
  dozor.sim.check(name .. " runs on its edge node, and gets readings", function()
    local before = dozor.call(site, "status").updates
    dozor.sleep(3000)
    return dozor.call(site, "status").updates > before and dozor.node_of(dozor.whereis(site)):match "^%a+" == name
  end)
end
LUA

it_recovers_from_random_faults() {
  run 0 "$dozor" sim --seed 1 cluster.lua
  run 0 "$dozor" sim --runs 2 checked.lua
}

run_tests the_config_is_valid_on_a_laptop_and_on_four_machines its_tests_pass it_recovers_from_random_faults
