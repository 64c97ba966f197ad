--- cluster.lua - the service on three nodes of this machine. Run: dozor up cluster.lua
--- DOZOR_PORT_BASE is the first of six ports (default 8081): three for the API, and three for the cluster.

local base = tonumber(os.getenv "DOZOR_PORT_BASE" or "") or 8081

local nodes = {}
for n = 1, 3 do
  local server = { port = base + n - 1, behavior = "api" }
  local api = { id = "api", behavior = "http_server", args = { server } }
  nodes[n] = {
    id = ("box-%d@127.0.0.1:%d"):format(n, base + n + 2),
    supervisors = { { name = "web-" .. n, node_selector = "local", children = { api } } },
  }
end

local documents = { name = "documents", child_template = { behavior = "document" } }

return { nodes = nodes, shared_supervisors = { "workers", documents } }
