--- Delays `supervisor.stats` on its node, so that a few supervisors take as long to list as thousands. Starts the
--- roots s1, s2 and so on, each with one child, such as c1, which it moves to `child_node`.
local dozor = require "dozor"

local function delay_stats()
  local supervisor = require "dozor.supervisor"
  local stats = supervisor.stats
  function supervisor.stats(sup)
    require("dozor.process").sleep(300)
    return stats(sup)
  end
end

local function is_up(node_id)
  for _, node in ipairs(dozor.cluster.nodes()) do
    if node.id == node_id then return node.status == "up" end
  end
end

return {
  init = function(count, child_node)
    -- This node has joined the test's node, but may still be connecting to the others.
    while child_node and not is_up(child_node) do dozor.sleep(10) end
    for i = 1, count do
      local sup = dozor.supervisor.start { name = "s" .. i, children = { { id = "c" .. i, behavior = "extra_query" } } }
      if child_node then dozor.supervisor.restart_child(sup, "c" .. i, child_node) end
    end
    dozor.every_worker(delay_stats)
    return {}
  end,
}
