--- renderers.lua - the spec of the shared supervisor: three pools, each with two Python workers.

local worker = {
  command = { "python3", "worker.py" },
  protocol = "jsonrpc",
  ready = { call = { method = "ping" } },
}

local children = {}
for n = 1, 3 do
  local pool = { behavior = "program", args = { worker }, size = 2 }
  children[n] = { id = "pool-" .. n, behavior = "pool", args = { pool } }
end

return { name = "renderers", node_selector = "round_robin", children = children }
