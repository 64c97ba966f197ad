--- spawning_tree.lua - a spec whose only child has a start function that spawns a helper on each of the nodes.

local dozor = require "dozor"

return function(nodes)
  local function start()
    for i, node in ipairs(nodes) do dozor.spawn("step", { "helper" .. i }, { node = node }) end
    return dozor.spawn("step", { "child" })
  end
  return { name = "sup", strategy = "one_for_all", children = { { id = "child", start = start } } }
end
