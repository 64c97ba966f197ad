--- node.lua - the node of ../memory.sh. It sets no limit.

local dozor = require "dozor"

dozor.supervisor.start_shared { name = "documents", child_template = { behavior = "document" } }
dozor.spawn("http_server", { { port = 8080, behavior = "web" } })
