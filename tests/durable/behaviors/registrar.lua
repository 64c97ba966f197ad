--- Registers `never_ready` on its own worker, as a table and inside a spec.
local dozor = require "dozor"

return {
  init = function()
    dozor.behaviors.register("never_ready_table", dozor.behaviors.get "never_ready")
    dozor.behaviors.register("never_ready_tree", function(...)
      return { children = { { id = "inner", behavior = "never_ready", args = { ... }, node_selector = "local" } } }
    end)
    return {}
  end,
}
