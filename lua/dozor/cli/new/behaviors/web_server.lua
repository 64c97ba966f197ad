--- web_server.lua - the supervisor of a node's web server. cluster.lua supplies the arguments.

---@param host string
---@param port integer
return function(host, port)
  local options = {
    host = host,
    port = port,
    behavior = "web",
    -- These limits fit a node of 640 MB with two workers. kubernetes.yaml has the sum.
    max_connections = 2000, -- further clients wait
    max_input_total_bytes = 16 * 1024 * 1024,
    max_unsent_total_bytes = 16 * 1024 * 1024,
  }
  return {
    node_selector = "local",
    children = {
      { id = "web", behavior = "http_server", args = { options } },
    },
  }
end
