--- main.lua [plain] - the service of the S, R and W rows, with entities and references as in the README.
--- With `plain`, it has handlers and addresses instead, which dozor 0.2 can run too.
local dozor = require "dozor"

local suffix = ... == "plain" and "" or "_entity"

for name, behavior in pairs { accounts = "account" .. suffix, jobs = "job" } do
  dozor.supervisor.start_shared { name = name, child_template = { behavior = behavior }, idle_timeout_ms = 60000 }
end

local web = { port = 0, behavior = "web" .. suffix }
local site = dozor.supervisor.start {
  children = { { id = "web", behavior = "http_server", args = { web } } },
}
print("PORT " .. dozor.behaviors.get "http_server".port(dozor.supervisor.child(site, "web").pid))
