--- A cluster without a shared store: each node has a disk of its own. Two nodes each supervise a durable ledger, and all
--- nodes call both ledgers.

local nodes = {}
for i, name in ipairs { "a", "b", "c" } do
  nodes[i] = { id = ("%s@127.0.0.1:%d"):format(name, 4500 + i), script = "ledgers_node.lua" }
end

return { host = { store = "dozor-state" }, nodes = nodes }
