--- collector.lua - accepts spans and discards them. Prints its URL.
local dozor = require "dozor"

dozor.behaviors.register("collector", { init = function() return {} end, handle_call = function() return "" end })
local server = dozor.spawn("http_server", { { port = 0, behavior = "collector" } })
print("http://127.0.0.1:" .. dozor.behaviors.get "http_server".port(server))
