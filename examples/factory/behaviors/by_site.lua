--- by_site.lua - a selector. A child runs on the edge node of the site that its id names, or else on a core node.

return function(nodes, child_id)
  local fallback
  for _, node in ipairs(nodes) do
    if node.attributes.site == child_id then return node.id end
    -- Each node lists itself first, so take the lowest id, on which all nodes agree.
    if node.attributes.role == "core" and (not fallback or node.id < fallback) then fallback = node.id end
  end
  return fallback
end
