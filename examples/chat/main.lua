--- main.lua - the script of each node. Its argument is the node's HTTP port.

local dozor = require "dozor"

local server = { port = tonumber((...)), behavior = "visitor" }

dozor.supervisor.start_shared { name = "rooms", child_template = { behavior = "room" } }

dozor.supervisor.start { -- unnamed, so each node runs its own copy
  children = { { id = "web", behavior = "http_server", args = { server } } },
}
