--- holder.lua - a handler for both servers that keeps a client's decoded input until the process "gate" replies.
--- Its response is "held", or the code of the error that has prevented the decoding.

local dozor = require "dozor"

local function hold(value)
  dozor.call("gate", "wait", "infinity")
  return value and "held"
end

local function hold_result(ok, result) return ok and hold(result) or result.code end

local function handle_call(request)
  if type(request) == "string" then return hold_result(pcall(dozor.json.decode, request)) .. "\n" end
  if request.path == "/socket" then return dozor.http.response { status = 101 } end
  if request.path == "/fetch" then return hold_result(pcall(dozor.http.request, "http://127.0.0.1:" .. request.query.port)) end
  return hold(request)
end

return { init = function() return {} end, handle_call = handle_call }
