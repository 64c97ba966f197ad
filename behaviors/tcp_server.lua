--- tcp_server.lua - a TCP server with a process for each connection, spread over the workers.
---
--- Args: init {
---   port = 7000, host = "127.0.0.1",   port 0 picks a free one; "0.0.0.0" or "::" serves other machines
---   behavior = "meter_link",           the name of the behaviour that each connection runs
---   args = {},                         arguments for the behaviour's init, followed by this extra argument:
---                                      { peer = "10.0.0.7:40112", pid = connection }
---   tls = { cert = "fullchain.pem",    experimental: serves only TLS, and adds `tls` to the extra argument;
---           key = "privkey.pem" },     with client_ca = "devices.pem", each client needs a certificate;
---                                      sni = { { cert =, key = }, ... } lists certificates for other names
---   framing = "lines",                 how the input is split into messages; see below
---   max_connections = 10000,           further clients wait until a connection closes
---   max_message_bytes = 2^20,          a longer message closes its connection
---   max_input_total_bytes = 2^27,      the limit for all clients' incomplete and unanswered messages
---   max_pending = 64,                  reading pauses while this many messages of a connection await replies
---   max_unsent_bytes = 16 * 2^20,      a connection is closed if it has more unsent output than this
---   max_unsent_total_bytes = 2^28,     the limit for all clients combined; largest backlogs are closed first
---   idle_timeout_ms = 600000,          the maximum time without a message
---   message_timeout_ms = 30000,        the maximum time from the first byte of a message to its last
---   write_timeout_ms = 30000,          how long a client may go without reading any pending output
--- }
---
--- Each message is passed to the behaviour's handle_call, and the return value is sent to the client. If the
--- handler returns nothing or nil, no reply is sent. Replies are sent in the order in which the messages
--- arrived. This also applies to deferred replies, which are sent with dozor.reply.
---
---     "lines"    each line is a message, without its line ending; a non-string reply is sent as JSON
---     "json"     each line is a JSON message, and so is each reply
---     "length"   each message is preceded by its length, as a 4-byte big-endian integer
---     "raw"      a message is whatever bytes arrive together
---
--- To push a message to the client, use dozor.cast(connection, value). The process ends when the client
--- closes the connection. Likewise, the connection is closed when the process ends. All connections end when
--- the server ends. If a client closes only its sending side, the server waits up to idle_timeout_ms for
--- outstanding replies.
---
---     call "stats"   -> { address = "127.0.0.1:7000", connections = 12, accepted = 4711 }
---
--- The statistics and the port are also available as functions, where `tcp_server` is
--- dozor.behaviors.get "tcp_server":
---
---     tcp_server.stats(pid)  tcp_server.port(pid)

local dozor = require "dozor"
local listener = dozor.listener

local M = { version = 1 }

M.init = dozor.behaviors.checked(
  function(options) listener.check(options) end,
  function(options) return { listener = listener.start(options) } end
)

function M.handle_call(msg, state)
  if msg == "stats" then return dozor.call(state.listener, "stats") end
end

function M.terminate(_, state) listener.stop(state.listener) end

-- ------------------------------------------------------------------------------------------------ clients --

---@param server dozor.Dest
---@return { address: string, connections: integer, accepted: integer }
function M.stats(server) return dozor.call(server, "stats") end

--- Returns the port that the server is listening on. This is useful if the server was started with port 0.
---@param server dozor.Dest
---@return integer
function M.port(server) return tonumber(M.stats(server).address:match ":(%d+)$", 10) end

return M
