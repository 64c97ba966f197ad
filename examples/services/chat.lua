--- chat.lua - relays each line to all clients. Run: dozor run examples/services/chat.lua, then nc localhost 7000

local dozor = require "dozor"

dozor.behaviors.register("guest", {
  init = function(connection)
    dozor.groups.join "chat"
    return connection
  end,
  handle_call = function(line, connection) dozor.groups.send("chat", connection.peer .. ": " .. line) end,
  handle_info = function(text, connection) dozor.cast(connection.pid, text) end,
})

-- Each message is copied for every guest. These limits keep the copies to about 25 MB; see SECURITY.md.
local server = {
  port = tonumber((...)) or 7000,
  behavior = "guest",
  max_connections = 200,
  max_pending = 1,
  max_message_bytes = 500,
  max_unsent_total_bytes = 16 * 2 ^ 20,
}

dozor.supervisor.start {
  children = { { id = "chat", behavior = "tcp_server", args = { server } } },
}
