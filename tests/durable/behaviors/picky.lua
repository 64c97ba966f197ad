--- Fails to start on one node, and replies with the node on which it runs.
local dozor = require "dozor"

return {
  init = function(bad_node)
    assert(dozor.node() ~= bad_node, "this machine lacks a file")
    return {}
  end,
  handle_call = function() return dozor.node() end,
}
