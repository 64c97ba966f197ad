--- Reports each cast to the process "watcher", and exits on certain casts.
local dozor = require "dozor"

return {
  init = function() return {} end,
  handle_call = function(message) return message end,
  handle_cast = function(message)
    if message.wait then dozor.sleep(message.wait) end
    dozor.send("watcher", message)
    if message.exit then dozor.exit(message.exit) end
  end,
}
