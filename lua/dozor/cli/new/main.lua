--- main.lua - starts @NAME@. The same script runs on a laptop and on every node of a cluster.
--- Run: dozor run main.lua [PORT]

local dozor = require "dozor"

local host = os.getenv "HTTP_HOST" or "127.0.0.1" -- use 0.0.0.0 to accept remote connections
local port = tonumber(arg[1]) or 8080

-- The pages are spread across all nodes. If a node is lost, its pages restart on the remaining nodes.
dozor.supervisor.start_shared "pages"

-- Each node runs its own web server.
dozor.supervisor.start {
  node_selector = "local",
  children = {
    { id = "web", behavior = "http_server", args = { { host = host, port = port, behavior = "web" } } },
  },
}

print(("@NAME@ is ready. Try: curl 'localhost:%d/news?visitor=Ann'"):format(port))
