--- cluster.lua - the first part of the demo: a pipeline on three nodes survives a crash and the loss of a node.
--- Run: examples/pipeline/run, which launches a copy of this config with `dozor up`, and so can also add a stage to it.
--- DOZOR_PORT_BASE is the first of three ports (default 14349).

local base = tonumber(os.getenv "DOZOR_PORT_BASE" or "") or 14349

return {
  host = { log_level = "off" },
  nodes = {
    { id = "a@127.0.0.1:" .. base, script = "main.lua" },
    { id = "b@127.0.0.1:" .. base + 1 },
    { id = "c@127.0.0.1:" .. base + 2 },
  },
  supervisors = {
    {
      name = "pipeline",
      strategy = "rest_for_one",
      node_selector = "round_robin",
      children = {
        { id = "fetch", behavior = "stage" },
        { id = "parse", behavior = "stage" },
        { id = "index", behavior = "stage" },
      },
    },
  },
}
