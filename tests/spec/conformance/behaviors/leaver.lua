--- leaver.lua - shuts down the node on which it is spawned.

return { init = function() require("dozor").shutdown() end }
