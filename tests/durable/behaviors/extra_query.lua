--- Gives its node the query "ask", which calls the process in its argument with its own pid, and returns the reply.
local dozor = require "dozor"

local function add_query()
  require("dozor.inspect.queries").ask = function(pid)
    local process = require "dozor.process"
    return process.call(pid, process.self(), "infinity")
  end
end

return {
  init = function()
    dozor.every_worker(add_query)
    return {}
  end,
}
