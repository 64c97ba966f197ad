-- Runs a function body in this worker's Lua state, and replies with the result.
return {
  init = function() return 0 end,
  handle_call = function(source) return assert(loadstring(source))() end,
}
