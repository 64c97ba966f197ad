--- main.lua - the service of the S, R and W rows, with entities and references as in the README.
local dozor = require "dozor"

for name, behavior in pairs { accounts = "account_entity", jobs = "job" } do
  dozor.supervisor.start_shared { name = name, child_template = { behavior = behavior }, idle_timeout_ms = 60000 }
end

local web = { port = 0, behavior = "web" }
local site = dozor.supervisor.start {
  children = { { id = "web", behavior = "http_server", args = { web } } },
}
print("PORT " .. dozor.behaviors.get "http_server".port(dozor.supervisor.child(site, "web").pid))
