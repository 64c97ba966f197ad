--- A check whose function does not return.

local dozor = require "dozor"

dozor.sim.check("a check that hangs", function() dozor.sleep("infinity") end)
