--- A child of a supervisor that is stopped during the run. `start` names the `start_shared` from whose spec it is started.

local dozor = require "dozor"
local verdict = require "verdict"

return {
  init = function(start)
    local notes = dozor.sim.remembered()
    if notes.season == "stopped" and notes["before the stop " .. start] then verdict.fail("a stopped supervisor comes back", "%s", start) end
    return {}
  end,
}
