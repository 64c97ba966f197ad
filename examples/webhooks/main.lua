--- main.lua - what every node of the webhook service runs. README.md shows how to start it.

local dozor = require "dozor"

-- These entities are shared by all nodes. Each starts with its first message, and sleeps when it is idle.
dozor.supervisor.start_shared { name = "customers", child_template = { behavior = "customer" } }
dozor.supervisor.start_shared { name = "senders", child_template = { behavior = "sender" } }
dozor.supervisor.start_shared { name = "receipts", child_template = { behavior = "receipt" }, idle_timeout_ms = 1000 }

local server = { port = tonumber(arg[1]) or 8080, behavior = "api", max_message_bytes = 65536 }
dozor.supervisor.start {
  node_selector = "local",
  children = { { id = "api", behavior = "http_server", args = { server } } },
}
