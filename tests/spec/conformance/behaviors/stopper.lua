--- stopper.lua - stops the supervisor after a delay. A call returns whether that stop has returned.

local dozor = require "dozor"

return {
  init = function(delay_ms)
    dozor.send_after(delay_ms, dozor.self(), "stop")
    return {}
  end,
  handle_info = function(_, state)
    dozor.supervisor.stop "sup"
    state.has_stopped = true
  end,
  handle_call = function(_, state) return state.has_stopped == true end,
}
