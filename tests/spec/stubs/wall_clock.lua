--- wall_clock.lua - a real module for a test to replace.
return { today = function() return "the real day" end }
