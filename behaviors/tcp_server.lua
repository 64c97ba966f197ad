--- tcp_server.lua - a TCP server with a process for each connection, spread over the workers.
---
--- Args: init {
---   port = 7000, host = "127.0.0.1",   port 0 picks a free one; "0.0.0.0" or "::" serves other machines
---   behavior = "meter_link",           what each connection runs: a behaviour's name
---   args = {},                         its arguments; after them init gets
---                                      { peer = "10.0.0.7:40112", pid = connection }
---   framing = "lines",                 what a message is, see below
---   max_connections = 10000,           those beyond it wait until one has ended
---   max_message_bytes = 2^20,          a longer message ends its connection
---   max_pending = 64,                  messages of a connection that wait for answers; more are not read yet
---   max_unsent_bytes = 16 * 2^20,      answers that a client does not take; beyond it the connection ends
---   max_unsent_total_bytes = 2^28,     the same for all clients together; the largest connections end first
---   idle_timeout_ms = 600000,          without a message
---   message_timeout_ms = 30000,        from the first byte of a message to its last
---   write_timeout_ms = 30000,          in which a client takes nothing of its answers
--- }
---
--- Each message is a turn of the behaviour's handle_call, and what that returns is the answer on the line.
--- Nothing and nil are no answer. Answers go out in the order of the messages, also those that dozor.reply
--- gives later.
---
---     "lines"    a line is a message, without its end; an answer that is no string is written as JSON
---     "json"     a line is a message in JSON, and so is the answer
---     "length"   four bytes, the highest first, say how many follow
---     "raw"      whatever arrives together
---
--- To send without being asked: dozor.cast(connection, value). The process ends when the client has closed
--- the connection, and the connection when the process has ended; all of them end with the server. A client
--- may close its side and still read, so an answer that is missing then is awaited for idle_timeout_ms.
---
---     call "stats"   -> { address = "127.0.0.1:7000", connections = 12, accepted = 4711 }
---
--- The same as functions, with `tcp_server` from dozor.behaviors.get "tcp_server":
---
---     tcp_server.stats(pid)  tcp_server.port(pid)

local dozor = require "dozor"
local listener = dozor.listener

local M = { version = 1 }

function M.init(options) return { listener = listener.start(options) } end

function M.handle_call(msg, state)
  if msg == "stats" then return dozor.call(state.listener, "stats") end
end

function M.terminate(_, state) listener.stop(state.listener) end

-- ------------------------------------------------------------------------------------------------ clients --

---@param server dozor.Dest
---@return { address: string, connections: integer, accepted: integer }
function M.stats(server) return dozor.call(server, "stats") end

--- The port it listens on: of interest where it was given as 0.
---@param server dozor.Dest
---@return integer
function M.port(server) return tonumber(M.stats(server).address:match ":(%d+)$") end

return M
