--- main.lua - what every node of the webhook service runs. README.md shows how to start it.

local dozor = require "dozor"

local url = os.getenv "DATABASE_URL" or "postgresql:///webhooks"
local port = tonumber(arg[1] or 8080)

-- Each node has its own connections and its own server. Customers and jobs are shared by all nodes.
dozor.supervisor.start {
  node_selector = "local",
  children = { { id = "db", name = "db", behavior = "postgres", args = { { url = url } } } },
}
dozor.supervisor.ensure "customers"
dozor.supervisor.ensure "jobs"
dozor.supervisor.start {
  node_selector = "local",
  children = { { id = "api", behavior = "http_server", args = { { port = port, behavior = "api" } } } },
}
