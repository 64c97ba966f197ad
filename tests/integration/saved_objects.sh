#!/usr/bin/env bash
# saved_objects.sh DOZOR - the metatables and shared tables of a saved state, across a restart of the node and a reload.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work"

objects_and_shared_tables_survive_a_restart_of_the_node() {
  write objects/money.lua <<'LUA'
local meta = { __tostring = function(money) return money.cents .. " cents" end }
return function(cents) return setmetatable({ cents = cents }, meta) end
LUA
  write objects/behaviors/cart.lua <<'LUA'
local Line = {}
function Line:describe() return self.count .. " for " .. tostring(self.price) end

local Cart = { lines = {}, last = false, odd = false }
function Cart:add(cents)
  self.last = setmetatable({ count = 1, price = require "money"(cents) }, { __index = Line })
  self.lines[#self.lines + 1] = self.last
  self.odd = { -1 / math.huge, -(0 / 0), 1e21, 2 ^ 60, 5LL, "\255", [0.5] = {}, [true] = {}, [false] = {} }
end
function Cart:more()
  self.last.count = self.last.count + 1
  return self.lines[#self.lines]:describe()
end
return require("dozor").entity(Cart)
LUA
  write objects/main.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "carts", child_template = { behavior = "cart" } }
local cart = dozor.ref("carts", "a")
if ... == "add" then cart:add(250) end
print(cart:more())
dozor.shutdown(0)
LUA
  for step in add more more; do
    timeout 30 "$dozor" run --store "$work/objects/state" "$work/objects/main.lua" $step >>"$work/objects.log" 2>&1 || fail "exit code $?"
  done
  expect objects "4 for 250 cents"
}

# The old code saves its first objects when the reload has already replaced its modules.
objects_get_the_classes_of_a_reload() {
  write shop/shapes.lua <<<'return { Circle = { __index = { label = "old circle" } } }'
  write shop/money.lua <<'LUA'
local meta = { __index = { label = "old money" } }
return function() return setmetatable({}, meta) end
LUA
  write shop/behaviors/shelf.lua <<'LUA'
local money, shapes = require "money", require "shapes"
return {
  durable = { "circle", "price" },
  init = function() return {} end,
  before_move = function(state) state.circle, state.price = setmetatable({}, shapes.Circle), money() end,
  handle_call = function(_, state) return state.circle and state.circle.label .. ", " .. state.price.label or "empty" end,
}
LUA
  write shop/cluster.lua <<LUA
return {
  nodes = { { id = "a@127.0.0.1:$(free_port)" } },
  shared_supervisors = { { name = "shop", children = { { id = "shelf", behavior = "shelf" } } } },
}
LUA
  start node "$dozor" up --node a --store "$work/shop/state" "$work/shop/cluster.lua"
  wait_until "$dozor" call shop/shelf true >"$work/call.log" 2>&1 || fail "the child does not start"

  sed -i 's/old/new/' "$work/shop/shapes.lua" "$work/shop/money.lua"
  run 0 "$dozor" reload
  run 0 "$dozor" call shop/shelf true
  expect out "new circle, new money"
}

run_tests \
  objects_and_shared_tables_survive_a_restart_of_the_node \
  objects_get_the_classes_of_a_reload
