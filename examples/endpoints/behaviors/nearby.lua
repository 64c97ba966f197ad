--- nearby.lua - a selector that prefers the region that begins the child's id, as in "eu-17". If that region
--- has no node left, it chooses another node.

local dozor = require "dozor"

return function(nodes, child_id)
  local function rank(node) -- the hash spreads the checks, and is the same on every node
    local is_near = node.attributes.region == child_id:match "^%a+"
    return (is_near and "0" or "1") .. dozor.crypto.sha256(node.id .. child_id)
  end
  table.sort(nodes, function(x, y) return rank(x) < rank(y) end)
  return nodes[1].id
end
