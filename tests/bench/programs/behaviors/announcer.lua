-- announcer: tells a process that it has started.
local dozor = require "dozor"

return { init = function(watcher) dozor.send(watcher, "started") end }
