--- by_last_digit.lua - a spec whose selector function places the child "x2" on the node "node-2".

local function by_last_digit(nodes, child_id)
  for _, node in ipairs(nodes) do
    if node.name:sub(-1) == child_id:sub(-1) then return node.id end
  end
end

return function(strategy, children)
  return { name = "sup", strategy = strategy, node_selector = by_last_digit, children = children }
end
