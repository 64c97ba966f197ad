--- http_server.lua - an HTTP/1.1 server with a process for each connection, spread over the workers.
---
--- Args: init {
---   port = 8080, host = "127.0.0.1",   port 0 picks a free one; "0.0.0.0" or "::" serves other machines
---   behavior = "shop",                 what each connection runs: a behaviour's name
---   args = {},                         its arguments; after them init gets
---                                      { peer = "10.0.0.7:40112", pid = connection }
---   max_message_bytes = 2^20,          of a request's body
---   idle_timeout_ms = 60000,           between requests, and for the response to a half-closed connection
--- }
---
--- and the other limits of tcp_server. Each request is a turn of the behaviour's handle_call:
---
---     { method = "GET", path = "/meters/17", query = { unit = "kwh" },
---       headers = { host = "localhost", ... }, body = "" }
---
--- The names of headers are in lower case, escapes in path and query are resolved; `json` is the body's value
--- when it is JSON. The result of handle_call is the response:
---
---     "text"                                              200, text/plain
---     { kwh = 12.5 }                                      200, application/json
---     nil, or nothing                                     404
---     dozor.http.response { status = 201, headers = { location = "/meters/18" }, body = "text or a table" }
---
--- dozor.http.routes makes a handle_call of routes. A process that crashes answers 500, and its connection
--- ends.
---
--- A response with `stream = true` stays open, and one with the status 101 accepts a WebSocket. From then on
--- dozor.cast(connection, value) sends a chunk or a message; a value that is no string is written as JSON.
--- A WebSocket's text message arrives as a string, a binary one as dozor.http.binary makes it, and the result
--- of handle_call is the answer, if there is one. See dozor.http in _meta/dozor.lua.
---
--- call "stats", and the functions http_server.stats(pid) and http_server.port(pid): as tcp_server.

local dozor = require "dozor"
local listener = dozor.listener
local tcp_server = dozor.behaviors.get "tcp_server"

local M = { version = 1 }

function M.init(options)
  return { listener = listener.start(options, { framing = "http", idle_timeout_ms = 60000 }) }
end

M.handle_call, M.terminate = tcp_server.handle_call, tcp_server.terminate
M.stats, M.port = tcp_server.stats, tcp_server.port

return M
