-- A selector that prefers the node with the greatest id, which is the one furthest from the supervisor on a.
return function(nodes)
  table.sort(nodes, function(left, right) return left.id > right.id end)
  return nodes[1].id
end
