--- http_server.lua - an HTTP/1.1 server with a process for each connection, spread over the workers.
---
--- Args: init {
---   port = 8080, host = "127.0.0.1",   port 0 picks a free one; "0.0.0.0" or "::" serves other machines
---   behavior = "shop",                 the name of the behaviour that each connection runs
---   args = {},                         arguments for the behaviour's init, followed by this extra argument:
---                                      { peer = "10.0.0.7:40112", pid = connection }
---   tls = { cert = "fullchain.pem",    experimental: serves only TLS, and adds `tls` to the extra argument;
---           key = "privkey.pem" },     with client_ca = "devices.pem", each client needs a certificate;
---                                      sni = { { cert =, key = }, ... } lists certificates for other names
---   max_message_bytes = 2^20,          the maximum size of a request's body, except for a route's `upload`
---   idle_timeout_ms = 60000,           the maximum time between requests, and the time to wait for a
---                                      response after the client has closed its side
---   trust_trace_context = false,       whether a request's sampling flag and tracestate count; set it if
---                                      only your own services can reach the server
--- }
---
--- The other limits of tcp_server apply too. Each request is passed to the behaviour's handle_call:
---
---     { method = "GET", path = "/meters/17", query = { unit = "kwh" },
---       headers = { host = "localhost", ... }, body = "" }
---
--- Header names are in lower case, and percent-escapes in the path and the query are decoded. If the body is
--- JSON, `json` is its decoded value. The return value of handle_call is the response:
---
---     "text"                                              200, text/plain
---     { kwh = 12.5 }                                      200, application/json
---     nil, or nothing                                     404
---     dozor.http.response { status = 201, headers = { location = "/meters/18" }, body = "text or a table" }
---
--- dozor.http.routes builds a handle_call from a table of routes. If the process crashes, the client gets a
--- 500 response and the connection is closed.
---
--- A response with `stream = true` stays open, and a response with status 101 accepts a WebSocket upgrade.
--- After either response, dozor.cast(connection, value) sends a chunk or a message. A value that is not a
--- string is sent as JSON. A WebSocket's text message arrives as a string, and a binary message as a
--- dozor.http.binary value. If handle_call returns a value, that value is sent as the reply. See dozor.http
--- in _meta/dozor.lua.
---
--- call "stats", http_server.stats(pid) and http_server.port(pid) work as in tcp_server.

local dozor = require "dozor"
local listener = dozor.listener
local tcp_server = assert(dozor.behaviors.get "tcp_server")

local M = { version = 1 }

local DEFAULTS = { framing = "http", idle_timeout_ms = 60000 }

M.init = dozor.behaviors.checked(
  function(options) listener.check(options, DEFAULTS) end,
  function(options) return { listener = listener.start(options, DEFAULTS) } end
)

M.handle_call = tcp_server.handle_call
M.terminate = tcp_server.terminate
M.stats = tcp_server.stats
M.port = tcp_server.port

return M
