--- web_server.lua - the supervisor of a node's web server. cluster.lua supplies the arguments.

---@param host string
---@param port integer
return function(host, port)
  return {
    node_selector = "local",
    children = {
      { id = "web", behavior = "http_server", args = { { host = host, port = port, behavior = "web" } } },
    },
  }
end
