--- preferred.lua - a selector that chooses the node in the file `preferred`, if that node is a candidate.
return function(nodes)
  local file = assert(io.open "preferred")
  local id = file:read "*a"
  file:close()
  for _, node in ipairs(nodes) do
    if node.id == id then return id end
  end
  return nodes[1].id
end
