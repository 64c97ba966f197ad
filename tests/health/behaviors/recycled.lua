--- recycled.lua - a child that exits normally after `run_ms`, while the environment variable BROKEN is "recycling".

local dozor = require "dozor"

return {
  init = function(run_ms)
    dozor.send_after(run_ms, dozor.self(), "recycle")
    return {}
  end,
  handle_info = function()
    if os.getenv "BROKEN" == "recycling" then dozor.exit "normal" end
  end,
}
