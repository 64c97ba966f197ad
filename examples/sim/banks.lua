--- The cluster of bank.lua and bank_careful.lua.

return function(kind)
  local nodes = {}
  for i, name in ipairs { "prague", "brno", "plzen" } do
    nodes[i] = { id = ("%s@127.0.0.1:%d"):format(name, 4400 + i), script = "bank_node.lua", args = { kind } }
  end
  return { nodes = nodes }
end
