--- main.lua - the accounts service in either form: main.lua handler|entity retry|no_retry|id|none
local dozor = require "dozor"

dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account_" .. arg[1] } }

local site = dozor.supervisor.start {
  children = { { id = "web", behavior = "http_server", args = { { port = 0, behavior = "web" } } } },
}
print("PORT " .. dozor.behaviors.get "http_server".port(dozor.supervisor.child(site, "web").pid))
