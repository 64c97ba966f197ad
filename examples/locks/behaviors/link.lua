--- link.lua - a lock's WebSocket. It authenticates the device, and passes its messages to the entity.

local dozor = require "dozor"
local crypto, http = dozor.crypto, dozor.http

local SECRET = os.getenv "LOCKS_SECRET"
local FRAME = dozor.object { operation = { enum = { "poll", "opened" } }, argument = {} }

local function connect(request, connection)
  local key = crypto.hex_encode(crypto.hmac_sha256(SECRET, request.params.id))
  if not crypto.equal(request.headers["x-key"] or "", key) then return http.response { status = 401 } end
  connection.lock = dozor.ref("locks", request.params.id)
  dozor.cast(connection.pid, connection.lock:connect(connection.pid))
  return http.response { status = 101 }
end

local function receive(text, connection)
  local is_json, frame = pcall(dozor.json.decode, text)
  if not (is_json and dozor.validate(frame, FRAME)) then return http.close(1008, "invalid frame") end
  local ok, result = pcall(connection.lock[frame.operation], connection.lock, frame.argument)
  return ok and result or { error = result.code }
end

return {
  init = function(connection) return connection end,
  handle_call = http.routes {
    ["GET /locks/:id"] = { protocols = { "lock.v1" }, handler = connect },
    message = receive,
  },
}
