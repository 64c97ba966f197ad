-- An idle process. The reload rows edit VERSION.
local dozor = require "dozor"

local VERSION = 1

return {
  init = function(level) return { level = level } end,
  handle_call = function(request, state)
    if request == "version" then return VERSION end
    if request == "level" then return state.level end
    if request == "cpu" then return os.clock() end

    dozor.groups.join(request.join)
    return true
  end,
}
