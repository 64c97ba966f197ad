--- cluster.lua - chat rooms on two nodes. Run: dozor up examples/chat/cluster.lua

return {
  nodes = {
    { id = "a@127.0.0.1:7001", script = "main.lua", args = { "8083" } },
    { id = "b@127.0.0.1:7002", script = "main.lua", args = { "8084" } },
  },
}
