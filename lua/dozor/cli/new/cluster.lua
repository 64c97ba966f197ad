--- cluster.lua - @NAME@ on three nodes, all on this machine. Run: dozor up cluster.lua

return {
  nodes = {
    { id = "a@127.0.0.1:14401" },
    { id = "b@127.0.0.1:14402", restart = true }, -- a node that dies is started again
    { id = "c@127.0.0.1:14403", restart = true },
  },
  supervisors = { require "behaviors.site" }, -- started when all nodes are there
}
