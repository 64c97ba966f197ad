--- A selector whose result depends on the child's id.
local dozor = require "dozor"

local calls = 0
return function(nodes, child_id)
  calls = calls + 1
  if child_id == "raises" then error("no site for " .. child_id) end
  if child_id == "count" then error("call " .. calls) end
  if child_id == "waits" then dozor.receive() end
  return nodes[1].id
end
