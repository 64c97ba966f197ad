--- spawns_itself.lua - a behaviour that spawns itself at load time, so loading it depends on its own result.
require("dozor").spawn "spawns_itself"
return { init = function() end }
