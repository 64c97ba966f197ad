--- intercom.lua - a WebSocket that echoes each message, and closes when it gets "bye".

local dozor = require "dozor"

return {
  init = function() return {} end,
  handle_call = dozor.http.routes {
    ["GET /echo"] = {
      protocols = { "echo.v1" },
      handler = function() return dozor.http.response { status = 101 } end,
    },
    message = function(text) return text == "bye" and dozor.http.close(4000, "done") or text end,
  },
}
