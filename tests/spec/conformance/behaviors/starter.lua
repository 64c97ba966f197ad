--- starter.lua - starts a supervisor on the node on which it is spawned.

return { init = function(spec) return require("dozor").supervisor.start(spec) end }
