--- main.lua - starts @NAME@. It is the same on a laptop and on every machine of a cluster.
--- Run: dozor run main.lua [PORT]

local dozor = require "dozor"

local host = os.getenv "HTTP_HOST" or "127.0.0.1" -- 0.0.0.0 lets other machines in
local port = tonumber(arg[1]) or 8080

-- All nodes share the pages. If a node is lost, its pages continue on the others.
dozor.supervisor.ensure "pages"

-- Each node has a web server of its own.
dozor.supervisor.start {
  node_selector = "local",
  children = {
    { id = "web", behavior = "http_server", args = { { host = host, port = port, behavior = "web" } } },
  },
}

print(("@NAME@ is open: curl 'localhost:%d/news?visitor=Ann'"):format(port))
