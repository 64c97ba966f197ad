--- main.lua - the accounts service of the S rows, written as docs/failover.md shows it.
local dozor = require "dozor"

dozor.supervisor.ensure { name = "accounts", child_template = { behavior = "account" }, idle_timeout = 60000 }

local site = dozor.supervisor.start {
  children = { { id = "web", behavior = "http_server", args = { { port = 0, behavior = "web" } } } },
}
print("PORT " .. dozor.behaviors.get "http_server".port(dozor.supervisor.child(site, "web").pid))
