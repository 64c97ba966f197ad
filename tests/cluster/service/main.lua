-- The service under test, the same on every node: accounts, orders and a rollout behind an HTTP server.
local dozor = require "dozor"

dozor.set_ready(false, "starting")
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, rebalance = true }
dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "order" }, rebalance = true }
for _, name in ipairs { "rollout", "update", "fleet" } do
  dozor.supervisor.start_shared { name = name .. "s", child_template = { behavior = name }, idle_timeout_ms = 1000 }
end
dozor.supervisor.start_shared { name = "guests", child_template = { behavior = "member" }, node_selector = "round_robin" }
dozor.supervisor.start {
  node_selector = "local",
  children = {
    { id = "web", behavior = "http_server", args = { { host = os.getenv "HTTP_HOST", port = 8080, behavior = "api" } } },
  },
}
dozor.set_ready(true)
