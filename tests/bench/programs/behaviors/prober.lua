-- prober: calls a supervisor every millisecond. A call to the prober returns the longest latency since the previous one, in ms.
local dozor = require "dozor"

return {
  init = function(sup)
    dozor.send_after(1, dozor.self(), "probe")
    return { sup = sup, longest = 0 }
  end,
  handle_info = function(_, state)
    local t0 = dozor.uv.hrtime()
    dozor.supervisor.child(state.sup, "w")
    state.longest = math.max(state.longest, (dozor.uv.hrtime() - t0) / 1e6)
    dozor.send_after(1, dozor.self(), "probe")
  end,
  handle_call = function(_, state)
    local longest = state.longest
    state.longest = 0
    return longest
  end,
}
