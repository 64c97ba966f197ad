--- main.lua - what every node of the shop runs: dozor run main.lua [PORT]

local dozor = require "dozor"

require("token").check_secret()

-- These entities are shared by all nodes. Each starts with its first message, and sleeps when it is idle.
dozor.supervisor.start_shared { name = "events", child_template = { behavior = "event" } }
dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "order" } }
dozor.supervisor.start_shared { name = "customers", child_template = { behavior = "customer" } }
dozor.supervisor.start_shared { name = "jobs", children = { { id = "report", behavior = "report" } } }

local server = { port = tonumber(arg[1]) or 8080, behavior = "api", max_message_bytes = 65536 }
dozor.supervisor.start {
  node_selector = "local",
  children = { { id = "api", behavior = "http_server", args = { server } } },
}
