--- plug.lua - kills its node's OS process on request.

local uv = require("dozor").uv

return {
  init = function() return {} end,
  handle_call = function() uv.kill(uv.os_getpid(), "sigkill") end,
}
