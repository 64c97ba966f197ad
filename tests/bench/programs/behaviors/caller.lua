-- caller: calls `msg.dest` `msg.n` times, and replies with the elapsed time in seconds.
local call = require("dozor").call
local timed = require("bench").timed
return {
  init = function() end,
  handle_call = function(msg)
    local dest = msg.dest
    return timed(function() for _ = 1, msg.n do call(dest, 1) end end)
  end,
}
