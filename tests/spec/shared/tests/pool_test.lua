--- pool_test.lua - a pool whose caller is on another node.

local dozor = require "dozor"
local test = require "dozor.test"
local pool = dozor.behaviors.get "pool"

dozor.behaviors.register("hanging", {
  init = function() return {} end,
  handle_call = function() dozor.sleep "infinity" end,
})

test("a member is replaced when its caller times out on another node, or that node is lost", function()
  local pid, node = dozor.spawn("pool", { { behavior = "hanging", size = 1 } }), test.start_node()
  local caller = dozor.spawn("pool_caller", {}, { node = node })
  dozor.cast(caller, { pool = pid, timeout_ms = 1000 })
  test.eventually(function() return pool.stats(pid).restarts == 1 end)
  test.eventually(function() return pool.stats(pid).free == 1 end)
  dozor.cast(caller, { pool = pid, timeout_ms = "infinity" })
  test.eventually(function() return pool.stats(pid).free == 0 end)
  test.crash_node(node)
  test.eventually(function() return pool.stats(pid).restarts == 2 end)
end)
