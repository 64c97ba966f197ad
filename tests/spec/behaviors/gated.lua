--- gated.lua - for arrivals_spec.lua. It holds back a message, a reply or an HTTP response until it is sent { go = path }, and
--- creates that file when the answer has left.

local dozor = require "dozor"

local M = {}

local function mark(path) assert(io.open(path, "w")):close() end

local function respond_if_ready(state)
  if not (state.connection and state.go) then return end
  state.connection:write "HTTP/1.1 200 OK\r\nContent-Length: 7\r\nConnection: close\r\n\r\nin time"
end

--- Sends more messages than a worker delivers in an ordinary round.
local function flood(sink)
  for _ = 1, 5000 do dozor.send(sink, "noise") end
end

function M.init(receiver) return { receiver = receiver } end

function M.handle_call(msg, state, from)
  if msg == "pid" then return dozor.self() end
  if msg == "listen" then
    return (require("peers").tcp(function(connection, bytes)
      state.connection = bytes and connection
      if not bytes then return state.go and mark(state.go) end -- the client has read the response, or has given up
      respond_if_ready(state)
    end))
  end

  state.caller = from -- replaces a call that has timed out
  return dozor.NOREPLY
end

function M.handle_info(msg, state)
  if state.receiver or state.caller then
    flood(msg.sink)
    if state.caller then dozor.reply(state.caller, "in time") else dozor.send(state.receiver, { "in time" }) end
    return mark(msg.go)
  end
  state.go = msg.go
  respond_if_ready(state)
end

return M
