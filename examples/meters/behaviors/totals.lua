--- totals.lua - what the meters have counted, over HTTP: http_server runs it for each connection.
---
---     GET /            {"kwh":15.25,"meters":10000,"boxes":{"box-1":3334,"box-2":3333,"box-3":3333}}
---     GET /meters/c-17 {"id":"c-17","kwh":0.5,"box":"box-2"}
---     POST /unplug/box-2   kills that box without a warning

local dozor = require "dozor"

local M = {}

--- All meters together: the sum, how many have answered, and how many of them each box has.
function M.add_up()
  local pids, boxes, kwh, meters = {}, {}, 0, 0
  for _, child in ipairs(dozor.supervisor.children "meters") do pids[#pids + 1] = child.pid end
  local read = dozor.call_all(pids, "read")
  for _, pid in ipairs(pids) do -- always in the same order, so that the same readings give the same sum
    local box = dozor.node_of(pid):match "^[^@]+"
    if read[pid] then boxes[box], kwh, meters = (boxes[box] or 0) + 1, kwh + read[pid], meters + 1 end
  end
  return { kwh = kwh, meters = meters, boxes = boxes }
end

function M.init()
  return {}
end

M.handle_call = dozor.http.routes {
  ["GET /"] = M.add_up,
  ["GET /meters/:id"] = function(request)
    local child = dozor.supervisor.child("meters", request.params.id)
    return child and { id = child.id, kwh = dozor.call(child.pid, "read"), box = child.node_id:match "^[^@]+" }
  end,
  ["POST /unplug/:box"] = function(request)
    for _, node in ipairs(dozor.cluster.nodes()) do
      if node.name == request.params.box then
        pcall(dozor.spawn, "plug", {}, { node = node.id })
        return node.name .. " is gone\n"
      end
    end
  end,
}

return M
