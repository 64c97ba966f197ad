--- on_c.lua - a selector that chooses node C, if that node is a candidate.
return function(nodes)
  for _, node in ipairs(nodes) do
    if node.name == "node-3" then return node.id end
  end
  return nodes[1].id
end
