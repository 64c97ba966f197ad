--- plug.lua - kills the node that it is started on, as a pulled plug would: nothing is shut down or announced.

local uv = require("dozor").uv

return {
  init = function() uv.kill(uv.os_getpid(), "sigkill") end,
}
