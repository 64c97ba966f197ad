--- sim.lua - under `dozor sim`, one node's stubs serve the nodes that have none, even when nodes crash.
return {
  cluster = { seeds = { "a@127.0.0.1:4001" } },
  nodes = {
    { id = "a@127.0.0.1:4001", script = "sim_node.lua", args = { "stubs" } },
    { id = "b@127.0.0.1:4002", script = "sim_node.lua" },
    { id = "c@127.0.0.1:4003", script = "sim_node.lua" },
  },
}
