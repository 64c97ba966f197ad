--- server.lua lines|http - the server for the server-* rows.
local dozor = require "dozor"

local options = { port = 0, max_connections = 20000 }
local server
if ... == "http" then
  options.behavior = "meter_page"
  server = dozor.spawn("http_server", { options })
else
  options.behavior, options.framing = "meter_link", "json"
  server = dozor.spawn("tcp_server", { options })
end
print("PORT " .. dozor.behaviors.get "tcp_server".port(server))
