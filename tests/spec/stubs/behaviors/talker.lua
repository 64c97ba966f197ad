--- talker.lua - a WebSocket route that greets, echoes, and obeys a few commands. The optional argument of `init` is a process
--- that hears of its end.

local dozor = require "dozor"
local http = dozor.http

local UPGRADE = http.response { status = 101, headers = { Server = "talker" } }
local COMMANDS = {}

function COMMANDS.crash() error "a bug in the route" end

function COMMANDS.exit() dozor.exit() end

function COMMANDS.leave() return http.close(4001, "bye") end

function COMMANDS.around(state)
  dozor.cast(state.connection, "before")
  dozor.send(dozor.self(), "after")
  return "reply"
end

function COMMANDS.defer(state, from)
  state.deferred = from
  return dozor.NOREPLY
end

function COMMANDS.resume(state)
  dozor.reply(state.deferred, "first")
  return "second"
end

return {
  init = function(...)
    local args = { ... }
    return { connection = table.remove(args).pid, watcher = args[1] }
  end,
  handle_call = http.routes {
    ["GET /talk"] = function(_, state)
      dozor.cast(state.connection, "welcome")
      return UPGRADE
    end,
    ["GET /ocpp"] = { protocols = { "ocpp2.0.1", "ocpp1.6" }, handler = function(request, state)
      dozor.cast(state.connection, request.protocol)
      return UPGRADE
    end },
    ["GET /private"] = function(request) error { code = "unauthenticated", message = request.headers.user } end,
    message = function(data, state, from)
      if COMMANDS[data] then return COMMANDS[data](state, from) end
      return data
    end,
  },
  handle_info = function(text, state) dozor.cast(state.connection, text) end,
  terminate = function(_, state)
    if state.watcher then dozor.send(state.watcher, "ended") end
  end,
}
