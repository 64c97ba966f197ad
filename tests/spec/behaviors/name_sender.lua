--- Casts numbered messages to the name "n" in bursts, with a call after each if `calls` is set, until it gets "finish".
local dozor = require "dozor"

local function cast(state, is_last)
  state.number = (state.number or 0) + 1
  dozor.cast("n", { id = state.id, number = state.number, is_last = is_last })
end

return {
  init = function(options)
    dozor.send(dozor.self(), "burst")
    return options
  end,
  handle_info = function(message, state)
    if message == "finish" then
      cast(state, true)
      dozor.exit()
    end
    for _ = 1, state.burst do cast(state) end
    if state.calls then dozor.call("n", "version", 3600000) end
    dozor.send_after(2, dozor.self(), "burst")
  end,
}
