--- cluster.lua - a monitor of HTTP endpoints on three nodes. Run: dozor up cluster.lua
--- docs/supervise/process-per-thing.md adds the checks, and kills each node in turn.

local function node(id, region)
  return {
    id = id,
    attributes = { region = region },
    restart = true, -- `dozor up` restarts the node if it dies
    supervisors = { { children = { { id = "watcher", behavior = "watcher" } } } },
  }
end

return {
  nodes = { node("a@127.0.0.1:7001", "eu"), node("b@127.0.0.1:7002", "eu"), node("c@127.0.0.1:7003", "us") },
  shared_supervisors = {
    { name = "alerts", children = { { id = "pager", behavior = "pager" } } },
    { name = "checks", child_template = { behavior = "check" }, on_demand = false, node_selector = "nearby" },
  },
}
