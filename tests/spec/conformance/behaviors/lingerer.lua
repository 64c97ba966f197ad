--- lingerer.lua - like step.lua, but slow. The options are `init_ms`, `stop_ms`, and `heir`, which `terminate` calls.

local dozor = require "dozor"

return {
  init = function(id, options)
    dozor.sleep(options.init_ms or 0)
    dozor.call("journal", "+" .. id)
    return { id = id, options = options }
  end,
  handle_call = function(request, state) -- a table makes it wait for `ms`, and then call `needs`
    if type(request) == "table" then
      dozor.sleep(request.ms)
      if request.needs then dozor.call(request.needs, "work") end
    end
    return true, state
  end,
  handle_cast = function(ms) -- finishes its work after that time
    dozor.sleep(ms)
    dozor.exit "normal"
  end,
  terminate = function(_, state)
    dozor.sleep(state.options.stop_ms or 0)
    if state.options.heir then dozor.call(state.options.heir, "work") end
    dozor.call("journal", "-" .. state.id)
  end,
}
