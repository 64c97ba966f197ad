--- sim_box.lua - what every box of sim.lua runs.

local dozor = require "dozor"

local METERS = 30

--- Replies with the number of meter processes on this box.
local census = {
  init = function() return {} end,
  handle_call = function()
    local count = 0
    for _, pid in ipairs(dozor.processes()) do
      local info = dozor.info(pid)
      if info and info.behavior == "meter" then count = count + 1 end
    end
    return count
  end,
}

dozor.spawn(census, {}, { name = "census" })
dozor.supervisor.start_shared("meters", { METERS })

dozor.sim.check("each meter runs on exactly one box", function()
  local count, boxes = 0, {}
  for _, node in ipairs(dozor.cluster.nodes()) do
    boxes[#boxes + 1] = node.name
    count = count + dozor.call({ name = "census", node = node.id }, "count")
  end
  return count == METERS, ("%d meters on %s"):format(count, table.concat(boxes, ", "))
end)
